package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"handfast"
	"handfast/handfasttest"
)

type stepLimit = handfast.StepLimit

func limitedSaga(config handfast.SagaConfig, limit stepLimit) *handfast.Saga[order] {
	saga := handfast.NewSaga[order](config)
	charge := branch{Name: "charge", OnExhausted: "pause", Limit: limit}
	handfast.ExternalStep(saga, postgres.Database, charge, returning(1), nil)
	handfast.Delivery(saga, postgres.Database, branch{Name: "mail", Limit: limit},
		func(context.Context, *sql.Tx, *orderCall) error { return nil })
	return saga
}

// storedStepOptions returns the JSON of `defaults.steps`.
func storedStepOptions(name string) string {
	response := must(http.Get(node.URL + "/v1/sagas/" + name))
	defer response.Body.Close()
	var saga struct {
		Definition struct{ Defaults struct{ Steps any } }
	}
	must(0, json.NewDecoder(response.Body).Decode(&saga))
	return string(must(json.Marshal(saga.Definition.Defaults.Steps)))
}

func TestLimitsAreAddedChangedAndRemovedWithoutANewVersion(t *testing.T) {
	const (
		without = `{"charge":{"on_exhausted":"pause"}}`
		with    = `{"charge":{"limit":%s,"on_exhausted":"pause"},"mail":{"limit":%[1]s}}`
	)
	deployments := []struct {
		limit    stepLimit
		expected string
	}{
		{stepLimit{}, without},
		{stepLimit{Concurrency: 3}, fmt.Sprintf(with, `{"concurrency":3}`)},
		{
			stepLimit{Concurrency: 4, Rate: "5/s"},
			fmt.Sprintf(with, `{"concurrency":4,"rate":"5/s"}`),
		},
		{stepLimit{}, without},
	}
	inWorkers := handfast.SagaConfig{Name: rand.Text(), Version: 1}
	onRoute := handfast.SagaConfig{Name: rand.Text(), Version: 1, Resource: "shop"}
	for _, deployment := range deployments {
		node.Worker(t, quietWorker, limitedSaga(inWorkers, deployment.limit))
		must(must(service.Sagas(limitedSaga(onRoute, deployment.limit))).Register(t.Context(), hf))
		for _, name := range []string{inWorkers.Name, onRoute.Name} {
			stored := storedStepOptions(name)
			check(t, stored == deployment.expected, deployment.limit, stored)
		}
	}
}

func TestAWorkerThatMayNotChangeALimitWarnsAndWorks(t *testing.T) {
	operator, writer := rand.Text()+rand.Text(), rand.Text()+rand.Text()
	own := handfasttest.Start(t, handfasttest.Config{
		Settings: map[string]string{
			"auth.tokens.operator.role": "operate", "auth.tokens.operator.token_env": "OPERATOR",
			"auth.tokens.writer.role": "write", "auth.tokens.writer.token_env": "WRITER",
		},
		Env:   []string{"OPERATOR=" + operator, "WRITER=" + writer},
		Token: operator,
	})
	config := handfast.SagaConfig{Name: rand.Text(), Version: 1}
	own.Worker(t, quietWorker, limitedSaga(config, stepLimit{Concurrency: 1}))

	logged, lines := loggedWorker()
	client := must(handfast.New(handfast.Config{URL: own.URL, Token: writer}))
	worker := client.Worker(logged, limitedSaga(config, stepLimit{Concurrency: 2}))
	must(0, worker.Start(t.Context()))
	must(0, worker.Stop(t.Context()))
	first := <-lines
	check(t, strings.Contains(first, "the node keeps other limits"), first)
}

func TestOnlyASagaHasLimits(t *testing.T) {
	step := branch{Name: "charge", Resource: "shop", Limit: stepLimit{Rate: "5/s"}}
	_, err := hf.Run(t.Context(), handfast.Request{Branches: []branch{step}})
	check(t, strings.Contains(fmt.Sprint(err), "Limit is only for the steps of a Saga"), err)
}

// addBusyStep adds a step with one attempt, which asks twice to be called later.
func addBusyStep(saga *handfast.Saga[order]) {
	var calls atomic.Int32
	handfast.TransactionStep(saga, postgres.Database, branch{Name: "book", Retry: once},
		func(_ context.Context, db *sql.Tx, call *orderCall) (int, error) {
			number := int(calls.Add(1))
			must(db.Exec(insert(call.GID, number)))
			if number <= 2 {
				return 0, fmt.Errorf("no quota: %w", handfast.RetryLater(0))
			}
			return number, nil
		}, nil)
}

func TestRetryingLaterInAWorkerUsesNoAttemptAndLogsNoError(t *testing.T) {
	saga, name := workerSaga()
	addBusyStep(saga)
	logged, lines := loggedWorker()
	node.Worker(t, logged, saga)
	_, err := saga.Run(t.Context(), hf, name, order{})
	check(t, err == nil, err)
	postgres.expect(t, name, "committed", 3)
	for len(lines) > 0 {
		line := <-lines
		check(t, !strings.Contains(line, "level=ERROR"), line)
	}
}

func TestRetryingLaterOnTheRouteUsesNoAttempt(t *testing.T) {
	saga, name := newSaga()
	addBusyStep(saga)
	err := runSaga(t, saga, name)
	check(t, err == nil, err)
	postgres.expect(t, name, "committed", 3)
}

func TestAnExternalStepThatOnlyRetriesLaterIsUndoneWhenItsTimeIsOver(t *testing.T) {
	saga, name := newSaga()
	var dos, undos atomic.Int32
	charge := branch{Name: "charge", Retry: handfast.Retry{Attempts: 1, Within: 2 * time.Second}}
	charge.OnExhausted = "abort"
	handfast.ExternalStep(saga, postgres.Database, charge,
		func(context.Context, *orderCall) (int, error) {
			dos.Add(1)
			return 0, handfast.RetryLater(100 * time.Millisecond)
		},
		func(context.Context, *orderCall, *int) error {
			if undos.Add(1) == 1 {
				return handfast.RetryLater(100 * time.Millisecond)
			}
			return nil
		})
	err := runSaga(t, saga, name)
	check(t, is[*handfast.AbortedError](err), err)
	postgres.expect(t, name, "aborted")
	check(t, dos.Load() > 1 && undos.Load() == 2, dos.Load(), undos.Load())
}

func TestAHandlerThatRetriesLaterNamesTheTime(t *testing.T) {
	unsigned := must(handfast.NewService(handfast.ServiceConfig{Unsigned: true}))
	for seconds, after := range map[string]time.Duration{
		"1.5": 1500 * time.Millisecond, "259200": 72 * time.Hour, "9223372036.855": math.MaxInt64,
	} {
		handler := postgres.Handler(unsigned,
			func(context.Context, *sql.Tx, *handfast.ServiceCall) (any, error) {
				return nil, handfast.RetryLater(after)
			})
		var header http.Header
		answer := answerOf(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			handler.ServeHTTP(w, r)
			header = w.Header()
		}), rand.Text(), "do")
		check(t, answer == "425 in-progress", answer)
		check(t, header.Get("Retry-After") == seconds, header)
	}
}
