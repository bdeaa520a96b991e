package handfast

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"

	"handfast/internal/conn"
	"handfast/internal/scope"
	"handfast/internal/sqlconn"
	"handfast/internal/sqltext"
	"handfast/internal/transport"
)

// Database is your pool of connections to PostgreSQL, MariaDB or MySQL. Your code sees each of its
// transactions as a T. Make it once, with [SQL] or the packages handfastpgx and handfastgorm.
type Database[T any] struct {
	pool conn.Pool[T]
	// The application's own pool, from which `pool` takes its connections.
	source  any
	dialect atomic.Pointer[conn.Dialect]
	// Whether a session has needed the server's guard against a commit. To add it later costs a
	// round trip, so the next sessions begin with it.
	needsGuard atomic.Bool
}

// SQL returns the Database for a pool of database/sql.
//
// A query on its transactions reads the whole result before it returns. A statement that was
// prepared on the pool is refused; prepare it on the transaction.
func SQL(pool *sql.DB) *Database[*sql.Tx] { return NewDatabase(pool, sqlconn.Pool(pool)) }

// NewDatabase is for the other packages of this module.
func NewDatabase[T any](source any, pool conn.Pool[T]) *Database[T] {
	return &Database[T]{pool: pool, source: source}
}

// Install creates the tables handfast_barrier and handfast_fence, unless they exist.
func (d *Database[T]) Install(ctx context.Context) error {
	return d.install(ctx, sqltext.Barrier, sqltext.Fence)
}

// InstallOutbox creates the tables for [Client.WithCommit], unless they exist. For a migration,
// `handfast outbox schema` prints the same statements.
func (d *Database[T]) InstallOutbox(ctx context.Context) error {
	return d.install(ctx, sqltext.Outbox)
}

// install takes the statements of each table, by dialect and name.
func (d *Database[T]) install(ctx context.Context, tables ...map[string]map[string][]string) error {
	taken, dialect, err := d.take(ctx)
	if err != nil {
		return err
	}
	var statements []string
	for _, table := range tables {
		statements = append(statements, table[string(dialect)]["schema"]...)
	}
	if statements, err = missingSchema(ctx, taken, dialect, statements); err != nil {
		taken.Destroy()
		return err
	}
	if dialect == conn.Postgres && len(statements) > 0 {
		// Otherwise one of two instances that start together would fail. The statements are sent
		// as one text, which is one transaction.
		const lock = "SELECT pg_advisory_xact_lock(hashtext('handfast_install'))"
		statements = append([]string{lock}, statements...)
	}
	if err := conn.Send(ctx, taken, dialect, statements...); err != nil {
		taken.Destroy()
		return explainMissingRight(err, dialect)
	}
	taken.Release()
	return nil
}

// installIfMissing asks only for the barrier, so a worker needs no table of fences and no index.
func (d *Database[T]) installIfMissing(ctx context.Context) error {
	taken, _, err := d.take(ctx)
	if err != nil {
		return err
	}
	if _, err := taken.Exec(ctx, "SELECT 1 FROM handfast_barrier WHERE 1 = 0"); err != nil {
		taken.Destroy()
		return d.Install(ctx)
	}
	taken.Release()
	return nil
}

// responds reports whether the database runs a statement now.
func (d *Database[T]) responds(ctx context.Context) bool {
	taken, _, err := d.take(ctx)
	if err != nil {
		return false
	}
	if _, err := taken.Exec(ctx, "SELECT 1"); err != nil {
		taken.Destroy()
		return false
	}
	taken.Release()
	return true
}

func (d *Database[T]) take(ctx context.Context) (conn.Conn[T], conn.Dialect, error) {
	taken, err := d.pool(ctx)
	if err != nil {
		return nil, "", err
	}
	if known := d.dialect.Load(); known != nil {
		return taken, *known, nil
	}
	// The driver's type would not tell, because tracing libraries wrap it.
	var version string
	if err := taken.Scan(ctx, "SELECT version()", nil, &version); err != nil {
		taken.Destroy()
		return nil, "", mistake("PostgreSQL, MariaDB or MySQL is needed: %w", err)
	}
	dialect := conn.DialectOf(version)
	d.dialect.Store(&dialect)
	return taken, dialect, nil
}

// local is a transaction in one database, in which the node has no part.
type local[T any] struct {
	conn    conn.Conn[T]
	dialect conn.Dialect
	guard   *conn.Guard
	// The pool through which the work must not write, or nil.
	source any
}

// inLocal commits if work returns nil, even if the context is done by then. If the database does
// not confirm the commit, the error is an *UnknownError.
func (d *Database[T]) inLocal(ctx context.Context, work func(*local[T]) error) error {
	return d.inLocalAt(ctx, "", work)
}

func (d *Database[T]) inLocalAt(
	ctx context.Context, level isolationLevel, work func(*local[T]) error,
) error {
	taken, dialect, err := d.take(ctx)
	if err != nil {
		return err
	}
	isCommitted := false
	defer func() {
		if isCommitted {
			taken.Release()
		} else {
			conn.ReleaseAfter(ctx, taken, dialect, "ROLLBACK")
		}
	}()
	l := &local[T]{taken, dialect, conn.NewGuard(taken, dialect), d.source}
	if err := conn.Send(ctx, taken, dialect, level.beginStatements(dialect)...); err != nil {
		return err
	}
	if err := work(l); err != nil {
		return err
	}
	commit := []string{"COMMIT"}
	if dialect == conn.Postgres {
		// After an error that the work has ignored, COMMIT would roll back and report no error.
		commit = []string{"SELECT", "COMMIT"}
	}
	detached, cancel := conn.Detach(ctx)
	defer cancel()
	err = conn.Send(detached, taken, dialect, commit...)
	if isCommitted = err == nil; isCommitted || conn.IsRefusedCommit(err) {
		return err
	}
	return &UnknownError{Why: fmt.Sprintf("the database did not confirm the commit: %v", err)}
}

// use gives the transaction to the application's work, once.
func (l *local[T]) use(ctx context.Context, work func(context.Context, T) error) error {
	ctx, inside := scope.EnterLocal(ctx, l.source)
	defer inside.Leave()
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		// After a failure, this stops the statements of the work's other goroutines.
		cancel()
		_ = l.guard.Seal()
	}()
	db, err := l.conn.Handle(ctx, l.guard)
	if err != nil {
		return err
	}
	err = work(ctx, db)
	if _, isRefusal := errors.AsType[*refusal](err); err != nil && !isRefusal && err != ErrLater {
		return err
	}
	// Neither a result nor a refusal counts if the transaction has ended, or lacks a write.
	return cmp.Or(l.guard.Seal(), inside.Failure(), err)
}

// Fenced runs work in a local transaction, unless the database has seen a newer token of the lock:
// then the error matches [ErrFencedOff]. It commits if work returns nil. If the database does not
// confirm the commit, the error is an [*UnknownError].
//
// It commits by itself. So in a block, or in another transaction of this Database, it needs the
// context from [OutsideTransaction].
func (d *Database[T]) Fenced(
	ctx context.Context, fence Fence, work func(ctx context.Context, db T) error,
) error {
	if err := scope.CheckWrite(ctx, d.source); err != nil {
		return err
	}
	return d.inLocal(ctx, func(l *local[T]) error {
		if err := l.enterFence(ctx, fence); err != nil {
			return err
		}
		err := l.use(ctx, work)
		return cmp.Or(err, transport.Cause(ctx))
	})
}
