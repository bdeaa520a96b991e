package handfastpgx

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// tx is the application's transaction, or a savepoint in it.
type tx struct {
	pinned    *pinned
	savepoint string
	isClosed  bool
}

func (t *tx) run(ctx context.Context, sql string, args []any, send func() error) error {
	if t.isClosed {
		return pgx.ErrTxClosed
	}
	return t.pinned.guard.Run(ctx, sql, func() error {
		if err := t.pinned.inspect(ctx, sql, args); err != nil {
			return err
		}
		return send()
	})
}

func (t *tx) Begin(ctx context.Context) (pgx.Tx, error) {
	nested := &tx{pinned: t.pinned}
	err := t.run(ctx, "", nil, func() error {
		t.pinned.savepoints++
		nested.savepoint = fmt.Sprintf("handfast_nested_%d", t.pinned.savepoints)
		return nil
	})
	if err == nil {
		_, err = t.Exec(ctx, "SAVEPOINT "+nested.savepoint)
	}
	if err != nil {
		return nil, err
	}
	return nested, nil
}

func (t *tx) Commit(ctx context.Context) error {
	if t.savepoint == "" {
		return t.pinned.guard.Forbid("Commit")
	}
	_, err := t.Exec(ctx, "RELEASE SAVEPOINT "+t.savepoint)
	t.isClosed = t.isClosed || err == nil
	return err
}

func (t *tx) Rollback(ctx context.Context) error {
	if t.savepoint == "" {
		return t.pinned.guard.Forbid("Rollback")
	}
	if _, err := t.Exec(ctx, "ROLLBACK TO SAVEPOINT "+t.savepoint); err != nil {
		return err
	}
	return t.Commit(ctx)
}

func (t *tx) Exec(ctx context.Context, sql string, args ...any) (tag pgconn.CommandTag, _ error) {
	if t.isClosed {
		return tag, pgx.ErrTxClosed
	}
	err := t.pinned.guard.Run(ctx, sql, func() (err error) {
		tag, err = t.pinned.execInSession(ctx, sql, args)
		return err
	})
	return tag, err
}

func (t *tx) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	result := &rows{guard: t.pinned.guard}
	result.stopInspecting = func() error { return t.pinned.stopInspecting(ctx) }
	result.err = t.run(ctx, sql, args, func() (err error) {
		t.pinned.track(func() func() {
			result.real, err = t.pinned.real.Query(ctx, sql, args...)
			return result.real.Close
		})
		return err
	})
	return result, result.err
}

func (t *tx) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	result, _ := t.Query(ctx, sql, args...)
	return row{result}
}

func (t *tx) CopyFrom(
	ctx context.Context, table pgx.Identifier, columns []string, source pgx.CopyFromSource,
) (count int64, _ error) {
	err := t.run(ctx, "COPY", nil, func() (err error) {
		count, err = t.pinned.real.CopyFrom(ctx, table, columns, source)
		return err
	})
	return count, err
}

func (t *tx) SendBatch(ctx context.Context, batch *pgx.Batch) pgx.BatchResults {
	result := &batchResults{guard: t.pinned.guard, err: pgx.ErrTxClosed}
	if t.isClosed {
		return result
	}
	statements := make([]string, len(batch.QueuedQueries))
	for at, query := range batch.QueuedQueries {
		statements[at] = query.SQL
	}
	result.err = t.pinned.guard.RunAll(ctx, statements, func() error {
		// A query's callback gets pgx's own rows, and can be set even after this call.
		if err := t.pinned.stopInspecting(ctx); err != nil {
			return err
		}
		t.pinned.track(func() func() {
			result.real = t.pinned.real.SendBatch(ctx, batch)
			return func() { _ = result.real.Close() }
		})
		return nil
	})
	return result
}

func (t *tx) Prepare(
	ctx context.Context, name, sql string,
) (description *pgconn.StatementDescription, _ error) {
	if t.isClosed {
		return nil, pgx.ErrTxClosed
	}
	// Later statements have only its name, so it must be an ordinary one.
	err := t.pinned.guard.RunAll(ctx, []string{sql}, func() (err error) {
		if err = t.pinned.BeginNow(ctx); err == nil {
			description, err = t.pinned.real.Prepare(ctx, name, sql)
		}
		return err
	})
	return description, err
}

func (t *tx) Conn() *pgx.Conn { panic(t.pinned.guard.Forbid("Conn")) }

func (t *tx) LargeObjects() pgx.LargeObjects { panic(t.pinned.guard.Forbid("LargeObjects")) }
