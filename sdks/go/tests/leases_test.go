package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"gorm.io/gorm"

	"handfast"
	"handfast/handfastgorm"
	"handfast/handfastpgx"
	"handfast/handfasttest"
)

type block = func(context.Context, *handfast.Tx) error

// leasing is a client that notes its requests.
type leasing struct {
	*handfast.Client
	node *handfasttest.Node

	mu sync.Mutex
	// The paths of those about transactions, and the bodies of reports.
	paths, reports []string
}

func newLeasing(t *testing.T, at *handfasttest.Node) *leasing {
	l := &leasing{node: at}
	network := roundTripper(func(r *http.Request) (*http.Response, error) {
		response, err := http.DefaultTransport.RoundTrip(r)
		if err == nil && response.StatusCode == 409 && r.Header.Get("Handfast-Lease") != "" {
			return response, nil
		}
		l.mu.Lock()
		if strings.HasSuffix(r.URL.Path, ":report") {
			l.reports = append(l.reports, string(must(io.ReadAll(must(r.GetBody())))))
		} else if r.URL.Path != "/v1/session-leases" {
			l.paths = append(l.paths, r.URL.Path)
		}
		l.mu.Unlock()
		return response, err
	})
	l.Client = must(handfast.New(handfast.Config{URL: at.URL, Transport: network}))
	t.Cleanup(l.Close)
	return l
}

// nodeWith has the same databases as the common node, each with this setting on.
func nodeWith(t *testing.T, setting string) *handfasttest.Node {
	return handfasttest.Start(t, handfasttest.Config{
		Resources: map[string]string{"ledger": postgres.url, "stock": mysql.url},
		Settings: map[string]string{
			"cluster":                     "go" + strings.ToLower(rand.Text()[:6]),
			"resources.ledger." + setting: "true", "resources.stock." + setting: "true",
		},
	})
}

// run checks that the block begins under a lease.
func (l *leasing) run(
	t *testing.T, ctx context.Context, resources []string, work block,
) (handfast.Result, error) {
	t.Helper()
	l.paths = nil
	request := handfast.Request{Sessions: resources}
	return l.Transaction(ctx, request, func(ctx context.Context, tx *handfast.Tx) error {
		check(t, len(l.paths) == 0, "the block has no lease", l.paths)
		return work(ctx, tx)
	})
}

func (l *leasing) expect(t *testing.T, s *server, gid, state string, balances ...int) {
	t.Helper()
	found, err := l.node.Settle(t.Context(), gid)
	check(t, found == state, found, err)
	check(t, slices.Equal(s.balances(gid), balances), s.balances(gid))
	check(t, s.pool.Stats().InUse == 0, "a connection is out of the pool")
}

func insertInto(ctx context.Context, tx *handfast.Tx, s *server, name string, balance int) error {
	db, err := s.JoinAs(ctx, tx, name, s.resource)
	if err == nil {
		_, err = db.ExecContext(ctx, insert(tx.GID(), balance))
	}
	return err
}

func TestLeasedBlocks(t *testing.T) {
	leased := nodeWith(t, "session_leases")
	deciding := nodeWith(t, "may_decide")
	for name, at := range map[string]*handfasttest.Node{"node": leased, "database": deciding} {
		t.Run("the "+name+" decides", func(t *testing.T) {
			onBoth(t, func(t *testing.T, s *server, _ string) {
				testLeasedGorm(t, newLeasing(t, at), s, at == deciding)
				testConnectionAfterLease(t, newLeasing(t, at), s)
			})
			testLeasedJoinsAtOnce(t, newLeasing(t, at))
			testLateGuard(t, newLeasing(t, at))
			testRawConnection(t, newLeasing(t, at))
			testFirstStatements(t, newLeasing(t, at))
			testChangesBeforeLateBegin(t, newLeasing(t, at))
			testFirstStatementBehindLock(t, newLeasing(t, at))
			testDeadConnectionAtLateBegin(t, newLeasing(t, at))
			testLimitsOfFirstStatement(t, newLeasing(t, at))
		})
	}
	t.Run("a shared lease", func(t *testing.T) { testSharedLease(t, leased) })
	t.Run("a replaced lease", func(t *testing.T) { testReplacedLease(t, leased) })
	t.Run("an abort", func(t *testing.T) { testAbortBeforeLateBegin(t, newLeasing(t, deciding)) })
	t.Run("a refusal", func(t *testing.T) { testRefusedDecision(t, deciding) })
	t.Run("a cancellation", func(t *testing.T) { testCancelledDecision(t, deciding) })
	t.Run("a table lock", func(t *testing.T) { testLeasedTableLock(t, deciding) })
}

func testLeasedGorm(t *testing.T, l *leasing, s *server, mayDecide bool) {
	orm := must(handfastgorm.New(s.gorm(&gorm.Config{})))
	result := must(l.run(t, t.Context(), []string{s.resource},
		func(ctx context.Context, tx *handfast.Tx) error {
			db := must(orm.Join(ctx, tx, s.resource))
			_ = db.Transaction(func(db *gorm.DB) error {
				return errors.Join(db.Create(&Account{tx.GID() + "a", 1}).Error, errOwn)
			})
			return db.Create(&Account{tx.GID() + "b", 2}).Error
		}))
	var output any
	check(t, result.Output(s.resource, &output) == nil && output == nil, output)
	if mayDecide {
		check(t, len(l.paths) == 0, l.paths)
		l.Close()
		number := fmt.Sprintf(`"%s":[%s]`, s.resource, result.GID[len(result.GID)-4:])
		check(t, strings.Contains(strings.Join(l.reports, ""), number), l.reports)
	}
	l.expect(t, s, result.GID, "committed", 102)
}

func testConnectionAfterLease(t *testing.T, l *leasing, s *server) {
	pool := must(sql.Open(s.driver, s.source))
	defer pool.Close()
	query := "SELECT current_setting('application_name') || current_setting('statement_timeout')"
	if s == mysql {
		query = "SELECT concat_ws(' ', @@wait_timeout, @@innodb_lock_wait_timeout, @@sql_mode)"
	}
	state := func() (found string) {
		must(0, pool.QueryRow(query).Scan(&found))
		return found
	}
	before, own := state(), handfast.SQL(pool)
	for _, end := range []error{errOwn, nil} {
		_, err := l.run(t, t.Context(), []string{s.resource},
			func(ctx context.Context, tx *handfast.Tx) error {
				must(must(own.Join(ctx, tx, s.resource)).Exec(insert(tx.GID(), 1)))
				return end
			})
		check(t, errors.Is(err, end) && state() == before, err, before, state())
		// A connection's first and later sessions both begin under the lease.
		isOpening := func(path string) bool { return strings.HasSuffix(path, ":open") }
		check(t, !slices.ContainsFunc(l.paths, isOpening), l.paths)
	}
}

// More sessions than a leased block can have, so one of them opens it while others begin.
func testLeasedJoinsAtOnce(t *testing.T, l *leasing) {
	result, err := l.run(t, t.Context(), []string{"ledger", "stock"},
		func(ctx context.Context, tx *handfast.Tx) error {
			var joins sync.WaitGroup
			for _, s := range []*server{postgres, mysql} {
				joins.Go(func() { _ = insertInto(ctx, tx, s, s.resource, 0) })
				for n := 1; n <= 5; n++ {
					joins.Go(func() { _ = insertInto(ctx, tx, s, fmt.Sprint(s.resource, n), n) })
				}
			}
			joins.Wait()
			return nil
		})
	check(t, err == nil, err)
	l.expect(t, postgres, result.GID, "committed", 0, 1, 2, 3, 4, 5)
	l.expect(t, mysql, result.GID, "committed", 0, 1, 2, 3, 4, 5)
}

// rewritesToCommit hides a COMMIT from whoever reads a statement's text.
type rewritesToCommit struct{}

func (rewritesToCommit) RewriteQuery(
	context.Context, *pgx.Conn, string, []any,
) (string, []any, error) {
	return "COMMIT", nil, nil
}

// With pgx, the server's guard against a commit comes before the first statement that needs it.
func testLateGuard(t *testing.T, l *leasing) {
	ctx, hidden := t.Context(), &pgx.Batch{}
	hidden.Queue("SELECT 1", rewritesToCommit{})
	rewrite := func(db pgx.Tx) { _, _ = db.Exec(ctx, "SELECT 1", rewritesToCommit{}) }
	nest := func(db pgx.Tx) { must(0, must(db.Begin(ctx)).Rollback(ctx)) }
	set := func(db pgx.Tx, name string) {
		must(db.Exec(ctx, "SELECT set_config($1, 'off', true)", name))
	}
	for at, one := range []struct {
		commits bool
		work    func(db pgx.Tx)
	}{
		{true, func(db pgx.Tx) { set(db, "application_name") }},
		{true, nest},
		{false, rewrite},
		{false, func(db pgx.Tx) { nest(db); rewrite(db) }},
		{false, func(db pgx.Tx) { _ = db.SendBatch(ctx, hidden).Close() }},
		{false, func(db pgx.Tx) {
			set(db, "standard_conforming_strings")
			_, _ = db.Exec(ctx, `SELECT '\''; COMMIT --'`)
		}},
	} {
		ledger := configuredPgx(t, func(*pgxpool.Config) {})
		result, err := l.run(t, ctx, []string{"ledger"},
			func(ctx context.Context, tx *handfast.Tx) error {
				db, guards := must(ledger.Join(ctx, tx, "ledger")), 0
				must(db.Exec(ctx, "-- name: Open :exec\n"+insert(tx.GID(), 1)+";\n"))
				const count = "SELECT count(*) FROM pg_cursors WHERE is_holdable"
				check(t, db.QueryRow(ctx, count).Scan(&guards) == nil && guards == 0, guards)
				one.work(db)
				return nil
			})
		if check(t, (err == nil) == one.commits, at, err); one.commits {
			l.expect(t, postgres, result.GID, "committed", 1)
		} else {
			l.expect(t, postgres, result.GID, "aborted")
		}
	}
}

func configuredPgx(t *testing.T, configure func(*pgxpool.Config)) *handfast.Database[pgx.Tx] {
	config := must(pgxpool.ParseConfig(postgres.url))
	configure(config)
	pool := must(pgxpool.NewWithConfig(t.Context(), config))
	t.Cleanup(pool.Close)
	return handfastpgx.New(pool)
}

// connKeeper is a tracer and a RowScanner that keeps the connection which pgx shows to it.
type connKeeper struct {
	conn  *pgx.Conn
	value int
}

func (k *connKeeper) TraceQueryStart(
	ctx context.Context, conn *pgx.Conn, _ pgx.TraceQueryStartData,
) context.Context {
	k.conn = conn
	return ctx
}

func (*connKeeper) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

func (k *connKeeper) ScanRow(rows pgx.Rows) error {
	k.conn = rows.Conn()
	return rows.Scan(&k.value)
}

// Code that can reach pgx's own connection cannot commit a part of the block there.
func testRawConnection(t *testing.T, l *leasing) {
	ctx := t.Context()
	for _, way := range []string{"batch", "scanner", "tracer", "hook"} {
		for _, end := range []string{"COMMIT", "ROLLBACK; BEGIN"} {
			var keeper connKeeper
			ledger := configuredPgx(t, func(config *pgxpool.Config) {
				if way == "tracer" {
					config.ConnConfig.Tracer = &keeper
				} else if way == "hook" {
					config.PrepareConn = func(_ context.Context, conn *pgx.Conn) (bool, error) {
						keeper.conn = conn
						return true, nil
					}
				}
			})
			result, err := l.run(t, ctx, []string{"ledger"},
				func(ctx context.Context, tx *handfast.Tx) error {
					db := must(ledger.Join(ctx, tx, "ledger"))
					must(db.Exec(ctx, insert(tx.GID(), 1)))
					if way == "batch" {
						batch := &pgx.Batch{}
						batch.Queue("SELECT 1").QueryRow(func(row pgx.Row) error {
							return row.Scan(&keeper)
						})
						must(0, db.SendBatch(ctx, batch).Close())
					} else if way == "scanner" {
						must(0, db.QueryRow(ctx, "SELECT 1").Scan(&keeper))
					}
					_, _ = keeper.conn.Exec(ctx, end)
					return nil
				})
			if err == nil || len(postgres.balances(result.GID)) > 0 {
				t.Errorf("%s, %s: %v, %v", way, end, err, postgres.balances(result.GID))
				continue
			}
			l.expect(t, postgres, result.GID, "aborted")
		}
	}
	ledger := configuredPgx(t, func(*pgxpool.Config) {})
	must(l.run(t, ctx, []string{"ledger"}, func(ctx context.Context, tx *handfast.Tx) error {
		db, keeper := must(ledger.Join(ctx, tx, "ledger")), connKeeper{}
		must(0, db.QueryRow(ctx, "SELECT 7").Scan(&keeper))
		check(t, keeper.value == 7 && keeper.conn != nil, "the scanner lacks a value or connection")
		// As in pgx, the error of a scanner ends the rows.
		rows := must(db.Query(ctx, "VALUES ('a'), ('b')"))
		check(t, rows.Next() && rows.Scan(&keeper) != nil && !rows.Next() && rows.Err() != nil)
		_, err := db.Exec(ctx, "SELECT 1")
		return err
	}))
}

func testRefusedDecision(t *testing.T, at *handfasttest.Node) {
	table, l := "once_"+rand.Text(), newLeasing(t, at)
	must(postgres.pool.Exec("CREATE TABLE " + table + " (n int UNIQUE INITIALLY DEFERRED)"))
	ledger, pool, _ := newPgx(t)
	result, err := l.run(t, t.Context(), []string{"ledger", "stock"},
		func(ctx context.Context, tx *handfast.Tx) error {
			must(must(ledger.Join(ctx, tx, "ledger")).Exec(ctx,
				"INSERT INTO "+table+" VALUES (1), (1)"))
			return insertInto(ctx, tx, mysql, "stock", 1)
		})
	check(t, is[*handfast.AbortedError](err) && is[*pgconn.PgError](err), err)
	check(t, pool.Stat().IdleConns() == 1, "the refusal has cost the connection")
	l.expect(t, mysql, result.GID, "aborted")
}

// The decision waits for a rival's row when its caller cancels.
func testCancelledDecision(t *testing.T, at *handfasttest.Node) {
	table, l := "once_"+rand.Text(), newLeasing(t, at)
	must(postgres.pool.Exec("CREATE TABLE " + table + " (n int UNIQUE INITIALLY DEFERRED)"))
	rival := must(postgres.pool.Begin())
	must(rival.Exec("INSERT INTO " + table + " VALUES (1)"))
	ctx, cancel := context.WithCancel(t.Context())
	var canceller sync.WaitGroup
	result, err := l.run(t, ctx, []string{"ledger", "stock"},
		func(inBlock context.Context, tx *handfast.Tx) error {
			db := must(postgres.Join(inBlock, tx, "ledger"))
			must(db.Exec("INSERT INTO " + table + " VALUES (1)"))
			canceller.Go(func() {
				const query = "SELECT count(*) FROM pg_stat_activity " +
					"WHERE datname = current_database() AND wait_event = 'transactionid'"
				for waiting := 0; waiting == 0 && ctx.Err() == nil; time.Sleep(time.Millisecond) {
					must(0, postgres.pool.QueryRow(query).Scan(&waiting))
				}
				cancel()
				must(0, rival.Rollback())
			})
			return insertInto(inBlock, tx, mysql, "stock", 1)
		})
	cancel()
	canceller.Wait()
	// Only a machine that stalls beyond the cancellation's grace gives another result than nil.
	if is[*handfast.AbortedError](err) {
		l.expect(t, mysql, result.GID, "aborted")
	} else if is[*handfast.UnknownError](err) {
		must(at.Settle(t.Context(), result.GID))
	} else {
		l.expect(t, mysql, result.GID, "committed", 1)
	}
	check(t, err == nil || strings.Contains(err.Error(), "cancel"), err)
}

func testLeasedTableLock(t *testing.T, at *handfasttest.Node) {
	pool := must(sql.Open("pgx", postgres.url+"?default_transaction_isolation=serializable"))
	defer pool.Close()
	l := newLeasing(t, at)
	result, err := l.run(t, t.Context(), []string{"ledger"},
		func(ctx context.Context, tx *handfast.Tx) error {
			db := must(handfast.SQL(pool).Join(ctx, tx, "ledger"))
			must(postgres.pool.Exec(insert(tx.GID(), 1)))
			must(db.Exec("LOCK TABLE account"))
			_, err := db.Exec("UPDATE account SET balance = 2 WHERE id = $1", tx.GID()+"-1")
			return err
		})
	check(t, err == nil, err)
	l.expect(t, postgres, result.GID, "committed", 2)
}
