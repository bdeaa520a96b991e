package handfast

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"handfast/internal/wire"
)

// The node's limits for a request.
const (
	leasesMax      = 4096
	reportBytesMax = 512 << 10
)

// heldCalls are the calls that a worker has taken, until the node has settled their results.
type heldCalls struct {
	// changed gets a value when there is a result to report, or no call is left.
	changed chan struct{}

	mu      sync.Mutex
	byLease map[string]*heldCall
	// The number of functions that have not returned.
	running int
	// For each step with a Concurrency, by its stepKey: the limit minus its running dos.
	freeByStep map[string]int
	// The results that wait for a request.
	results []wire.WorkerResult
}

func stepKey(saga string, version int, step string) string {
	return saga + "@" + strconv.Itoa(version) + "/" + step
}

type heldCall struct {
	*wire.WorkerCall
	// The key in freeByStep of which it holds a place, if any.
	limitedStep string
	// It is nil unless the function runs.
	cancel   context.CancelCauseFunc
	deadline time.Time
	isLost   bool
}

func (h *heldCalls) notify() {
	select {
	case h.changed <- struct{}{}:
	default:
	}
}

// begin returns false for a call that is held already. Each other call needs an end.
func (h *heldCalls) begin(lease string, call *heldCall) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byLease[lease] != nil {
		return false
	}
	h.byLease[lease] = call
	h.running++
	return true
}

// takeStepPlace returns false if the call is beyond the Concurrency of its step.
func (h *heldCalls) takeStepPlace(call *heldCall) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.freeByStep) == 0 || call.Verb != "do" {
		return true
	}
	key := stepKey(call.Saga, call.Version, call.Step)
	free, isLimited := h.freeByStep[key]
	if free > 0 {
		h.freeByStep[key]--
		call.limitedStep = key
	}
	return free > 0 || !isLimited
}

// end frees the call's place. Its lease is renewed until the result is settled.
func (h *heldCalls) end(result wire.WorkerResult) {
	h.mu.Lock()
	call := h.byLease[result.Lease]
	call.cancel = nil
	if call.limitedStep != "" {
		h.freeByStep[call.limitedStep]++
	}
	h.running--
	h.mu.Unlock()
	h.queue(result)
}

func (h *heldCalls) queue(results ...wire.WorkerResult) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.results = append(h.results, results...)
	h.notify()
}

func (h *heldCalls) settle(lease string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.byLease, lease)
}

func (h *heldCalls) counts() (running, held int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.running, len(h.byLease)
}

// overdue counts the functions that still run after their timeout.
func (h *heldCalls) overdue() (count int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, call := range h.byLease {
		if call.cancel != nil && time.Now().After(call.deadline) {
			count++
		}
	}
	return count
}

// nextPoll has the leases that are not lost, and the numbers of calls that may be taken.
func (h *heldCalls) nextPoll(concurrency int) (poll wire.WorkerPoll) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for lease, call := range h.byLease {
		if !call.isLost {
			poll.Running = append(poll.Running, lease)
		}
	}
	poll.Take = max(0, min(concurrency-h.running, leasesMax-len(h.byLease)))
	poll.TakeByStep = maps.Clone(h.freeByStep)
	return poll
}

// markLost returns the call if its function runs, and its loss was not known before.
func (h *heldCalls) markLost(lease string) *wire.WorkerCall {
	h.mu.Lock()
	defer h.mu.Unlock()
	call := h.byLease[lease]
	if call == nil || call.isLost {
		return nil
	}
	call.isLost = true
	if call.cancel == nil {
		return nil
	}
	return call.WorkerCall
}

func (h *heldCalls) isLost(lease string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.byLease[lease].isLost
}

// stop cancels a function at the node's request.
func (h *heldCalls) stop(order wire.WorkerStop) {
	h.mu.Lock()
	defer h.mu.Unlock()
	call := h.byLease[order.Lease]
	if call == nil {
		return
	}
	switch {
	case call.cancel == nil:
	case order.Reason == "lost":
		call.cancel(ErrCallLost)
	case order.Reason != "timeout":
		call.cancel(ErrRunAborted)
	case time.Until(call.deadline) > time.Second:
		// A nearer deadline is left to the context, whose error is then DeadlineExceeded.
		call.cancel(ErrTimedOut)
	}
}

// nextReport takes as many results as fit into one request, and at least one if there is any.
func (h *heldCalls) nextReport() []wire.WorkerResult {
	h.mu.Lock()
	defer h.mu.Unlock()
	count, bytes := 0, 0
	for _, result := range h.results {
		// The most that it can have after escaping.
		if bytes += len(result.Lease) + 2*len(result.Body) + 100; result.Exception != nil {
			bytes += 6 * exceptionBytesMax
		}
		if count > 0 && bytes > reportBytesMax {
			break
		}
		count++
	}
	report := slices.Clone(h.results[:count])
	h.results = slices.Delete(h.results, 0, count)
	return report
}
