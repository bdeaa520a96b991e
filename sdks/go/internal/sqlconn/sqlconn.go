// Package sqlconn gives the application a real [sql.Tx] on a connection of its own pool.
//
// A transaction of that pool would let statements pass unseen, and end by itself on cancellation.
// So the SDK pins a [sql.Conn], and the application's Tx belongs to a small driver that forwards to
// it through the guard.
package sqlconn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"time"

	"handfast/internal/conn"
)

// How long a guard that wants to know of late statements sees them. A Tx that has ended shows
// nothing to its driver, and one that has not holds a goroutine.
const watchLateFor = 5 * time.Second

// Pool takes connections from db.
func Pool(db *sql.DB) conn.Pool[*sql.Tx] {
	return func(ctx context.Context) (conn.Conn[*sql.Tx], error) {
		real, err := db.Conn(ctx)
		if err != nil {
			return nil, err
		}
		return &pinned{real: real}, nil
	}
}

type pinned struct {
	real  *sql.Conn
	proxy *sql.DB
	tx    *sql.Tx
	guard *conn.Guard
}

func (p *pinned) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	result, err := p.real.ExecContext(ctx, query, args...)
	if err != nil || len(args) == 0 {
		// Some drivers have no count for statements such as BEGIN.
		return 0, err
	}
	return result.RowsAffected()
}

func (p *pinned) Scan(ctx context.Context, query string, args []any, into ...any) error {
	return p.real.QueryRowContext(ctx, query, args...).Scan(into...)
}

func (p *pinned) ScanAll(
	ctx context.Context, query string, read func(scan func(...any) error) error, args ...any,
) error {
	rows, err := p.real.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := read(rows.Scan); err != nil {
			return err
		}
	}
	return rows.Err()
}

func (p *pinned) Handle(_ context.Context, guard *conn.Guard) (tx *sql.Tx, err error) {
	p.guard = guard
	p.proxy = sql.OpenDB(&proxy{real: p.real, guard: guard})
	p.tx, err = p.proxy.Begin()
	return p.tx, err
}

func (p *pinned) EndHandle() {
	if tx := p.tx; tx != nil {
		// The guard is sealed, so this reaches no database. It ends the goroutines of the handle.
		if end := func() { _ = tx.Rollback() }; p.guard.OnLateStatement == nil {
			end()
		} else {
			time.AfterFunc(watchLateFor, end)
		}
	}
	if p.proxy != nil {
		_ = p.proxy.Close()
	}
	p.tx, p.proxy = nil, nil
}

func (p *pinned) Release() { _ = p.real.Close() }

func (p *pinned) Destroy() {
	// Close would only return it to the pool.
	_ = p.real.Raw(func(any) error { return driver.ErrBadConn })
}
