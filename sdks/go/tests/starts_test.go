package tests

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"handfast"
	"handfast/handfasttest"
)

type cargo struct {
	Note   string
	Number int64
}

var oddCargo = cargo{`{{input.x}} \ {`, 1234567890123456789}

// shipping is a saga on the route, whose step returns its input.
type shipping struct {
	*handfast.Saga[cargo]
	name   string
	output handfast.Output[cargo, cargo]
}

func serveShipping(t *testing.T) shipping {
	name := rand.Text()
	config := handfast.SagaConfig{Name: name, Version: 1, Resource: "shop", Prefix: "/" + name}
	saga := handfast.NewSaga[cargo](config)
	output := handfast.ExternalStep(saga, postgres.Database, branch{Name: "ship"},
		func(_ context.Context, call *handfast.SagaCall[cargo]) (cargo, error) {
			return call.Input, nil
		}, nil)
	sagas := must(service.Sagas(saga))
	mux.Handle(config.Prefix+"/", sagas)
	must(sagas.Register(t.Context(), hf))
	return shipping{saga, name, output}
}

// expectRuns checks that the parent has started exactly these runs, which an ordinary start finds.
func (s shipping) expectRuns(t *testing.T, parent string, gids ...string) {
	t.Helper()
	must(node.Settle(t.Context(), parent))
	for _, gid := range gids {
		check(t, must(s.output.From(must(hf.Wait(t.Context(), gid)))) == oddCargo)
		must(s.Run(t.Context(), hf, gid, oddCargo))
	}
	runs := listed(t, handfast.RunFilter{Saga: s.name})
	check(t, len(runs) == len(gids), runs)
}

func TestASagaStartsIfAndOnlyIfItsTransactionCommits(t *testing.T) {
	type work = func(context.Context, *sql.Tx, *handfast.Tx) error
	type runner = func(context.Context, string, work) (handfast.Result, error)
	for _, run := range []runner{postgres.inSession, postgres.inOutbox} {
		saga := serveShipping(t)
		failure := errOwn
		block := func(ctx context.Context, db *sql.Tx, tx *handfast.Tx) error {
			must(db.Exec("SAVEPOINT a"))
			must(0, saga.StartIn(ctx, tx, rand.Text(), oddCargo))
			must(db.Exec("ROLLBACK TO SAVEPOINT a"))
			must(db.Exec("RELEASE SAVEPOINT a"))
			labelled := saga.WithLabels(handfast.Labels{"desk": "{{gid}}"})
			must(0, labelled.StartIn(ctx, tx, saga.name, oddCargo))
			return failure
		}
		aborted, err := run(t.Context(), rand.Text(), block)
		check(t, errors.Is(err, errOwn) && !abortsFor(err, "earlier answer"), err)
		saga.expectRuns(t, aborted.GID)

		failure = nil
		_, err = run(t.Context(), aborted.GID, block)
		check(t, abortsFor(err, "earlier answer"), err)
		saga.expectRuns(t, must(run(t.Context(), "", block)).GID, saga.name)
		check(t, listed(t, handfast.RunFilter{Saga: saga.name})[0].Labels["desk"] == "{{gid}}")
	}
}

func TestACallerAndItsServiceBothStartASaga(t *testing.T) {
	saga := serveShipping(t)
	url := serveJoined(func(_ http.ResponseWriter, _ *sql.Tx, tx *handfast.Tx) {
		must(0, saga.StartIn(t.Context(), tx, tx.GID()+"-b", oddCargo))
	})
	gid := must(withRequest(t, url, func(request *http.Request) {
		tx := handfast.TxFrom(request.Context())
		must(0, saga.StartIn(t.Context(), tx, tx.GID()+"-a", oddCargo))
		send(joiningClient(), request)
	}))
	saga.expectRuns(t, gid, gid+"-a", gid+"-b")
}

func TestOneSagaStartsTheNext(t *testing.T) {
	saga := serveShipping(t)
	gid := rand.Text()
	config := handfast.SagaConfig{Name: gid, Version: 1, Resource: "shop", Prefix: "/" + gid}
	first := handfast.NewSaga[cargo](config)
	input := handfast.Template("{{input}}")
	next := handfast.SagaRun{Name: saga.name, GID: "ship-{{gid}}", Input: input}
	handfast.AddBranch[any](first, handfast.StartBranch("ship", next))
	must(must(service.Sagas(first)).Register(t.Context(), hf))
	must(first.Run(t.Context(), hf, gid, oddCargo))
	saga.expectRuns(t, gid, "ship-"+gid)
}

func TestAWrongStartAbortsEvenIfItIsIgnored(t *testing.T) {
	for culprit, run := range map[string]handfast.SagaRun{
		"needs a GID": {Name: "a"},
		"remove Ack":  {Name: "a", GID: "a", Ack: "applied"},
		"misspelled":  {Name: "misspelled", GID: "a"},
	} {
		block := func(ctx context.Context, tx *handfast.Tx) error {
			_ = tx.StartSaga(ctx, run)
			return nil
		}
		_, err := hf.Transaction(t.Context(), handfast.Request{}, block)
		check(t, abortsFor(err, culprit), err)
	}
}

func TestOnlyANodeForDevelopmentReplacesAVersion(t *testing.T) {
	name := rand.Text()
	config, lines := loggedWorker()
	startWorker := func(client *handfast.Client, timeout time.Duration) error {
		saga := handfast.NewSaga[order](handfast.SagaConfig{Name: name, Version: 1})
		handfast.WorkerStep(saga, branch{Name: "a", Timeout: timeout}, returning(1), nil)
		worker := client.Worker(config, saga)
		return cmp.Or(worker.Start(t.Context()), worker.Stop(t.Context()))
	}
	must(0, startWorker(hf, time.Minute))
	err := startWorker(hf, time.Hour)
	check(t, strings.Contains(fmt.Sprint(err), "serve --dev"), err)

	script := filepath.Join(t.TempDir(), "dev")
	must(0, os.WriteFile(script, []byte("#!/bin/sh\nexec \"$NODE\" \"$@\" --dev\n"), 0o700))
	env := []string{"NODE=" + cmp.Or(os.Getenv("HANDFAST_BINARY"), "handfast")}
	dev := handfasttest.Start(t, handfasttest.Config{Binary: script, Env: env})
	must(0, startWorker(dev.Client, time.Minute))
	must(0, startWorker(dev.Client, time.Hour))
	lines.await("code=replaced")
}
