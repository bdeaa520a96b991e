package tests

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"handfast"
)

func workerSagaOf[In any]() (saga *handfast.Saga[In], name string) {
	name = rand.Text()
	return handfast.NewSaga[In](handfast.SagaConfig{Name: name, Version: 1}), name
}

func expectMistake(t *testing.T, err error, texts ...string) {
	t.Helper()
	check(t, err != nil && hasAll(err.Error(), texts...), err)
}

func TestAnUnknownEditionAndOppositeOptionsAreRefused(t *testing.T) {
	_, err := handfast.New(handfast.Config{URL: node.URL, Edition: 2026})
	expectMistake(t, err, "Edition 2026", "use 2027")
	saga := handfast.NewSaga[order](handfast.SagaConfig{Name: "a", Version: 1, Edition: 2028})
	_, err = saga.Definition()
	expectMistake(t, err, "Edition 2028", "use 2027")
	_, err = handfast.New(handfast.Config{
		URL: node.URL, StartWithoutNode: true, StartOnlyWithNode: true,
	})
	expectMistake(t, err, "remove one")
	saga, _ = oneStep("opposites", "", returning("done"))
	config := handfast.WorkerConfig{KeepBarrierRows: true, RemoveBarrierRowsAfter: time.Hour}
	expectMistake(t, hf.Worker(config, saga).Start(t.Context()), "remove one")
}

func TestARunPausesUnlessTheSagaSaysAbort(t *testing.T) {
	fail := func(context.Context, *orderCall) (any, error) { return nil, errOwn }
	for config, pauses := range map[*handfast.SagaConfig]bool{
		{}: true, {Edition: 2027}: true, {OnExhausted: "abort"}: false,
	} {
		config.Name, config.Version = rand.Text(), 1
		saga := handfast.NewSaga[order](*config)
		handfast.WorkerStep(saga, branch{Name: "a", Retry: once}, fail, nil)
		definition := string(must(saga.Definition()))
		check(t, strings.Contains(definition, `"edition":2027`), definition)
		check(t, !strings.Contains(definition, "pause"), definition)
		node.Worker(t, quietWorker, saga)
		_, err := saga.Run(t.Context(), hf, "", order{})
		check(t, is[*handfast.PausedError](err) == pauses, err)
		check(t, is[*handfast.AbortedError](err) != pauses, err)
	}
}

// storeWithoutEdition stores a saga as version 0.6.0 of the SDK did, with these texts replaced.
func storeWithoutEdition(t *testing.T, saga *handfast.Saga[order], name string, texts ...string) {
	replacer := strings.NewReplacer(append(texts, `"edition":2027,`, "")...)
	body := strings.NewReader(replacer.Replace(string(must(saga.Definition()))))
	request := must(http.NewRequest("PUT", node.URL+"/v1/sagas/"+name, body))
	request.Header.Set("Content-Type", "application/json")
	response := must(http.DefaultClient.Do(request))
	if text := responseText(response, nil); response.StatusCode/100 != 2 {
		t.Fatal(text)
	}
}

func TestAKeyIsAUUIDUnlessItsVersionWasStoredWithoutAnEdition(t *testing.T) {
	// It is the SHA-256 of "gid/branch", with the version and the variant set.
	known := (&handfast.ServiceCall{GID: "gid", Branch: "branch"}).UUIDKey()
	check(t, known == "ed527b82-9ebb-4382-8840-3b0e313f419e", known)
	for _, isOld := range []bool{true, false} {
		inWorkerAndOnRoute(t, func(
			t *testing.T, saga *handfast.Saga[order], name string, serve func() logLines,
		) {
			calls := make(chan *orderCall, 9)
			handfast.ExternalStep(saga, postgres.Database, branch{Name: "charge"},
				func(_ context.Context, call *orderCall) (any, error) {
					calls <- call
					return nil, handfast.Refuse("declined")
				},
				func(_ context.Context, call *orderCall, _ *any) error {
					calls <- call
					return nil
				})
			if isOld {
				storeWithoutEdition(t, saga, name)
			}
			serve()
			mustStart(saga.Start(t.Context(), hf, name, order{}))
			do, undo := <-calls, <-calls
			check(t, do.Key == undo.Key && do.UUIDKey == undo.UUIDKey, do, undo)
			check(t, len(do.UUIDKey) == 36, do)
			if gid, id, _ := strings.Cut(do.Key, "/"); isOld {
				same := handfast.ServiceCall{GID: gid, Branch: id}
				check(t, gid == name && do.UUIDKey == same.UUIDKey(), do)
			} else {
				check(t, do.Key == do.UUIDKey, do)
			}
			postgres.expect(t, name, "aborted")
		})
	}
}

func TestAVersionWithoutAnEditionKeepsItsNullSlices(t *testing.T) {
	name := rand.Text()
	declare := func(condition string) *handfast.Saga[order] {
		saga := handfast.NewSaga[order](handfast.SagaConfig{Name: name, Version: 1})
		addReturning[[]int](saga, branch{Name: "list"}, nil)
		addReturning(saga, branch{Name: "next", If: condition}, 1)
		return saga
	}
	saga := declare("list == null")
	expectMistake(t, hf.Worker(quietWorker, saga).Start(t.Context()), "size(list) == 0")
	storeWithoutEdition(t, declare("ran(list)"), name, "ran(list)", "list == null")
	node.Worker(t, quietWorker, saga)
	var next int
	must(0, must(saga.Run(t.Context(), hf, name, order{})).Output("next", &next))
	check(t, next == 1, next)
}

func TestAWorkerRunsNothingForACallWithoutAKey(t *testing.T) {
	older := roundTripper(func(request *http.Request) (*http.Response, error) {
		response, err := http.DefaultTransport.RoundTrip(request)
		if err == nil {
			body, _ := io.ReadAll(response.Body)
			_ = response.Body.Close()
			body = bytes.ReplaceAll(body, []byte(`"key":`), []byte(`"old":`))
			response.Body = io.NopCloser(bytes.NewReader(body))
		}
		return response, err
	})
	saga, name := workerSaga()
	handfast.WorkerStep(saga, branch{Name: "a", Retry: once},
		func(context.Context, *orderCall) (any, error) {
			t.Error("it has run")
			return nil, nil
		}, nil)
	client := must(handfast.New(handfast.Config{URL: node.URL, Transport: older}))
	worker := client.Worker(quietWorker, saga)
	must(0, worker.Start(t.Context()))
	_, err := saga.Run(t.Context(), hf, name, order{})
	check(t, pausesFor(err, "upgrade all nodes"), err)
	must(0, worker.Stop(t.Context()))
}

func TestAWorkerStartsWithoutTheNodeByDefault(t *testing.T) {
	down := roundTripper(func(*http.Request) (*http.Response, error) { return nil, errOwn })
	for config, starts := range map[handfast.Config]bool{
		{}: true, {StartWithoutNode: true}: true, {StartOnlyWithNode: true}: false,
	} {
		config.URL, config.Transport, config.Timeout = node.URL, down, -1
		client := must(handfast.New(config))
		saga, _ := oneStep(rand.Text(), "", returning("done"))
		worker := client.Worker(quietWorker, saga)
		err := worker.Start(t.Context())
		check(t, (err == nil) == starts && errors.Is(err, handfast.ErrUnreachable) != starts, err)
		_ = worker.Stop(t.Context())
		client.Close()
	}
}

func TestANewVersionNeedsExplicitForms(t *testing.T) {
	type cart struct {
		Gifts []string `json:"gifts,omitempty"`
		Gift  []string `json:"gift,omitempty"`
		Lines []string `json:"lines"`
	}
	list := func(context.Context, *handfast.SagaCall[cart]) ([]int, error) { return nil, nil }
	for options, cure := range map[*branch]string{
		{If: "ran(list) && list == null"}:                "size(list) == 0",
		{ForEach: "input.gifts"}:                         "has(input.gifts)",
		{If: "size(list) == 0"}:                          "",
		{ForEach: "input.lines"}:                         "",
		{ForEach: "input.gifts", If: "has(input.gifts)"}: "",
	} {
		saga, _ := workerSagaOf[cart]()
		options.Name, options.Compensation = "next", "none"
		handfast.WorkerStep(saga, branch{Name: "list", Compensation: "none"}, list, nil)
		handfast.WorkerStep(saga, *options, list, nil)
		if _, err := saga.Definition(); cure != "" {
			expectMistake(t, err, cure)
		} else {
			node.Worker(t, quietWorker, saga)
			must(saga.Run(t.Context(), hf, "", cart{}))
		}
	}
}

func TestANullTestOfAStepThatMayNotRunIsRefused(t *testing.T) {
	type cart struct{}
	nothing := func(context.Context, *handfast.SagaCall[cart]) (*int, error) { return nil, nil }
	declare := func(condition string) error {
		saga, _ := workerSagaOf[cart]()
		card := branch{Name: "card", OnRefusal: "continue", Compensation: "none"}
		handfast.WorkerStep(saga, card, nothing, nil)
		handfast.WorkerStep(saga, branch{Name: "bill", If: condition}, nothing, nil)
		_, err := saga.Definition()
		return err
	}
	expectMistake(t, declare("card == null"), "refused(card)")
	check(t, declare("refused(card)") == nil)
}
