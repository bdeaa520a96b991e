// Package handfastpgx lets pgx work inside Handfast's transactions. Importing it also lets
// [handfast.Client.WithCommit] take the transactions and connections of pgx.
package handfastpgx

import (
	"context"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"handfast"
	"handfast/internal/conn"
)

// New returns the Database for a pool of pgx.
//
// On its transactions, Begin makes a savepoint. Conn and LargeObjects panic, because they would
// give out the connection itself, which outlasts the block.
func New(pool *pgxpool.Pool) *handfast.Database[pgx.Tx] {
	config := sync.OnceValue(pool.Config)
	return handfast.NewDatabase(pool, func(ctx context.Context) (conn.Conn[pgx.Tx], error) {
		p := &pinned{pool: pool}
		if err := p.acquire(ctx); err != nil {
			return nil, err
		}
		switch {
		case showsConnections(config()):
			return p, nil
		case config().ConnConfig.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement:
			return binding{inspected{p}}, nil
		}
		return inspected{p}, nil
	})
}

type pinned struct {
	pool  *pgxpool.Pool
	taken *pgxpool.Conn
	real  *pgx.Conn
	guard *conn.Guard
	// These are used only inside the guard, or once that is sealed.
	closeResult  func()
	savepoints   int
	beforeOthers func(context.Context) error
	unsent       *unsentBegin
	beginError   error
}

func (p *pinned) acquire(ctx context.Context) error {
	taken, err := p.pool.Acquire(ctx)
	if err == nil {
		p.taken, p.real = taken, taken.Conn()
	}
	return err
}

func (p *pinned) Exec(ctx context.Context, sql string, args ...any) (int64, error) {
	// After a begin that has failed, the SDK must still be able to roll back.
	if p.unsent != nil {
		if err := p.BeginNow(ctx); err != nil {
			return 0, err
		}
	}
	tag, err := p.real.Exec(ctx, sql, args...)
	return tag.RowsAffected(), err
}

func (p *pinned) Scan(ctx context.Context, sql string, args []any, into ...any) error {
	if err := p.BeginNow(ctx); err != nil {
		return err
	}
	return p.real.QueryRow(ctx, sql, args...).Scan(into...)
}

func (p *pinned) ScanAll(
	ctx context.Context, sql string, read func(scan func(...any) error) error, args ...any,
) error {
	if err := p.BeginNow(ctx); err != nil {
		return err
	}
	rows, err := p.real.Query(ctx, sql, args...)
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

func (p *pinned) Handle(_ context.Context, guard *conn.Guard) (pgx.Tx, error) {
	p.guard = guard
	return &tx{pinned: p}, nil
}

func (p *pinned) EndHandle() {
	if p.closeResult != nil {
		p.closeResult()
		p.closeResult = nil
	}
}

// track notes the result that holds the connection. While one does, pgx refuses other queries.
func (p *pinned) track(send func() (closeResult func())) {
	wasBusy := p.real.PgConn().IsBusy()
	if closeResult := send(); !wasBusy {
		p.closeResult = closeResult
	}
}

func (p *pinned) Release() { p.taken.Release() }

func (p *pinned) Destroy() {
	ctx, cancel := conn.Detach(context.Background())
	defer cancel()
	// The pool drops a connection that is closed.
	_ = p.real.Close(ctx)
	p.taken.Release()
}
