package main

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"net/url"
	"strings"
	"sync"

	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"handfast"
	"handfast/handfastpgx"
)

// database hides the type of a pool: pgx for PostgreSQL, and database/sql for MySQL.
type database interface {
	Install(context.Context) error
	join(ctx context.Context, tx *handfast.Tx, resource string) (session, error)
	outbox(context.Context, *handfast.Client, handfast.Request, block) (handfast.Result, error)
	inTransaction(ctx context.Context, work func(tx any) error) error
	fenced(context.Context, handfast.Fence, []string) error
	catchUp(context.Context, *handfast.Client, handfast.ReadModelConfig, applyEvent) error
	readSnapshot(context.Context, *handfast.Snapshot, join) ([]int64, error)
	exec(ctx context.Context, statement string) error
	serveSteps(*routes)
	addFunction(saga *sagaDeclaration, kind string, hooked hookedFunction)
}

type block func(context.Context, session, *handfast.Tx) error

// session has the methods of a driver's transaction that the scenarios use.
type session struct {
	exec             func(ctx context.Context, statement string) error
	scan             func(ctx context.Context, query string, into any) error
	commit, rollback func(context.Context) error
}

func (s session) execAll(ctx context.Context, statements []string, swallow bool) error {
	for _, statement := range statements {
		if err := s.exec(ctx, statement); err != nil && !swallow {
			return err
		}
	}
	return nil
}

type typedDatabase[T any] struct {
	*handfast.Database[T]
	sessionOf  func(T) session
	execOnPool func(ctx context.Context, statement string) error
	begin      func(context.Context) (T, error)
}

func (d typedDatabase[T]) exec(ctx context.Context, statement string) error {
	return d.execOnPool(ctx, statement)
}

func (d typedDatabase[T]) join(ctx context.Context, tx *handfast.Tx, at string) (session, error) {
	db, err := d.Join(ctx, tx, at)
	if err != nil {
		return session{}, err
	}
	return d.sessionOf(db), nil
}

func (d typedDatabase[T]) outbox(
	ctx context.Context, client *handfast.Client, request handfast.Request, work block,
) (handfast.Result, error) {
	return d.Outbox(ctx, client, request, func(ctx context.Context, db T, tx *handfast.Tx) error {
		return work(ctx, d.sessionOf(db), tx)
	})
}

// inTransaction uses only the driver, as an application without any block does.
func (d typedDatabase[T]) inTransaction(ctx context.Context, work func(tx any) error) error {
	tx, err := d.begin(ctx)
	if err != nil {
		return err
	}
	if err := work(tx); err != nil {
		return cmp.Or(d.sessionOf(tx).rollback(ctx), err)
	}
	return d.sessionOf(tx).commit(ctx)
}

func (d typedDatabase[T]) fenced(ctx context.Context, fence handfast.Fence, sql []string) error {
	return d.Fenced(ctx, fence, func(ctx context.Context, db T) error {
		return d.sessionOf(db).execAll(ctx, sql, false)
	})
}

var (
	databasesMu sync.Mutex
	databases   = map[string]database{}
)

func databaseAt(address string) database {
	databasesMu.Lock()
	defer databasesMu.Unlock()
	if databases[address] == nil {
		databases[address] = open(address)
	}
	return databases[address]
}

func open(address string) database {
	if strings.HasPrefix(address, "mysql:") {
		return openMySQL(address)
	}
	config, err := pgxpool.ParseConfig(address)
	must(err)
	config.MaxConns = 16
	pool, err := pgxpool.NewWithConfig(context.Background(), config)
	must(err)
	return typedDatabase[pgx.Tx]{
		Database: handfastpgx.New(pool),
		sessionOf: func(tx pgx.Tx) session {
			return session{
				exec: execOn(tx.Exec),
				scan: func(ctx context.Context, query string, into any) error {
					return tx.QueryRow(ctx, query).Scan(into)
				},
				commit:   tx.Commit,
				rollback: tx.Rollback,
			}
		},
		execOnPool: execOn(pool.Exec),
		begin:      pool.Begin,
	}
}

func openMySQL(address string) database {
	parts, err := url.Parse(address)
	must(err)
	pool, err := sql.Open("mysql", fmt.Sprintf("%s@tcp(%s)%s", parts.User, parts.Host, parts.Path))
	must(err)
	return typedDatabase[*sql.Tx]{
		Database: handfast.SQL(pool),
		sessionOf: func(tx *sql.Tx) session {
			return session{
				exec: execOn(tx.ExecContext),
				scan: func(ctx context.Context, query string, into any) error {
					return tx.QueryRowContext(ctx, query).Scan(into)
				},
				commit:   func(context.Context) error { return tx.Commit() },
				rollback: func(context.Context) error { return tx.Rollback() },
			}
		},
		execOnPool: execOn(pool.ExecContext),
		begin:      func(ctx context.Context) (*sql.Tx, error) { return pool.BeginTx(ctx, nil) },
	}
}

// execOn drops the result of a driver's method.
func execOn[Result any](
	exec func(context.Context, string, ...any) (Result, error),
) func(context.Context, string) error {
	return func(ctx context.Context, statement string) error {
		_, err := exec(ctx, statement)
		return err
	}
}
