package tests

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"handfast"
	"handfast/handfasttest"
)

// killedNode has the resource `shop`, and has stored the sagas of its workers.
func killedNode(t *testing.T, sagas ...handfast.AnySaga) *handfasttest.Node {
	resources := map[string]string{"shop": "service+" + shopURL}
	own := handfasttest.Start(t, handfasttest.Config{Resources: resources})
	for _, saga := range sagas {
		worker := own.Client.Worker(quietWorker, saga)
		must(0, errors.Join(worker.Start(t.Context()), worker.Stop(t.Context())))
	}
	own.Kill()
	return own
}

func sagasOnRoute(name, resource string, logger *slog.Logger) *handfast.Sagas {
	saga := handfast.NewSaga[order](handfast.SagaConfig{Name: name, Version: 1, Resource: resource})
	handfast.ExternalStep(saga, postgres.Database, branch{Name: "a"}, returning(1), nil)
	config := handfast.ServiceConfig{Unsigned: true, Logger: logger}
	return must(must(handfast.NewService(config)).Sagas(saga))
}

func TestAnApplicationStartsWithoutItsNode(t *testing.T) {
	ctx, own := t.Context(), killedNode(t)
	saga, _ := oneStep("in-worker", "", returning("done"))
	config, lines := loggedWorker()
	served := sagasOnRoute("on-route", "shop", quietWorker.Logger)

	strict := must(handfast.New(handfast.Config{
		URL: own.URL, Timeout: -1, StartOnlyWithNode: true,
	}))
	_, err := served.Register(ctx, strict)
	for _, err := range []error{
		err, strict.Worker(quietWorker, saga).Start(ctx),
		strict.Group("group").Create(ctx, handfast.GroupSettings{}),
	} {
		check(t, errors.Is(err, handfast.ErrUnreachable), err)
	}

	client := must(handfast.New(handfast.Config{URL: own.URL}))
	defer client.Close()
	worker, stopped := client.Worker(config, saga), client.Worker(quietWorker, saga)
	must(0, errors.Join(worker.Start(ctx), stopped.Start(ctx), stopped.Stop(ctx)))
	check(t, worker.Healthy() && !stopped.Healthy())
	startup, endStartup := context.WithCancel(ctx)
	must(served.Register(startup, client))
	must(0, client.Group("group").Create(startup, handfast.GroupSettings{}))
	endStartup()
	consuming, stopConsuming := context.WithCancel(ctx)
	defer stopConsuming()
	consumed := make(chan error)
	go func() {
		consumed <- client.Group("group").Run(consuming, handfast.ConsumerConfig{},
			func(context.Context, handfast.Event) error { stopConsuming(); return nil })
	}()

	must(0, own.Restart())
	lines.await("waits for the node")
	for line := <-lines; !strings.Contains(line, "has started"); line = <-lines {
		check(t, !strings.Contains(line, "waits for the node"), line)
	}
	must(saga.Run(ctx, client, "", order{}))
	must(0, served.AwaitRegistration(ctx))
	stored := responseText(http.Get(own.URL + "/v1/sagas"))
	check(t, strings.Contains(stored, "on-route"), stored)
	must(client.Append(ctx, handfast.Append{Events: []handfast.NewEvent{{Stream: "a", Type: "A"}}}))
	must(0, errors.Join(<-consumed, worker.Stop(ctx)))
}

func TestARefusalAfterAStartWithoutTheNodeIsLoud(t *testing.T) {
	first, _ := oneStep("changed", "", returning("done"))
	ctx, own := t.Context(), killedNode(t, first)
	changed, _ := oneStep("changed", "", returning("done"))
	handfast.WorkerStep(changed, branch{Name: "b"}, returning(1), nil)
	client := must(handfast.New(handfast.Config{URL: own.URL, StartWithoutNode: true}))
	defer client.Close()
	config, workerLines := loggedWorker()
	worker := client.Worker(config, changed)
	must(0, worker.Start(ctx))
	config, routeLines := loggedWorker()
	served := sagasOnRoute("on-route", "missing", config.Logger)
	must(served.Register(ctx, client))
	group := client.Group("group")
	must(0, group.Create(ctx, handfast.GroupSettings{From: "nowhere"}))

	must(0, own.Restart())
	<-worker.Done()
	check(t, !worker.Healthy() && is[*handfast.ProblemError](worker.Stop(ctx)))
	workerLines.await("level=ERROR")
	check(t, is[*handfast.ProblemError](served.AwaitRegistration(ctx)))
	routeLines.await("level=ERROR")
	err := group.Run(ctx, handfast.ConsumerConfig{}, nil)
	check(t, is[*handfast.ProblemError](err) && !errors.Is(err, handfast.ErrNotFound), err)

	// While the node is up, the start itself returns the refusal.
	check(t, is[*handfast.ProblemError](client.Worker(quietWorker, changed).Start(ctx)))
	_, err = served.Register(ctx, client)
	check(t, is[*handfast.ProblemError](err), err)
}

func TestAReadModelLogsAnOutageOnce(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	attempts := 0
	fail := func(*http.Request) (*http.Response, error) {
		if attempts++; attempts == 7 {
			stop()
		}
		return nil, errOwn
	}
	config := handfast.Config{URL: node.URL, Timeout: -1, Transport: roundTripper(fail)}
	logged, lines := loggedWorker()
	model := must(postgres.ReadModel(must(handfast.New(config)),
		handfast.ReadModelConfig{Name: "without_node", Logger: logged.Logger},
		func(context.Context, *sql.Tx, handfast.Event) error { return nil }))
	check(t, model.Run(ctx) == nil && len(lines) == 1, len(lines))
}

func TestCallsFailFastButACommitKeepsItsRetries(t *testing.T) {
	ctx, own := t.Context(), handfasttest.Start(t, handfasttest.Config{})
	var attempts, commits atomic.Int32
	unpooled := &http.Transport{DisableKeepAlives: true}
	count := func(request *http.Request) (*http.Response, error) {
		if request.URL.Path != "/healthz" {
			attempts.Add(1)
		}
		if strings.HasSuffix(request.URL.Path, ":commit") && commits.Add(1) == 2 {
			must(0, own.Restart())
		}
		return unpooled.RoundTrip(request)
	}
	config := handfast.Config{URL: own.URL, FailFast: true, Transport: roundTripper(count)}
	client := must(handfast.New(config))
	block := func(ctx context.Context, _ *handfast.Tx) error {
		own.Kill()
		attempts.Store(0)
		_, start := client.StartSaga(handfast.OutsideTransaction(ctx), handfast.SagaRun{Name: "a"})
		_, signal := client.Signal(ctx, "a", "a", nil)
		_, open := client.Transaction(ctx, handfast.Request{}, nil)
		lock := client.WithLock(ctx, handfast.Lock{Name: "a"}, nil)
		for _, err := range []error{start, signal, open, lock, client.Cancel(ctx, "a", "")} {
			check(t, errors.Is(err, handfast.ErrUnreachable), err)
		}
		check(t, attempts.Load() == 1, attempts.Load())
		return nil
	}
	_, err := client.Transaction(ctx, handfast.Request{GID: "begun"}, block)
	check(t, commits.Load() >= 2, commits.Load(), err)
	_, err = client.Signal(ctx, "a", "a", nil)
	check(t, errors.Is(err, handfast.ErrNotFound), err)
}
