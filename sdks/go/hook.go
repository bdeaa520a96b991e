package handfast

import (
	"context"
	"errors"
	"log/slog"
	"runtime/debug"
	"sync"
)

// CallInfo describes the call of a function to a [CallHook].
type CallInfo struct {
	GID string
	// Saga is the saga's name. It is empty for a [Database.Handler], whose Step is its path.
	Saga, Step string
	// Verb is "do", "undo", "try", "confirm" or "cancel".
	Verb string
	// Attempt counts from 1. It is 0 if the call does not say.
	Attempt int
	// These are empty if the call has no trace.
	Traceparent, Tracestate string
}

// CallHook runs around each call of a function, for tracing and error reporting. It must call next
// once, with ctx or a context derived from it, and gets the function's own error or panic.
//
// It cannot change the result: an error that it swallows still counts, and its own is only logged.
// If it does not call next, the attempt fails.
type CallHook func(ctx context.Context, call CallInfo, next func(context.Context) error) error

// AroundCall sets the worker's hook, and returns the worker. It panics if the worker has started.
func (w *Worker) AroundCall(hook CallHook) *Worker {
	if w.isStarted.Load() {
		panic(mistake("the worker has started: call AroundCall before Start or Run"))
	}
	w.hook = hook
	return w
}

// around runs the application's function inside the hook. The info has Saga, Step and Verb.
func (c *ServiceCall) around(
	ctx context.Context, info CallInfo, function func(context.Context) error,
) error {
	if c.hook == nil {
		return function(ctx)
	}
	info.GID = c.GID
	info.Attempt = c.attempt
	info.Traceparent, info.Tracestate = TraceFrom(ctx)
	call := &hookedCall{function: function}
	hookFailure := func() (err error) {
		defer recoverInto(&err)
		return c.hook(ctx, info, call.next)
	}()
	return call.end(hookFailure, c.logger.With("gid", info.GID, "step", info.Step))
}

// hookedCall keeps a function's result out of its hook's reach.
type hookedCall struct {
	function func(context.Context) error
	// The function or the hook's end takes it, whichever is first. So the end waits for a function
	// that the hook has left running in another goroutine.
	turn   sync.Once
	result error
}

func (h *hookedCall) next(ctx context.Context) error {
	err := mistake("AroundCall may call next only once, and not after it has returned")
	h.turn.Do(func() {
		h.result = errGoexit
		defer func() {
			if value := recover(); value != nil {
				h.result = &panicError{value, string(debug.Stack())}
				panic(value)
			}
		}()
		h.result = h.function(ctx)
		err = h.result
	})
	return err
}

func (h *hookedCall) end(hookFailure error, logger *slog.Logger) error {
	// It wraps nothing, because the hook's error could be a refusal.
	h.turn.Do(func() { h.result = mistake("AroundCall has not called next: call it once") })
	_, hasPanicked := h.result.(*panicError)
	if hookFailure != nil && !hasPanicked && !errors.Is(hookFailure, h.result) {
		logger.Error("handfast: AroundCall has failed", withFailure(nil, hookFailure)...)
	}
	return h.result
}

// hooked returns the work of a handler, inside its service's hook.
func (w Work[T]) hooked() Work[T] {
	return func(ctx context.Context, db T, call *ServiceCall) (output any, _ error) {
		info := CallInfo{Step: call.Request.URL.Path, Verb: call.Kind}
		ctx = call.asParent(ctx, call.Kind == "do" || call.Kind == "try")
		err := call.around(ctx, info, func(ctx context.Context) (err error) {
			output, err = w(ctx, db, call)
			return err
		})
		return output, err
	}
}
