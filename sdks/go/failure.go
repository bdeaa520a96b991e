package handfast

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
)

// panicError is a panic of the application's function. It wraps nothing, so that a panic is never
// taken for a refusal.
type panicError struct {
	value any
	stack string
}

func (e *panicError) Error() string { return fmt.Sprintf("panic: %v", e.value) }

// recoverInto must be deferred. It keeps a panic from the web framework, whose response to it the
// node could take for a result.
func recoverInto(err *error) {
	if value := recover(); value != nil {
		*err = &panicError{value, string(debug.Stack())}
	}
}

func (c *ServiceCall) logAttributes() []any {
	return []any{
		"gid", c.GID, "step", c.Request.URL.Path, "call", c.Kind,
		"attempt", c.Request.Header.Get("Handfast-Attempt"),
	}
}

func logFailure(logger *slog.Logger, call *ServiceCall, failure error) {
	attributes := append(call.logAttributes(), "error", failure)
	if panicked, ok := errors.AsType[*panicError](failure); ok {
		attributes = append(attributes, "stack", panicked.stack)
	}
	logger.Error("handfast: a handler has failed", attributes...)
}
