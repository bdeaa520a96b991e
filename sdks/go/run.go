package handfast

import (
	"cmp"
	"context"
	"crypto/rand"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"handfast/internal/transport"
	"handfast/internal/values"
	"handfast/internal/wire"
)

// Run runs a whole transaction, and waits for its outcome: for as long as its steps may take, and
// then the client's timeout. The same gid with the same content is the same transaction.
func (c *Client) Run(ctx context.Context, request Request) (Result, error) {
	body, err := encodeWhole(request)
	if err != nil {
		return Result{}, err
	}
	return c.run(ctx, "/v1/transactions", body, nil, request.stepsTime()+request.votesTime())
}

// Start is [Client.Run], but returns the gid as soon as the node has the transaction.
// [Client.Wait] gives its outcome, also in another process.
func (c *Client) Start(ctx context.Context, request Request) (gid string, err error) {
	body, err := encodeWhole(request)
	if err != nil {
		return "", err
	}
	return c.start(ctx, "/v1/transactions", body, nil, request.locksTime())
}

func encodeWhole(request Request) (object, error) {
	if len(request.Sessions) > 0 {
		return nil, mistake("Sessions need a block: use Transaction")
	}
	return encoder{}.encode(request)
}

// SagaRun describes a run of a saga that the node has stored.
type SagaRun struct {
	Name string `api:"-"`
	// Version is the newest by default.
	Version int    `api:"version"`
	GID     string `api:"gid"`
	Input   any    `api:"input"`
	Ack     string `api:"ack"`
	// Labels each replace the definition's label of the same name.
	Labels *Labels `api:"labels"`
	// Delay is the time for which the run is queued before it may begin. In a [StartBranch], it is
	// the delay of that delivery, so the run appears only after it.
	Delay time.Duration `api:"delay_ms"`
}

func (r SagaRun) path() string { return "/v1/sagas/" + url.PathEscape(r.Name) + ":run" }

// RunSaga runs a stored saga, and waits for its outcome: for its Delay, 30 s, and then the client's
// timeout. The same gid with the same input is the same run.
func (c *Client) RunSaga(ctx context.Context, run SagaRun) (Result, error) {
	return c.runSaga(ctx, run, nil)
}

func (c *Client) runSaga(ctx context.Context, run SagaRun, header http.Header) (Result, error) {
	if err := refuseStartInBlock(ctx, run.Name); err != nil {
		return Result{}, err
	}
	body, err := encoder{}.encode(run)
	if err != nil {
		return Result{}, err
	}
	return c.run(ctx, run.path(), body, withParent(ctx, header), defaultStep)
}

// runInWorkers waits until the context is done, once the request may have arrived.
func (c *Client) runInWorkers(ctx context.Context, run SagaRun) (Result, error) {
	if err := refuseStartInBlock(ctx, run.Name); err != nil {
		return Result{}, err
	}
	body, err := encoder{}.encode(run)
	if err != nil {
		return Result{}, err
	}
	header := withParent(ctx, nil)
	gid, response := c.postNamed(ctx, run.path(), body, header, defaultStep)
	seen, err := outcomeOfStart(run.path(), gid, response)
	// Polling cannot replace the response: the gid may belong to other work.
	backoff := transport.Backoff{Next: 50 * time.Millisecond}
	for err == nil && seen.view == nil && !isRefusal(response) && backoff.Wait(ctx) {
		// The body has kept the gid of the first request.
		_, response = c.postNamed(ctx, run.path(), body, header, defaultStep)
		response.MayHaveArrived = true
		seen, err = outcomeOfStart(run.path(), gid, response)
	}
	if err != nil {
		return Result{}, err
	}
	if seen.isRunning() {
		// The run has begun, so a refusal to tell says nothing about it.
		seen, _ = c.pollNewestTry(ctx, seen.gid, time.Time{}, restartOf)
	}
	return seen.result()
}

// StartSaga is [Client.RunSaga], but returns the gid as soon as the node has the run.
// In a block, both return an error: use [Tx.StartSaga], or [OutsideTransaction].
func (c *Client) StartSaga(ctx context.Context, run SagaRun) (gid string, err error) {
	return c.startSaga(ctx, run, nil)
}

func (c *Client) startSaga(ctx context.Context, run SagaRun, header http.Header) (string, error) {
	if err := refuseStartInBlock(ctx, run.Name); err != nil {
		return "", err
	}
	body, err := encoder{}.encode(run)
	if err != nil {
		return "", err
	}
	return c.start(ctx, run.path(), body, withParent(ctx, header), 0)
}

// Wait waits for a transaction's outcome, also while the node is away. When the context is done,
// the outcome is unknown. If the node does not know the gid, the error matches [ErrNotFound].
// A run that waits for an operator gives a [*PausedError]. After a restart or [Client.Retry], the
// outcome is that of the newest try.
func (c *Client) Wait(ctx context.Context, gid string) (Result, error) {
	seen, err := c.pollNewestTry(ctx, gid, time.Time{}, laterTryOf)
	if err != nil {
		return Result{GID: gid}, err
	}
	return seen.result()
}

// Receipt is the node's response to a signal or a cancellation.
type Receipt struct {
	GID    string `json:"gid"`
	Branch string `json:"branch"`
	// Status is "taken", "kept" if it came early, "repeated" or "ignored".
	Status string `json:"status"`
	// Differs says that a repeated signal has other data than the first, which counts.
	Differs bool `json:"differs"`
	// UnusedAs is set for a signal that the run will not use. It is the gid of the transaction that
	// runs the wait's undo, or shows the signal to an operator.
	UnusedAs string `json:"unused_as,omitempty"`
}

// Signal ends a wait, whose output the data becomes. It is safe to repeat. If the run no longer
// waits for it, and the wait has no undo, the error matches [ErrTooLate].
func (c *Client) Signal(ctx context.Context, gid, name string, data any) (r Receipt, err error) {
	body := wire.SendSignal{Name: name}
	if body.Data, err = plainJSON(values.WithEmptyLists(data)); err == nil {
		err = c.send(ctx, "POST", pathOf(gid)+":signal", body, &r)
	}
	return r, err
}

const defaultCancelReason = "cancelled by the caller"

// Cancel aborts a run: its running functions in workers are cancelled, and its steps are undone.
// It returns nil once the run has aborted, for whichever reason, and is safe to repeat. If the run
// has committed, or has reached its point of no return, the error matches [ErrTooLate].
func (c *Client) Cancel(ctx context.Context, gid, reason string) error {
	body := wire.AbortTransaction{Reason: cmp.Or(reason, defaultCancelReason)}
	response := c.post(ctx, pathOf(gid)+":abort", body, 0)
	seen, err := outcomeOf(gid, response)
	if response.Code() == "wrong_state" && !seen.isAborted() {
		problem := problemOf(response.Problem)
		problem.Code = "too_late"
		return problem
	} else if err != nil {
		return err
	}
	if seen.isRunning() {
		// The abort ends a pause too, so this waits beyond one.
		seen, _ = c.poll(ctx, gid, time.Now().Add(c.transport.Timeout), outcome.isKnown)
	}
	if seen.isAborted() {
		return nil
	}
	if _, err = seen.result(); err != nil {
		return err
	}
	title, detail := "The request came too late", gid+" has committed"
	return &ProblemError{Status: 409, Code: "too_late", Title: title, Detail: detail}
}

// CancelDelivery cancels a delayed delivery. It is safe to repeat. If the delivery may have left,
// the error matches [ErrTooLate].
func (c *Client) CancelDelivery(ctx context.Context, gid, branch string) (r Receipt, err error) {
	err = c.send(ctx, "POST", pathOf(gid)+":cancel", wire.CancelDelivery{Branch: branch}, &r)
	return r, err
}

func (c *Client) run(
	ctx context.Context, path string, body object, header http.Header, nodeTime time.Duration,
) (Result, error) {
	began := time.Now()
	gid, response := c.postNamed(ctx, path, body, header, nodeTime)
	seen, err := outcomeOfStart(path, gid, response)
	// A snapshot read is not recorded: without its response it has failed, as a GET has.
	if body[wire.FieldBeginTransactionIsolation] == "snapshot" && seen.view == nil {
		err = failureOf(response)
	}
	if err != nil {
		return Result{}, err
	}
	if seen.isRunning() {
		delayMs, _ := body[wire.FieldRunSagaDelayMs].(int64)
		delay := time.Duration(delayMs) * time.Millisecond
		seen = c.await(ctx, seen.gid, delay+nodeTime-time.Since(began))
	}
	return seen.result()
}

func (c *Client) start(
	ctx context.Context, path string, body object, header http.Header, nodeTime time.Duration,
) (string, error) {
	body[wire.FieldBeginTransactionWait] = "none"
	gid, response := c.postNamed(ctx, path, body, header, nodeTime)
	seen, err := outcomeOfStart(path, gid, response)
	if err == nil && !seen.isRunning() {
		_, err = seen.result()
	}
	return seen.gid, err
}

func (c *Client) newGID() string {
	if prefix := c.gidPrefix.Load(); prefix != nil {
		return *prefix + rand.Text()
	}
	return rand.Text()
}

// postNamed sends a request that starts a transaction. Without a gid it gets one before the first
// attempt, and another with the token's prefix if the node refuses that.
func (c *Client) postNamed(
	ctx context.Context, path string, body object, header http.Header, nodeTime time.Duration,
) (string, transport.Response) {
	request := transport.Request{
		Method: "POST", Path: path, Body: body, Header: header, NodeTime: nodeTime,
	}
	if gid, ok := body[wire.FieldBeginTransactionGID].(string); ok {
		return gid, c.transport.Do(ctx, request)
	}
	gid := c.newGID()
	body[wire.FieldBeginTransactionGID] = gid
	response := c.transport.Do(ctx, request)
	if response.Code() != "out_of_scope" || response.MayHaveArrived {
		return gid, response
	}
	prefixes := response.Problem.Prefixes
	fits := func(prefix string) bool { return strings.HasPrefix(gid, prefix) }
	if len(prefixes) == 0 || slices.ContainsFunc(prefixes, fits) {
		return gid, response
	}
	c.gidPrefix.Store(&prefixes[0])
	body[wire.FieldBeginTransactionGID] = prefixes[0] + rand.Text()
	return c.postNamed(ctx, path, body, header, nodeTime)
}
