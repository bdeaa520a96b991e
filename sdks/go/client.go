// Package handfast is the client of Handfast, a transaction coordinator: transactions over several
// databases and services, sagas, an outbox, locks, events and idempotency keys.
//
// A function that runs a transaction returns a nil error only if it has committed. It returns an
// [*AbortedError] if nothing of it happens, and an [*UnknownError] if that is not known yet. After
// any other error, the transaction has not started.
package handfast

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

// Config has the settings of a [Client].
type Config struct {
	// URL has the addresses of a node and its standbys, with commas between them.
	URL string
	// Edition has no effect. If it is set, it must be 2027.
	Edition int
	// Token is the bearer token, if the node wants one.
	Token string
	// TokenFile has the token instead. It is read for each request, so the token may be replaced.
	TokenFile string
	// Timeout is how long a request is retried, beyond the time that the node needs for it. The
	// default is 10 s. If it is negative, each address gets one attempt.
	Timeout time.Duration
	// Transport sends the requests, for example with other certificates or with tracing.
	// If it speaks HTTP/2, give it pings with [http.HTTP2Config], to close a dead connection.
	Transport http.RoundTripper
	// StartWithoutNode is the default: [Worker.Start], [Sagas.Register] and [Group.Create] return
	// nil while the node is down, and finish in the background.
	StartWithoutNode bool
	// StartOnlyWithNode makes those calls fail while the node is down.
	StartOnlyWithNode bool
	// FailFast makes a call fail at once with [ErrUnreachable] while the node is known to be down:
	// the last attempt at each address got no connection. One call a second checks whether the
	// node is back. A request that may have arrived, a commit and an abort keep their retries.
	FailFast bool
}

// Client is a client of a node. It is safe for concurrent use.
type Client struct {
	transport    *transport.Transport
	ownTransport *http.Transport
	// How the gids begin that the client makes. It is nil until the node has refused one.
	gidPrefix atomic.Pointer[string]
	leases    *sessionLeases

	startsWithoutNode bool
	// It has the last *setup of each consumer group, by name.
	groupSetups *sync.Map
	// It ends the setups in the background when the client is closed.
	lifetime context.Context
	// A pointer, because a function would keep programs from comparing clients.
	endLifetime *context.CancelCauseFunc
}

// New checks the settings. The client connects when it is first used.
func New(config Config) (*Client, error) {
	err := checkEdition(config.Edition)
	if err != nil {
		return nil, mistake("%w", err)
	}
	if config.StartWithoutNode && config.StartOnlyWithNode {
		return nil, mistake("StartWithoutNode and StartOnlyWithNode are opposites: remove one")
	}
	c := &Client{startsWithoutNode: !config.StartOnlyWithNode, groupSetups: &sync.Map{}}
	if config.Transport == nil {
		// The default keeps two connections, and would open one for most concurrent requests.
		c.ownTransport = &http.Transport{
			Proxy:               http.ProxyFromEnvironment,
			MaxIdleConnsPerHost: 256,
			IdleConnTimeout:     30 * time.Second,
			// A balancer with TLS may speak HTTP/2, where all retries would share one dead
			// connection. The pings close it within a request's default timeout.
			HTTP2: &http.HTTP2Config{
				SendPingTimeout: 3 * time.Second,
				PingTimeout:     3 * time.Second,
			},
		}
		config.Transport = c.ownTransport
	}
	timeout := cmp.Or(config.Timeout, 10*time.Second)
	c.transport, err = transport.New(config.URL, config.Token, timeout, config.Transport)
	if err == nil && config.TokenFile != "" {
		err = c.transport.ReadTokenFrom(config.TokenFile)
	}
	if err != nil {
		return nil, mistake("%w", err)
	}
	c.transport.FailsFast = config.FailFast
	lifetime, endLifetime := context.WithCancelCause(context.Background())
	c.lifetime, c.endLifetime = lifetime, &endLifetime
	c.leases = &sessionLeases{transport: c.transport}
	return c, nil
}

// Close tells the node of the last transactions that databases have decided, and closes the idle
// connections that the client has opened itself. A [Sagas.Register] or [Group.Create] that still
// waits in the background gives up.
func (c *Client) Close() {
	(*c.endLifetime)(errClientClosed)
	c.leases.report()
	if c.ownTransport != nil {
		c.ownTransport.CloseIdleConnections()
	}
}

// WithTrace returns a context whose requests continue a trace (W3C Trace Context). The node passes
// it on to every service that a transaction calls.
func WithTrace(ctx context.Context, traceparent, tracestate string) context.Context {
	return transport.WithTrace(ctx, traceparent, tracestate)
}

// TraceFrom returns the trace of [WithTrace], or the caller's in the context of a saga's function,
// a handler or a joined request. Both are empty if there is none.
func TraceFrom(ctx context.Context) (traceparent, tracestate string) {
	return transport.TraceFrom(ctx)
}

// send makes a request that is safe to repeat, and decodes its response.
func (c *Client) send(ctx context.Context, method, path string, body, into any) error {
	request := transport.Request{Method: method, Path: path, Body: body}
	return decodeResponse(c.transport.Do(ctx, request), method, into)
}

func (c *Client) post(
	ctx context.Context, path string, body any, nodeTime time.Duration,
) transport.Response {
	request := transport.Request{Method: "POST", Path: path, Body: body, NodeTime: nodeTime}
	return c.transport.Do(ctx, request)
}

// decodeResponse returns an UnknownError if a request that changes something may have arrived.
// For a request whose response has no body, into is nil.
func decodeResponse(response transport.Response, method string, into any) error {
	if response.Status == http.StatusNoContent && into == nil {
		return nil
	}
	if response.IsSuccess() && wire.Decode(response.Body, into) == nil {
		return nil
	}
	// A repeated request gets the verdict of the first, but "busy" says nothing about the first.
	isVerdict := false
	switch response.Status {
	case 400, 404, 409, 410, 412, 422:
		isVerdict = response.Problem != nil
	}
	if method != "GET" && (response.IsSuccess() || (response.MayHaveArrived && !isVerdict)) {
		return &UnknownError{Why: response.Why}
	}
	return failureOf(response)
}

func pathOf(gid string) string { return "/v1/transactions/" + url.PathEscape(gid) }
