package handfast

import (
	"context"
	"errors"
	"log/slog"

	"handfast/internal/transport"
)

var errClientClosed = errors.New("handfast: the client was closed before it reached the node")

// setup stores something at the node when an application starts, such as its sagas.
type setup struct {
	isInBackground bool
	done           chan struct{}
	// It is set before done is closed.
	err error
}

// setUp runs store. If the client may start without the node, and that is down, it returns no
// error, and repeats store in the background. The subject is for the log.
func (c *Client) setUp(
	ctx context.Context, logger *slog.Logger, subject string, store func(context.Context) error,
) (*setup, error) {
	s := &setup{done: make(chan struct{})}
	var err error
	if c.startsWithoutNode {
		err = c.reachNode(ctx)
	}
	if err == nil {
		err = store(ctx)
	}
	if !c.startsWithoutNode || !mayPassInBackground(err) {
		s.end(err)
		return s, err
	}
	s.isInBackground = true
	logger.Warn("handfast: "+subject+" waits for the node", "why", err.Error())
	go func() {
		err := untilAnswered(c.lifetime, func() error { return store(c.lifetime) })
		if err == nil {
			logger.Info("handfast: " + subject + " is done")
		} else if c.lifetime.Err() == nil {
			logger.Error("handfast: "+subject+" has failed", "error", err)
		}
		s.end(err)
	}()
	return s, nil
}

// reachNode makes one attempt at each address, so that a start does not wait out the retries.
func (c *Client) reachNode(ctx context.Context) error {
	request := transport.Request{Method: "GET", Path: "/readyz", Timeout: transport.OneRound}
	if response := c.transport.Do(ctx, request); !response.IsFinal {
		return failureOf(response)
	}
	return nil
}

// mayPassInBackground includes the start's own deadline, which is how an outage shows if the
// node's host drops packets.
func mayPassInBackground(err error) bool {
	return isOutage(err) || errors.Is(err, context.DeadlineExceeded)
}

func (s *setup) end(err error) {
	s.err = err
	close(s.done)
}

func (s *setup) await(ctx context.Context) error {
	select {
	case <-s.done:
		return s.err
	case <-ctx.Done():
		return transport.Cause(ctx)
	}
}
