// Package transport sends a request until there is a response. It never forgets that an earlier
// attempt may have arrived, at whichever address.
package transport

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"handfast/internal/wire"
)

const (
	responseBytesMax = 8 << 20
	// A round is one attempt at each address, or at one that is busy.
	roundsMax = 64
	// A last attempt with less time would turn a certain refusal into an unknown result.
	attemptLeast = time.Second
	attemptMost  = 10 * time.Second
)

const (
	// OneRound is the timeout of a request that gets one attempt at each address.
	OneRound time.Duration = -1
	// OneAttempt is that of a request whose body would be out of date at the next address.
	OneAttempt time.Duration = -2
)

// Transport is the way to one node, at one of its addresses.
type Transport struct {
	// Timeout is how long a request is retried, beyond the time that the node needs for it.
	Timeout time.Duration
	// FailsFast ends a request that has not been sent, while the node is known to be down.
	FailsFast bool
	outage    outage
	http      http.RoundTripper
	token     atomic.Pointer[string]
	tokenFile string
	addresses []*address
	current   atomic.Int64
}

// New takes addresses with commas between them.
func New(urls, token string, timeout time.Duration, via http.RoundTripper) (*Transport, error) {
	t := &Transport{Timeout: timeout, http: via}
	if err := t.setToken(token); err != nil {
		return nil, err
	}
	// A password may contain a comma, and its first part must not be quoted.
	if strings.Contains(urls, "@") {
		return nil, errors.New("an address must hold no user or password: use the token")
	}
	for text := range strings.SplitSeq(urls, ",") {
		parsed, err := ParseAddress(text)
		if err != nil {
			return nil, err
		}
		t.addresses = append(t.addresses, &address{base: parsed.String()})
	}
	return t, nil
}

// Request must be safe to repeat.
type Request struct {
	Method, Path string
	// Body is sent as JSON, unless it is nil.
	Body   any
	Header http.Header
	// NodeTime is the time that the node itself may need before it responds.
	NodeTime time.Duration
	// Timeout replaces that of the transport, unless it is zero.
	Timeout time.Duration
}

// Response is that of the last attempt. Its status is 0 if there was none.
type Response struct {
	Status int
	Body   []byte
	// Problem is in the body, if a node sent one.
	Problem *wire.Problem
	// Why describes the last round, for people.
	Why string
	// MayHaveArrived says that an attempt may have reached a node without a response coming back.
	MayHaveArrived bool
	// IsFinal says that a further attempt would get the same response.
	IsFinal bool
	// FailedFast says that nothing was sent, and that the caller must not retry either.
	FailedFast bool
	// Err is set if the context ended the attempts, or the request could not be written.
	Err        error
	retryAfter string
}

// IsSuccess reports whether the status is 2xx.
func (r Response) IsSuccess() bool { return r.Status/100 == 2 }

// Code returns the code of the problem, if there is one.
func (r Response) Code() string {
	if r.Problem == nil {
		return ""
	}
	return r.Problem.Code
}

type attemptResult int

const (
	final attemptResult = iota
	// Nothing has happened, and the same node should be asked again.
	busy
	// Nothing has happened, and another node should be asked.
	unavailable
	// It is not known whether anything has happened.
	lost
)

// Do makes the attempts of a request.
func (t *Transport) Do(ctx context.Context, request Request) Response {
	var body []byte
	err := Cause(ctx)
	if err == nil && request.Body != nil {
		body, err = json.Marshal(request.Body)
	}
	if err != nil {
		return Response{Err: err, Why: err.Error()}
	}
	failsFast := t.FailsFast && !keepsRetrying(ctx)
	if failsFast && t.isKnownDown() && !t.probeIfDue(ctx) {
		return Response{Why: whyKnownDown, FailedFast: true, Err: Cause(ctx)}
	}
	timeout := request.Timeout
	if timeout == 0 {
		timeout = t.Timeout
	}
	longest := request.NodeTime + min(max(timeout, attemptLeast), attemptMost)
	backoff := Backoff{Next: 50 * time.Millisecond, End: time.Now().Add(request.NodeTime + timeout)}
	at, within, mayHaveArrived := t.current.Load(), longest, false
	var faults []string
	for rounds := 1; ; {
		response, result := t.attempt(ctx, t.addresses[at], request, body, within)
		mayHaveArrived = mayHaveArrived || result == lost
		faults = append(faults, t.addresses[at].base+": "+response.Why)
		response.Why, response.MayHaveArrived = strings.Join(faults, "; "), mayHaveArrived
		if response.IsFinal = result == final; response.IsFinal || result == busy {
			t.current.Store(at)
		} else {
			at = t.leave(at)
		}
		if result == final || request.Timeout == OneAttempt {
			return response
		}
		response.FailedFast = failsFast && !mayHaveArrived && t.isKnownDown()
		goesOn := !response.FailedFast && ctx.Err() == nil
		goesOn = goesOn && (timeout < 0 || time.Now().Before(backoff.End))
		if goesOn && (result == busy || len(faults) == len(t.addresses)) {
			goesOn = timeout > 0 && rounds < roundsMax && t.pause(ctx, &backoff, response, result)
			rounds, faults = rounds+1, nil
		}
		if !goesOn {
			response.Err = Cause(ctx)
			return response
		}
		if timeout > 0 {
			within = min(longest, max(time.Until(backoff.End), attemptLeast))
		}
	}
}

func (t *Transport) pause(ctx context.Context, b *Backoff, r Response, result attemptResult) bool {
	// A standby does not know when another node will be back.
	obeys := result == busy || (len(t.addresses) == 1 && result != lost)
	if seconds, err := strconv.ParseUint(r.retryAfter, 10, 31); err == nil && obeys {
		return b.waitFor(ctx, time.Duration(seconds)*time.Second)
	}
	return b.Wait(ctx)
}

func (t *Transport) attempt(
	ctx context.Context, node *address, request Request, body []byte, within time.Duration,
) (Response, attemptResult) {
	callerCtx := ctx
	began := time.Now()
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, stop := context.WithTimeout(ctx, within)
	defer stop()
	if len(t.addresses) > 1 {
		watched, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		watcher.Go(func() { t.watch(watched, node, cancel) })
		ctx = watched
	}
	// A RoundTripper that reports neither event proves nothing, so its errors count as lost.
	var wantedConnection, hadConnection atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { wantedConnection.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { hadConnection.Store(true) },
	})
	response, err := t.send(ctx, node, request, body)
	switch {
	case err == nil:
		t.endOutage()
		return response, classify(request.Method, response)
	case wantedConnection.Load() && !hadConnection.Load():
		// A caller that gives up early has learned nothing about the node.
		if callerCtx.Err() == nil || time.Since(began) >= attemptLeast {
			t.noteFailedConnect(node)
		}
		return Response{Why: err.Error()}, unavailable
	case hadConnection.Load():
		node.hasFailedToConnect.Store(false)
	}
	return Response{Why: err.Error()}, lost
}

func (t *Transport) send(
	ctx context.Context, node *address, request Request, body []byte,
) (Response, error) {
	url := node.base + request.Path
	sent, err := http.NewRequestWithContext(ctx, request.Method, url, bytes.NewReader(body))
	if err != nil {
		return Response{}, err
	}
	maps.Copy(sent.Header, request.Header)
	AddTrace(ctx, sent.Header)
	if token := t.currentToken(); token != "" {
		sent.Header.Set("Authorization", "Bearer "+token)
	}
	if body != nil {
		sent.Header.Set("Content-Type", "application/json")
	}
	received, err := t.http.RoundTrip(sent)
	if err != nil {
		return Response{}, err
	}
	defer received.Body.Close()
	response := Response{Status: received.StatusCode, Why: "HTTP status " + received.Status}
	response.retryAfter = received.Header.Get("Retry-After")
	response.Body, err = io.ReadAll(io.LimitReader(received.Body, responseBytesMax+1))
	if err != nil {
		return Response{}, err
	}
	if len(response.Body) > responseBytesMax {
		return Response{}, fmt.Errorf("the response is longer than %d bytes", responseBytesMax)
	}
	if !response.IsSuccess() {
		var problem wire.Problem
		err := wire.Decode(response.Body, &problem)
		if err == nil && problem.Code != "" && problem.Title != "" {
			response.Problem, response.Why = &problem, problem.Detail
		}
	}
	return response, nil
}

// classify trusts only a node's own response that nothing has happened, and not a proxy's 503.
func classify(method string, response Response) attemptResult {
	status, code := response.Status, response.Code()
	switch {
	case code == "no_snapshot":
		// The node has tried for as long as the request allows.
		return final
	case status == 429 && code != "", status == 503 && code == "busy":
		return busy
	case status == 503 && code != "":
		return unavailable
	case status == 500 && code != "" && code != "not_written" && code != "unknown" &&
		method == http.MethodGet && !response.Problem.Retryable:
		return final
	case status == 408 || status >= 500:
		return lost
	}
	return final
}
