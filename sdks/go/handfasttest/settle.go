package handfasttest

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"handfast"
	"handfast/internal/transport"
	"handfast/internal/wire"
)

// appearWithin is how long a run may take to come from an outbox table.
const appearWithin = 10 * time.Second

// Settle waits until a transaction has ended everywhere, with its undos and deliveries, or waits
// for a signal, a time or an operator. It returns the state, such as "committed" or "running".
// A queued run has settled during its delay, and while it is behind a lease or a run that waits.
// In a saga with a Queue, all runs that have begun must wait.
// It also settles the transactions that undo the signals which this one has not used.
//
// If the node reads an outbox table, Settle first waits for up to 10 s until the run appears.
func (n *Node) Settle(ctx context.Context, gid string) (state string, _ error) {
	return n.settle(ctx, gid, false)
}

// FastForward is [Node.Settle], but skips the pauses between retries, and each wait with a limit.
// It skips no time while a function of this transaction runs, but the clock is that of all.
// For a queued run, it skips the delay, and then the pauses and waits of those runs.
func (n *Node) FastForward(ctx context.Context, gid string) (state string, _ error) {
	return n.settle(ctx, gid, true)
}

// progress says how a transaction can go on. If it is zero, the transaction is working.
type progress struct {
	// The end of its first pause, wait or delay, in milliseconds since 1970, or 0.
	nextTimer int64
	// Whether it does nothing until a signal, a time or an operator comes.
	isWaiting bool
}

func (p progress) isWorking() bool { return p == progress{} }

// and is the progress of two transactions together.
func (p progress) and(other progress) progress {
	if p.isWorking() || other.isWorking() {
		return progress{}
	}
	if p.nextTimer == 0 || (other.nextTimer > 0 && other.nextTimer < p.nextTimer) {
		p.nextTimer = other.nextTimer
	}
	p.isWaiting = p.isWaiting && other.isWaiting
	return p
}

func (n *Node) settle(ctx context.Context, gid string, skipsTime bool) (string, error) {
	state, err := n.settleOne(ctx, gid, skipsTime)
	if err != nil {
		return state, err
	}
	// The node gives this label to the transaction of an unused signal.
	unused := handfast.RunFilter{Labels: handfast.Labels{"for": gid}, State: "open"}
	for undo, err := range n.Client.ListRuns(ctx, unused) {
		if err == nil {
			_, err = n.settleOne(ctx, undo.GID, skipsTime)
		}
		if err != nil {
			return state, err
		}
	}
	return state, nil
}

func (n *Node) settleOne(ctx context.Context, gid string, skipsTime bool) (state string, _ error) {
	if n.readsOutbox() {
		n.waitUntilKnown(ctx, gid)
	}
	for {
		view, response := n.read(ctx, gid)
		if view == nil {
			return state, fmt.Errorf("%s has not settled: %s", gid, response.Why)
		}
		state = view.State
		if state == "committed" || state == "aborted" || state == "mixed" || view.Stuck {
			return state, nil
		}
		found := progressOf(view)
		if view.Queued != nil {
			var err error
			if found, err = n.progressInQueue(ctx, view); err != nil {
				return state, fmt.Errorf("%s has not settled: %w", gid, err)
			}
		}
		if skipsTime && found.nextTimer > 0 {
			if err := n.advanceTo(ctx, found.nextTimer); err != nil {
				return state, err
			}
		} else if found.isWaiting {
			return state, nil
		}
		transport.Sleep(ctx, 10*time.Millisecond)
	}
}

func (n *Node) readsOutbox() bool {
	for key, value := range n.config.Settings {
		if strings.HasSuffix(key, ".outbox") && value == "true" {
			return true
		}
	}
	return false
}

func (n *Node) waitUntilKnown(ctx context.Context, gid string) {
	for end := time.Now().Add(appearWithin); time.Now().Before(end); {
		if _, response := n.read(ctx, gid); response.Code() != "no_such_transaction" {
			return
		}
		transport.Sleep(ctx, 10*time.Millisecond)
	}
}

// read returns a nil view unless the response has one.
func (n *Node) read(ctx context.Context, gid string) (*wire.Transaction, transport.Response) {
	request := transport.Request{Method: "GET", Path: "/v1/transactions/" + url.PathEscape(gid)}
	response := n.transport.Do(ctx, request)
	var view wire.Transaction
	if !response.IsSuccess() || wire.Decode(response.Body, &view) != nil {
		return nil, response
	}
	return &view, response
}

func progressOf(view *wire.Transaction) progress {
	if view.Stuck {
		return progress{isWaiting: true}
	}
	isWaiting := len(view.Waiting) > 0 && len(workingBranches(view)) == 0
	return progress{nextTimer: nextTimer(view), isWaiting: isWaiting}
}

func (n *Node) progressInQueue(ctx context.Context, view *wire.Transaction) (progress, error) {
	queued := view.Queued
	found, err := n.holdOrDelay(ctx, queued)
	if err != nil || found.isWaiting || queued.Behind == "" {
		return found, err
	}
	ahead, response := n.read(ctx, queued.Behind)
	switch {
	case ahead != nil:
		found = progressOf(ahead)
	case response.Code() == "no_such_transaction":
		// It is the owner of a lease, which only the test can release.
		found = progress{isWaiting: true}
	default:
		return progress{}, fmt.Errorf("it is behind %s: %s", queued.Behind, response.Why)
	}
	// Only a run of the same saga can have a slot. The key does not tell, because it may be empty.
	if ahead == nil || view.Saga == "" || sagaOf(ahead) != sagaOf(view) {
		return found, nil
	}
	inSlots, err := n.progressInSlots(ctx, view)
	return found.and(inSlots), err
}

// progressInSlots is that of all begun runs of a queued run's saga, because the node names only one
// run with a slot, and shows no key of a run that has begun.
func (n *Node) progressInSlots(ctx context.Context, view *wire.Transaction) (progress, error) {
	filter := handfast.RunFilter{Saga: sagaOf(view), State: "open"}
	all := progress{isWaiting: true}
	for run, err := range n.Client.ListRuns(ctx, filter) {
		if err != nil {
			return progress{}, err
		}
		if run.Queued != nil && run.Queued.Key != view.Queued.Key {
			continue
		}
		other, response := n.read(ctx, run.GID)
		switch {
		case other == nil:
			return progress{}, fmt.Errorf("it may be behind %s: %s", run.GID, response.Why)
		case other.Queued == nil:
			all = all.and(progressOf(other))
		case other.Queued.Behind == "":
			// Without a hold or a delay, it is about to begin.
			if own, err := n.holdOrDelay(ctx, other.Queued); err != nil || !own.isWaiting {
				return progress{}, err
			}
		}
	}
	return all, nil
}

// holdOrDelay is zero unless a queued run waits for an operator, or for the end of its delay.
func (n *Node) holdOrDelay(ctx context.Context, queued *wire.QueuedRun) (progress, error) {
	if queued.OnHold {
		return progress{isWaiting: true}, nil
	}
	if queued.DelayedUntil > 0 {
		clock, err := n.advance(ctx, 0)
		if err != nil || clock.Now < queued.DelayedUntil {
			return progress{nextTimer: queued.DelayedUntil, isWaiting: true}, err
		}
	}
	return progress{}, nil
}

// sagaOf is the name without the version.
func sagaOf(view *wire.Transaction) string {
	name, _, _ := strings.Cut(view.Saga, "@")
	return name
}

func (n *Node) advanceTo(ctx context.Context, unixMilli int64) error {
	clock, err := n.advance(ctx, 0)
	if err != nil || clock.Now >= unixMilli {
		return err
	}
	return n.Advance(ctx, time.Duration(unixMilli-clock.Now)*time.Millisecond)
}

// workingBranches are those whose call runs, or pauses before a retry.
func workingBranches(view *wire.Transaction) []wire.BranchView {
	return slices.DeleteFunc(slices.Clone(view.Branches), func(branch wire.BranchView) bool {
		isOwn := func(waiting wire.Waiting) bool { return waiting.Branch == branch.Name }
		// A delivery that waits for its retry is in doubt.
		isWorking := branch.State == "working" || branch.NextAttemptAt > 0
		return !isWorking || slices.ContainsFunc(view.Waiting, isOwn)
	})
}

// nextTimer returns the end of the first pause or wait. It is 0 without one, and while a call runs.
func nextTimer(view *wire.Transaction) int64 {
	var ends []int64
	for _, branch := range workingBranches(view) {
		ends = append(ends, branch.NextAttemptAt)
	}
	for _, waiting := range view.Waiting {
		if waiting.Until > 0 {
			ends = append(ends, waiting.Until)
		}
	}
	if ends == nil {
		return 0
	}
	return slices.Min(ends)
}
