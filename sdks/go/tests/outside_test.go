package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"net/http"
	"sync"
	"testing"

	"gorm.io/gorm"

	"handfast"
	"handfast/handfastgorm"
)

// gormWrites are the ways in which code that knows nothing of the transaction adds an account.
var gormWrites = map[string]func(ctx context.Context, orm *gorm.DB, gid string) error{
	"without a context": func(_ context.Context, orm *gorm.DB, gid string) error {
		return orm.Create(&Account{ID: gid}).Error
	},
	"in a goroutine": func(ctx context.Context, orm *gorm.DB, gid string) (err error) {
		var other sync.WaitGroup
		other.Go(func() { err = orm.WithContext(ctx).Exec(insert(gid, 1)).Error })
		other.Wait()
		return err
	},
	"in its own transaction": func(_ context.Context, orm *gorm.DB, gid string) error {
		return orm.Transaction(func(db *gorm.DB) error { return db.Exec(insert(gid, 1)).Error })
	},
	"on its own connection": func(_ context.Context, orm *gorm.DB, gid string) error {
		return orm.Connection(func(db *gorm.DB) error { return db.Exec(insert(gid, 1)).Error })
	},
	"as a query": func(_ context.Context, orm *gorm.DB, gid string) error {
		return orm.Raw(insert(gid, 1)).Scan(new([]Account)).Error
	},
}

func TestAGormWriteOutsideItsBlockAbortsEvenIfItIsIgnored(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, _ string) {
		for _, prepares := range []bool{false, true} {
			orm := s.gorm(&gorm.Config{PrepareStmt: prepares})
			must(handfastgorm.New(orm))
			for way, write := range gormWrites {
				gid := rand.Text()
				block := func(ctx context.Context, _ *handfast.Tx) error {
					check(t, write(ctx, orm, gid) != nil, way)
					return nil
				}
				_, err := hf.Transaction(t.Context(), handfast.Request{GID: gid}, block)
				check(t, abortsFor(err, "OutsideTransaction"), way, err)
				s.expect(t, gid, "aborted")
				must(0, write(t.Context(), orm, gid))
			}
		}
	})
}

func TestAStepCannotWriteThroughItsOwnGorm(t *testing.T) {
	orm := postgres.gorm(&gorm.Config{})
	database := must(handfastgorm.New(orm))
	saga, _ := workerSaga()
	handfast.TransactionStep(saga, database, branch{Name: "debit", Retry: once},
		func(ctx context.Context, _ *gorm.DB, call *orderCall) (any, error) {
			if gormWrites[call.Input.Lines[0]](ctx, orm, call.GID) != nil {
				return nil, handfast.Refuse("no credit")
			}
			return nil, nil
		}, nil)
	node.Worker(t, quietWorker, saga)
	for way := range gormWrites {
		gid := rand.Text()
		_, err := saga.Run(t.Context(), hf, gid, order{[]string{way}})
		check(t, pausesFor(err, "OutsideTransaction") && postgres.balances(gid) == nil, way, err)
	}
}

func TestAHandlerMayReadItsPoolAndWriteOutsideOrElsewhere(t *testing.T) {
	orm, other, gid := postgres.gorm(&gorm.Config{}), mysql.gorm(&gorm.Config{}), rand.Text()
	must(handfastgorm.New(other))
	unsigned := must(handfast.NewService(handfast.ServiceConfig{Unsigned: true}))
	handler := must(handfastgorm.New(orm)).Handler(unsigned,
		func(ctx context.Context, db *gorm.DB, _ *handfast.ServiceCall) (any, error) {
			must(0, errors.Join(
				db.Exec(insert(gid, 1)).Error,
				orm.WithContext(handfast.OutsideTransaction(ctx)).Exec(insert(gid, 2)).Error,
				other.Exec(insert(gid, 3)).Error,
				orm.Limit(1).Find(new([]Account)).Error,
				orm.Raw("SELECT 1").Scan(new(int)).Error,
			))
			return nil, handfast.Refuse("no")
		})
	check(t, answerOf(handler, gid, "do") == "409 refused")
	check(t, len(postgres.balances(gid)) == 1 && postgres.balances(gid)[0] == 2)
	check(t, len(mysql.balances(gid)) == 1)
}

func TestAFencedWriteInABlockMustSayThatItIsOutside(t *testing.T) {
	gid := rand.Text()
	write := func(ctx context.Context, balance int) error {
		return postgres.Fenced(ctx, handfast.Fence{Lock: gid, Token: 1},
			func(_ context.Context, db *sql.Tx) error {
				_, err := db.Exec(insert(gid, balance))
				return err
			})
	}
	block := func(ctx context.Context, _ *handfast.Tx) error {
		must(0, write(handfast.OutsideTransaction(ctx), 1))
		return write(ctx, 2)
	}
	_, err := hf.Transaction(t.Context(), handfast.Request{GID: gid}, block)
	check(t, abortsFor(err, "OutsideTransaction"), err)
	postgres.expect(t, gid, "aborted", 1)
}

func TestTheClientsOwnStartInABlockMustSayThatItIsOutside(t *testing.T) {
	saga := serveShipping(t)
	inWorker, _ := workerSaga()
	var ended context.Context
	work := func(ctx context.Context, _ *sql.Tx, tx *handfast.Tx) error {
		run := handfast.SagaRun{Name: saga.name, Input: oddCargo}
		for _, ctx := range []context.Context{ctx, t.Context()} {
			_, startErr := hf.StartSaga(ctx, run)
			_, runErr := hf.RunSaga(ctx, run)
			_, typedErr := saga.Start(ctx, hf, "", oddCargo)
			_, workerErr := inWorker.Run(ctx, hf, "", order{})
			for _, err := range []error{startErr, runErr, typedErr, workerErr} {
				expectMistake(t, err, "Tx.StartSaga", "WithCommit", "OutsideTransaction")
			}
		}
		must(saga.Start(handfast.OutsideTransaction(ctx), hf, tx.GID()+"-run", oddCargo))
		ended = context.WithoutCancel(ctx)
		return nil
	}
	block := must(postgres.inSession(t.Context(), rand.Text(), work)).GID
	message := must(postgres.inOutbox(t.Context(), rand.Text(), work)).GID
	url := serveJoined(func(_ http.ResponseWriter, db *sql.Tx, tx *handfast.Tx) {
		must(0, work(t.Context(), db, tx))
	})
	called := must(withRequest(t, url, func(r *http.Request) { send(joiningClient(), r) }))
	later := must(saga.Start(ended, hf, "", oddCargo))
	saga.expectRuns(t, block, block+"-run", message+"-run", called+"-run", later)
}

func TestWaitFollowsTheTriesOfABlockButTheBlockDoesNot(t *testing.T) {
	request := handfast.Request{GID: rand.Text()}
	block := func(context.Context, *handfast.Tx) error { return errOwn }
	_, _ = hf.Transaction(t.Context(), request, block)
	block = func(context.Context, *handfast.Tx) error { return nil }
	second := must(hf.Retry(t.Context(), request, 1, block))
	result, err := hf.Wait(t.Context(), request.GID)
	check(t, err == nil && result.GID == second.GID && second.GID != request.GID, result, err)
	_, err = hf.Transaction(t.Context(), request, block)
	check(t, abortsFor(err, "earlier answer"), err)
}
