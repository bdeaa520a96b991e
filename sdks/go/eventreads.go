package handfast

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"math"
	"net/url"
	"strconv"
	"time"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

const (
	pageEventsMax = 1000
	// How long one request waits for new events. Some proxies cut requests after a minute.
	followWait = 20 * time.Second
)

// EventFilter selects events. Its zero value selects all of them.
type EventFilter struct {
	// Stream is the name of one stream, and Prefix is the beginning of streams' names.
	// Set at most one of them.
	Stream, Prefix string
	// An event must have one of the Types and all of the Tags.
	Types, Tags []string
	// CorrelationID is the `correlationid` in an event's metadata.
	CorrelationID string
	// Upcast is "latest", which is the default, "none", or versions such as "OrderPaid:2".
	Upcast string
}

func (f EventFilter) check() error {
	if f.Stream != "" && f.Prefix != "" {
		return mistake("an EventFilter has both Stream and Prefix: remove one of them")
	}
	return nil
}

func (f EventFilter) query() url.Values {
	query := url.Values{}
	for name, value := range map[string]string{
		"prefix": cmp.Or(f.Stream, f.Prefix), "correlationid": f.CorrelationID, "upcast": f.Upcast,
	} {
		if value != "" {
			query.Set(name, value)
		}
	}
	if len(f.Types) > 0 || len(f.Tags) > 0 {
		// Unlike the parameters `types` and `tags`, a query can have names with commas.
		text, _ := json.Marshal([]EventQuery{{Types: f.Types, Tags: f.Tags}})
		query.Set("query", string(text))
	}
	return query
}

// ReadStream yields the events that a stream has now, from the first one after this version.
// A stream that does not exist has none. An error is the last item.
func (c *Client) ReadStream(
	ctx context.Context, stream string, afterVersion int64,
) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		// The first page fixes the end, which would otherwise move while others append.
		last := int64(math.MaxInt64)
		for from := afterVersion + 1; from <= last; {
			var page wire.StreamPage
			path := fmt.Sprintf("/v1/streams/%s?from=%d&limit=%d",
				url.PathEscape(stream), from, pageEventsMax)
			if err := c.send(ctx, "GET", path, nil, &page); err != nil {
				if !hasCode(err, "no_such_stream") {
					yield(Event{}, err)
				}
				return
			}
			last = min(last, page.Stream.Last)
			for _, stored := range page.Events {
				if stored.Version > last || !yield(eventOf(stored), nil) {
					return
				}
			}
			if from = page.Next; from == 0 {
				return
			}
		}
	}
}

// ReadEvents yields the matching events that the store has now, from the first one after this
// position. An error is the last item.
func (c *Client) ReadEvents(
	ctx context.Context, filter EventFilter, afterPosition int64,
) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		last, err := c.LastPosition(ctx)
		err = cmp.Or(filter.check(), err)
		for after := afterPosition; err == nil && after < last; {
			var page eventPage
			page, err = c.readPage(ctx, filter, after, pageEventsMax, 0)
			for _, event := range page.events {
				if event.Position > last || !yield(event, nil) {
					return
				}
			}
			// A store that was restored from a backup may end sooner.
			if page.next <= after {
				break
			}
			after = page.next
		}
		if err != nil {
			yield(Event{}, err)
		}
	}
}

// FollowEvents is [Client.ReadEvents], but goes on with new events as they are appended. It waits
// while the node is down, and skips no event. Its last item is the context's error, or a refusal.
func (c *Client) FollowEvents(
	ctx context.Context, filter EventFilter, afterPosition int64,
) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		err := filter.check()
		for after := afterPosition; err == nil; {
			var page eventPage
			err = untilAnswered(ctx, func() (err error) {
				page, err = c.readPage(ctx, filter, after, pageEventsMax, followWait)
				return err
			})
			for _, event := range page.events {
				if err = transport.Cause(ctx); err != nil {
					break
				}
				if !yield(event, nil) {
					return
				}
			}
			after = max(after, page.next)
		}
		yield(Event{}, err)
	}
}

// LastPosition returns the position of the store's last event, or 0 if it has none.
func (c *Client) LastPosition(ctx context.Context) (int64, error) {
	var page wire.EventPage
	// No event is so late.
	path := fmt.Sprintf("/v1/events?since_ms=%d&limit=1", uint64(math.MaxUint64))
	err := c.send(ctx, "GET", path, nil, &page)
	return page.Next, err
}

type eventPage struct {
	events []Event
	// The position up to which the node has looked.
	next int64
}

func (c *Client) readPage(
	ctx context.Context, filter EventFilter, after int64, limit int, wait time.Duration,
) (eventPage, error) {
	query := filter.query()
	query.Set("after", strconv.FormatInt(after, 10))
	query.Set("limit", strconv.Itoa(limit))
	if wait > 0 {
		query.Set("wait_ms", strconv.FormatInt(milliseconds(wait), 10))
	}
	var received wire.EventPage
	request := transport.Request{Method: "GET", Path: "/v1/events?" + query.Encode()}
	request.NodeTime = wait
	if err := decodeResponse(c.transport.Do(ctx, request), "GET", &received); err != nil {
		return eventPage{}, err
	}
	page := eventPage{next: received.Next}
	for _, stored := range received.Events {
		// The node knows only prefixes, and so also sends the streams with longer names.
		if filter.Stream == "" || stored.Stream == filter.Stream {
			page.events = append(page.events, eventOf(stored))
		}
	}
	return page, nil
}
