package handfast

import (
	"context"
	"slices"
	"sync/atomic"

	"handfast/internal/conn"
	"handfast/internal/scope"
)

var errUndone = mistake("a step or a call to another service ran in a savepoint that was rolled " +
	"back: only an abort undoes it, so run it before or after the savepoint")

// heldBranch was added in a savepoint. The node cannot take a branch back, so it waits here.
type heldBranch struct {
	branch    Branch
	body      object
	isDropped atomic.Bool
}

// newHeldBranch also returns the hook for the rollback of a savepoint around the branch.
func (tx *Tx) newHeldBranch(branch Branch, body object) (_ *heldBranch, drop func()) {
	// A context would not tell who is inside a savepoint: neither GORM nor pgx makes one for it.
	held, adder := &heldBranch{branch: branch, body: body}, scope.GoroutineID()
	return held, func() {
		held.isDropped.Store(true)
		// Another goroutine may work for the savepoint's code, or only at the same time.
		if adder == "" || adder != scope.GoroutineID() {
			tx.fail(mistake("`%s` was added while a savepoint was open, and another goroutine has "+
				"rolled that back: add it in the savepoint's goroutine, or after the savepoint",
				branch.Name))
		}
	}
}

// hold keeps the branch back if a savepoint is open. Otherwise it sends those that were kept back.
func (tx *Tx) hold(ctx context.Context, branch Branch, body object) (isHeld bool, _ error) {
	tx.heldMu.Lock()
	defer tx.heldMu.Unlock()
	held, drop := tx.newHeldBranch(branch, body)
	// A message for an abort cannot wait, because the node takes no branch after the abort.
	if !branch.runsAtOnce() && branch.When != "aborted" && tx.onRollback(drop) {
		tx.held = append(tx.held, held)
		return true, nil
	}
	if slices.ContainsFunc(tx.allGuards(), (*conn.Guard).HasSavepoint) {
		return false, nil
	}
	return false, tx.sendHeld(ctx)
}

func (tx *Tx) sendHeld(ctx context.Context) error {
	for ; len(tx.held) > 0; tx.held = tx.held[1:] {
		if first := tx.held[0]; !first.isDropped.Load() {
			if _, err := tx.member.add(ctx, first.branch, first.body); err != nil {
				return err
			}
		}
	}
	return nil
}

// onRollback calls the hook if a savepoint that is open now is rolled back, on any connection.
func (tx *Tx) onRollback(hook func()) (hasSavepoint bool) {
	for _, guard := range tx.allGuards() {
		hasSavepoint = guard.OnRollback(hook) || hasSavepoint
	}
	return hasSavepoint
}

func (tx *Tx) forbidRollback() { tx.onRollback(func() { tx.fail(errUndone) }) }
