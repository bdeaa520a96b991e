package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"testing"

	"gorm.io/gorm"
	"gorm.io/gorm/clause"

	"handfast"
	"handfast/handfastgorm"
)

// Each scenario runs in the library's own transaction and in a block, and must end alike.

type tenantKey struct{}

// gormScenario has the accounts ID+"a" and ID+"b", each with the balance 1.
type gormScenario struct {
	name string
	// It returns what the application passes.
	source func(orm *gorm.DB, id string) *gorm.DB
	work   func(db *gorm.DB, id string) error
}

func raiseAll(db *gorm.DB, id string) error {
	return db.Model(&Account{}).Where("id LIKE ?", id+"%").Update("balance", 2).Error
}

func createThird(db *gorm.DB, id string) error { return db.Create(&Account{id + "c", 3}).Error }

func withSession(options gorm.Session) func(*gorm.DB, string) *gorm.DB {
	return func(orm *gorm.DB, _ string) *gorm.DB { return orm.Session(&options) }
}

var gormScenarios = []gormScenario{
	{"a condition", func(orm *gorm.DB, id string) *gorm.DB {
		return orm.Where("id = ?", id+"a").Session(&gorm.Session{})
	}, raiseAll},
	{"a condition without a session", func(orm *gorm.DB, id string) *gorm.DB {
		return orm.Where("id = ?", id+"a")
	}, raiseAll},
	{"a dropped condition", func(orm *gorm.DB, id string) *gorm.DB {
		return orm.Where("id = ?", id+"a").Session(&gorm.Session{NewDB: true})
	}, raiseAll},
	{"a scope that reads the context", func(orm *gorm.DB, id string) *gorm.DB {
		scope := func(db *gorm.DB) *gorm.DB {
			return db.Where("id = ?", db.Statement.Context.Value(tenantKey{}))
		}
		ctx := context.WithValue(context.Background(), tenantKey{}, id+"b")
		return orm.Scopes(scope).WithContext(ctx)
	}, raiseAll},
	{"a table", func(orm *gorm.DB, _ string) *gorm.DB { return orm.Table("missing") }, raiseAll},
	{"a clause", func(orm *gorm.DB, _ string) *gorm.DB {
		return orm.Clauses(clause.OnConflict{DoNothing: true})
	}, func(db *gorm.DB, id string) error { return db.Create(&Account{id + "a", 3}).Error }},
	{"no hooks", withSession(gorm.Session{SkipHooks: true}), createThird},
	{"a dry run", withSession(gorm.Session{DryRun: true}), createThird},
	{"prepared statements", withSession(gorm.Session{PrepareStmt: true}), createThird},
	{"statements prepared inside", withSession(gorm.Session{}), func(db *gorm.DB, id string) error {
		db = db.Session(&gorm.Session{PrepareStmt: true})
		return errors.Join(raiseAll(db, id), createThird(db, id), db.Find(&[]Account{}).Error)
	}},
}

func (c gormScenario) run(t *testing.T, s *server, orm *gorm.DB, isBlock bool) string {
	id := rand.Text()
	must(s.pool.Exec(fmt.Sprintf("INSERT INTO account VALUES ('%sa', 1), ('%[1]sb', 1)", id)))
	source := c.source(orm, id)
	var failure error
	work := func(db *gorm.DB) error { failure = c.work(db, id); return failure }
	var err error
	if isBlock {
		block := func(ctx context.Context, tx *handfast.Tx) error {
			return work(must(must(handfastgorm.New(source)).Join(ctx, tx, s.resource)))
		}
		_, err = hf.Transaction(t.Context(), handfast.Request{GID: id}, block)
	} else {
		err = source.Transaction(work)
	}
	var balances []int
	must(0, orm.Table("account").Where("id LIKE ?", id+"%").Order("id").
		Pluck("balance", &balances).Error)
	return fmt.Sprintf("%v %T %v", balances, failure, errors.Is(err, failure))
}

func TestGormBehavesAsInItsOwnTransaction(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, _ string) {
		orm := s.gorm(&gorm.Config{})
		for _, scenario := range gormScenarios {
			// Each run finds what the earlier ones have left in GORM's caches.
			first, own := scenario.run(t, s, orm, true), scenario.run(t, s, orm, false)
			second := scenario.run(t, s, orm, true)
			check(t, first == own && second == own, scenario.name, own, first, second)
		}
	})
}

func TestThePoolBehindAGormHandleIsRefused(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, gid string) {
		database := must(handfastgorm.New(s.gorm(&gorm.Config{})))
		block := func(ctx context.Context, tx *handfast.Tx) error {
			pool := must(must(database.Join(ctx, tx, s.resource)).DB())
			_, err := pool.Exec(insert(gid, 1))
			check(t, err != nil, "it has run")
			return nil
		}
		_, err := hf.Transaction(t.Context(), handfast.Request{GID: gid}, block)
		check(t, is[*handfast.AbortedError](err), err)
		s.expect(t, gid, "aborted")
	})
}

func TestTheOriginalGormKeepsItsPoolDuringABlock(t *testing.T) {
	orm := postgres.gorm(&gorm.Config{})
	database := must(handfastgorm.New(orm))
	bothWays(t, postgres, func(ctx context.Context, tx *handfast.Tx) error {
		db := must(database.Join(ctx, tx, "ledger"))
		must(db.DB())
		must(0, must(orm.DB()).PingContext(ctx))
		must(0, orm.Connection(func(own *gorm.DB) error { return own.Exec("SELECT 1").Error }))
		return db.Exec(insert(tx.GID(), 1)).Error
	}, 1)
}

func TestEachJoinOfGormHasItsOwnContext(t *testing.T) {
	database := must(handfastgorm.New(postgres.gorm(&gorm.Config{})))
	bothWays(t, postgres, func(ctx context.Context, tx *handfast.Tx) error {
		first, cancel := context.WithCancel(ctx)
		must(database.Join(first, tx, "ledger"))
		cancel()
		return must(database.Join(ctx, tx, "ledger")).Exec(insert(tx.GID(), 1)).Error
	}, 1)
}

func TestATableLockAfterSettingsAndSavepointsPrecedesTheSnapshot(t *testing.T) {
	pool := must(sql.Open("pgx", postgres.url+"?default_transaction_isolation=serializable"))
	defer pool.Close()
	must(postgres.pool.Exec("CREATE TABLE seat (n int)"))
	block := func(ctx context.Context, tx *handfast.Tx) error {
		db, rival := must(handfast.SQL(pool).Join(ctx, tx, "ledger")), must(postgres.pool.Begin())
		must(rival.Exec("INSERT INTO seat VALUES (1)"))
		must(db.Exec("SET LOCAL app.tenant = 'a' -- a comment"))
		must(db.Exec("SAVEPOINT attempt"))
		_, refused := db.Exec("LOCK TABLE seat NOWAIT")
		_, failed := db.Exec("SHOW role")
		check(t, refused != nil && failed != nil, refused, failed)
		must(db.Exec("ROLLBACK TO attempt"))
		must(0, rival.Commit())
		must(db.Exec("LOCK TABLE seat"))
		var seen string
		query := "SELECT concat(count(*), current_setting('app.tenant'), " +
			"current_setting('transaction_isolation')) FROM seat"
		must(0, db.QueryRow(query).Scan(&seen))
		check(t, seen == "1aserializable", seen)
		// This mode was taken before the snapshot, and the application's own after it.
		query = "SELECT count(*) FROM pg_locks WHERE relation = 'seat'::regclass AND " +
			"mode IN ('ExclusiveLock', 'AccessExclusiveLock')"
		must(0, db.QueryRow(query).Scan(&seen))
		check(t, seen == "2", seen)
		_, err := db.Exec("RELEASE attempt")
		return err
	}
	must(hf.Transaction(t.Context(), handfast.Request{GID: rand.Text()}, block))
}
