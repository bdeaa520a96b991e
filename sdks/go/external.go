package handfast

import (
	"cmp"
	"errors"
	"time"
)

// triedMark is in `begun_answer` from the first attempt until a result is recorded.
const triedMark = "tried"

// The node has finished with a late attempt's step, so nobody else would repeat its undo.
var lateUndoPauses = []time.Duration{100 * time.Millisecond, time.Second, 5 * time.Second}

// externalCall answers a do or an undo of an external step.
type externalCall[T any] struct {
	*attempt[T]
	// invoke runs the function of this kind. An undo gets the do's answer, if it has returned.
	invoke func(kind string, doAnswer []byte) (answer []byte, err error)
	// isFirst is whether this call's do is the first that may have run.
	isFirst bool
}

func (e externalCall[T]) settle() (settled, error) {
	isUndo := e.call.Kind == "undo"
	row, err := e.takeLease(e.isSettled, func(row *barrierRow) {
		if isUndo {
			row.begun = cmp.Or(row.begun, "barred")
		} else if row.begun == "" && !e.holds(row) {
			e.isFirst, row.begunAnswer = len(row.begunAnswer) == 0, []byte(triedMark)
		}
	})
	if err != nil {
		return settled{}, err
	}
	if !e.holds(row) || e.isSettled(row) {
		result, _ := row.meet(e.call.Kind)
		return result, nil
	}
	defer e.renewLease()()
	switch {
	case isUndo:
		return e.undo(row, nil)
	case row.begun == "refused":
		return e.undoRefused(row, nil)
	}
	return e.do()
}

// isSettled reports whether the row has the call's answer. A refusal counts only after its undo.
func (e externalCall[T]) isSettled(row *barrierRow) bool {
	return row.ended != "" ||
		(e.call.Kind == "do" && (row.begun == "done" || row.begun == "barred"))
}

// run turns a panic into an error, so that the lease is given back after it too.
func (e externalCall[T]) run(kind string, doAnswer []byte) (_ settled, err error) {
	defer recoverInto(&err)
	return verdictOf(e.invoke(kind, doAnswer))
}

func (e externalCall[T]) do() (settled, error) {
	result, failure := e.run("do", nil)
	var output []byte
	if failure == nil && result.verdict == done {
		output = result.answer
	}
	var isLate bool
	row, err := e.editRowRetrying(func(row *barrierRow) {
		isLate = !e.holds(row) && row.begun != ""
		if failure == nil && row.begun == "" {
			row.begun, row.begunAnswer = string(result.verdict), result.answer
		}
		// The undo of a refusal follows under the same lease.
		if row.begun != "refused" {
			e.removeLease(row)
		}
	})
	if err != nil || row.begun == "" {
		return settled{}, errors.Join(failure, err)
	}
	if failure != nil {
		logFailure(e.call.logger, e.call, failure)
	}
	switch {
	case row.begun == "refused" && e.holds(row):
		return e.undoRefused(row, output)
	case isLate || row.begun != "done":
		return e.repair(output)
	}
	return settled{done, row.begunAnswer}, nil
}

// repair is for a do that has lost its lease, as a paused process does. Its effect may have come
// after the step's undo, so that runs again.
func (e externalCall[T]) repair(output []byte) (settled, error) {
	mustUndo := false
	reopen := func() (row *barrierRow, err error) {
		for err = errInProgress; err == errInProgress; {
			row, err = e.takeLease(func(*barrierRow) bool { return false }, func(row *barrierRow) {
				mustUndo = mustUndo || row.begun != "done" || row.ended != ""
				row.ended = ""
			})
		}
		return row, err
	}
	row, err := reopen()
	if err == nil && !mustUndo {
		_, err = e.editRowRetrying(e.removeLease)
		return settled{done, row.begunAnswer}, err
	}
	const warning = "handfast: an attempt has outlasted its lease, so the step is undone again"
	e.call.logger.Warn(warning, e.call.logAttributes()...)
	if err != nil {
		return settled{}, err
	}
	// Another attempt has run too, so the undo cannot be left out.
	e.isFirst = false
	err = e.undoOrFail(row, output)
	for _, pause := range lateUndoPauses {
		if err == nil {
			break
		}
		logFailure(e.call.logger, e.call, err)
		time.Sleep(pause)
		if row, err = reopen(); err == nil {
			err = e.undoOrFail(row, output)
		}
	}
	return settled{verdict: late}, err
}

func (e externalCall[T]) undoRefused(row *barrierRow, output []byte) (settled, error) {
	return settled{refused, row.begunAnswer}, e.undoOrFail(row, output)
}

// undoOrFail runs the undo during a do, whose caller must not take the undo's refusal for its own.
func (e externalCall[T]) undoOrFail(row *barrierRow, output []byte) error {
	result, err := e.undo(row, output)
	if err == nil && result.verdict == refused {
		return mistake("the step's undo has refused, but must succeed: %s", result.answer)
	}
	return err
}

// undo needs the lease, and gives it back. Without an output it uses the recorded one.
func (e externalCall[T]) undo(row *barrierRow, output []byte) (settled, error) {
	if output == nil && row.begun == "done" {
		output = row.begunAnswer
	}
	result, failure := e.run("undo", output)
	edit := e.removeLease
	switch {
	case failure != nil:
	case result.verdict == done:
		edit = func(row *barrierRow) { row.ended, row.endedAnswer = "undone", result.answer }
	case e.isFirst && isBadInput(row.begunAnswer) && isBadInput(result.answer):
		// The do could not read the body either, so there is nothing to undo.
		result = settled{verdict: empty}
		edit = func(row *barrierRow) { row.ended, row.endedAnswer = "empty", nil }
	}
	_, err := e.editRowRetrying(edit)
	return result, errors.Join(failure, err)
}
