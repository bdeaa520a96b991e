package handfast

import (
	"context"
	"errors"
	"strings"
	"time"

	"handfast/internal/conn"
	"handfast/internal/transport"
)

// How often one call runs its transaction. After that, a conflict uses up one of the attempts of
// the step.
const conflictTriesMax = 5

// isolationLevel is as in [Branch]. If it is empty, the connection's default applies.
type isolationLevel string

// takeIsolation removes the level from the branch of a function, since the node has no use for it.
func (d *declaration) takeIsolation(branch *Branch, isInTransaction bool) isolationLevel {
	level := branch.Isolation
	branch.Isolation = ""
	d.checkChoice("Isolation of `"+branch.Name+"`", level,
		"read_committed", "repeatable_read", "serializable")
	if level != "" && !isInTransaction {
		d.mistake("`%s` runs in no transaction: remove its Isolation", branch.Name)
	}
	return isolationLevel(level)
}

func (level isolationLevel) beginStatements(dialect conn.Dialect) []string {
	if level == "" {
		return []string{"BEGIN"}
	}
	clause := "ISOLATION LEVEL " + strings.ToUpper(strings.ReplaceAll(string(level), "_", " "))
	if dialect == conn.Postgres {
		return []string{"BEGIN " + clause}
	}
	// It holds for the next transaction only.
	return []string{"SET TRANSACTION " + clause, "BEGIN"}
}

// settleIsolated is settle at a chosen level, at which conflicts are to be expected. A conflict
// has rolled everything back, also the barrier's row, so the transaction can run again.
func (d *Database[T]) settleIsolated(
	ctx context.Context, level isolationLevel, call *ServiceCall, work barrierWork[T],
) (settled, error) {
	if level == "" {
		return d.settle(ctx, call, work)
	}
	backoff := transport.Backoff{Next: 10 * time.Millisecond}
	for try := 1; ; try++ {
		// The function may hide the database's error in one of its own.
		hasConflict := false
		watched := func(l *local[T], own []byte) ([]byte, error) {
			answer, err := work(l, own)
			hasConflict = l.guard.HasConflict()
			return answer, err
		}
		result, err := d.settleOnce(ctx, level, call, watched)
		_, isUnknown := errors.AsType[*UnknownError](err)
		_, isPostponed := errors.AsType[*RetryLaterError](err)
		mayRepeat := err != nil && !isUnknown && !isPostponed && try < conflictTriesMax
		if !mayRepeat || !(hasConflict || conn.IsConflict(err)) || !backoff.Wait(ctx) {
			return result, err
		}
	}
}
