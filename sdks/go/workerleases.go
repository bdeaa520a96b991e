package handfast

import (
	"context"
	"slices"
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
	// The results that wait for a request.
	results []wire.WorkerResult
}

type heldCall struct {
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

// end frees the call's place. Its lease is renewed until the result is settled.
func (h *heldCalls) end(result wire.WorkerResult) {
	h.mu.Lock()
	h.byLease[result.Lease].cancel = nil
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

// renewals returns the leases that are not lost, and the number of calls that may be taken.
func (h *heldCalls) renewals(concurrency int) (leases []string, free int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for lease, call := range h.byLease {
		if !call.isLost {
			leases = append(leases, lease)
		}
	}
	return leases, max(0, min(concurrency-h.running, leasesMax-len(h.byLease)))
}

// stop cancels a function at the node's request.
func (h *heldCalls) stop(order wire.WorkerStop) {
	h.mu.Lock()
	defer h.mu.Unlock()
	call := h.byLease[order.Lease]
	if call == nil {
		return
	}
	call.isLost = call.isLost || order.Reason == "lost"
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
