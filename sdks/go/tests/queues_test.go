package tests

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"handfast"
	"handfast/handfasttest"
)

func TestAQueuedRunIsListedAndCancelled(t *testing.T) {
	ctx, name := t.Context(), rand.Text()
	saga := handfast.NewSaga[cargo](handfast.SagaConfig{
		Name: name, Version: 1, Resource: "shop", Prefix: "/" + name,
		Deadline: time.Hour, Locks: []handfast.Template{handfast.Template(name)},
	})
	handfast.AddBranch[any](saga, branch{Name: "paid", Kind: handfast.Wait, Signal: "payment"})
	must(must(service.Sagas(saga)).Register(ctx, hf))
	holder, gid := must(saga.Start(ctx, hf, rand.Text(), cargo{})), rand.Text()
	saved := must(hf.Transaction(ctx, handfast.Request{},
		func(ctx context.Context, tx *handfast.Tx) error {
			return saga.StartIn(ctx, tx, gid, cargo{})
		}))
	must(node.Settle(ctx, saved.GID))

	runs := listed(t, handfast.RunFilter{Saga: name, State: "queued"})
	check(t, len(runs) == 1 && runs[0].GID == gid && runs[0].Queued != nil, runs)
	queued := runs[0].Queued
	check(t, queued.Since.Unix() > 0 && strings.Join(queued.Locks, " ") == name, queued)
	check(t, listed(t, handfast.RunFilter{Prefix: holder})[0].Queued == nil)

	// A wait that ends in the middle of a request has another reason.
	for attempt := 1; ; attempt++ {
		impatient, stop := context.WithTimeout(ctx, time.Duration(attempt)*100*time.Millisecond)
		_, err := hf.Wait(impatient, gid)
		stop()
		if err != nil && strings.Contains(err.Error(), "it is queued for `"+name+"`") {
			break
		} else if attempt == 10 {
			t.Fatal(err)
		}
	}

	must(0, errors.Join(hf.Cancel(ctx, gid, ""), hf.Cancel(ctx, holder, "")))
	check(t, len(listed(t, handfast.RunFilter{Saga: name, State: "queued"})) == 0)
}

func TestOnlyASagaWithAQueueHasOneInItsDefinition(t *testing.T) {
	definition := func(queue handfast.QueueOptions) string {
		config := handfast.SagaConfig{Name: "a", Version: 1, Queue: queue}
		text, err := handfast.NewSaga[cargo](config).Definition()
		return fmt.Sprint(string(text), err)
	}
	for text, queue := range map[string]handfast.QueueOptions{
		`"queue":{"concurrency":5,"key":"{{input.Note}}"}`: {Key: "{{input.Note}}", Concurrency: 5},

		`"queue":{"key":"a"}`: {Key: "a"},
		"from 1 to 10000":     {Concurrency: 10_001},
	} {
		check(t, strings.Contains(definition(queue), text), definition(queue))
	}
	check(t, !strings.Contains(definition(handfast.QueueOptions{}), "queue"))
}

func jsonResponse(status int, body string) (*http.Response, error) {
	return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(body))}, nil
}

func TestADelayedRunIsAwaitedAndListed(t *testing.T) {
	const queued = `{"gid":"a","state":"running",` +
		`"queued":{"since_ms":1,"locks":[],"key":"acme","delayed_until_ms":9000}}`
	var sent string
	respond := func(request *http.Request) (*http.Response, error) {
		switch request.URL.Path {
		case "/v1/transactions":
			return jsonResponse(200, `{"transactions":[`+queued+`]}`)
		case "/v1/transactions/a":
			return jsonResponse(200, `{"gid":"a","state":"committed","outcome":"committed"}`)
		}
		sent = string(must(io.ReadAll(request.Body)))
		return jsonResponse(202, queued)
	}
	client := must(handfast.New(handfast.Config{URL: node.URL, Transport: roundTripper(respond)}))
	saga, _ := workerSaga()
	labels := handfast.Labels{"a": "b"}
	for _, delayed := range []*handfast.Saga[order]{
		saga.WithDelay(time.Minute).WithLabels(labels),
		saga.WithLabels(labels).WithDelay(time.Minute),
	} {
		must(delayed.Run(t.Context(), client, "a", order{}))
		check(t, hasAll(sent, `"delay_ms":60000`, `"labels":{"a":"b"}`), sent)
	}
	must(saga.Run(t.Context(), client, "a", order{}))
	check(t, !strings.Contains(sent, "delay"), sent)
	for run, err := range client.ListRuns(t.Context(), handfast.RunFilter{}) {
		check(t, err == nil && run.Queued.Key == "acme", run, err)
		check(t, run.Queued.DelayedUntil.UnixMilli() == 9000, run.Queued)
	}
	check(t, handfast.StartBranch("a", handfast.SagaRun{Delay: time.Hour}).Delay == time.Hour)
}

func TestAQueuedRunSettlesOnlyIfAllSlotsStayTaken(t *testing.T) {
	for concurrency, state := range map[int]string{1: "running", 2: "committed"} {
		ctx, name := t.Context(), rand.Text()
		saga := handfast.NewSaga[cargo](handfast.SagaConfig{
			Name: name, Version: 1, Deadline: time.Hour,
			Queue: handfast.QueueOptions{Concurrency: concurrency},
		})
		handfast.AddBranch[any](saga, branch{Name: "paid", Kind: handfast.Wait, Signal: "paid"})
		var called sync.Map
		book := func(_ context.Context, call *handfast.SagaCall[cargo]) (any, error) {
			if _, isRepeat := called.LoadOrStore(call.GID, true); isRepeat {
				return nil, nil
			}
			return nil, handfast.RetryLater(100 * time.Millisecond)
		}
		handfast.WorkerStep(saga, branch{Name: "book"}, book, nil)
		node.Worker(t, handfast.WorkerConfig{}, saga)
		first, last := must(saga.Start(ctx, hf, name+"-ann", cargo{})), ""
		for _, customer := range []string{"-bob", "-cat", "-dan"} {
			last = must(saga.Start(ctx, hf, name+customer, cargo{}))
			must(hf.Signal(ctx, last, "paid", nil))
		}
		check(t, must(node.Settle(ctx, last)) == state, concurrency)
		must(hf.Signal(ctx, first, "paid", nil))
		check(t, must(node.Settle(ctx, last)) == "committed", concurrency)
	}
}

func TestFastForwardSkipsADelayAndTheWaitsInAnySlot(t *testing.T) {
	ctx, own := t.Context(), handfasttest.Start(t, handfasttest.Config{})
	saga := handfast.NewSaga[cargo](handfast.SagaConfig{
		Name: "import", Version: 1, Deadline: 24 * time.Hour,
		Queue: handfast.QueueOptions{Concurrency: 2},
	})
	handfast.AddBranch[any](saga, branch{Name: "paid", Kind: handfast.Wait, Signal: "paid"})
	handfast.AddBranch[any](saga, branch{Name: "rest", Kind: handfast.Wait, Delay: time.Hour})
	handfast.WorkerStep(saga, branch{Name: "book"},
		func(context.Context, *handfast.SagaCall[cargo]) (any, error) { return nil, nil }, nil)
	own.Worker(t, handfast.WorkerConfig{}, saga)
	must(saga.Start(ctx, own.Client, "ann", cargo{}))
	must(saga.Start(ctx, own.Client, "bob", cargo{}))
	must(saga.WithDelay(time.Minute).Start(ctx, own.Client, "cat", cargo{}))
	must(own.Client.Signal(ctx, "bob", "paid", nil))
	must(own.Client.Signal(ctx, "cat", "paid", nil))
	check(t, must(own.Settle(ctx, "cat")) == "running")
	check(t, must(own.FastForward(ctx, "cat")) == "committed")
	check(t, must(own.Settle(ctx, "ann")) == "running")
}
