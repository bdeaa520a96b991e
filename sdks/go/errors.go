package handfast

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"handfast/internal/conn"
	"handfast/internal/transport"
	"handfast/internal/wire"
)

var (
	// ErrUnreachable says that no node was reached, or a read got no response. Nothing has changed.
	ErrUnreachable = errors.New("handfast: no node has responded")
	// ErrNotFound matches a [ProblemError] for a transaction, saga or branch that does not exist.
	ErrNotFound = errors.New("handfast: not found")
	// ErrTooLate matches a [ProblemError] for a signal, reply or cancellation that is too late.
	ErrTooLate = errors.New("handfast: too late")
	// ErrLockHeld matches a [ProblemError] for a lock that others hold.
	ErrLockHeld = errors.New("handfast: the lock is held")
	// ErrNoOutput says that a branch was skipped or refused, has timed out, or has returned nil, or
	// that its run is erased.
	ErrNoOutput = errors.New("handfast: the branch has no output")
	// ErrEnded is the error for using a transaction after its block has returned. The methods of a
	// [database/sql.Tx] may return their own ErrTxDone.
	ErrEnded = conn.ErrEnded
)

// AbortedError says that a transaction has aborted: nothing of it happens.
// It wraps the error of the block, if that was the cause.
type AbortedError struct {
	GID string
	// Code is stable, and explained in the manual's list of errors.
	Code string
	// Message is for people.
	Message string
	// Branch has caused the abort, if it is not empty.
	Branch string
	// Body is the response of the service, if a service has refused.
	Body json.RawMessage
	// Retryable says that the same work may succeed under a new gid. See [Client.Retry].
	Retryable bool

	cause error
	// It is set if the block did not run, because its gid had aborted before.
	repeatCure string
}

func (e *AbortedError) Error() string {
	text := fmt.Sprintf("handfast: transaction %s has aborted: %s", e.GID, e.Message)
	if e.cause != nil {
		text += " (" + e.cause.Error() + ")"
	}
	if e.repeatCure != "" {
		const earlier = "This is the gid's earlier answer, and nothing ran again: "
		return withCure(text, earlier+e.repeatCure)
	}
	return text
}

func (e *AbortedError) Unwrap() error { return e.cause }

// Is matches [ErrEventsConflict].
func (e *AbortedError) Is(target error) bool {
	return target == ErrEventsConflict && e.Code == "events_conflict"
}

func abortOf(view *wire.Transaction) *AbortedError {
	reason := view.Reason
	if reason == nil {
		return &AbortedError{GID: view.GID, Code: "aborted", Message: "no reason is recorded"}
	}
	return &AbortedError{
		GID:       view.GID,
		Code:      reason.Code,
		Message:   withCure(reason.Message, reason.Cure),
		Branch:    reason.Branch,
		Body:      reason.Body,
		Retryable: reason.Retryable,
	}
}

// UnknownError says that a request may or may not have taken effect. Do not report it as a failure,
// and do not repeat the work under a new gid: repeat the same call, or use [Client.Wait].
//
// It wraps nothing, not even [context.Canceled], so that it cannot be mistaken for a failure.
type UnknownError struct {
	// GID is empty if the request does not run a transaction.
	GID string
	// Why is for people.
	Why string
}

func (e *UnknownError) Error() string {
	subject := "the request"
	if e.GID != "" {
		subject = "transaction " + e.GID
	}
	return fmt.Sprintf("handfast: the outcome of %s is not known: %s", subject, e.Why)
}

// PausedError says that a step has used up its retries, and its run waits for an operator. The run
// may still commit, so this wraps an [*UnknownError].
type PausedError struct {
	GID, Step string
	// Exception describes the step's last failure, for people.
	Exception string
}

func (e *PausedError) Error() string { return e.Unwrap().Error() }

func (e *PausedError) Unwrap() error {
	cause := "it is paused at `" + e.Step + "`: " + e.Exception
	cure := "Correct the cause, and resume it with `handfast tx retry " + e.GID + "`."
	return &UnknownError{GID: e.GID, Why: withCure(cause, cure)}
}

// ProblemError says that the node has refused a request.
type ProblemError struct {
	// Status is that of HTTP.
	Status int
	// Code is stable, and explained in the manual's list of errors.
	Code string
	// Title, Detail and Cure are for people.
	Title, Detail, Cure string
	// Retryable says that the same request may succeed later.
	Retryable bool
}

func (e *ProblemError) Error() string {
	return withCure(fmt.Sprintf("handfast: %s: %s", e.Title, e.Detail), e.Cure)
}

// withCure puts one full stop between the two, since a cause may or may not end with one.
func withCure(cause, cure string) string {
	if cure == "" {
		return strings.TrimSpace(cause)
	}
	return strings.TrimSuffix(cause, ".") + ". " + cure
}

// Is matches [ErrNotFound], [ErrTooLate], [ErrLockHeld], [ErrEventsConflict] and [ErrFencedOff].
func (e *ProblemError) Is(target error) bool {
	return (target == ErrNotFound && e.Status == 404) ||
		(target == ErrTooLate && e.Code == "too_late") ||
		(target == ErrLockHeld && e.Code == "lock_held") ||
		(target == ErrEventsConflict && e.Code == "events_conflict") ||
		(target == ErrFencedOff && e.Code == "fenced_off")
}

func problemOf(p *wire.Problem) *ProblemError {
	return &ProblemError{p.Status, p.Code, p.Title, p.Detail, p.Cure, p.Retryable}
}

func hasCode(err error, code string) bool {
	problem, ok := errors.AsType[*ProblemError](err)
	return ok && problem.Code == code
}

// failureOf returns the error of a request that has certainly changed nothing.
func failureOf(response transport.Response) error {
	switch {
	case response.Err != nil:
		return response.Err
	case response.Problem != nil && response.Problem.Code != "unknown":
		return problemOf(response.Problem)
	}
	return fmt.Errorf("%w: %s", ErrUnreachable, response.Why)
}

// mistake returns the error for a wrong use of this package.
func mistake(format string, args ...any) error { return fmt.Errorf("handfast: "+format, args...) }
