package tests

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"handfast"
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
