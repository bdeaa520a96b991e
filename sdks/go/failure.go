package handfast

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"handfast/internal/wire"
)

// The limits of an exception's parts, in bytes.
const (
	exceptionBytesMax = 3000
	typeBytesMax      = 200
	messageBytesMax   = 1000
	functionBytesMax  = 128
	causesMax         = 32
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
	logger.Error("handfast: a handler has failed", withFailure(call.logAttributes(), failure)...)
}

func withFailure(attributes []any, failure error) []any {
	attributes = append(attributes, "error", failure)
	if panicked, ok := errors.AsType[*panicError](failure); ok {
		attributes = append(attributes, "stack", panicked.stack)
	}
	return attributes
}

// exceptionOf describes the failure of a function for the node. An error of Go has no stack, so the
// function's place in the source stands for it, with the causes and what the error prints for %+v.
func exceptionOf(failure error, function any) *wire.WorkerException {
	message, stack := fmt.Sprint(failure), placeOf(failure, function)
	if _, ok := errors.AsType[*panicError](failure); ok {
		return newException(typeOf(failure), strings.TrimPrefix(message, "panic: "), stack)
	}
	for _, cause := range chainOf(failure)[1:] {
		stack += fmt.Sprintf("caused by %T: %s\n", cause, cut(fmt.Sprint(cause), typeBytesMax))
	}
	if detailed := fmt.Sprintf("%+v", failure); detailed != message {
		stack += detailed
	}
	return newException(typeOf(failure), message, stack)
}

func newException(name, message, stack string) *wire.WorkerException {
	message = cut(message, messageBytesMax)
	stack = cut(strings.TrimSpace(stack), exceptionBytesMax-len(name)-len(message))
	return &wire.WorkerException{Type: name, Message: message, Stack: stack}
}

// chainOf returns the failure, and then its causes.
func chainOf(failure error) (chain []error) {
	for cause := failure; cause != nil && len(chain) < causesMax; cause = errors.Unwrap(cause) {
		chain = append(chain, cause)
	}
	return chain
}

// typeOf skips the types of errors.New and fmt.Errorf, which say nothing.
func typeOf(failure error) string {
	if _, ok := errors.AsType[*panicError](failure); ok {
		return "panic"
	}
	for _, cause := range chainOf(failure) {
		name := fmt.Sprintf("%T", cause)
		if !strings.HasPrefix(name, "*errors.") && !strings.HasPrefix(name, "*fmt.") {
			return cut(name, typeBytesMax)
		}
	}
	return "error"
}

// placeOf returns the frames of a panic, or else the function's place in the source.
func placeOf(failure error, function any) string {
	if panicked, ok := errors.AsType[*panicError](failure); ok {
		return panicked.ownFrames()
	}
	return sourceOf(function)
}

// ownFrames returns the stack from the frame that has panicked, without the SDK's frames below.
func (e *panicError) ownFrames() string {
	_, frames, ok := strings.Cut(e.stack, "\npanic(")
	lines := strings.SplitN(frames, "\n", 3)
	if !ok || len(lines) < 3 {
		return e.stack
	}
	frames, _, _ = strings.Cut(lines[2], "\nhandfast.functions[")
	return frames
}

// codeOf returns nil without a function.
func codeOf(function any) *runtime.Func {
	if function == nil {
		return nil
	}
	return runtime.FuncForPC(reflect.ValueOf(function).Pointer())
}

// The compiler numbers anonymous functions, as in main.declare.func1 and main.declare.func1.2.
var meaninglessName = regexp.MustCompile(`^(?i:(func)?\d+|do|undo)$`)

// reportedName returns the name that operators see with a failure, unless it tells them nothing.
func reportedName(function any) string {
	// These are the suffixes of a method value, and of a generic function.
	name := strings.TrimSuffix(strings.TrimSuffix(codeOf(function).Name(), "-fm"), "[...]")
	name = name[strings.LastIndex(name, ".")+1:]
	if meaninglessName.MatchString(name) {
		return ""
	}
	return cut(name, functionBytesMax)
}

func sourceOf(function any) string {
	code := codeOf(function)
	if code == nil {
		return ""
	}
	file, line := code.FileLine(code.Entry())
	return fmt.Sprintf("%s\n\t%s:%d\n", code.Name(), file, line)
}

// cut returns valid Unicode of at most so many bytes.
func cut(text string, bytesMax int) string {
	const mark = "…"
	if text = strings.ToValidUTF8(text, "\uFFFD"); len(text) <= bytesMax {
		return text
	}
	return strings.ToValidUTF8(text[:bytesMax-len(mark)], "") + mark
}
