package sqlconn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"sync/atomic"

	"handfast/internal/conn"
)

var errPoolOfHandle = errors.New("handfast: DB() and Connection of a joined *gorm.DB do not lead " +
	"to your pool: work on the handle itself, or outside the transaction on the original *gorm.DB")

// proxy is a driver, its only connection, and the transaction on that.
type proxy struct {
	real    *sql.Conn
	guard   *conn.Guard
	isTaken atomic.Bool
}

// IsProxy reports whether db is the pool of a transaction that this package has made.
func IsProxy(db *sql.DB) bool {
	_, is := db.Driver().(*proxy)
	return is
}

// Connect serves only the transaction. GORM can reach the pool behind that, and whoever asks for a
// second connection expects its work to commit by itself.
func (p *proxy) Connect(context.Context) (driver.Conn, error) {
	if p.isTaken.Swap(true) {
		return nil, p.guard.Fail(errPoolOfHandle)
	}
	return p, nil
}

func (p *proxy) Open(string) (driver.Conn, error) { return p.Connect(context.Background()) }
func (p *proxy) Driver() driver.Driver            { return p }
func (p *proxy) Begin() (driver.Tx, error)        { return p, nil }
func (p *proxy) Close() error                     { return nil }
func (p *proxy) Commit() error                    { return p.guard.Forbid("Commit") }
func (p *proxy) Rollback() error                  { return p.guard.Forbid("Rollback") }

// CheckNamedValue leaves each argument to the real driver, which may know more types.
func (p *proxy) CheckNamedValue(*driver.NamedValue) error { return nil }

// Prepare only keeps the text. A statement on the real connection would outlast the block.
func (p *proxy) Prepare(query string) (driver.Stmt, error) { return &statement{p, query}, nil }

func (p *proxy) ExecContext(
	ctx context.Context, query string, args []driver.NamedValue,
) (result driver.Result, err error) {
	err = p.guard.Run(ctx, query, func() (err error) {
		result, err = p.real.ExecContext(ctx, query, arguments(args)...)
		return err
	})
	return result, err
}

func (p *proxy) QueryContext(
	ctx context.Context, query string, args []driver.NamedValue,
) (rows driver.Rows, err error) {
	err = p.guard.Run(ctx, query, func() error {
		real, err := p.real.QueryContext(ctx, query, arguments(args)...)
		if err == nil {
			rows, err = readAll(real)
		}
		return err
	})
	return rows, err
}

func arguments(named []driver.NamedValue) []any {
	args := make([]any, len(named))
	for at, arg := range named {
		args[at] = arg.Value
		if arg.Name != "" {
			args[at] = sql.Named(arg.Name, arg.Value)
		}
	}
	return args
}

type statement struct {
	proxy *proxy
	query string
}

func (s *statement) Close() error  { return nil }
func (s *statement) NumInput() int { return -1 }

// Exec and Query are never called, because the forms with a context exist.
func (s *statement) Exec([]driver.Value) (driver.Result, error) { return nil, driver.ErrSkip }
func (s *statement) Query([]driver.Value) (driver.Rows, error)  { return nil, driver.ErrSkip }

func (s *statement) ExecContext(
	ctx context.Context, args []driver.NamedValue,
) (driver.Result, error) {
	return s.proxy.ExecContext(ctx, s.query, args)
}

func (s *statement) QueryContext(
	ctx context.Context, args []driver.NamedValue,
) (driver.Rows, error) {
	return s.proxy.QueryContext(ctx, s.query, args)
}
