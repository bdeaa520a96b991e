package tests

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"handfast"
)

const oddCustomer = "ann+1&a=%20 {{ü}}@example.test"

type bookingInput struct {
	Customer string `json:"customer"`
}

type closedBank struct{}

func (closedBank) refund(_ context.Context, call *handfast.SagaCall[bookingInput], _ *int) error {
	if call.Attempt == 1 {
		return errOwn
	}
	return nil
}

// serveBooking returns a saga whose first try aborts, and whose second waits for a signal.
func serveBooking(t *testing.T, config handfast.SagaConfig) *handfast.Saga[bookingInput] {
	config.Labels = map[string]handfast.Template{"customer": "{{input.customer}}", "desk": "web"}
	config.OnExhausted = "abort"
	saga := handfast.NewSaga[bookingInput](config)
	charge := branch{Name: "charge", Retry: once, UndoRetry: handfast.Retry{First: 1}}
	handfast.ExternalStep(saga, postgres.Database, charge,
		func(_ context.Context, call *handfast.SagaCall[bookingInput]) (int, error) {
			if call.GID == config.Name {
				return 0, errOwn
			}
			return 1, nil
		}, closedBank{}.refund)
	wait := branch{Name: "go", Kind: handfast.Wait, Signal: "go", Within: time.Hour}
	handfast.AddBranch[any](saga, wait)
	if config.Resource == "" {
		node.Worker(t, quietWorker, saga)
		return saga
	}
	sagas := must(service.Sagas(saga))
	mux.Handle(config.Prefix+"/", sagas)
	must(sagas.Register(t.Context(), hf))
	return saga
}

func listed(t *testing.T, filter handfast.RunFilter) (runs []handfast.RunSummary) {
	for run, err := range hf.ListRuns(t.Context(), filter) {
		runs = append(runs, must(run, err))
	}
	return runs
}

func responseText(response *http.Response, err error) string {
	defer must(response, err).Body.Close()
	return string(must(io.ReadAll(response.Body)))
}

func TestAnOrderIsFoundAndItsCallersFollowItsRestart(t *testing.T) {
	ctx := t.Context()
	input := bookingInput{oddCustomer}
	for _, config := range []handfast.SagaConfig{
		{Name: rand.Text(), Version: 1},
		{Name: rand.Text(), Version: 1, Resource: "shop", Prefix: "/" + rand.Text()},
	} {
		gid := config.Name
		saga := serveBooking(t, config)
		_, err := saga.WithLabels(handfast.Labels{"desk": "{{gid}}"}).Run(ctx, hf, gid, input)
		check(t, is[*handfast.AbortedError](err), err)
		must(node.Settle(ctx, gid))
		labels := handfast.Labels{"customer": oddCustomer, "desk": "{{gid}}"}
		runs := listed(t, handfast.RunFilter{Saga: config.Name, Labels: labels})
		check(t, len(runs) == 1 && maps.Equal(runs[0].Labels, labels), runs)
		url := node.URL + "/v1/transactions/" + gid
		view := responseText(http.Get(url))
		check(t, strings.Contains(view, `"function":"refund"`), view)
		check(t, !strings.Contains(view, `"function":"func`), view)

		reason := strings.NewReader(`{"reason":"fixed"}`)
		restarted := responseText(http.Post(url+":restart", "application/json", reason))
		next, err := saga.Start(ctx, hf, gid, input)
		check(t, next == gid+":try2" && err == nil, restarted, err)
		must(hf.Signal(ctx, gid, "go", nil))
		check(t, must(hf.Wait(ctx, gid)).GID == next)
		check(t, must(saga.Run(ctx, hf, gid, input)).GID == gid)
	}
}

func TestABlockIsFoundByLabelAndTime(t *testing.T) {
	labels := handfast.Labels{"payer": oddCustomer + rand.Text()}
	block := func(context.Context, *handfast.Tx) error { return nil }
	result := must(hf.Transaction(t.Context(), handfast.Request{Labels: &labels}, block))
	yesterday := time.Now().AddDate(0, 0, -1)
	runs := listed(t, handfast.RunFilter{Labels: labels, Since: yesterday})
	check(t, len(runs) == 1 && runs[0].GID == result.GID, runs)
	check(t, listed(t, handfast.RunFilter{Labels: labels, Until: yesterday}) == nil)
}

func TestMissingPagesAndTriesAreReported(t *testing.T) {
	fake := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Query().Get("after") == "2":
			fmt.Fprint(w, `{"transactions":[{"gid":"a"}]}`)
		case r.URL.Path == "/v1/transactions":
			fmt.Fprint(w, `{"transactions":[],"next":"2","unchecked":["node b"]}`)
		case r.URL.Path == "/v1/transactions/a":
			fmt.Fprint(w, `{"gid":"a","outcome":"aborted","restarted_as":"a:try2"}`)
		default:
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(404)
			fmt.Fprint(w, `{"status":404,"code":"not_found","title":"No","detail":"none"}`)
		}
	}))
	defer fake.Close()
	client := must(handfast.New(handfast.Config{URL: fake.URL}))
	var seen []any
	for run, err := range client.ListRuns(t.Context(), handfast.RunFilter{}) {
		seen = append(seen, run.GID, errors.Is(err, handfast.ErrUnreachable))
	}
	check(t, fmt.Sprintf("%v", seen) == "[a false  true]", seen)
	_, err := client.Wait(t.Context(), "a")
	check(t, is[*handfast.UnknownError](err), err)
}
