package handfast

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"handfast/internal/conn"
	"handfast/internal/sqltext"
)

// The barrier makes a local transaction safe against calls that arrive twice, too late or in the
// wrong order. It writes a row for the branch in the same transaction as the work, so the row
// exists if and only if the work was done.

const (
	answerBytesMax = 64 << 10
	pruneRowsMax   = 1000
	// The branch that stands for the local transaction of an outbox.
	localBranch = "local"
	// It is in `ended_answer` while work runs that could commit by itself, as a procedure in MySQL.
	unfinishedMark = "unfinished"
)

var errCaughtConflict = errors.New("handfast: the function has caught a serialization failure " +
	"or a deadlock, so it is retried: return such an error as it is")

type verdict string

// The first two are also values of the column `begun`.
const (
	done    verdict = "done"
	refused verdict = "refused"
	// The work has only stored a job.
	accepted verdict = "accepted"
	// An undo or cancel of a branch that was never done.
	empty verdict = "empty"
	// A do or try after its undo or cancel.
	late verdict = "late"
	// A confirm, but no try was done.
	missing verdict = "missing"
	// A confirm after a cancel, or the reverse.
	contradicted verdict = "contradicted"
)

// settled is the result of a call, with the answer for it and every duplicate.
type settled struct {
	verdict verdict
	answer  []byte
}

// barrierRow is the locked row of a branch. An empty state is NULL.
type barrierRow struct {
	raw         conn.Raw
	dialect     conn.Dialect
	gid, branch string

	begun, ended             string
	begunAnswer, endedAnswer []byte
	// Whether this transaction has written the unfinishedMark.
	isMarked bool
}

func (r *barrierRow) statement(name string) string {
	return sqltext.Barrier[string(r.dialect)][name][0]
}

// claim inserts or locks the row, and waits while another transaction works on it.
func (l *local[T]) claim(ctx context.Context, call *ServiceCall) (*barrierRow, error) {
	r := &barrierRow{raw: l.conn, dialect: l.dialect, gid: call.GID, branch: call.Branch}
	// The row ages only from the end of the run's waits, because an undo may need it then.
	seen := time.Now().Add(call.Keep).UnixMilli()
	read, args := r.statement("claim"), []any{r.gid, r.branch, seen}
	if r.dialect == conn.MySQL {
		// The count is 1 for an insert, and 2 for an update.
		if count, err := r.raw.Exec(ctx, read, append(args, seen)...); err != nil || count == 1 {
			return r, err
		}
		read, args = r.statement("read"), args[:2]
	}
	var begun, ended sql.NullString
	err := r.raw.Scan(ctx, read, args, &begun, &r.begunAnswer, &ended, &r.endedAnswer)
	if err != nil {
		return nil, err
	}
	r.begun, r.ended = begun.String, ended.String
	if !slices.Contains([]string{"", "done", "refused", "barred"}, r.begun) ||
		!slices.Contains([]string{"", "undone", "empty", "confirmed"}, r.ended) {
		return nil, mistake("the barrier's table has an unknown state `%s`, `%s`", r.begun, r.ended)
	}
	// Another run would repeat that part, and an empty undo would leave it.
	if r.ended == "" && string(r.endedAnswer) == unfinishedMark {
		return nil, mistake("an earlier attempt has committed a part of its work by itself, as a "+
			"procedure with COMMIT does: remove that commit, take that part back, and set "+
			"`ended_answer` to NULL in `handfast_barrier` for the gid `%s` and the branch `%s`",
			r.gid, r.branch)
	}
	return r, nil
}

// claimAgain is for a transaction that has begun again, while another call could take the row.
func (l *local[T]) claimAgain(ctx context.Context, call *ServiceCall, begun, ended string) error {
	row, err := l.claim(ctx, call)
	if err == nil && (row.begun != begun || row.ended != ended) {
		return errors.New("another call of this branch has ended meanwhile")
	}
	return err
}

func (r *barrierRow) write(ctx context.Context) error {
	count, err := r.writeWith(ctx, r.endedAnswer)
	if err == nil && count != 1 {
		return mistake("the transaction ended while the work ran")
	}
	return err
}

func (r *barrierRow) writeWith(ctx context.Context, endedAnswer []byte) (count int64, _ error) {
	begun := sql.NullString{String: r.begun, Valid: r.begun != ""}
	ended := sql.NullString{String: r.ended, Valid: r.ended != ""}
	return r.raw.Exec(ctx, r.statement("write"),
		begun, r.begunAnswer, ended, endedAnswer, r.gid, r.branch)
}

// mark sets the savepoint to which a refusal rolls back.
func (r *barrierRow) mark(ctx context.Context) error {
	_, err := r.raw.Exec(ctx, r.statement("mark"))
	return err
}

// markUnfinished writes a mark that later calls see only if the work commits by itself. MySQL would
// refuse that commit in an XA transaction, but many of its clusters and proxies lack those.
func (r *barrierRow) markUnfinished(ctx context.Context) error {
	r.isMarked = true
	_, err := r.writeWith(ctx, []byte(unfinishedMark))
	return err
}

func (r *barrierRow) unmarkUnfinished(ctx context.Context) error {
	// The savepoint of `mark` is gone if the work has ended the transaction, and begun another.
	if _, err := r.raw.Exec(ctx, "RELEASE SAVEPOINT handfast_barrier"); err != nil {
		return mistake("the work has ended its transaction by itself: %w", err)
	}
	_, err := r.writeWith(ctx, r.endedAnswer)
	return err
}

// meet returns the result of a call that needs no work, and whether that has changed the row.
func (r *barrierRow) meet(kind string) (known settled, isChanged bool) {
	isUndo := kind == "undo" || kind == "cancel"
	switch {
	case kind == "ask" && r.begun == "":
		r.begun = "barred"
		return settled{verdict: refused}, true
	case kind == "ask" && r.begun != "done":
		return settled{verdict: refused}, false
	case kind == "ask" || kind == "do" || kind == "try":
		if r.begun == "barred" || (r.begun == "done" && r.ended == "undone") {
			return settled{verdict: late}, false
		}
		return settled{verdict(r.begun), r.begunAnswer}, false
	case isUndo && r.ended == "undone", !isUndo && r.ended == "confirmed":
		return settled{done, r.endedAnswer}, false
	case isUndo && r.ended == "empty":
		return settled{verdict: empty}, false
	case r.ended != "":
		return settled{verdict: contradicted}, false
	case r.begun == "done":
		return settled{}, false
	case isUndo:
		r.begun, r.ended = cmp.Or(r.begun, "barred"), "empty"
		return settled{verdict: empty}, true
	}
	return settled{verdict: missing}, false
}

// barrierWork gets the answer of the branch's do or try, which is nil unless that was done.
type barrierWork[T any] func(l *local[T], begunAnswer []byte) (answer []byte, err error)

// settle runs the work of a call if that is the first of its kind and is not too late, and commits.
func (d *Database[T]) settle(
	ctx context.Context, call *ServiceCall, work barrierWork[T],
) (settled, error) {
	return d.settleOnce(ctx, "", call, work)
}

func (d *Database[T]) settleOnce(
	ctx context.Context, level isolationLevel, call *ServiceCall, work barrierWork[T],
) (result settled, _ error) {
	err := d.inLocalAt(ctx, level, func(l *local[T]) error {
		row, err := l.claim(ctx, call)
		if err != nil {
			return err
		}
		var isChanged bool
		if result, isChanged = row.meet(call.Kind); isChanged {
			return row.write(ctx)
		} else if result.verdict != "" {
			return nil
		}
		if err := row.mark(ctx); err != nil {
			return err
		}
		l.guard.AddOpening(func(ctx context.Context) error {
			return l.claimAgain(ctx, call, row.begun, row.ended)
		})
		l.guard.AddOpening(row.mark)
		l.guard.BeforeOpaque = func() error { return row.markUnfinished(ctx) }
		var begunAnswer []byte
		if row.begun == "done" {
			begunAnswer = row.begunAnswer
		}
		if result, err = verdictOf(work(l, begunAnswer)); err != nil {
			return err
		}
		// Whatever the work has concluded from that error, another attempt may succeed.
		if l.guard.HasConflict() {
			return errCaughtConflict
		}
		// The node may have given up on this attempt, and then its next one finds the answer.
		detached, cancel := conn.Detach(ctx)
		defer cancel()
		return row.record(detached, call.Kind, result)
	})
	return result, err
}

// verdictOf is readVerdict for an answer that the barrier will store.
func verdictOf(answer []byte, err error) (settled, error) {
	result, err := readVerdict(answer, err)
	if err != nil {
		return result, err
	}
	if err := checkAnswerLength(result.answer); err != nil {
		return result, mistake("%w", err)
	}
	return result, nil
}

func checkAnswerLength(answer []byte) error {
	if len(answer) > answerBytesMax {
		return fmt.Errorf("the answer has %d bytes, more than %d", len(answer), answerBytesMax)
	}
	return nil
}

func readVerdict(answer []byte, err error) (settled, error) {
	result := settled{done, answer}
	if errors.Is(err, ErrFencedOff) {
		err = Refuse(object{"code": "fenced_off", "detail": err.Error()})
	}
	if refusal, ok := errors.AsType[*refusal](err); ok {
		result.verdict = refused
		result.answer, err = plainJSON(refusal.body)
		// Most errors have no exported field, so their message stands for them.
		if cause, isError := refusal.body.(error); isError && string(result.answer) == "{}" {
			result.answer, err = plainJSON(cause.Error())
		}
	} else if err == ErrLater {
		return settled{verdict: accepted}, nil
	}
	return result, err
}

func (r *barrierRow) record(ctx context.Context, kind string, result settled) error {
	if result.verdict == refused {
		if _, err := r.raw.Exec(ctx, r.statement("take_back")); err != nil {
			return err
		}
	} else if r.isMarked {
		if err := r.unmarkUnfinished(ctx); err != nil {
			return err
		}
	}
	switch {
	case result.verdict == accepted:
		return nil
	case kind == "do" || kind == "try":
		r.begun, r.begunAnswer = string(result.verdict), result.answer
	case result.verdict == refused:
		// It is not recorded, because what follows the decision must succeed in the end.
		return nil
	case kind == "confirm":
		r.ended, r.endedAnswer = "confirmed", result.answer
	default:
		r.ended, r.endedAnswer = "undone", result.answer
	}
	return r.write(ctx)
}

// Prune deletes the barrier's rows that have had no call for this long, and returns their number.
// A later call counts as the first, so choose weeks: longer than a transaction may be stuck.
func (d *Database[T]) Prune(ctx context.Context, olderThan time.Duration) (total int64, _ error) {
	if olderThan < 0 {
		return 0, mistake("the age of the rows cannot be negative")
	}
	before := time.Now().Add(-olderThan).UnixMilli()
	for count := int64(pruneRowsMax); count == pruneRowsMax; total += count {
		err := d.inLocal(ctx, func(l *local[T]) (err error) {
			prune := sqltext.Barrier[string(l.dialect)]["prune"][0]
			count, err = l.conn.Exec(ctx, prune, before, pruneRowsMax)
			return err
		})
		if err != nil {
			return total, err
		}
	}
	return total, nil
}
