package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"handfast"
)

const traceID = "4bf92f3577b34da6a3ce929d0e0e4736"

type (
	hookNext = func(context.Context) error
	hookKey  struct{}
)

// contraryHook swallows an error, and fails after a success, because it calls next again.
func contraryHook(seen chan<- string) handfast.CallHook {
	return func(ctx context.Context, call handfast.CallInfo, next hookNext) error {
		err := next(context.WithValue(ctx, hookKey{}, call.Saga))
		seen <- fmt.Sprintln(call.Verb, call.Step, call.Attempt, call.Tracestate, err == errOwn)
		if err != nil {
			return nil
		}
		return next(ctx)
	}
}

func hookedService(hook handfast.CallHook) *handfast.Service {
	return must(handfast.NewService(handfast.ServiceConfig{
		Secrets: []string{secret}, Logger: quietWorker.Logger, AroundCall: hook,
	}))
}

func startHookedWorker(t *testing.T, hook handfast.CallHook, saga handfast.AnySaga) {
	worker := hf.Worker(quietWorker, saga).AroundCall(hook)
	must(0, worker.Start(t.Context()))
	t.Cleanup(func() { must(0, worker.Stop(context.Background())) })
}

func TestAHookSeesEachCallAndChangesNoResult(t *testing.T) {
	ctx := handfast.WithTrace(t.Context(), "00-"+traceID+"-00f067aa0ba902b7-01", "a=b")
	for _, config := range []handfast.SagaConfig{
		{Name: rand.Text(), Version: 1},
		{Name: rand.Text(), Version: 1, Resource: "shop", Prefix: "/" + rand.Text()},
	} {
		config.OnExhausted = "abort"
		saga := handfast.NewSaga[order](config)
		handfast.ExternalStep(saga, postgres.Database, branch{Name: "hold"},
			func(ctx context.Context, _ *orderCall) (int, error) {
				parent, _ := handfast.TraceFrom(ctx)
				check(t, strings.Contains(parent, traceID) && ctx.Value(hookKey{}) == config.Name)
				return 1, nil
			}, func(context.Context, *orderCall, *int) error { return nil })
		handfast.TransactionStep(saga, postgres.Database, branch{Name: "book", Retry: once},
			func(context.Context, *sql.Tx, *orderCall) (int, error) { return 0, errOwn }, nil)
		seen := make(chan string, 100)
		if config.Resource == "" {
			startHookedWorker(t, contraryHook(seen), saga)
		} else {
			sagas := must(hookedService(contraryHook(seen)).Sagas(saga))
			mux.Handle(config.Prefix+"/", sagas)
			must(sagas.Register(ctx, hf))
		}
		_, err := saga.Run(ctx, hf, config.Name, order{[]string{"a"}})
		check(t, is[*handfast.AbortedError](err), err)
		must(node.Settle(ctx, config.Name))
		calls := <-seen + <-seen + <-seen
		check(t, calls == "do hold 1 a=b false\ndo book 1 a=b true\nundo hold 1 a=b false\n", calls)
	}
}

func TestAHookRunsAroundAHandler(t *testing.T) {
	seen := make(chan string, 100)
	path := "/" + rand.Text()
	mux.Handle(path, postgres.Handler(hookedService(contraryHook(seen)),
		func(context.Context, *sql.Tx, *handfast.ServiceCall) (any, error) { return 7, nil }))
	call := handfast.Call{Route: "POST " + handfast.Text(path)}
	step := branch{Name: "pay", Kind: handfast.Step, Resource: "shop", Do: call}
	result := must(hf.Run(t.Context(), handfast.Request{Branches: []branch{step}}))
	var output int
	must(0, result.Output("pay", &output))
	check(t, output == 7 && strings.HasPrefix(<-seen, "do "+path+" 1"))
}

func TestAHookCanNeitherRefuseNorHideAPanic(t *testing.T) {
	for culprit, hook := range map[string]handfast.CallHook{
		"has not called next": func(context.Context, handfast.CallInfo, hookNext) error {
			return handfast.Refuse("no")
		},
		"a bug": func(ctx context.Context, _ handfast.CallInfo, next hookNext) error {
			defer func() { check(t, recover() == "a bug") }()
			return next(ctx)
		},
	} {
		saga, name := workerSaga()
		handfast.WorkerStep(saga, branch{Name: "a", Retry: once},
			func(context.Context, *orderCall) (int, error) { panic("a bug") }, nil)
		startHookedWorker(t, hook, saga)
		_, err := saga.Run(t.Context(), hf, name, order{[]string{"a"}})
		check(t, pausesFor(err, culprit), err)
	}
}
