package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"handfast"
	"handfast/handfasttest"
)

type work = func(context.Context, *sql.Tx, *handfast.Tx) error

// runner runs work as a session, or as an outbox.
type runner func(context.Context, string, work) (handfast.Result, error)

func inEveryBlock(t *testing.T, test func(t *testing.T, s *server, run runner, gid string)) {
	onBoth(t, func(t *testing.T, s *server, gid string) {
		t.Run("session", func(t *testing.T) { test(t, s, s.inSession, gid+"s") })
		t.Run("outbox", func(t *testing.T) { test(t, s, s.inOutbox, gid+"o") })
	})
}

// expectNoGoroutines waits for those that have been told to end, and may not have run since.
func expectNoGoroutines(t *testing.T) {
	t.Helper()
	stacks := make([]byte, 1<<20)
	for end := time.Now().Add(20 * time.Second); ; runtime.Gosched() {
		all := string(stacks[:runtime.Stack(stacks, true)])
		// The two pools and their administrators have one each.
		if !strings.Contains(all, "\nhandfast.") && !strings.Contains(all, "awaitDone") &&
			strings.Count(all, "connectionOpener(") == 4 {
			return
		}
		if time.Now().After(end) {
			t.Fatal(all)
		}
	}
}

func TestAPanicAbortsAndContinues(t *testing.T) {
	inEveryBlock(t, func(t *testing.T, s *server, run runner, gid string) {
		func() {
			defer func() { check(t, recover() == errOwn) }()
			_, _ = run(t.Context(), gid, func(_ context.Context, db *sql.Tx, _ *handfast.Tx) error {
				must(db.Exec(insert(gid, 1)))
				must(db.Query("SELECT * FROM account"))
				panic(errOwn)
			})
		}()
		s.expect(t, gid, "aborted")
		// A connection that came back inside its transaction would show or block this row.
		must(s.pool.Exec(insert(gid, 1)))
		expectNoGoroutines(t)
	})
}

func TestACancellationAbortsAlthoughTheBlockIgnoresIt(t *testing.T) {
	inEveryBlock(t, func(t *testing.T, s *server, run runner, gid string) {
		ctx, cancel := context.WithCancel(t.Context())
		_, err := run(ctx, gid, func(_ context.Context, db *sql.Tx, _ *handfast.Tx) error {
			cancel()
			must(db.Exec(insert(gid, 1)))
			return nil
		})
		check(t, is[*handfast.AbortedError](err) && errors.Is(err, context.Canceled), err)
		s.expect(t, gid, "aborted")
		expectNoGoroutines(t)
	})
}

func TestGoroutinesShareTheHandleUntilTheBlockEnds(t *testing.T) {
	inEveryBlock(t, func(t *testing.T, s *server, run runner, gid string) {
		var late *sql.Stmt
		var ended *handfast.Tx
		must(run(t.Context(), gid, func(ctx context.Context, db *sql.Tx, tx *handfast.Tx) error {
			late, ended = must(db.Prepare(insert(gid, 9))), tx
			open := must(db.Query("SELECT 1 UNION SELECT 2"))
			var all sync.WaitGroup
			for balance := 1; open.Next(); balance++ {
				all.Go(func() { must(db.Exec(insert(gid, balance))) })
				all.Go(func() { must(0, deliver(ctx, tx, rand.Text())) })
			}
			all.Wait()
			return open.Err()
		}))
		_, err := late.Exec()
		check(t, err != nil, "a late statement has run")
		check(t, errors.Is(deliver(t.Context(), ended, "late"), handfast.ErrEnded))
		s.expect(t, gid, "committed", 1, 2)
		expectNoGoroutines(t)
	})
}

func TestNoStatementEndsTheTransaction(t *testing.T) {
	inEveryBlock(t, func(t *testing.T, s *server, run runner, gid string) {
		statements := []string{"/**/ commit", "SELECT 1; COMMIT", "ROLLBACK", "BEGIN"}
		if s == mysql {
			statements = append(statements, "CREATE TABLE other (a int)", "/*! COMMIT */")
		}
		for _, statement := range statements {
			ctx, gid := t.Context(), rand.Text()
			_, err := run(ctx, gid, func(_ context.Context, db *sql.Tx, _ *handfast.Tx) error {
				for _, one := range []string{insert(gid, 1), statement, insert(gid, 2)} {
					_, _ = db.Exec(one)
				}
				return nil
			})
			check(t, is[*handfast.AbortedError](err), statement, err)
			s.expect(t, gid, "aborted")
		}
	})
}

func TestAnIgnoredErrorAbortsOnlyInPostgres(t *testing.T) {
	inEveryBlock(t, func(t *testing.T, s *server, run runner, gid string) {
		_, err := run(t.Context(), gid, func(_ context.Context, db *sql.Tx, _ *handfast.Tx) error {
			for _, balance := range []int{1, 1, 2} {
				_, _ = db.Exec(insert(gid, balance))
			}
			return nil
		})
		if check(t, is[*handfast.AbortedError](err) == (s == postgres), err); s == postgres {
			s.expect(t, gid, "aborted")
		} else {
			s.expect(t, gid, "committed", 1, 2)
		}
	})
}

func TestAProcedureThatEndsALocalTransactionLetsNothingFollow(t *testing.T) {
	ctx, gid := t.Context(), rand.Text()
	must(mysql.pool.Exec("CREATE PROCEDURE " + gid + "p() ROLLBACK"))
	_, err := mysql.inOutbox(ctx, gid, func(_ context.Context, db *sql.Tx, _ *handfast.Tx) error {
		_, _ = db.Exec("CALL " + gid + "p()")
		_, _ = db.Exec(insert(gid, 1))
		return nil
	})
	check(t, is[*handfast.AbortedError](err), err)
	mysql.expect(t, gid, "aborted")
}

func TestASavepointDropsOnlyTheDeliveriesOfItsOwnGoroutine(t *testing.T) {
	inEveryBlock(t, func(t *testing.T, s *server, run runner, gid string) {
		for _, end := range []string{"ROLLBACK TO", "RELEASE"} {
			gid := gid + end[:2]
			block := func(ctx context.Context, db *sql.Tx, tx *handfast.Tx) error {
				must(db.Exec(insert(gid, 1)))
				must(db.Exec("SAVEPOINT a"))
				var other sync.WaitGroup
				other.Go(func() { must(0, deliver(ctx, tx, "beside")) })
				other.Wait()
				must(db.Exec(end + " SAVEPOINT a"))
				return nil
			}
			if _, err := run(t.Context(), gid, block); end == "RELEASE" {
				s.expect(t, gid, "committed", 1)
				check(t, slices.Contains(mailOf(gid), "beside"), mailOf(gid))
			} else {
				check(t, abortsFor(err, "`beside`"), err)
				s.expect(t, gid, "aborted")
			}
		}
	})
}

func TestASessionLeavesItsConnectionInThePoolAsItWas(t *testing.T) {
	pool := must(sql.Open(mysql.driver, mysql.source))
	defer pool.Close()
	state := func() (id, timeout int) {
		must(0, pool.QueryRow("SELECT connection_id(), @@wait_timeout").Scan(&id, &timeout))
		return id, timeout
	}
	own := &server{resource: "stock", pool: pool, Database: handfast.SQL(pool)}
	nothing := func(context.Context, *sql.Tx, *handfast.Tx) error { return nil }
	// If this process stalls, the node ends the connection, and commits for it.
	for range 5 {
		id, timeout := state()
		must(own.inSession(t.Context(), rand.Text(), nothing))
		laterID, laterTimeout := state()
		if check(t, laterTimeout == timeout, timeout, laterTimeout); laterID == id {
			return
		}
	}
	t.Error("each session has cost a connection")
}

func TestACancelledRequestIsNeverTakenForAFailure(t *testing.T) {
	for _, one := range []struct {
		// The request that is cancelled ends with this.
		path               string
		arrives, staysDown bool
		state              string
	}{
		{":commit", true, true, "committed"},
		{":commit", true, false, "committed"},
		{":commit", false, false, "aborted"},
		{"/transactions", true, false, "aborted"},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		network := roundTripper(func(r *http.Request) (*http.Response, error) {
			isCut := ctx.Err() == nil && strings.HasSuffix(r.URL.Path, one.path)
			if !isCut && (ctx.Err() == nil || !one.staysDown) {
				return http.DefaultTransport.RoundTrip(r)
			}
			if isCut && one.arrives {
				must(http.DefaultTransport.RoundTrip(r)).Body.Close()
			}
			cancel()
			return nil, context.Canceled
		})
		client := must(handfast.New(handfast.Config{URL: node.URL, Transport: network}))
		gid := rand.Text()
		block := func(ctx context.Context, tx *handfast.Tx) error {
			_, err := must(postgres.Join(ctx, tx, "ledger")).Exec(insert(gid, 1))
			return err
		}
		_, err := client.Transaction(ctx, handfast.Request{GID: gid}, block)
		check(t, is[*handfast.UnknownError](err) == one.staysDown, one, err)
		check(t, is[*handfast.AbortedError](err) == (one.state == "aborted"), one, err)
		check(t, errors.Is(err, context.Canceled) == (one.state == "aborted"), one, err)
		postgres.expect(t, gid, one.state, map[string][]int{"committed": {1}}[one.state]...)
	}
}

func TestTheClientLearnsItsTokensPrefixAndOutlastsARestart(t *testing.T) {
	const token = "a-token-of-the-tests-0123456789"
	own := handfasttest.Start(t, handfasttest.Config{
		Settings: map[string]string{
			"auth.tokens.team.role": "write", "auth.tokens.team.token_env": "TOKEN",
			"auth.tokens.team.prefixes": "team-",
		},
		Resources: map[string]string{"shop": "service+" + shopURL},
		Env:       []string{"TOKEN=" + token},
		Token:     token,
	})
	nap := handfast.Branch{Name: "nap", Kind: handfast.Wait, Delay: time.Hour}
	request := handfast.Request{Branches: []handfast.Branch{nap}}
	gid := must(own.Client.Start(t.Context(), request))
	check(t, strings.HasPrefix(gid, "team-"), gid)
	own.Kill()
	once := must(handfast.New(handfast.Config{URL: own.URL, Timeout: -1}))
	_, err := once.Start(t.Context(), request)
	check(t, errors.Is(err, handfast.ErrUnreachable), err)
	must(0, own.Restart())
	check(t, must(own.Settle(t.Context(), gid)) == "running")
}
