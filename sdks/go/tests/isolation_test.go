package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"handfast"
)

func TestAStepItsUndoAndADeliveryRunAtTheirLevel(t *testing.T) {
	inWorkerAndOnRoute(t, func(
		t *testing.T, saga *handfast.Saga[order], name string, serve func() logLines,
	) {
		levels := make(chan string, 9)
		note := func(_ context.Context, db *sql.Tx, _ *orderCall) error {
			var level string
			err := db.QueryRow("SHOW transaction_isolation").Scan(&level)
			levels <- level
			return err
		}
		do := func(ctx context.Context, db *sql.Tx, call *orderCall) (any, error) {
			return nil, note(ctx, db, call)
		}
		handfast.TransactionStep(saga, postgres.Database,
			branch{Name: "a", Isolation: "serializable"}, do,
			func(ctx context.Context, db *sql.Tx, call *orderCall, _ any) error {
				return note(ctx, db, call)
			})
		handfast.TransactionStep(saga, postgres.Database,
			branch{Name: "b", Compensation: "none"}, do, nil)
		handfast.TransactionStep(saga, postgres.Database, branch{Name: "c"},
			func(context.Context, *sql.Tx, *orderCall) (any, error) {
				return nil, handfast.Refuse("no")
			}, nil)
		handfast.Delivery(saga, postgres.Database,
			branch{Name: "d", When: "aborted", Isolation: "repeatable_read"}, note)
		check(t, !strings.Contains(string(must(saga.Definition())), "isolation"))
		serve()
		mustStart(saga.Start(t.Context(), hf, name, order{}))
		for _, level := range []string{
			"serializable", "read committed", "serializable", "repeatable read",
		} {
			found := <-levels
			check(t, found == level, found, level)
		}
		postgres.expect(t, name, "aborted")
	})
}

// Two runs read the same balance, and then both write it. The loser takes the database's error for
// a reason to refuse, and its step has only one attempt.
func TestAConflictIsRetriedAndNeverRefuses(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, gid string) {
		must(s.pool.Exec(insert(gid, 0)))
		account := " WHERE id = '" + gid + "-0'"
		var calls atomic.Int32
		var bothHaveRead sync.WaitGroup
		bothHaveRead.Add(2)
		saga, _ := workerSaga()
		options := branch{Name: "add", Isolation: "serializable", Retry: once}
		handfast.TransactionStep(saga, s.Database, options,
			func(_ context.Context, db *sql.Tx, _ *orderCall) (any, error) {
				var balance int
				err := db.QueryRow("SELECT balance FROM account" + account).Scan(&balance)
				if calls.Add(1) <= 2 {
					bothHaveRead.Done()
					bothHaveRead.Wait()
				}
				if err == nil {
					const update = "UPDATE account SET balance = %d%s"
					_, err = db.Exec(fmt.Sprintf(update, balance+1, account))
				}
				if err != nil {
					return nil, handfast.Refuse("not added")
				}
				return nil, nil
			}, nil)
		node.Worker(t, quietWorker, saga)
		must(saga.Start(t.Context(), hf, gid+"a", order{}))
		must(saga.Run(t.Context(), hf, gid+"b", order{}))
		must(hf.Wait(t.Context(), gid+"a"))
		check(t, calls.Load() > 2 && slices.Equal(s.balances(gid), []int{2}), s.balances(gid))
	})
}

// A later call may wait for the row of the first, which is then newer than its own snapshot.
func TestARepeatedCallHasOneEffectAtEachLevel(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, _ string) {
		for _, level := range []string{"read_committed", "repeatable_read", "serializable"} {
			gid := rand.Text()
			saga := handfast.NewSaga[order](handfast.SagaConfig{
				Name: "twice", Version: 1, Resource: "shop",
			})
			var calls atomic.Int32
			handfast.TransactionStep(saga, s.Database, branch{Name: "a", Isolation: level},
				func(_ context.Context, db *sql.Tx, _ *orderCall) (any, error) {
					_, err := db.Exec(insert(gid, int(calls.Add(1))))
					return nil, err
				}, nil)
			config := handfast.ServiceConfig{Unsigned: true}
			route := must(must(handfast.NewService(config)).Sagas(saga))
			var callers sync.WaitGroup
			for range 3 {
				callers.Go(func() {
					response := postAs(route, "/twice/1/a", "Handfast-Transaction", gid,
						"Handfast-Branch", "a", "Handfast-Call", "do")
					check(t, response.Code == 200, level, response)
				})
			}
			callers.Wait()
			check(t, len(s.balances(gid)) == 1, level, s.balances(gid))
		}
	})
}

func TestOnlyAFunctionInATransactionHasALevel(t *testing.T) {
	saga, _ := workerSaga()
	handfast.WorkerStep(saga, branch{Name: "a", Isolation: "serializable"}, returning(1), nil)
	handfast.Delivery(saga, postgres.Database, branch{Name: "b", Isolation: "snapshot"},
		func(context.Context, *sql.Tx, *orderCall) error { return nil })
	_, err := saga.Definition()
	expectMistake(t, err, "`a` runs in no transaction", "use read_committed or")
}

// The level is the connection's own, so the SDK has not been told to expect conflicts.
func TestACaughtConflictFailsTheAttemptAtTheDefaultLevel(t *testing.T) {
	const conflict = "DO $$ BEGIN RAISE serialization_failure; END $$"
	own := must(handfast.NewService(handfast.ServiceConfig{
		Unsigned: true, Logger: quietWorker.Logger,
	}))
	for _, one := range []struct {
		statement string
		result    error
		expected  string
	}{
		{conflict, handfast.Refuse("no"), "500 failed"},
		{conflict, nil, "500 failed"},
		{"ROLLBACK", handfast.Refuse("no"), "500 failed"},
		{"INSERT INTO account VALUES (NULL, 0)", handfast.Refuse("no"), "409 refused"},
	} {
		handler := postgres.Handler(own,
			func(_ context.Context, db *sql.Tx, _ *handfast.ServiceCall) (any, error) {
				must(db.Exec("SAVEPOINT a"))
				_, err := db.Exec(one.statement)
				check(t, err != nil, one)
				_, _ = db.Exec("ROLLBACK TO a")
				return nil, one.result
			})
		answer := answerOf(handler, rand.Text(), "do")
		check(t, answer == one.expected, one, answer)
	}
}
