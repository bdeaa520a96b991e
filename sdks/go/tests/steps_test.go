package tests

import (
	"bytes"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"handfast"
)

type (
	order     struct{ Lines []string }
	orderCall = handfast.SagaCall[order]
)

// newSaga has a name and a route of its own.
func newSaga() (saga *handfast.Saga[order], name string) {
	name = rand.Text()
	config := handfast.SagaConfig{Name: name, Version: 1, Resource: "shop", Prefix: "/" + name}
	return handfast.NewSaga[order](config), name
}

// runSaga serves the saga, and runs it under its name.
func runSaga(t *testing.T, saga *handfast.Saga[order], name string) error {
	sagas := must(service.Sagas(saga))
	mux.Handle("/"+name+"/", sagas)
	must(sagas.Register(t.Context(), hf))
	_, err := saga.Run(t.Context(), hf, name, order{[]string{"book"}})
	return err
}

// answerOf makes an unsigned call of the step `charge`, and returns the status and the mark.
func answerOf(handler http.Handler, gid, kind string) string {
	request := httptest.NewRequest("POST", "/"+gid+"/1/charge", strings.NewReader("{}"))
	request.Header = http.Header{
		"Handfast-Transaction": {gid}, "Handfast-Branch": {"charge"},
		"Handfast-Call": {kind}, "Handfast-Attempt": {"3"},
	}
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, request)
	return fmt.Sprint(response.Code, " ", response.Header().Get("Handfast-Answer"))
}

func TestWorkThatAProcedureHasCommittedIsNotRepeatedOrTakenForUndone(t *testing.T) {
	config := handfast.ServiceConfig{Unsigned: true, Logger: slog.New(slog.DiscardHandler)}
	own := must(handfast.NewService(config))
	for body, expected := range map[string]string{
		"DO 1": "200 done", "COMMIT": "500 failed", "COMMIT AND CHAIN": "500 failed",
	} {
		gid, runs := rand.Text(), 0
		must(mysql.pool.Exec("CREATE PROCEDURE p" + gid + "() " + body))
		handler := mysql.Handler(own,
			func(_ context.Context, db *sql.Tx, call *handfast.ServiceCall) (any, error) {
				if call.Kind == "do" {
					runs++
					must(db.Exec(insert(gid, runs)))
				}
				_, _ = db.Exec("CALL p" + gid + "()")
				return nil, nil
			})
		for _, kind := range []string{"do", "do", "undo"} {
			answer := answerOf(handler, gid, kind)
			check(t, answer == expected, body, kind, answer)
		}
		check(t, len(mysql.balances(gid)) == 1, body, mysql.balances(gid))
	}
}

func TestAPanicIsLoggedAndNeverReachesTheFramework(t *testing.T) {
	var log bytes.Buffer
	logger := slog.New(slog.NewTextHandler(&log, nil))
	own := must(handfast.NewService(handfast.ServiceConfig{Unsigned: true, Logger: logger}))
	saga, name := newSaga()
	handfast.ExternalStep(saga, postgres.Database, handfast.Branch{Name: "charge"},
		func(context.Context, *orderCall) (int, error) { panic(handfast.Refuse("no")) }, nil)
	handler := func(body func() any) http.Handler {
		return postgres.Handler(own,
			func(_ context.Context, db *sql.Tx, _ *handfast.ServiceCall) (any, error) {
				must(db.Exec(insert(name, 1)))
				return body(), nil
			})
	}
	for at, served := range []http.Handler{
		must(own.Sagas(saga)),
		handler(func() any { panic(http.ErrAbortHandler) }),
		handler(func() any { return handfast.ErrLater }),
		handler(func() any { return errors.New("declined") }),
	} {
		log.Reset()
		check(t, answerOf(served, name, "do") == "500 failed", at)
		check(t, strings.Contains(log.String(), "/charge call=do attempt=3"), log.String())
		check(t, strings.Contains(log.String(), "steps_test.go") == (at < 2), log.String())
	}
	check(t, postgres.balances(name) == nil && postgres.pool.Stats().InUse == 0)
}

func TestAnExternalStepOutlastsTheNodesCallAndHoldsNoConnection(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, _ string) {
		pool := must(sql.Open(s.driver, s.source))
		defer pool.Close()
		pool.SetMaxOpenConns(1)
		saga, name := newSaga()
		var runs atomic.Int32
		retry := handfast.Retry{Call: 300 * time.Millisecond, First: 100 * time.Millisecond}
		retry.Attempts = 100
		handfast.ExternalStep(saga, handfast.SQL(pool), handfast.Branch{Name: "a", Retry: retry},
			func(ctx context.Context, _ *orderCall) (int, error) {
				runs.Add(1)
				select {
				case <-ctx.Value(hangUpKey{}).(<-chan struct{}):
				case <-ctx.Done():
				}
				_, err := pool.ExecContext(ctx, insert(name, 1))
				return 1, err
			}, nil)
		sagas := must(service.Sagas(saga))
		mux.HandleFunc("/"+name+"/", func(w http.ResponseWriter, r *http.Request) {
			ctx := context.WithValue(r.Context(), hangUpKey{}, r.Context().Done())
			sagas.ServeHTTP(w, r.WithContext(ctx))
		})
		must(sagas.Register(t.Context(), hf))
		must(saga.Run(t.Context(), hf, name, order{[]string{}}))
		s.expect(t, name, "committed", 1)
		check(t, runs.Load() == 1, runs.Load())
	})
}

// hangUpKey has a channel that is closed when the node gives up its call.
type hangUpKey struct{}

func TestARouteWorksBehindAProxyThatRemovesAPrefix(t *testing.T) {
	name := rand.Text()
	saga := handfast.NewSaga[order](handfast.SagaConfig{
		Name: name, Version: 1, Resource: "shop", Prefix: "/" + name + "/sagas",
	})
	handfast.ExternalStep(saga, postgres.Database, branch{Name: "a"}, returning(1), nil)
	config := handfast.ServiceConfig{Secrets: []string{secret}, RootPath: "/" + name + "/"}
	sagas := must(must(handfast.NewService(config)).Sagas(saga))
	behind := httptest.NewServer(sagas)
	defer behind.Close()
	proxy := httputil.NewSingleHostReverseProxy(must(url.Parse(behind.URL)))
	mux.Handle("/"+name+"/", http.StripPrefix("/"+name, proxy))
	must(sagas.Register(t.Context(), hf))
	must(saga.Run(t.Context(), hf, name, order{}))
}

func TestAnItemThatDoesNotFitLeavesNothingToUndo(t *testing.T) {
	saga, name := newSaga()
	each := handfast.Branch{Name: "a", ForEach: "input.Lines", OnExhausted: "abort"}
	handfast.ExternalStep(saga, postgres.Database, each,
		func(_ context.Context, c *orderCall) (int, error) { return 0, c.Item(new(int)) },
		func(_ context.Context, c *orderCall, _ *int) error { return c.Item(new(int)) })
	aborted, ok := errors.AsType[*handfast.AbortedError](runSaga(t, saga, name))
	check(t, ok && strings.Contains(string(aborted.Body), `"bad_input"`), aborted)
	postgres.expect(t, name, "aborted")
}

func TestAnUndoIsStuckIfItsStepsOutputCouldNotBeRecorded(t *testing.T) {
	for cause, output := range map[string]any{
		"NaN": math.NaN(), "": strings.Repeat("x", 300<<10),
	} {
		inWorkerAndOnRoute(t, func(
			t *testing.T, saga *handfast.Saga[order], name string, serve func() logLines,
		) {
			// The node goes on trying after this test, also when another has dropped the barrier.
			var isUndone atomic.Bool
			handfast.ExternalStep(saga, postgres.Database, branch{Name: "card", Retry: once},
				returning(output),
				func(context.Context, *orderCall, *any) error {
					isUndone.Store(true)
					return nil
				})
			handfast.ExternalStep(saga, postgres.Database, branch{Name: "ship"},
				func(context.Context, *orderCall) (any, error) {
					return nil, handfast.Refuse("no")
				}, nil)
			serve()
			mustStart(saga.Start(t.Context(), hf, name, order{}))
			postgres.expect(t, name, "aborting")
			shown := responseText(http.Get(node.URL + "/v1/transactions/" + name))
			check(t, hasAll(shown, `"stuck"`, cause), shown)
			check(t, !isUndone.Load(), "the undo has run without its output")
		})
	}
}
