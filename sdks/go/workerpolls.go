package handfast

import (
	"context"
	"math/rand/v2"
	"net/url"
	"slices"
	"time"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

const (
	// The node shortens it to a quarter of a lease.
	pollWait = 2500 * time.Millisecond
	// After a response that is this late, there is still time to renew a lease of 10 s.
	pollWithin = 5 * time.Second
	// A pause after a failed request is between this time and twice as long.
	pollPause = 100 * time.Millisecond
)

func pausePolls(ctx context.Context) { transport.Sleep(ctx, pollPause+rand.N(pollPause)) }

// poll adds the fields that all requests of the worker have, and sends the request.
func (w *Worker) poll(
	ctx context.Context, poll wire.WorkerPoll, timeout time.Duration,
) transport.Response {
	poll.Worker, poll.Sagas, poll.Capacity = w.name, w.labels, w.config.Concurrency
	if renewed := w.renewedAt.Load(); renewed != nil {
		poll.Silent = time.Since(*renewed).Milliseconds()
	}
	return w.client.transport.Do(transport.KeepRetrying(ctx), transport.Request{
		Method: "POST", Path: "/v1/workers/" + url.PathEscape(w.sagas.all[0].resource()) + ":poll",
		Body: poll, NodeTime: pollWithin, Timeout: timeout,
	})
}

// ordersIn returns nil after a failure, which it logs once, or for which it ends the worker.
func (w *Worker) ordersIn(response transport.Response) *wire.WorkerOrders {
	var orders wire.WorkerOrders
	if response.IsSuccess() && wire.Decode(response.Body, &orders) == nil && orders.Lease > 0 {
		// A function that ends now must not see the renewal without the loss of its lease.
		w.noteLosses(&orders)
		return &orders
	}
	if problem := response.Problem; problem != nil && isLasting(problemOf(problem)) {
		w.fail(problemOf(problem))
	} else if w.requests.Err() == nil {
		w.noteAway(response.Why)
	}
	return nil
}

func (w *Worker) noteLosses(orders *wire.WorkerOrders) {
	for _, order := range orders.Stop {
		if order.Reason != "lost" {
			continue
		}
		if call := w.calls.markLost(order.Lease); call != nil {
			w.warnOfCall("handfast: a running function has lost its lease, and may run again", call)
		}
	}
}

func (w *Worker) warnOfCall(message string, call *wire.WorkerCall) {
	w.logger().Warn(message, append(attributesOf(call), "lease_ms", w.leaseMs.Load())...)
}

func (w *Worker) noteRenewal(sent time.Time, orders *wire.WorkerOrders) {
	w.leaseMs.Store(orders.Lease)
	w.renewedAt.Store(&sent)
}

// isSilent reports whether the leases may have ended since their last renewal.
func (w *Worker) isSilent() bool {
	renewed := w.renewedAt.Load()
	return renewed == nil || time.Since(*renewed).Milliseconds() >= w.leaseMs.Load()
}

// isLasting reports whether a refusal of the node cannot pass. A 401 can, with a new token.
func isLasting(problem *ProblemError) bool {
	mayPass := slices.Contains([]int{401, 408, 421, 425, 429}, problem.Status)
	return problem.Status/100 == 4 && !mayPass && !problem.Retryable
}

func (w *Worker) noteAway(why string) {
	if w.isNodeAway.CompareAndSwap(false, true) {
		w.logger().Warn("handfast: the worker waits for the node", "why", why)
	}
}

func (w *Worker) noteBack() {
	if w.isNodeAway.CompareAndSwap(true, false) {
		w.logger().Info("handfast: the worker has reached the node")
	}
}

// takeCalls keeps one request waiting, which takes calls and renews the leases. It closes
// `tookLast` once no response can bring a call.
func (w *Worker) takeCalls(tookLast chan<- struct{}) {
	for w.taking.Err() == nil {
		w.waitForOrders(false)
	}
	close(tookLast)
	for w.requests.Err() == nil {
		w.waitForOrders(true)
	}
}

func (w *Worker) waitForOrders(isStopping bool) {
	poll := w.calls.nextPoll(w.config.Concurrency)
	poll.Wait = pollWait.Milliseconds()
	if isStopping {
		poll.Stopping = true
		poll.Take = 0
	}
	sent := time.Now()
	orders := w.ordersIn(w.poll(w.requests, poll, transport.OneAttempt))
	if orders == nil {
		pausePolls(w.requests)
		return
	}
	w.noteRenewal(sent, orders)
	w.noteBack()
	// After a pause of this process, the leases may have ended, and their steps may be undone.
	isLate := w.isSilent()
	for at := range orders.Calls {
		w.beginCall(&orders.Calls[at], isLate)
	}
	for _, order := range orders.Stop {
		w.calls.stop(order)
	}
}

func (w *Worker) beginCall(call *wire.WorkerCall, isLate bool) {
	deadline := time.Now().Add(time.Duration(call.Timeout) * time.Millisecond)
	ctx, cancel := context.WithCancelCause(w.functions)
	held := &heldCall{WorkerCall: call, cancel: cancel, deadline: deadline}
	switch {
	case !w.calls.begin(call.Lease, held):
		cancel(nil)
	case isLate || w.taking.Err() != nil || !w.calls.takeStepPlace(held):
		cancel(nil)
		w.calls.end(wire.WorkerResult{Lease: call.Lease, Outcome: "not_started"})
	default:
		go func() {
			defer cancel(nil)
			ctx, stop := context.WithDeadlineCause(ctx, deadline, ErrTimedOut)
			defer stop()
			overdueAfter := time.Duration(call.Timeout+w.leaseMs.Load()) * time.Millisecond
			defer time.AfterFunc(overdueAfter, func() {
				w.warnOfCall("handfast: a function is overdue: make it end with its context", call)
			}).Stop()
			w.runCall(ctx, call)
		}()
	}
}

// reportResults returns when the worker takes no more calls and holds none, or has given up.
func (w *Worker) reportResults(tookLast <-chan struct{}) {
	stopping := w.taking.Done()
	for w.requests.Err() == nil {
		if results := w.calls.nextReport(); len(results) > 0 {
			w.report(results)
			continue
		}
		if _, held := w.calls.counts(); held == 0 && tookLast == nil && stopping == nil {
			return
		}
		select {
		case <-w.calls.changed:
		case <-w.requests.Done():
		case <-tookLast:
			tookLast = nil
		case <-stopping:
			// This ends the waiting request, which would otherwise still take calls.
			w.poll(w.requests, wire.WorkerPoll{Stopping: true}, transport.OneAttempt)
			stopping = nil
		}
	}
}

func (w *Worker) report(results []wire.WorkerResult) {
	poll := wire.WorkerPoll{Stopping: w.taking.Err() != nil, Results: results}
	response := w.poll(w.requests, poll, transport.OneAttempt)
	if slices.Contains([]int{400, 413, 422}, response.Status) {
		w.reportRefused(results, response.Why)
		return
	}
	orders := w.ordersIn(response)
	if orders == nil {
		w.calls.queue(results...)
		pausePolls(w.requests)
		return
	}
	var again []wire.WorkerResult
	for _, result := range results {
		if slices.Contains(orders.SendAgain, result.Lease) {
			again = append(again, result)
		} else {
			w.calls.settle(result.Lease)
		}
	}
	if again != nil {
		time.AfterFunc(pollPause, func() { w.calls.queue(again...) })
	}
	for _, order := range orders.Stop {
		w.calls.stop(order)
	}
}

// reportRefused finds the results that the node or a proxy refuses, and reports them as failed.
func (w *Worker) reportRefused(results []wire.WorkerResult, why string) {
	const refusedType = "ResultRefused"
	if half := len(results) / 2; half > 0 {
		w.report(results[:half])
		w.report(results[half:])
		return
	}
	result := results[0]
	w.logger().Error("handfast: a result was refused", "lease", result.Lease, "why", why)
	if result.Exception != nil && result.Exception.Type == refusedType {
		// Its lease runs out, and the node calls again.
		w.calls.settle(result.Lease)
		return
	}
	message := cut("the request with the function's result was refused: "+why, messageBytesMax)
	exception := &wire.WorkerException{Type: refusedType, Message: message}
	w.calls.queue(wire.WorkerResult{
		Lease: result.Lease, Outcome: "failed", Exception: exception,
		NeedsUndo: result.NeedsUndo && result.Outcome != "refused",
	})
}
