package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"handfast"
	"handfast/handfasttest"
)

type transfer struct {
	Charge string `json:"charge"`
	Amount int    `json:"amount"`
}

var paidWait = branch{Name: "paid", Signal: "payment", Within: time.Hour, ID: "data.charge"}

func TestFastForwardRunsTheUndoOfEachUnusedSignal(t *testing.T) {
	saga, name := workerSaga()
	// The node shortens a long gid in that of an unused signal.
	name += rand.Text()
	refunds := make(chan transfer, 10)
	handfast.WorkerWaitWithUndo(saga, paidWait,
		func(_ context.Context, call *orderCall, paid transfer) error {
			if call.Attempt == 1 {
				return handfast.RetryLater(time.Minute)
			}
			check(t, call.GID == name, call.GID)
			refunds <- paid
			return nil
		})
	handfast.AddBranch[any](saga, branch{
		Name: "packed", Kind: handfast.Wait, Signal: "packed", Within: time.Hour,
	})
	// FastForward moves the clock, so this test has a node of its own.
	own := handfasttest.Start(t, handfasttest.Config{})
	worker := own.Client.Worker(quietWorker, saga)
	must(0, worker.Start(t.Context()))
	defer func() { must(0, worker.Stop(t.Context())) }()

	must(saga.Start(t.Context(), own.Client, name, order{[]string{"a"}}))
	taken := must(own.Client.Signal(t.Context(), name, "payment", transfer{"a", 1}))
	check(t, taken.UnusedAs == "", taken)
	check(t, must(own.FastForward(t.Context(), name)) == "aborted")
	check(t, len(refunds) == 1 && <-refunds == transfer{"a", 1})

	late := must(own.Client.Signal(t.Context(), name, "payment", transfer{"b", 2}))
	check(t, must(own.FastForward(t.Context(), late.UnusedAs)) == "committed")
	check(t, len(refunds) == 1 && <-refunds == transfer{"b", 2})
}

func TestAWaitOfAPlainTransactionHasAnUndo(t *testing.T) {
	refunds := make(chan transfer, 10)
	url := serve(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var paid transfer
		must(0, json.NewDecoder(r.Body).Decode(&paid))
		refunds <- paid
	}))
	wait := paidWait
	wait.Kind, wait.Resource = handfast.Wait, "shop"
	wait.Undo.Route = "POST " + handfast.Text(strings.TrimPrefix(url, shopURL))
	wait.Undo.Body = handfast.Template("{{paid}}")
	gid := must(hf.Start(t.Context(), handfast.Request{Branches: []branch{wait}}))
	must(hf.Signal(t.Context(), gid, "payment", transfer{"a", 1}))
	second := must(hf.Signal(t.Context(), gid, "payment", transfer{"b", 2}))
	check(t, second.Status == "ignored" && strings.HasPrefix(second.UnusedAs, gid), second)
	must(node.Settle(t.Context(), gid))
	check(t, len(refunds) == 1 && <-refunds == transfer{"b", 2})
}

func refundNothing(context.Context, *sql.Tx, *orderCall, transfer) error { return nil }

func TestAMistakeInTheUndoOfAWaitIsNamed(t *testing.T) {
	for culprit, change := range map[string]func(*branch){
		"give it an ID":    func(b *branch) { b.ID = "" },
		"has no Resource":  func(b *branch) { b.Resource = "shop" },
		"with UndoTimeout": func(b *branch) { b.Timeout = time.Minute },
	} {
		saga, _ := workerSaga()
		wait := paidWait
		change(&wait)
		handfast.WaitWithUndo(saga, postgres.Database, wait, refundNothing)
		_, err := saga.Definition()
		expectMistake(t, err, "`paid`", culprit)
	}
}

func TestARouteMustKeepTheUndoOfAnOpenWait(t *testing.T) {
	config := handfast.SagaConfig{Name: rand.Text(), Resource: "shop", Prefix: "/" + rand.Text()}
	register := func(version int) (*handfast.Saga[order], error) {
		config.Version = version
		saga := handfast.NewSaga[order](config)
		handfast.WaitWithUndo(saga, postgres.Database, paidWait, refundNothing)
		_, err := must(service.Sagas(saga)).Register(t.Context(), hf)
		return saga, err
	}
	must(must(register(1)).Start(t.Context(), hf, config.Name, order{[]string{"a"}}))
	_, err := register(2)
	missing, ok := errors.AsType[*handfast.MissingHandlersError](err)
	check(t, ok && missing.Missing[0].Steps[0] == "paid", err)
}
