package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	gormmysql "gorm.io/driver/mysql"
	gormpostgres "gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"handfast"
	"handfast/handfastgorm"
	"handfast/handfastpgx"
	myqueries "handfast/tests/queries/mysql"
	"handfast/tests/queries/pgsql"
	"handfast/tests/queries/pgxsql"
)

// bothWays runs a block that commits, and one that fails at its end.
func bothWays(
	t *testing.T, s *server, block func(context.Context, *handfast.Tx) error, balances ...int,
) (committed string) {
	t.Helper()
	for _, end := range []error{errOwn, nil} {
		committed = rand.Text()
		ctx, request := t.Context(), handfast.Request{GID: committed}
		_, err := hf.Transaction(ctx, request, func(ctx context.Context, tx *handfast.Tx) error {
			check(t, block(ctx, tx) == nil, "the block has failed")
			return end
		})
		if check(t, errors.Is(err, end), err); end != nil {
			s.expect(t, committed, "aborted")
		}
	}
	s.expect(t, committed, "committed", balances...)
	return committed
}

func TestSqlcWorksInTwoDatabasesAtOnce(t *testing.T) {
	gid := bothWays(t, postgres, func(ctx context.Context, tx *handfast.Tx) error {
		id := tx.GID()
		ledger := must(pgsql.Prepare(ctx, must(postgres.Join(ctx, tx, "ledger"))))
		must(0, ledger.Open(ctx, pgsql.OpenParams{ID: id, Balance: 1<<53 + 31}))
		check(t, must(ledger.Debit(ctx, pgsql.DebitParams{ID: id, Amount: 30})) == 1<<53+1)
		check(t, len(must(ledger.Find(ctx, id))) == 1)

		stock := myqueries.New(mysql.pool).WithTx(must(mysql.Join(ctx, tx, "stock")))
		_, err := stock.Balance(ctx, id)
		check(t, errors.Is(err, sql.ErrNoRows), err)
		must(0, stock.Open(ctx, myqueries.OpenParams{ID: id}))
		check(t, must(stock.Credit(ctx, myqueries.CreditParams{ID: id, Amount: 30})) == 1)
		return nil
	}, 1<<53+1)
	mysql.expect(t, gid, "committed", 30)
}

func TestAStatementThatThePoolHasPreparedIsRefused(t *testing.T) {
	gid, prepared := rand.Text(), must(pgsql.Prepare(t.Context(), postgres.pool))
	defer prepared.Close()
	block := func(ctx context.Context, db *sql.Tx, _ *handfast.Tx) error {
		err := prepared.WithTx(db).Open(ctx, pgsql.OpenParams{ID: gid})
		check(t, err != nil, "it has run")
		return err
	}
	_, err := postgres.inSession(t.Context(), gid, block)
	check(t, is[*handfast.AbortedError](err), err)
	postgres.expect(t, gid, "aborted")
}

type tracer struct{ statements []string }

func (r *tracer) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

func (r *tracer) TraceQueryStart(
	ctx context.Context, _ *pgx.Conn, query pgx.TraceQueryStartData,
) context.Context {
	r.statements = append(r.statements, query.SQL)
	return ctx
}

func newPgx(t *testing.T) (*handfast.Database[pgx.Tx], *pgxpool.Pool, *tracer) {
	config, traced := must(pgxpool.ParseConfig(postgres.url)), &tracer{}
	config.ConnConfig.Tracer = traced
	pool := must(pgxpool.NewWithConfig(t.Context(), config))
	t.Cleanup(pool.Close)
	return handfastpgx.New(pool), pool, traced
}

func TestSqlcCopiesAndBatchesWithPgx(t *testing.T) {
	ledger, pool, _ := newPgx(t)
	gid := bothWays(t, postgres, func(ctx context.Context, tx *handfast.Tx) error {
		db, a, b := must(ledger.Join(ctx, tx, "ledger")), tx.GID()+"a", tx.GID()+"b"
		queries := pgxsql.New(pool).WithTx(db)
		accounts := []pgxsql.OpenAllParams{{ID: a, Balance: 10}, {ID: b, Balance: 20}}
		must(queries.OpenAll(ctx, accounts))
		queries.CreditAll(ctx, []string{a, b}).QueryRow(func(_ int, _ int64, err error) {
			must(0, err)
		})
		_, err := queries.Debit(ctx, pgxsql.DebitParams{ID: "nobody"})
		check(t, errors.Is(err, pgx.ErrNoRows), err)

		err = pgx.BeginFunc(ctx, db, func(nested pgx.Tx) error {
			must(0, deliver(ctx, tx, "dropped"))
			must(nested.Exec(ctx, insert(tx.GID(), 1)))
			return queries.WithTx(nested).Open(ctx, pgxsql.OpenParams{ID: a})
		})
		check(t, err != nil, "a duplicate key")
		must(0, pgx.BeginFunc(ctx, db, func(pgx.Tx) error { return deliver(ctx, tx, "kept") }))

		batch := &pgx.Batch{}
		batch.Queue("SELECT 1").QueryRow(func(pgx.Row) error { return deliver(ctx, tx, "batch") })
		must(0, db.SendBatch(ctx, batch).Close())
		rows, _ := db.Query(ctx, "SELECT * FROM account WHERE id = $1", a)
		check(t, must(pgx.CollectOneRow(rows, pgx.RowToStructByName[pgxsql.Account])).Balance == 11)
		// These rows stay open.
		_, err = db.Query(ctx, "SELECT generate_series(1, 1000)")
		return err
	}, 11, 21)
	expectMail(t, gid, "batch", "kept")
	check(t, pool.Stat().IdleConns() == 1, "the open rows have cost the connection")
}

func TestPgxSendsEachListAsOneQueryAndNothingAfterTheBlock(t *testing.T) {
	ledger, _, traced := newPgx(t)
	ctx, gid := t.Context(), rand.Text()
	var db pgx.Tx
	request := handfast.Request{GID: gid}
	must(hf.Transaction(ctx, request, func(ctx context.Context, tx *handfast.Tx) error {
		db = must(ledger.Join(ctx, tx, "ledger"))
		return nil
	}))
	batch := &pgx.Batch{}
	batch.Queue(insert(gid, 1))
	_, exec := db.Exec(ctx, insert(gid, 2))
	_, copied := db.CopyFrom(ctx, pgx.Identifier{"account"}, nil, pgx.CopyFromRows(nil))
	scanned := db.QueryRow(ctx, insert(gid, 3)).Scan()
	for _, err := range []error{exec, copied, scanned, db.SendBatch(ctx, batch).Close()} {
		check(t, errors.Is(err, handfast.ErrEnded), err)
	}
	sent := traced.statements
	check(t, len(sent) == 2 && strings.Contains(sent[1], "; PREPARE TRANSACTION"), sent)
	postgres.expect(t, gid, "committed")
}

func TestPgxRefusesARollbackInABatchOrAPreparedStatement(t *testing.T) {
	ledger, _, _ := newPgx(t)
	for _, isBatch := range []bool{true, false} {
		ctx, request := t.Context(), handfast.Request{GID: rand.Text()}
		_, err := hf.Transaction(ctx, request, func(ctx context.Context, tx *handfast.Tx) error {
			db, batch := must(ledger.Join(ctx, tx, "ledger")), &pgx.Batch{}
			must(db.Exec(ctx, insert(tx.GID(), 1)))
			if batch.Queue("ROLLBACK"); isBatch {
				_ = db.SendBatch(ctx, batch).Close()
			} else if _, err := db.Prepare(ctx, "done", "ROLLBACK"); err == nil {
				_, _ = db.Exec(ctx, "done")
			}
			_, _ = db.Exec(ctx, insert(tx.GID(), 2))
			return nil
		})
		check(t, is[*handfast.AbortedError](err), err)
		postgres.expect(t, request.GID, "aborted")
	}
}

type Account struct {
	ID      string
	Balance int
}

func (Account) TableName() string { return "account" }

// AfterCreate writes through the handle that GORM gives to hooks.
func (a *Account) AfterCreate(db *gorm.DB) error {
	return db.Model(a).Update("balance", gorm.Expr("balance + 100")).Error
}

func (s *server) gorm(config *gorm.Config) *gorm.DB {
	config.Logger = logger.Discard
	if s == mysql {
		return must(gorm.Open(gormmysql.New(gormmysql.Config{Conn: s.pool}), config))
	}
	return must(gorm.Open(gormpostgres.New(gormpostgres.Config{Conn: s.pool}), config))
}

func TestGormWorksWithHooksAndNestedTransactions(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, _ string) {
		for _, prepares := range []bool{false, true} {
			orm := s.gorm(&gorm.Config{PrepareStmt: prepares})
			database := must(handfastgorm.New(orm))
			gid := bothWays(t, s, func(ctx context.Context, tx *handfast.Tx) error {
				db, id := must(database.Join(ctx, tx, s.resource)), tx.GID()
				must(0, db.CreateInBatches([]*Account{{id + "a", 1}, {id + "b", 2}}, 1).Error)
				check(t, errOwn == db.Transaction(func(db *gorm.DB) error {
					must(0, db.Create(&Account{id + "c", 3}).Error)
					must(0, deliver(ctx, tx, "no"))
					return errOwn
				}))
				var inside, outside []Account
				must(0, db.Order("id").Find(&inside, "id LIKE ?", id+"%").Error)
				must(0, orm.Find(&outside, "id LIKE ?", id+"%").Error)
				check(t, len(inside) == 2 && len(outside) == 0, inside, outside)
				return errors.Join(db.Delete(&inside[0]).Error, deliver(ctx, tx, "yes"))
			}, 102)
			expectMail(t, gid, "yes")
		}
	})
}

// GORM releases no savepoint, so all that follows one seems to be inside it.
func TestAMessageForAnAbortDoesNotWaitForGormsSavepoint(t *testing.T) {
	database, gid := must(handfastgorm.New(postgres.gorm(&gorm.Config{}))), rand.Text()
	block := func(ctx context.Context, tx *handfast.Tx) error {
		db := must(database.Join(ctx, tx, postgres.resource))
		must(0, db.Transaction(func(*gorm.DB) error { return nil }))
		must(0, tx.Deliver(ctx, handfast.Branch{
			Name: "sorry", Resource: "mailer", When: "aborted",
			Message: handfast.Message{Type: "sorry"},
		}))
		return errOwn
	}
	_, _ = hf.Transaction(t.Context(), handfast.Request{GID: gid}, block)
	postgres.expect(t, gid, "aborted")
	expectMail(t, gid, "sorry")
}

func TestGormsStatementCacheLetsNoWriteEscape(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, gid string) {
		orm, write := s.gorm(&gorm.Config{PrepareStmt: true}), "INSERT INTO account VALUES (?, 0)"
		must(0, orm.Exec(write, rand.Text()).Error)
		block := func(ctx context.Context, tx *handfast.Tx) error {
			db := must(must(handfastgorm.New(orm)).Join(ctx, tx, s.resource))
			db.Session(&gorm.Session{PrepareStmt: true}).Exec(write, gid)
			return errOwn
		}
		_, _ = hf.Transaction(t.Context(), handfast.Request{GID: gid}, block)
		s.expect(t, gid, "aborted")
	})
}
