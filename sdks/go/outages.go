package handfast

import (
	"context"
	"errors"
	"time"

	"handfast/internal/transport"
)

// isOutage reports whether a request has failed because of the node or the way to it, so that the
// same request may succeed later.
func isOutage(err error) bool {
	if problem, ok := errors.AsType[*ProblemError](err); ok {
		isFault := problem.Status >= 500 && problem.Code != "events_unreadable"
		return isFault || problem.Status == 429 || problem.Retryable
	}
	_, isUnknown := errors.AsType[*UnknownError](err)
	return isUnknown || errors.Is(err, ErrUnreachable)
}

// untilAnswered repeats a request through an outage, until the context is done.
func untilAnswered(ctx context.Context, send func() error) error {
	backoff := transport.Backoff{Next: 50 * time.Millisecond}
	for {
		if err := send(); !isOutage(err) {
			return err
		}
		if !backoff.Wait(ctx) {
			return transport.Cause(ctx)
		}
	}
}

// renewal extends the lease of an idempotency key, or of a consumer group's events.
type renewal struct {
	path  string
	body  any
	lease time.Duration
	// onRenewed, unless it is nil, learns when each successful request was sent.
	onRenewed func(sent time.Time)
}

// keepRenewing returns true if the node refuses a renewal, and false when the context is done.
// It goes on after the lease's time, because a node that has restarted may still accept it.
func (c *Client) keepRenewing(ctx context.Context, r renewal, sent time.Time) (isRefused bool) {
	ctx = transport.KeepRetrying(ctx)
	for transport.Sleep(ctx, time.Until(sent.Add(r.lease/3))) {
		err := untilAnswered(ctx, func() error {
			sent = time.Now()
			// A request that hangs must leave time for another one.
			request := transport.Request{Method: "POST", Path: r.path, Body: r.body}
			request.Timeout = r.lease / 3
			return decodeResponse(c.transport.Do(ctx, request), "POST", new(any))
		})
		if err != nil {
			return ctx.Err() == nil
		}
		if r.onRenewed != nil {
			r.onRenewed(sent)
		}
	}
	return false
}
