package handfast

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"
	"unicode"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

// These limits are the same in all SDKs.
const (
	emittedEventsMax  = 64
	emittedBytesMax   = 60_000
	eventNameBytesMax = 256
)

// Emit is an event that an [EventHandler] publishes.
type Emit struct {
	Stream string `json:"stream"`
	Type   string `json:"type"`
	// Data is sent as JSON.
	Data any `json:"data"`
}

// EventHandler does a [Participant]'s work for an event, in a local transaction that it must not
// end. It returns up to 64 events, which are published if and only if that transaction commits.
// After an error or a panic, nothing of it remains. For a business failure, return an event.
type EventHandler[T any] func(ctx context.Context, db T, event Event) ([]Emit, error)

// Participant handles each event exactly once in its database, and publishes the next events.
//
// The emitted events are the barrier's stored answer, so they commit with the work. If an event
// arrives again, the work is skipped, and the stored events are published again under the same ids.
type Participant[T any] struct {
	database *Database[T]
	group    *Group
}

// Participant returns the participant of this name, which has 1 to 64 letters, digits and . _ - :
// Under another name, it would handle all events again.
func (d *Database[T]) Participant(client *Client, name string) *Participant[T] {
	return &Participant[T]{database: d, group: client.Group(name)}
}

// CreateGroup creates the consumer group of the participant's name, always with StopLoops.
// It is safe to repeat.
func (p *Participant[T]) CreateGroup(ctx context.Context, settings GroupSettings) error {
	settings.StopLoops = true
	return p.group.Create(ctx, settings)
}

// Run is [Group.Run] for the participant's group, with [Participant.Handle] for each event.
// It first creates the tables of [Database.Install] if they are missing. If the database goes down
// later, Run waits for it, and the events do not use up their attempts.
func (p *Participant[T]) Run(
	ctx context.Context, config ConsumerConfig, handler EventHandler[T],
) error {
	if err := p.checkName(); err != nil {
		return err
	}
	if err := p.database.installIfMissing(ctx); err != nil && ctx.Err() == nil {
		return err
	}
	return p.group.Run(ctx, config, func(ctx context.Context, event Event) error {
		return p.handleThroughOutage(ctx, event, handler, cmp.Or(config.Logger, slog.Default()))
	})
}

// handleThroughOutage waits for a database that is down. Otherwise every event would use up its
// attempts, and an operator would have to resume each key.
func (p *Participant[T]) handleThroughOutage(
	ctx context.Context, event Event, handler EventHandler[T], logger *slog.Logger,
) error {
	backoff := transport.Backoff{Next: 50 * time.Millisecond}
	for hasWarned := false; ; hasWarned = true {
		err := p.Handle(ctx, event, handler)
		if err == nil || ctx.Err() != nil || p.database.responds(ctx) {
			return err
		}
		if !hasWarned {
			const message = "handfast: the participant waits for its database"
			logger.Warn(message, "group", p.group.name, "position", event.Position, "error", err)
		}
		for isBack := false; !isBack; isBack = p.database.responds(ctx) {
			if !backoff.Wait(ctx) {
				return err
			}
		}
	}
}

func (p *Participant[T]) checkName() error {
	if name := p.group.name; !validName.MatchString(name) {
		return mistake("the participant's name `%s` must be 1 to 64 letters, digits and ._-:", name)
	}
	return nil
}

// Handle runs the handler unless it has run for this event before, commits, and publishes the
// emitted events. After any error, handle the event again: nothing is done twice.
// Two events are the same if they have the same ID, and the same `source` in their Metadata.
func (p *Participant[T]) Handle(ctx context.Context, event Event, handler EventHandler[T]) error {
	if err := p.checkName(); err != nil {
		return err
	}
	if event.ID == "" && event.Position == 0 {
		return mistake("the event is not from the store, so it needs an ID to tell it from others")
	}
	name, cause := p.group.name, causeOf(event)
	// All SDKs compute the same gid, which also begins the ids of the emitted events.
	digest := sha256.Sum256([]byte(name + "\x00" + cause.source + "\x00" + cause.id))
	call := &ServiceCall{GID: fmt.Sprintf("event-%x", digest[:16]), Branch: name, Kind: "do"}
	var failure error
	result, err := p.database.settle(ctx, call, func(l *local[T], _ []byte) ([]byte, error) {
		var emitted []Emit
		failure = l.use(ctx, func(ctx context.Context, db T) (err error) {
			emitted, err = handler(ctx, db, event)
			return err
		})
		if failure != nil {
			// The barrier would record a refusal, and so drop the event without a trace.
			return nil, errors.New("the handler has failed")
		}
		return cause.encode(emitted)
	})
	if _, isRefusal := errors.AsType[*refusal](failure); isRefusal {
		return mistake("an event cannot be refused: emit an event that says what has failed")
	}
	if err = cmp.Or(failure, err); err != nil {
		return err
	}
	// The work has committed.
	return p.publish(transport.KeepRetrying(ctx), call.GID, cause, result.answer)
}

func (p *Participant[T]) publish(
	ctx context.Context, gid string, cause eventCause, stored []byte,
) error {
	// The data stays text, because a repeated append must have the same bytes.
	var emitted []struct {
		Stream, Type string
		Data         json.RawMessage
	}
	if err := wire.Decode(stored, &emitted); err != nil {
		return mistake("the row `%s` of handfast_barrier has no list of events: %w", gid, err)
	}
	if len(emitted) == 0 {
		return nil
	}
	metadata := cause.metadata()
	metadata["source"] = p.group.name
	events := make([]NewEvent, len(emitted))
	for at, emit := range emitted {
		events[at] = NewEvent{
			Stream: emit.Stream, Type: emit.Type, Data: emit.Data,
			ID: fmt.Sprintf("%s/%d", gid, at), Metadata: metadata,
		}
	}
	_, err := p.group.client.Append(ctx, Append{Events: events})
	return err
}

// eventCause identifies the incoming event, and the chain that the emitted events continue.
type eventCause struct{ source, id, correlationID string }

func causeOf(event Event) eventCause {
	// Metadata can be any JSON, and counts only if it is an object.
	var metadata object
	_ = wire.Decode(event.Metadata, &metadata)
	cause := eventCause{id: event.ID}
	cause.source, _ = metadata["source"].(string)
	cause.correlationID, _ = metadata["correlationid"].(string)
	if event.ID == "" {
		// After a restore, another event can have this position, but not at the same time.
		cause.source = fmt.Sprintf("stored:%d", event.At.UnixMilli())
		cause.id = strconv.FormatInt(event.Position, 10)
	}
	return cause
}

func (c eventCause) metadata() object {
	return object{"causationid": c.id, "correlationid": cmp.Or(c.correlationID, c.id)}
}

// encode refuses events that the node would refuse after the commit.
func (c eventCause) encode(emitted []Emit) ([]byte, error) {
	if len(emitted) == 0 {
		return []byte("[]"), nil
	}
	if len(emitted) > emittedEventsMax {
		return nil, mistake("%d events are emitted: emit up to %d", len(emitted), emittedEventsMax)
	}
	for at, emit := range emitted {
		if !isEventName(emit.Stream) || !isEventName(emit.Type) {
			return nil, mistake("Stream and Type of the emitted event %d must be 1 to %d bytes, "+
				"without control characters", at, eventNameBytesMax)
		}
	}
	text, err := plainJSON(emitted)
	metadata, _ := json.Marshal(c.metadata())
	if size := len(text) + len(metadata); err == nil && size > emittedBytesMax {
		const format = "the emitted events and the ids of their cause have %d bytes: emit up to %d"
		return nil, mistake(format, size, emittedBytesMax)
	}
	return text, err
}

func isEventName(name string) bool {
	hasControl := strings.ContainsFunc(name, unicode.IsControl)
	return name != "" && len(name) <= eventNameBytesMax && !hasControl
}
