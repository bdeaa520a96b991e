package handfast

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

// ErrEventsConflict says that nothing was appended, because an Expect or a check does not hold, a
// stream is closed, or an ID belongs to another event. It matches a [ProblemError], and the
// [AbortedError] of a transaction with such a branch.
var ErrEventsConflict = errors.New("handfast: the events conflict with those in the store")

// NewEvent is an event to append.
//
// In the [Branch] of a [Saga], Stream, ID and Tags are templates over `input` and `gid`, such as
// "order-{{input.id}}". Elsewhere they are text.
type NewEvent struct {
	Stream string `api:"stream"`
	Type   string `api:"type"`
	// Data and Metadata are sent as JSON. In a [Branch], they can have a [Template] that is one
	// whole value, such as "{{pay.id}}", in place of any string.
	Data     any `api:"data,templates"`
	Metadata any `api:"metadata,templates"`
	// ID is unique in the store, and makes an append safe to repeat. If it is empty, each call of
	// [Client.Append], each transaction and each run of a saga gives the event an id of its own.
	ID   string   `api:"id"`
	Tags []string `api:"tags"`
	// Personal has data by subject, which the node can forget later.
	Personal map[string]any `api:"personal"`
	// SchemaVersion is the version of the type's schema that Data has. The default is the latest.
	SchemaVersion int `api:"schema_version"`
	// Time says when the event happened, in RFC 3339.
	Time string `api:"time"`
}

// Expect is the state that a stream must have for an append to succeed. The zero value accepts any.
type Expect string

const (
	// ExpectNone requires that the stream has no events.
	ExpectNone Expect = "none"
	// ExpectExists requires that the stream has events.
	ExpectExists Expect = "exists"
)

// ExpectVersion requires that the stream's last event has this version, or for 0 that it has none.
func ExpectVersion(version int64) Expect { return Expect(strconv.FormatInt(version, 10)) }

// MarshalJSON writes a version as a number.
func (e Expect) MarshalJSON() ([]byte, error) {
	if version, err := strconv.ParseInt(string(e), 10, 64); err == nil {
		return json.Marshal(version)
	}
	return json.Marshal(string(e))
}

// EventCheck is a condition of an append. It has either a Stream and its Expect, or a Query, which
// must find no event after the position After.
type EventCheck struct {
	Stream string       `api:"stream"`
	Expect Expect       `api:"expect"`
	Query  []EventQuery `api:"query"`
	After  int64        `api:"after"`
}

// EventQuery finds the events that have one of its Types and all of its Tags.
type EventQuery struct {
	Types []string `api:"types" json:"types,omitempty"`
	Tags  []string `api:"tags" json:"tags,omitempty"`
}

// Append has events that are appended together or not at all.
type Append struct {
	Events []NewEvent `api:"events"`
	// Expect is for events that all go to one stream. For several streams, use Checks.
	Expect Expect       `api:"expect"`
	Checks []EventCheck `api:"checks"`
	// Fence refuses the append with [ErrFencedOff] if the store has seen a newer token.
	Fence Fence `api:"fence"`
}

// Appended says where the events of an append are.
type Appended struct {
	// Position is that of the last event.
	Position int64 `json:"position"`
	// Versions has the version of the last event of each stream in the append.
	Versions map[string]int64 `json:"versions"`
	// Repeated says that an earlier request had already appended these events.
	Repeated bool `json:"repeated,omitempty"`
}

// Append appends events to the node's event store. It takes no part in a transaction: for that, use
// [Tx.Append]. If a condition does not hold, the error matches [ErrEventsConflict].
//
// After an [*UnknownError], the events may have been appended. The call is safe to repeat if you
// have given each event an ID. After any other error, nothing was appended.
func (c *Client) Append(ctx context.Context, request Append) (Appended, error) {
	body, err := encoder{isPlainAppend: true}.encode(request)
	if err != nil {
		return Appended{}, err
	}
	events, _ := body[wire.FieldAppendEventsEvents].([]any)
	for at, event := range events {
		event.(object)[wire.FieldNewEventID] = cmp.Or(request.Events[at].ID, rand.Text())
	}
	end := time.Now().Add(c.transport.Timeout)
	backoff := transport.Backoff{Next: 25 * time.Millisecond, End: end}
	for mayHaveArrived := false; ; {
		response := c.post(ctx, "/v1/events:append", body, 0)
		mayHaveArrived = mayHaveArrived || response.MayHaveArrived
		response.MayHaveArrived = mayHaveArrived
		// The node looks for the ids first, so a refusal proves that no earlier attempt was done,
		// unless the refusal's reason can end before that attempt arrives.
		if response.IsFinal && response.Problem != nil && response.Problem.Retryable {
			if backoff.Wait(ctx) {
				continue
			}
			if mayHaveArrived {
				return Appended{}, &UnknownError{Why: response.Why}
			}
		}
		var appended Appended
		err := decodeResponse(response, "POST", &appended)
		return appended, err
	}
}

// Event is an event in the store.
type Event struct {
	// Position is the event's number in the whole store, and Version its number in its stream.
	// Both count from 1.
	Position, Version int64
	Stream, Type, ID  string
	Tags              []string
	// At is the time of the append, and Time is the [NewEvent]'s own.
	At   time.Time
	Time string
	// Data and Metadata are empty if the event has none.
	Data, Metadata json.RawMessage
	// Personal has null for a subject that was forgotten.
	Personal      map[string]json.RawMessage
	SchemaVersion int
}

// Decode reads the event's Data. Numbers in untyped places become [json.Number], with all digits.
func (e Event) Decode(into any) error {
	data := e.Data
	if len(data) == 0 {
		data = json.RawMessage("null")
	}
	if err := wire.Decode(data, into); err != nil {
		return mistake("the data of the %s at position %d: %w", e.Type, e.Position, err)
	}
	return nil
}

func eventOf(stored wire.StoredEvent) Event {
	return Event{
		Position: stored.Position, Version: stored.Version,
		Stream: stored.Stream, Type: stored.Type, ID: stored.ID, Tags: stored.Tags,
		At: time.UnixMilli(stored.At), Time: stored.Time,
		Data: stored.Data, Metadata: stored.Metadata, Personal: stored.Personal,
		SchemaVersion: stored.SchemaVersion,
	}
}
