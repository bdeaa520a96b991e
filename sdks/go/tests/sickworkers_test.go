package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"gorm.io/gorm"

	"handfast"
	"handfast/handfastgorm"
	"handfast/handfastpgx"
)

func TestEachWaitEndsAtAPause(t *testing.T) {
	name := rand.Text()
	saga := handfast.NewSaga[order](handfast.SagaConfig{
		Name: name, Version: 1, OnExhausted: "abort", ReleaseLocks: "before_deliveries",
	})
	handfast.WorkerStep(saga, branch{Name: "a", Retry: once, OnExhausted: "pause", Concurrency: 1},
		func(context.Context, *orderCall) (int, error) { return 0, errOwn }, nil)
	const defaults = `"defaults":{"on_exhausted":"abort","release_locks":"before_deliveries",` +
		`"steps":{"a":{"on_exhausted":"pause"}}}`
	definition := string(must(saga.Definition()))
	check(t, strings.Contains(definition, defaults), definition)
	node.Worker(t, quietWorker, saga)

	_, ofRun := saga.Run(t.Context(), hf, name, order{})
	_, ofRepetition := saga.Run(t.Context(), hf, name, order{})
	_, ofWait := hf.Wait(t.Context(), name)
	for _, err := range []error{ofRun, ofRepetition, ofWait} {
		paused, ok := errors.AsType[*handfast.PausedError](err)
		check(t, ok && paused.GID == name && paused.Step == "a", err)
		check(t, ok && strings.Contains(paused.Exception, errOwn.Error()), err)
		check(t, is[*handfast.UnknownError](err), err)
	}
	must(0, hf.Cancel(t.Context(), name, ""))
	_, err := hf.Run(t.Context(), handfast.Request{Branches: []branch{{OnExhausted: "pause"}}})
	check(t, strings.Contains(fmt.Sprint(err), "only for the steps of a Saga"), err)
}

// brokenPart names the value that a deployment's new rule rejects.
var brokenPart atomic.Value

type ruledInput struct{ Breaks string }

func (ruledInput) Validate() error { return errorIfBroken("input") }

type ruledOutput string

func (r *ruledOutput) UnmarshalText(text []byte) error {
	*r = ruledOutput(text)
	return errorIfBroken("output")
}

func errorIfBroken(part string) error {
	if brokenPart.Load() == part {
		return errors.New("a new rule")
	}
	return nil
}

func TestATypeThatADeploymentHasBrokenCancelsNoRunThatPauses(t *testing.T) {
	type call = handfast.SagaCall[ruledInput]
	for _, onExhausted := range []string{"", "abort"} {
		name := rand.Text()
		config := handfast.SagaConfig{Name: name, Version: 1}
		saga := handfast.NewSaga[ruledInput](config)
		first := handfast.WorkerStep(saga, branch{Name: "first", Compensation: "none", Retry: once},
			func(context.Context, *call) (ruledOutput, error) { return "kept", nil }, nil)
		handfast.WorkerStep(saga, branch{Name: "deploy", Compensation: "none"},
			func(_ context.Context, c *call) (int, error) {
				brokenPart.Store(c.Input.Breaks)
				return 1, nil
			}, nil)
		handfast.WorkerStep(saga, branch{Name: "last", Retry: once, OnExhausted: onExhausted},
			func(context.Context, *call) (int, error) { return 1, nil }, nil, first)
		node.Worker(t, quietWorker, saga)
		isRefused := func(err error) bool {
			aborted, ok := errors.AsType[*handfast.AbortedError](err)
			return ok && strings.Contains(string(aborted.Body), `"bad_input"`)
		}

		for _, part := range []string{"output", "input"} {
			brokenPart.Store("")
			_, err := saga.Run(t.Context(), hf, name+part, ruledInput{part})
			if onExhausted == "abort" {
				check(t, isRefused(err), part, err)
				continue
			}
			paused, ok := errors.AsType[*handfast.PausedError](err)
			check(t, ok && strings.Contains(paused.Exception, "a new rule"), part, err)
			must(0, hf.Cancel(t.Context(), name+part, ""))
		}
		// No function has accepted this input, but the validator may be wrong all the same.
		_, err := hf.RunSaga(t.Context(), handfast.SagaRun{Name: name, Input: ruledInput{}})
		check(t, pausesFor(err, "`input` does not fit"), err)
	}
}

func TestProbesFailWhileOverdueFunctionsHoldAllPlaces(t *testing.T) {
	name := rand.Text()
	saga := handfast.NewSaga[order](handfast.SagaConfig{Name: name, Version: 1, Workers: "short"})
	release := make(chan struct{})
	handfast.WorkerStep(saga, branch{Name: "a", Retry: once, Timeout: 50 * time.Millisecond},
		func(context.Context, *orderCall) (int, error) { <-release; return 0, nil }, nil)
	taken := must(net.Listen("tcp", "127.0.0.1:0"))
	config, lines := loggedWorker()
	config.Concurrency = 1
	config.HealthAddress = taken.Addr().String()
	err := hf.Worker(config, saga).Start(t.Context())
	check(t, strings.Contains(fmt.Sprint(err), "HealthAddress"), err)
	must(0, taken.Close())
	status := func(path string) int {
		response := must(http.Get("http://" + config.HealthAddress + path))
		defer response.Body.Close()
		return response.StatusCode
	}

	worker := node.Worker(t, config, saga)
	check(t, worker.Healthy() && status("/livez") == 200 && status("/other") == 404)
	must(saga.Start(t.Context(), hf, name, order{}))
	check(t, strings.Contains(lines.await("is overdue"), "gid="+name))
	check(t, !worker.Healthy() && status("/livez") == 503 && status("/readyz") == 503)
	close(release)
	for status("/readyz") != 200 {
		time.Sleep(10 * time.Millisecond)
	}
	check(t, worker.Stop(t.Context()) == nil && !worker.Healthy())
}

func TestARefusalAfterALostLeaseIsLoggedAndReportedAsLate(t *testing.T) {
	var network sync.RWMutex
	requests := make(logLines, 1000)
	proxy := roundTripper(func(request *http.Request) (*http.Response, error) {
		network.RLock()
		defer network.RUnlock()
		if request.GetBody != nil {
			requests <- string(must(io.ReadAll(must(request.GetBody()))))
		}
		return http.DefaultTransport.RoundTrip(request)
	})
	name := rand.Text()
	began := make(chan struct{}, 9)
	saga, _ := oneStep(name, "short", func(ctx context.Context, _ *orderCall) (string, error) {
		began <- struct{}{}
		<-ctx.Done()
		return "", handfast.Refuse("no")
	})
	config, lines := loggedWorker()
	client := must(handfast.New(handfast.Config{URL: node.URL, Transport: proxy}))
	worker := client.Worker(config, saga)
	must(0, worker.Start(t.Context()))
	must(saga.Start(t.Context(), hf, name, order{}))
	<-began

	network.Lock()
	healthy, _ := oneStep(name, "short", returning(""))
	node.Worker(t, quietWorker, healthy)
	must(hf.Wait(t.Context(), name))
	network.Unlock()
	line := lines.await("has lost its lease")
	check(t, strings.Contains(line, "gid="+name) && strings.Contains(line, "lease_ms=1000"), line)
	report := requests.await("refused too late")
	check(t, strings.Contains(report, `"needs_undo":true,"outcome":"failed"`), report)
	must(0, worker.Stop(t.Context()))
}

// endFirstConnection runs a step whose first attempt has the server end its connection.
func endFirstConnection[T any](
	t *testing.T, s *server, database *handfast.Database[T], exec func(T, string) error,
) {
	kill := "SELECT pg_terminate_backend(pg_backend_pid())"
	if s == mysql {
		kill = "KILL CONNECTION_ID()"
	}
	saga, name := workerSaga()
	twice := handfast.Retry{Attempts: 2, First: 10 * time.Millisecond}
	attempt := handfast.TransactionStep(saga, database, branch{Name: "a", Retry: twice},
		func(_ context.Context, db T, call *orderCall) (int, error) {
			err := exec(db, insert(name, call.Attempt))
			if call.Attempt == 1 {
				err = errors.Join(err, exec(db, kill))
			}
			return call.Attempt, err
		}, nil)
	node.Worker(t, quietWorker, saga)
	check(t, must(attempt.From(must(saga.Run(t.Context(), hf, name, order{})))) == 2)
	s.expect(t, name, "committed", 2)
}

func TestTheAttemptAfterAnEndedConnectionGetsANewOne(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, _ string) {
		endFirstConnection(t, s, s.Database, func(db *sql.Tx, statement string) error {
			_, err := db.Exec(statement)
			return err
		})
		endFirstConnection(t, s, must(handfastgorm.New(s.gorm(&gorm.Config{}))),
			func(db *gorm.DB, statement string) error { return db.Exec(statement).Error })
	})
	pool := must(pgxpool.New(t.Context(), postgres.url))
	t.Cleanup(pool.Close)
	endFirstConnection(t, postgres, handfastpgx.New(pool), func(db pgx.Tx, statement string) error {
		_, err := db.Exec(t.Context(), statement)
		return err
	})
}
