package handfasttest

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"handfast"
	"handfast/internal/outboxtable"
	"handfast/internal/wire"
)

// OutboxRequest is a row of the outbox table. Exactly one of Start, Signal, Cancel and Deliver is
// set. Numbers in untyped places are [json.Number], and a [handfast.Template] holds plain text.
type OutboxRequest struct {
	// Start has the Input as a [json.RawMessage], or nil.
	Start   *handfast.SagaRun
	Signal  *OutboxSignal
	Cancel  *OutboxCancel
	Deliver *handfast.OutboxDelivery
	// JSON is the row's text. Only it has a `delay` with a unit, which plain SQL may have written.
	JSON json.RawMessage
}

// OutboxSignal has the arguments of [handfast.WithCommit.Signal].
type OutboxSignal struct {
	GID, Name string
	Data      json.RawMessage
}

// OutboxCancel has the arguments of [handfast.WithCommit.Cancel].
type OutboxCancel struct{ GID, Reason string }

// ReadOutbox returns the requests in the outbox table, in order, and needs no node. It takes a pool
// or what [handfast.Client.WithCommit] takes. A transaction sees its own rows before its commit.
func ReadOutbox(ctx context.Context, db any) ([]OutboxRequest, error) {
	texts, err := outboxtable.ReadAll(ctx, db)
	if err != nil {
		return nil, err
	}
	requests := make([]OutboxRequest, len(texts))
	for at, text := range texts {
		if requests[at], err = parseOutboxRequest([]byte(text)); err != nil {
			return nil, fmt.Errorf("row %d of the outbox table is no request: %w", at+1, err)
		}
	}
	return requests, nil
}

// outboxRow has the fields of all kinds of request.
type outboxRow struct {
	Start, Signal, Cancel, Deliver string

	GID, Reason     string
	Version         int
	Input, Data, Do json.RawMessage
	Labels          *handfast.Labels
	Message         handfast.Message
	OrderKey        string `json:"order_key"`
	DelayMs         int64  `json:"delay_ms"`
	Until           time.Time
	Retry           rowRetry
	Responses       rowResponses
}

type rowRetry struct {
	Attempts int
	WithinMs int64 `json:"within_ms"`
	FirstMs  int64 `json:"first_ms"`
	CapMs    int64 `json:"cap_ms"`
	CallMs   int64 `json:"call_ms"`
}

type rowResponses struct {
	Done       []any
	Refused    []any
	Retry      []any
	InProgress []any `json:"in_progress"`
}

type rowCall struct {
	Call      handfast.Template
	Headers   map[string]handfast.Template
	Body      any
	Responses rowResponses
	Message   handfast.Message
}

func parseOutboxRequest(text []byte) (request OutboxRequest, err error) {
	request.JSON = text
	var row outboxRow
	if err := wire.Decode(text, &row); err != nil {
		return request, err
	}
	switch {
	case row.Start != "":
		request.Start = row.start()
	case row.Signal != "":
		request.Signal = &OutboxSignal{GID: row.GID, Name: row.Signal, Data: row.Data}
	case row.Cancel != "":
		request.Cancel = &OutboxCancel{GID: row.Cancel, Reason: row.Reason}
	case row.Deliver != "":
		request.Deliver, err = row.delivery()
	default:
		err = fmt.Errorf("it has none of `start`, `signal`, `cancel` and `deliver`: %s", text)
	}
	return request, err
}

func (r outboxRow) start() *handfast.SagaRun {
	run := &handfast.SagaRun{
		Name: r.Start, Version: r.Version, GID: r.GID, Labels: r.Labels, Delay: duration(r.DelayMs),
	}
	if r.Input != nil {
		run.Input = r.Input
	}
	return run
}

func (r outboxRow) delivery() (*handfast.OutboxDelivery, error) {
	var call rowCall
	// The short form is only the route.
	if r.Do != nil && wire.Decode(r.Do, &call.Call) != nil {
		if err := wire.Decode(r.Do, &call); err != nil {
			return nil, err
		}
	}
	return &handfast.OutboxDelivery{
		Resource: r.Deliver, GID: r.GID, Message: r.Message, OrderKey: r.OrderKey,
		Delay: duration(r.DelayMs), Until: r.Until, Labels: r.Labels,
		Responses: handfast.Responses(r.Responses),
		Do: handfast.Call{
			Route: call.Call, Headers: call.Headers, Body: call.Body, Message: call.Message,
			Responses: handfast.Responses(call.Responses),
		},
		Retry: handfast.Retry{
			Attempts: r.Retry.Attempts, Within: duration(r.Retry.WithinMs),
			First: duration(r.Retry.FirstMs), Cap: duration(r.Retry.CapMs),
			Call: duration(r.Retry.CallMs),
		},
	}, nil
}

func duration(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
