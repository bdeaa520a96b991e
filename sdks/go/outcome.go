package handfast

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strings"
	"time"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

// Result describes a transaction that has committed.
type Result struct {
	GID string
	// Repeated says that a block did not run, because an earlier run under its gid did the work.
	Repeated bool

	view *wire.Transaction
}

// Output decodes the output of a step, wait or reservation, which is null if it has none. Numbers
// keep all digits: in an untyped place, they become [encoding/json.Number].
func (r Result) Output(branch string, into any) error {
	if r.view != nil && r.view.Erased {
		return fmt.Errorf("%w: those of transaction %s are erased", ErrNoOutput, r.GID)
	}
	if r.view == nil || r.view.Branch(branch) == nil {
		return mistake("the result of transaction %s has no branch `%s`", r.GID, branch)
	}
	return wire.Decode(r.view.Branch(branch).ExactOutput(), into)
}

// Rows are the result of a [Statement] with Returns.
type Rows struct {
	Columns []string `json:"columns"`
	Rows    [][]any  `json:"rows"`
}

// Rows returns the rows of a branch's statements. The node does not keep rows, so there are none
// after a block, or if the request was repeated.
func (r Result) Rows(branch string) (sets []Rows, ok bool) {
	if r.view == nil {
		return nil, false
	}
	results, ok := r.view.Results[branch]
	for _, set := range results {
		sets = append(sets, Rows{Columns: set.Columns, Rows: set.Rows})
	}
	return sets, ok
}

// outcome is how a transaction has ended, as far as that is known.
type outcome struct {
	gid string
	// It is nil if the node has not shown the transaction, and then `why` has the reason.
	view *wire.Transaction
	why  string
}

func (o outcome) isCommitted() bool { return o.view != nil && o.view.Outcome == "committed" }
func (o outcome) isAborted() bool   { return o.view != nil && o.view.Outcome == "aborted" }
func (o outcome) isKnown() bool     { return o.isCommitted() || o.isAborted() }

// isRunning reports whether the node has the transaction, and has not decided it.
func (o outcome) isRunning() bool { return o.view != nil && !o.isKnown() }

// isCommitting reports whether it is decided, and only a database is slow to apply it.
func (o outcome) isCommitting() bool { return o.isRunning() && o.view.State == "committing" }

// pause returns nil unless a step waits for an operator.
func (o outcome) pause() *PausedError {
	if !o.isRunning() {
		return nil
	}
	for _, branch := range o.view.Branches {
		if branch.WaitsFor == "operator" {
			return &PausedError{GID: o.gid, Step: branch.Name, Exception: branch.LastAnswer}
		}
	}
	return nil
}

func (o outcome) isKnownOrPaused() bool { return o.isKnown() || o.pause() != nil }

func (o outcome) result() (Result, error) {
	why := o.why
	switch {
	case o.isCommitted():
		return Result{GID: o.gid, view: o.view}, nil
	case o.isAborted():
		return Result{GID: o.gid}, abortOf(o.view)
	case o.pause() != nil:
		return Result{GID: o.gid}, o.pause()
	case o.view != nil && len(o.view.Waiting) > 0:
		why = "it waits at `" + o.view.Waiting[0].Branch + "`"
	case o.view != nil && o.view.Queued != nil:
		why = describeQueued(o.view.Queued)
	case o.view != nil:
		why = "it is not decided yet, but " + o.view.State
		for _, branch := range o.view.Branches {
			if branch.State == "working" && branch.LastAnswer != "" {
				why += "; the last answer of `" + branch.Name + "`: " + branch.LastAnswer
				break
			}
		}
	}
	return Result{GID: o.gid}, &UnknownError{GID: o.gid, Why: why}
}

// outcomeOf reads the response to a request that may have changed a transaction. It returns an
// error only if the request has certainly changed nothing.
func outcomeOf(gid string, response transport.Response) (outcome, error) {
	seen, view := outcome{gid: gid, why: response.Why}, (*wire.Transaction)(nil)
	if response.Problem != nil {
		view = response.Problem.Transaction
	} else if response.IsSuccess() && wire.Decode(response.Body, &view) != nil {
		view = nil
	}
	// If other work has the gid, the node has accepted no earlier attempt either.
	isTaken := response.Code() == "other_content" && len(response.Problem.Differs) > 0
	if view != nil && view.GID == gid {
		seen.view = view
	} else if isTaken || (!response.IsSuccess() && !response.MayHaveArrived) {
		return seen, failureOf(response)
	}
	return seen, nil
}

var laterTry = regexp.MustCompile(`.:try\d+$`)

// outcomeOfStart is outcomeOf for a request to this path. After a restart, the repeated start of a
// saga shows the undecided try under that try's own gid.
func outcomeOfStart(path, gid string, response transport.Response) (outcome, error) {
	seen, err := outcomeOf(gid, response)
	if seen.view == nil && response.Status == 202 && strings.HasSuffix(path, ":run") {
		var view wire.Transaction
		if wire.Decode(response.Body, &view) == nil && laterTry.MatchString(view.GID) {
			return outcome{gid: view.GID, view: &view}, nil
		}
	}
	return seen, err
}

// isRefusal reports whether the node has refused the last attempt, and would refuse another.
func isRefusal(response transport.Response) bool {
	status := response.Status
	return response.Problem != nil && status < 500 && status != 408 && status != 429
}

// poll asks until the outcome is enough, the end has come, or the context is done. It asks at least
// once, and a zero end is no limit. The error is the node's refusal to tell.
func (c *Client) poll(
	ctx context.Context, gid string, end time.Time, isEnough func(outcome) bool,
) (outcome, error) {
	ctx = transport.KeepRetrying(ctx)
	for backoff := (transport.Backoff{Next: 5 * time.Millisecond, End: end}); ; {
		request := transport.Request{Method: "GET", Path: pathOf(gid)}
		if !end.IsZero() {
			request.Timeout = time.Until(end) | 1 // Zero would mean the default.
		}
		response := c.transport.Do(ctx, request)
		seen, _ := outcomeOf(gid, response)
		if isRefusal(response) {
			return seen, problemOf(response.Problem)
		}
		if isEnough(seen) || !backoff.Wait(ctx) {
			return seen, nil
		}
	}
}

func restartOf(view *wire.Transaction) string { return view.RestartedAs }

// laterTryOf also gives a try of [Client.Retry]. That is another run of the block, so it is no
// answer for code that asks about its own work.
func laterTryOf(view *wire.Transaction) string { return cmp.Or(view.RestartedAs, view.LaterTry) }

// pollNewestTry is poll until an outcome or a pause, and follows the tries that nextOf names.
func (c *Client) pollNewestTry(
	ctx context.Context, gid string, end time.Time, nextOf func(*wire.Transaction) string,
) (outcome, error) {
	seen, err := c.poll(ctx, gid, end, outcome.isKnownOrPaused)
	for seen.view != nil && nextOf(seen.view) != "" {
		next := nextOf(seen.view)
		// The next try may begin later, or have committed, so a refusal to tell is no failure.
		if seen, _ = c.poll(ctx, next, end, outcome.isKnownOrPaused); seen.view == nil {
			return outcome{gid: gid, why: "it runs again as " + next + ": " + seen.why}, nil
		}
	}
	return seen, err
}

// await polls a transaction that has begun, so a refusal to tell says nothing about it.
func (c *Client) await(ctx context.Context, gid string, nodeTime time.Duration) outcome {
	end := time.Now().Add(nodeTime + c.transport.Timeout)
	seen, _ := c.pollNewestTry(ctx, gid, end, restartOf)
	return seen
}
