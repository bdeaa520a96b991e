// Package conn keeps the application's statements inside a transaction that the SDK controls. It
// knows no driver.
package conn

import (
	"context"
	"strings"
	"time"
)

// Dialect has the names of the HTTP API. MySQL includes MariaDB.
type Dialect string

const (
	Postgres Dialect = "postgres"
	MySQL    Dialect = "mysql"
)

// DialectOf takes the result of SELECT version().
func DialectOf(version string) Dialect {
	if strings.HasPrefix(version, "PostgreSQL") {
		return Postgres
	}
	return MySQL
}

const cleanUpWithin = 10 * time.Second

// Raw is a connection that is out of its pool. It must end with Release or Destroy.
type Raw interface {
	// Exec returns the number of rows that the statement has changed.
	Exec(ctx context.Context, sql string, args ...any) (int64, error)
	// Scan reads the first row of a query.
	Scan(ctx context.Context, sql string, args []any, into ...any) error
	// ScanAll calls read for each row of a query.
	ScanAll(
		ctx context.Context, sql string, read func(scan func(...any) error) error, args ...any,
	) error
	// EndHandle frees what the application's handle holds, such as open rows. It may be repeated.
	EndHandle()
	// Release returns the connection to its pool. No transaction may be open.
	Release()
	// Destroy closes the connection, which rolls back all that is not prepared.
	Destroy()
}

// Conn is a connection that the application sees as a T.
type Conn[T any] interface {
	Raw
	// Handle returns a T whose statements all pass the guard. It is called at most once.
	Handle(ctx context.Context, guard *Guard) (T, error)
}

// ContextBound is a Conn whose handles keep a context.
type ContextBound[T any] interface {
	// HandleFor returns a further handle, after Handle.
	HandleFor(ctx context.Context) T
}

// Inspecting is a Conn that can tell which statements certainly do not end its transaction.
type Inspecting interface {
	// BeforeOthers has a hook run before each other statement, until it has succeeded once.
	BeforeOthers(hook func(context.Context) error)
}

// Starting is a Conn that can send statements without waiting for their result.
type Starting interface {
	// Start is as Send. The connection takes nothing else until wait has returned.
	Start(ctx context.Context, statements []string) (wait func() error)
}

// Bound is a statement with the values of its parameters.
type Bound struct {
	Text   string
	Params []string
	// Whether other sessions have the same text.
	IsReused bool
}

// Binding is a Conn that keeps prepared statements.
type Binding interface {
	// BeginSoon sends the statements now, unless the connection's last begin had the same template,
	// and so has shown that they work here. Then they wait for the next statement.
	BeginSoon(ctx context.Context, template any, statements []Bound) error
	// BeginNow sends them if they still wait, and fails unless the transaction has begun.
	BeginNow(ctx context.Context) error
	// HasFailedBegin reports whether the server has refused them.
	HasFailedBegin() bool
	// StartBound is as Starting's Start, after BeginNow.
	StartBound(ctx context.Context, statements []Bound) (wait func() error)
}

// Pool takes a connection out of a driver's pool.
type Pool[T any] func(ctx context.Context) (Conn[T], error)

// Detach returns a context for work that must be done even if ctx is cancelled.
func Detach(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), cleanUpWithin)
}

// Send runs statements without parameters.
func Send(ctx context.Context, raw Raw, dialect Dialect, statements ...string) error {
	// One round trip. The driver for MySQL refuses several statements in one text by default.
	if dialect == Postgres && len(statements) > 1 {
		statements = []string{strings.Join(statements, "; ")}
	}
	for _, statement := range statements {
		if _, err := raw.Exec(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// ReleaseAfter returns the connection to its pool if the statements succeed, and else closes it.
func ReleaseAfter(ctx context.Context, raw Raw, dialect Dialect, statements ...string) {
	ctx, cancel := Detach(ctx)
	defer cancel()
	if Send(ctx, raw, dialect, statements...) == nil {
		raw.Release()
	} else {
		raw.Destroy()
	}
}
