package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"handfast"
	"handfast/handfastpgx"
)

const openAccount = "INSERT INTO account VALUES ($1, $2)"

// lateBegins runs blocks on one connection of pgx, whose begin waits for the first statement.
type lateBegins struct {
	*leasing
	pool *pgxpool.Pool
	// That of the running block.
	gid *string
}

func newLateBegins(t *testing.T, l *leasing, options string) lateBegins {
	pool := must(pgxpool.New(t.Context(), postgres.url+"?pool_max_conns=1"+options))
	t.Cleanup(pool.Close)
	return lateBegins{l, pool, new(string)}
}

// run calls before ahead of each try. A connection's first block under a lease begins at once.
func (b lateBegins) run(t *testing.T, before func(*pgx.Conn), work func(pgx.Tx) error) error {
	t.Helper()
	for range 20 {
		taken := must(b.pool.Acquire(t.Context()))
		real, hasWaited := taken.Conn(), false
		before(real)
		taken.Release()
		_, err := b.leasing.run(t, t.Context(), []string{"ledger"},
			func(ctx context.Context, tx *handfast.Tx) error {
				db := must(handfastpgx.New(b.pool).Join(ctx, tx, "ledger"))
				if hasWaited = real.PgConn().TxStatus() == 'I'; hasWaited {
					*b.gid = tx.GID()
					return work(db)
				}
				return nil
			})
		if hasWaited {
			return err
		}
	}
	t.Fatal("no begin has waited")
	return nil
}

func (b lateBegins) exec(t *testing.T, before func(*pgx.Conn), sql string, args ...any) error {
	return b.run(t, before, func(db pgx.Tx) error {
		_, err := db.Exec(t.Context(), sql, args...)
		return err
	})
}

func unchanged(*pgx.Conn) {}

// counter has another value each time that it is encoded.
type counter struct{ calls int64 }

func (c *counter) Value() (driver.Value, error) {
	c.calls++
	return c.calls, nil
}

type firstStatement = func(db pgx.Tx, id string) (any, error)

func firstStatements(ctx context.Context) map[string]firstStatement {
	cancelled, cancel := context.WithCancel(ctx)
	cancel()
	exec := func(sql string, more ...any) firstStatement {
		return func(db pgx.Tx, id string) (any, error) {
			return db.Exec(ctx, sql, append([]any{id}, more...)...)
		}
	}
	return map[string]firstStatement{
		"an insert":           exec(openAccount, 1),
		"returned rows":       exec(openAccount+" RETURNING *", 1),
		"too large a value":   exec(openAccount, 1<<40),
		"a missing argument":  exec(openAccount),
		"a refused value":     exec(openAccount, "one"),
		"a missing table":     exec("DELETE FROM missing WHERE id = $1"),
		"an error after rows": exec("SELECT $1::text, 1 / n FROM generate_series(-2, 0) n"),
		"another name":        exec("SELECT set_config('application_name', $1, true)"),
		"a Valuer": func(db pgx.Tx, id string) (any, error) {
			return db.Exec(ctx, openAccount, id, &counter{})
		},
		"a cancelled context": func(db pgx.Tx, id string) (any, error) {
			return db.Exec(cancelled, openAccount, id, 1)
		},
		"a mode": func(db pgx.Tx, id string) (any, error) {
			return db.Exec(ctx, openAccount, pgx.QueryExecModeSimpleProtocol, id, 1)
		},
		"named arguments": func(db pgx.Tx, id string) (any, error) {
			return db.Exec(ctx, "INSERT INTO account VALUES (@id, 1)", pgx.NamedArgs{"id": id})
		},
		"a query": func(db pgx.Tx, id string) (found any, _ error) {
			err := db.QueryRow(ctx, openAccount+" RETURNING balance", id, 1).Scan(&found)
			return found, err
		},
		"a batch": func(db pgx.Tx, id string) (any, error) {
			batch := &pgx.Batch{}
			batch.Queue(openAccount, id, 1)
			return nil, db.SendBatch(ctx, batch).Close()
		},
		"a copy": func(db pgx.Tx, id string) (any, error) {
			rows := pgx.CopyFromRows([][]any{{id, 1}})
			return db.CopyFrom(ctx, pgx.Identifier{"account"}, []string{"id", "balance"}, rows)
		},
		"a savepoint": func(db pgx.Tx, id string) (any, error) {
			nested := must(db.Begin(ctx))
			return must(nested.Exec(ctx, openAccount, id, 1)), nested.Rollback(ctx)
		},
		"a table lock": func(db pgx.Tx, _ string) (any, error) {
			return db.Exec(ctx, "LOCK TABLE account IN ROW SHARE MODE")
		},
		"a failed Prepare": func(db pgx.Tx, id string) (any, error) {
			return db.Prepare(ctx, id, "SELECT FROM missing")
		},
	}
}

// Each first statement, and an insert behind it, must end as in pgx's own transaction.
func testFirstStatements(t *testing.T, l *leasing) {
	b := newLateBegins(t, l, "")
	inBlock := func(work func(pgx.Tx) error) error { return b.run(t, unchanged, work) }
	inPgx := func(work func(pgx.Tx) error) error { return pgx.BeginFunc(t.Context(), b.pool, work) }
	for name, first := range firstStatements(t.Context()) {
		// Only a text that the connection knows travels with the begin.
		for _, end := range []error{nil, errOwn, nil} {
			observe := func(transaction func(func(pgx.Tx) error) error) (seen string) {
				id := rand.Text()
				err := transaction(func(db pgx.Tx) error {
					seen = fmt.Sprint(first(db, id+"a"))
					seen += fmt.Sprint(db.Exec(t.Context(), openAccount, id+"b", 2))
					return end
				})
				return fmt.Sprint(seen, err == nil, postgres.balances(id))
			}
			ours, theirs := observe(inBlock), observe(inPgx)
			check(t, ours == theirs, name, ours, theirs)
		}
	}
	for _, end := range []error{nil, errOwn} {
		err := inBlock(func(pgx.Tx) error { return end })
		check(t, errors.Is(err, end), "without a statement", err)
	}
	check(t, b.pool.Stat().NewConnsCount() == 1, "a block has cost the connection")
}

func testChangesBeforeLateBegin(t *testing.T, l *leasing) {
	ctx, b := t.Context(), newLateBegins(t, l, "")
	// After a migration, pgx learns the new types from DeallocateAll, or from an error.
	for at, refresh := range []func(add string){
		func(add string) {
			must(0, b.exec(t, func(real *pgx.Conn) { must(0, real.DeallocateAll(ctx)) }, add, 0))
		},
		func(add string) { check(t, b.exec(t, unchanged, add, struct{}{}) != nil) },
		func(add string) { check(t, b.exec(t, unchanged, add, "one") != nil) },
	} {
		table, sum := "amount_"+rand.Text(), ""
		add := "INSERT INTO " + table + " VALUES ($1)"
		must(postgres.pool.Exec("CREATE TABLE " + table + " (n int)"))
		must(0, b.exec(t, unchanged, add, 1))
		must(postgres.pool.Exec("ALTER TABLE " + table + " ALTER n TYPE numeric"))
		refresh(add)
		for range 3 {
			must(0, b.exec(t, unchanged, add, 0.25))
		}
		must(0, postgres.pool.QueryRow("SELECT sum(n) FROM "+table).Scan(&sum))
		check(t, sum == "1.75", at, sum)
	}
	// The begin fails, and the application ignores that.
	for name, first := range firstStatements(ctx) {
		id := rand.Text()
		var real *pgx.Conn
		err := b.run(t, func(taken *pgx.Conn) { real = taken }, func(db pgx.Tx) error {
			must(real.Exec(ctx, "SET default_transaction_read_only = on"))
			if name != "a savepoint" {
				_, _ = first(db, id)
			}
			return nil
		})
		check(t, abortsFor(err, "read-only") && len(postgres.balances(id)) == 0, name, err)
		must(b.pool.Exec(ctx, "RESET default_transaction_read_only"))
	}
}

// The first statement already has the session's name, and the shorter of two timeouts.
func testLimitsOfFirstStatement(t *testing.T, l *leasing) {
	const noteLimit = "INSERT INTO account SELECT $1, setting::int FROM pg_settings " +
		"WHERE name = 'statement_timeout' AND current_setting('application_name') LIKE 'hf1%'"
	for _, own := range []string{"0", "20s", "1h"} {
		b, id := newLateBegins(t, l, "&statement_timeout="+own), rand.Text()
		must(0, b.exec(t, unchanged, noteLimit, rand.Text()))
		must(0, b.exec(t, unchanged, noteLimit, id))
		ms := postgres.balances(id)[0]
		check(t, ms > 0 && ms < 70_000 && (ms == 20_000) == (own == "20s"), own, ms)
	}
}

// A new text waits for its table when it is prepared, which must be inside the session.
func testFirstStatementBehindLock(t *testing.T, l *leasing) {
	b, table := newLateBegins(t, l, ""), "locked_"+rand.Text()
	must(postgres.pool.Exec("CREATE TABLE " + table + " (n int)"))
	rival, names := must(postgres.pool.Begin()), make(chan string, 1)
	must(rival.Exec("LOCK TABLE " + table))
	go func() {
		const cancel = "SELECT application_name, pg_cancel_backend(pid) FROM pg_stat_activity " +
			"WHERE wait_event = 'relation' AND strpos(query, $1) > 0"
		var name string
		for postgres.pool.QueryRow(cancel, table).Scan(&name, new(bool)) == sql.ErrNoRows {
			time.Sleep(time.Millisecond)
		}
		must(0, rival.Rollback())
		names <- name
	}()
	err := b.exec(t, unchanged, "INSERT INTO "+table+" VALUES ($1)", 1)
	name := <-names
	check(t, abortsFor(err, "57014") && strings.HasPrefix(name, "hf1"), err, name)
}

// The gate's duplicate key must not look like one of the application's rows.
func testAbortBeforeLateBegin(t *testing.T, l *leasing) {
	b := newLateBegins(t, l, "")
	must(0, b.exec(t, unchanged, openAccount, rand.Text(), 1))
	err := b.run(t, unchanged, func(db pgx.Tx) error {
		url, body := l.node.URL+"/v1/transactions/"+*b.gid+":abort", strings.NewReader("{}")
		must(0, must(http.Post(url, "application/json", body)).Body.Close())
		l.expect(t, postgres, *b.gid, "aborted")
		_, err := db.Exec(t.Context(), openAccount, *b.gid, 1)
		check(t, err != nil && !is[*pgconn.PgError](err), err)
		return nil
	})
	check(t, is[*handfast.AbortedError](err), err)
	l.expect(t, postgres, *b.gid, "aborted")
}

func testDeadConnectionAtLateBegin(t *testing.T, l *leasing) {
	const end = "SELECT pg_terminate_backend(pg_backend_pid()) WHERE $1"
	b, id := newLateBegins(t, l, ""), rand.Text()
	must(0, b.exec(t, unchanged, openAccount, rand.Text(), 1))
	var pid uint32
	err := b.run(t, func(real *pgx.Conn) { pid = real.PgConn().PID() }, func(db pgx.Tx) error {
		must(postgres.pool.Exec("SELECT pg_terminate_backend($1, 60000)", pid))
		_, err := db.Exec(t.Context(), openAccount, id, 1)
		return err
	})
	check(t, err == nil && len(postgres.balances(id)) == 1, err)
	// A statement that the server has ended is not repeated.
	must(0, b.exec(t, unchanged, end, false))
	before := b.pool.Stat().NewConnsCount()
	err = b.exec(t, unchanged, end, true)
	check(t, abortsFor(err, "57P01") && b.pool.Stat().NewConnsCount() == before, err)
	// Nor does a block go on whose own cancellation has cost it the connection.
	must(0, b.exec(t, unchanged, "SELECT pg_sleep($1)", 0))
	err = b.run(t, unchanged, func(db pgx.Tx) error {
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			defer cancel()
			const sleeps = "SELECT 1 FROM pg_stat_activity " +
				"WHERE wait_event = 'PgSleep' AND datname = current_database()"
			for postgres.pool.QueryRow(sleeps).Scan(new(int)) == sql.ErrNoRows {
				time.Sleep(time.Millisecond)
			}
		}()
		_, _ = db.Exec(ctx, "SELECT pg_sleep($1)", 600)
		return nil
	})
	check(t, is[*handfast.AbortedError](err), err)
}
