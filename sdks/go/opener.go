package handfast

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

// How long a request that tidies up is retried after the caller has cancelled.
const afterCancel = 2 * time.Second

// The reasons of aborts. The text of the block's error may hold the application's secrets, so the
// node gets none.
const (
	blockFailed   = "the application's block failed"
	callNotJoined = "a call to another service has not joined"
)

// errTakeLease says that the node has opened nothing, because it has leases on.
var errTakeLease = errors.New("handfast: the block must take a lease")

// opener makes the requests of the one run that has opened a transaction.
type opener struct {
	client  *Client
	request Request
	gid     string
	owner   string
	ticket  string
	named   map[string]wire.Session
	// The client's lease when the block started, even if the block cannot use it. It may be nil.
	lease *sessionLease
	// It is nil unless the gid is leased.
	leased *leasedBlock
	// Whether the caller may want to read what SQL branches have written.
	hasWrites atomic.Bool
	// Whether there is a branch that the node must commit, other than a session.
	hasVotes atomic.Bool
	// Whether another run had opened the gid before.
	isTaken bool
	// Whether the node has said that the transaction is aborted.
	isAborted bool
}

// begin gives the block a leased gid, or else is as open.
func (o *opener) begin(ctx context.Context) (mustRun bool, _ Result, _ error) {
	if !o.request.mayBeLeased() {
		return o.open(ctx, nil)
	}
	if o.client.leases.needsBegin(o.request.deadline()) {
		isOpen, result, err := o.open(ctx, http.Header{"Handfast-Lease": {"accept"}})
		if err != errTakeLease {
			return isOpen, result, err
		}
		o.owner = ""
	}
	block, err := o.client.leases.take(ctx, o.request.deadline())
	if err != nil {
		return false, Result{}, err
	}
	if block == nil {
		return o.open(ctx, nil)
	}
	o.lease = block.lease
	if slices.ContainsFunc(o.request.Sessions, o.lease.lacks) {
		return o.open(ctx, nil)
	}
	o.leased = block
	o.gid = block.gid()
	return true, Result{}, nil
}

// open reports whether the block must run. If not, the result is that of an earlier run.
func (o *opener) open(ctx context.Context, header http.Header) (isOpen bool, _ Result, _ error) {
	const path = "/v1/transactions"
	body, err := encoder{}.encode(o.request)
	if err != nil {
		return false, Result{}, err
	}
	// With its own owner, a retry of this run is the same request, and another run is refused.
	o.owner = rand.Text()
	body[wire.FieldBeginTransactionOpen] = true
	body[wire.FieldBeginTransactionOwner] = o.owner
	body[wire.FieldBeginTransactionJoinable] = o.request.Ask.Resource == ""
	if len(o.request.Sessions) > 0 {
		sessions := object{}
		for _, resource := range o.request.Sessions {
			sessions[resource] = resource
		}
		body[wire.FieldBeginTransactionSessions] = sessions
	}
	for _, branch := range o.request.Branches {
		o.noteBranch(branch)
	}
	var response transport.Response
	o.gid, response = o.client.postNamed(ctx, path, body, header, o.request.stepsTime())
	if response.Err != nil && response.MayHaveArrived {
		// It may hold locks. Only the response shows whether it is this run's to abort.
		response = o.client.postDetached(ctx, path, body, header)
		response.MayHaveArrived = true
	}
	if response.Code() == "take_lease" {
		return false, Result{}, errTakeLease
	}
	var seen outcome
	// With `differs`, the gid is not that of another run of this block, and outcomeOf refuses it.
	o.isTaken = response.Code() == "other_content" && len(response.Problem.Differs) == 0
	if o.isTaken {
		seen = o.awaitOwnTry(ctx)
	} else if seen, err = outcomeOf(o.gid, response); err != nil {
		return false, Result{}, err
	} else if seen.isRunning() {
		o.ticket, o.named = seen.view.Join, seen.view.Sessions
		return true, Result{}, nil
	}
	result, err := o.result(seen)
	if aborted, ok := err.(*AbortedError); ok && o.isTaken {
		aborted.repeatCure = "use a new GID, or Client.Retry."
		if o.request.Ask.Resource != "" {
			aborted.repeatCure = "use a new GID."
		}
	}
	result.Repeated = err == nil
	return false, result, err
}

// awaitOwnTry follows no later try, whose commit says nothing about the work under this gid.
func (o *opener) awaitOwnTry(ctx context.Context) outcome {
	end := time.Now().Add(o.client.transport.Timeout)
	seen, _ := o.client.poll(ctx, o.gid, end, outcome.isKnownOrPaused)
	return seen
}

func (o *opener) noteBranch(branch Branch) {
	if branch.SQL != nil {
		o.hasWrites.Store(true)
	}
	if branch.Kind == "" || branch.Kind == Prepare {
		o.hasVotes.Store(true)
	}
}

func (o *opener) result(seen outcome) (Result, error) {
	o.isAborted = seen.isAborted()
	return seen.result()
}

func (o *opener) add(ctx context.Context, branch Branch, body object) (json.RawMessage, error) {
	if err := o.openLeased(ctx); err != nil {
		return nil, err
	}
	o.noteBranch(branch)
	response := o.client.post(ctx, pathOf(o.gid)+"/branches", body, branch.nodeTime())
	seen, err := outcomeOf(o.gid, response)
	if err != nil {
		return nil, err
	}
	isEnough := func(seen outcome) bool { return seen.isKnown() || reached(seen, branch) != nil }
	// The transaction's deadline ends a wait, so only a silent node ends this loop.
	for asks := seen.view != nil; asks && !isEnough(seen); {
		end := time.Now().Add(branch.nodeTime() + max(o.client.transport.Timeout, 0))
		seen, _ = o.client.poll(ctx, o.gid, end, isEnough)
		asks = seen.view != nil && len(seen.view.Waiting) > 0 && ctx.Err() == nil
	}
	if view := reached(seen, branch); view != nil && seen.isRunning() {
		return view.ExactOutput(), nil
	}
	return nil, notOpen(seen)
}

// reached returns the branch if a step or wait is done, or any other branch is added.
func reached(seen outcome, branch Branch) *wire.BranchView {
	if seen.view == nil || seen.view.Branch(branch.Name) == nil {
		return nil
	}
	view := seen.view.Branch(branch.Name)
	// The turn of a step behind a branch that prepares comes after the commit request.
	isLater := slices.ContainsFunc(view.After, func(name string) bool {
		earlier := seen.view.Branch(name)
		return earlier == nil || earlier.Kind == "" || earlier.Kind == string(Prepare)
	})
	isPassed := view.Skipped != "" || view.Refusal != nil
	isDone := view.State == "done" || view.State == "resolved"
	if !branch.runsAtOnce() || isLater || isPassed || isDone {
		return view
	}
	return nil
}

func (b *Branch) runsAtOnce() bool { return b.Kind == Step || b.Kind == Wait }

func notOpen(seen outcome) error {
	if _, err := seen.result(); err != nil {
		return err
	}
	return &UnknownError{seen.gid, "somebody else committed it before all its branches were added"}
}

func (o *opener) checkSessionName(name, resource string) error {
	if name != resource && slices.Contains(o.request.Sessions, name) {
		return mistake("Sessions has `%s`: give this branch another name", name)
	}
	return nil
}

func (o *opener) addSession(ctx context.Context, name, resource string) (wire.Session, error) {
	if err := o.checkSessionName(name, resource); err != nil {
		return wire.Session{}, err
	}
	if err := o.openLeased(ctx); err != nil {
		return wire.Session{}, err
	}
	if session, ok := o.named[name]; ok {
		return session, nil
	}
	body := wire.SessionBranch{Name: name, Resource: resource, Kind: "session"}
	response := o.client.postBranch(ctx, o.gid, body, nil, o.request.votesTime())
	if session, ok := sessionIn(response); ok {
		return session, nil
	}
	seen, err := outcomeOf(o.gid, response)
	if err == nil {
		err = notOpen(seen)
	}
	return wire.Session{}, err
}

func (o *opener) joinHeader(call int) (string, error) {
	if o.ticket == "" {
		return "", mistake("other services cannot join an outbox")
	}
	return fmt.Sprintf("%s/call%d", o.ticket, call), nil
}

// abort is for a run whose commit request, if any, has certainly had no effect. Nobody else can
// commit it, so the abort is certain even if the node does not respond.
func (o *opener) abort(ctx context.Context, cause error, hasConflict bool, joined []string) error {
	reason := blockFailed
	if _, ok := errors.AsType[noReport](cause); ok {
		reason = callNotJoined
	}
	seen := o.askForAbort(ctx, reason, hasConflict)
	if seen.isCommitted() {
		return &UnknownError{o.gid, "somebody else committed it before its block was done"}
	}
	aborted := &AbortedError{GID: o.gid, Code: "caller_abort", Message: "the node will end it"}
	if o.isAborted = seen.isAborted(); o.isAborted {
		aborted = abortOf(seen.view)
		aborted.Retryable = aborted.Retryable || hasConflict
		if name := unreportedBranch(seen.view, joined); name != "" {
			aborted.Code, aborted.Branch, aborted.Retryable = "unreported_branch", name, true
		}
	}
	if same, ok := cause.(*AbortedError); ok && same.GID == o.gid {
		return same
	}
	aborted.cause = cause
	if unknown, ok := errors.AsType[*UnknownError](cause); ok && unknown.GID == o.gid {
		// The result of a step was unknown, but that of the transaction no longer is.
		aborted.cause = cmp.Or(transport.Cause(ctx), errors.New(unknown.Why))
	}
	return aborted
}

// unreportedBranch returns the branch for which a commit would have aborted, after the abort for a
// call. With another reason, the block has failed, or a service or the node has aborted first.
func unreportedBranch(view *wire.Transaction, joined []string) string {
	if view.Reason == nil || !strings.HasPrefix(view.Reason.Message, callNotJoined) {
		return ""
	}
	for _, branch := range view.Branches {
		if branch.JoinedBy != "" && !slices.Contains(joined, branch.Name) {
			return branch.Name
		}
	}
	return ""
}

func (o *opener) askForAbort(ctx context.Context, reason string, retryable bool) outcome {
	body := wire.AbortTransaction{Reason: reason, Retryable: retryable, Leased: o.leased.work()}
	seen := o.client.askForAbort(ctx, o.gid, nil, body)
	o.leased.noteResponse(ctx, seen)
	return seen
}

// askForAbort returns the other outcome if the transaction is decided.
func (c *Client) askForAbort(
	ctx context.Context, gid string, header http.Header, body wire.AbortTransaction,
) outcome {
	response := c.postDetached(ctx, pathOf(gid)+":abort", body, header)
	seen, _ := outcomeOf(gid, response)
	// The token of a called service may not read the transaction.
	if response.Code() == "wrong_state" && !seen.isKnown() && header == nil {
		seen, _ = c.poll(context.WithoutCancel(ctx), gid, time.Now(), outcome.isKnown)
	}
	return seen
}

// postDetached sends a request that tidies up, even if the context is done.
func (c *Client) postDetached(
	ctx context.Context, path string, body any, header http.Header,
) transport.Response {
	request := transport.Request{Method: "POST", Path: path, Body: body, Header: header}
	if ctx.Err() != nil {
		request.Timeout = min(afterCancel, c.transport.Timeout)
	}
	return c.transport.Do(transport.KeepRetrying(context.WithoutCancel(ctx)), request)
}

// postBranch repeats the request while the node does not know whether the branch is added.
func (c *Client) postBranch(
	ctx context.Context, gid string, body any, header http.Header, nodeTime time.Duration,
) transport.Response {
	request := transport.Request{
		Method: "POST", Path: pathOf(gid) + "/branches", Body: body, Header: header,
		NodeTime: nodeTime,
	}
	end := time.Now().Add(nodeTime + c.transport.Timeout)
	backoff := transport.Backoff{Next: 20 * time.Millisecond, End: end}
	for mayHaveArrived := false; ; mayHaveArrived = true {
		response := c.transport.Do(ctx, request)
		response.MayHaveArrived = response.MayHaveArrived || mayHaveArrived
		if response.Status != http.StatusAccepted || !backoff.Wait(ctx) {
			return response
		}
	}
}

func sessionIn(response transport.Response) (session wire.Session, ok bool) {
	ok = response.Status == http.StatusOK && wire.Decode(response.Body, &session) == nil
	return session, ok && len(session.Begin) > 0
}
