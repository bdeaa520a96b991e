package handfast

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"handfast/internal/transport"
	"handfast/internal/values"
	"handfast/internal/wire"
)

// The longest output or refusal that a worker sends.
const resultBytesMax = 256 << 10

// workerAnswer is the verdict of a function in a worker.
type workerAnswer struct {
	settled
	// needsUndo is set for the refusal of a step that may have had an effect.
	needsUndo bool
}

// runCall runs the function of a call, and reports its result however it ends.
func (w *Worker) runCall(ctx context.Context, call *wire.WorkerCall) {
	label := call.Saga + "@" + strconv.Itoa(call.Version)
	served, isServed := w.sagas.function(label, call.Step, call.Verb)
	received := &ServiceCall{
		GID: call.GID, Branch: call.Branch, Kind: call.Verb, Body: []byte(call.Body),
		attempt: call.Attempt, logger: w.logger(), hook: w.hook, functionKey: call.Key,
	}
	var answer workerAnswer
	failure := errGoexit
	defer func() {
		// The silence is read first, because a renewal marks its losses before it ends the silence.
		mayBeLost := received.hasBegunExternalStep && w.isSilent()
		isLost := received.hasBegunExternalStep && w.calls.isLost(call.Lease)
		if isLost && failure == nil && answer.verdict == refused {
			// In a refusal, NeedsUndo would not tell the node that the result is late.
			failure = fmt.Errorf("the function has refused too late: %s", answer.answer)
		}
		result := wire.WorkerResult{Outcome: "failed"}
		if failure == nil {
			result = answer.result()
		} else if later, ok := errors.AsType[*RetryLaterError](failure); ok {
			result.Exception = w.describeRetryLater(call, failure)
			result.RetryAfter = later.afterMs()
		} else {
			result.Exception = w.describeFailure(ctx, call, served, failure)
		}
		if failure != nil {
			result.Function = reportedName(served.given(call.Verb))
			result.GivenBack = errors.Is(context.Cause(ctx), ErrWorkerStopped)
		}
		result.Lease = call.Lease
		result.NeedsUndo = result.NeedsUndo || mayBeLost || isLost
		w.calls.end(result)
	}()
	defer recoverInto(&failure)
	var err error
	if received.Keep, err = parseKeep(call.Headers["handfast-keep-ms"]); err != nil {
		failure = err
	} else if call.Key == "" {
		failure = errNoKey
	} else if !isServed {
		failure = mistake("this worker lacks the %s of `%s` in %s", call.Verb, call.Step, label)
	} else {
		traced := WithTrace(ctx, call.Headers["traceparent"], call.Headers["tracestate"])
		answer, failure = served.answerInWorker(traced, received)
	}
}

var errGoexit = errors.New("the function has ended its goroutine, as runtime.Goexit and t.Fatal do")

func attributesOf(call *wire.WorkerCall) []any {
	return []any{
		"gid", call.GID, "saga", call.Saga, "step", call.Step, "call", call.Verb,
		"attempt", call.Attempt,
	}
}

// describeFailure also logs it.
func (w *Worker) describeFailure(
	ctx context.Context, call *wire.WorkerCall, served function, failure error,
) *wire.WorkerException {
	// Most libraries return only the context's error, which does not say why it has ended.
	cause := context.Cause(ctx)
	if cause != nil && !strings.Contains(fmt.Sprint(failure), cause.Error()) {
		failure = fmt.Errorf("%v: %w", cause, failure)
	}
	w.logger().Error("handfast: a function has failed", withFailure(attributesOf(call), failure)...)
	if w.describeError != nil {
		return w.describeError.exceptionOf(failure, served.given(call.Verb), w.logger())
	}
	return exceptionOf(failure, served.given(call.Verb))
}

// describeRetryLater also logs the request, which is no error, and needs no stack.
func (w *Worker) describeRetryLater(call *wire.WorkerCall, failure error) *wire.WorkerException {
	const text = "handfast: a function asks to be called later"
	w.logger().Debug(text, append(attributesOf(call), "why", failure)...)
	message := cut(fmt.Sprint(failure), messageBytesMax)
	if w.describeError != nil {
		message, _ = w.describeError.textOf(failure, w.logger())
	}
	return &wire.WorkerException{Type: "RetryLater", Message: message}
}

func (a workerAnswer) result() wire.WorkerResult {
	result := wire.WorkerResult{Outcome: "done", Body: cmp.Or(string(a.answer), "null")}
	if len(result.Body) > resultBytesMax {
		result.Body = values.Omitted
	}
	if a.verdict == late {
		result.Body = `{"code":"late_call","detail":"the call came after its undo"}`
	}
	if a.verdict != done && a.verdict != empty {
		result.Outcome, result.NeedsUndo = "refused", a.needsUndo
	}
	return result
}

// answerUnlessCancelled runs a function behind the barrier, and rolls back if it was cancelled.
func (f functions[In, Out, T]) answerUnlessCancelled(
	ctx context.Context, received *ServiceCall,
) (workerAnswer, error) {
	work := f.workFor(ctx, received)
	unlessCancelled := func(l *local[T], own []byte) ([]byte, error) {
		answer, err := work(l, own)
		if _, isRefusal := errors.AsType[*refusal](err); err == nil || isRefusal {
			err = cmp.Or(transport.Cause(ctx), err)
		}
		return answer, err
	}
	result, err := f.database.settleIsolated(ctx, f.isolation, received, unlessCancelled)
	return workerAnswer{settled: result}, err
}

// answerWithoutBarrier runs an external function, whose attempts the node's leases keep apart.
func (f functions[In, Out, T]) answerWithoutBarrier(
	ctx context.Context, received *ServiceCall,
) (workerAnswer, error) {
	var noDatabase T
	invoke := func(kind string, doAnswer []byte) (settled, error) {
		return readVerdict(f.invoke(ctx, noDatabase, received, kind, doAnswer))
	}
	if received.Kind == "undo" {
		result, err := invoke("undo", outputForUndo(received.Body))
		return workerAnswer{settled: result}, err
	}
	do, hasRun := f.do, false
	f.do = func(ctx context.Context, db T, call *SagaCall[In]) (Out, error) {
		hasRun = true
		received.hasBegunExternalStep = f.isStep
		return do(ctx, db, call)
	}
	result, err := invoke("do", nil)
	if err != nil || result.verdict != refused || !f.isStep {
		return workerAnswer{settled: result}, err
	}
	// An earlier attempt may have accepted what this one refuses.
	needsUndo := hasRun || received.attempt > 1
	if hasRun && received.attempt <= 1 && isBadInput(result.answer) {
		// An undo that cannot read the item either would be stuck at the node, with nothing to do.
		undone, err := invoke("undo", nil)
		needsUndo = err != nil || (undone.verdict != done && !isBadInput(undone.answer))
	}
	return workerAnswer{result, needsUndo}, nil
}

// outputForUndo returns nil if no attempt has returned.
func outputForUndo(body []byte) []byte {
	var fields struct{ Output *json.RawMessage }
	// A body that is no JSON is refused when the input is read.
	if wire.Decode(body, &fields) != nil || fields.Output == nil {
		return nil
	}
	return *fields.Output
}
