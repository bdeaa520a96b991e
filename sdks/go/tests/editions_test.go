package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"handfast"
	"handfast/handfasttest"
)

func editionSaga[In any](edition int) (saga *handfast.Saga[In], name string) {
	name = rand.Text()
	return handfast.NewSaga[In](handfast.SagaConfig{Name: name, Version: 1, Edition: edition}), name
}

func editionClient(t *testing.T, url string, edition int) *handfast.Client {
	client := must(handfast.New(handfast.Config{URL: url, Edition: edition, Timeout: time.Minute}))
	t.Cleanup(client.Close)
	return client
}

// take empties the log, and returns the lines that have this text.
func (l logLines) take(text string) (found []string) {
	for len(l) > 0 {
		if line := <-l; strings.Contains(line, text) {
			found = append(found, line)
		}
	}
	return found
}

func expectMistake(t *testing.T, err error, texts ...string) {
	t.Helper()
	check(t, err != nil && hasAll(err.Error(), texts...), err)
}

func TestAnUnknownEditionAndOppositeOptionsAreRefused(t *testing.T) {
	_, err := handfast.New(handfast.Config{URL: node.URL, Edition: 2026})
	expectMistake(t, err, "Edition 2026", "use 2027")
	saga, _ := editionSaga[order](2028)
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

func TestAnEditionPausesARunUnlessTheSagaSaysAbort(t *testing.T) {
	fail := func(context.Context, *orderCall) (any, error) { return nil, errOwn }
	for config, pauses := range map[*handfast.SagaConfig]bool{
		{}: false, {Edition: 2027}: true, {Edition: 2027, OnExhausted: "abort"}: false,
	} {
		config.Name, config.Version = rand.Text(), 1
		saga := handfast.NewSaga[order](*config)
		handfast.WorkerStep(saga, branch{Name: "a", Retry: once}, fail, nil)
		definition := string(must(saga.Definition()))
		hasEdition := strings.Contains(definition, `"edition":2027`)
		check(t, hasEdition == (config.Edition != 0), definition)
		check(t, !strings.Contains(definition, "pause"), definition)
		node.Worker(t, quietWorker, saga)
		_, err := saga.Run(t.Context(), hf, "", order{})
		check(t, is[*handfast.PausedError](err) == pauses, err)
		check(t, is[*handfast.AbortedError](err) != pauses, err)
	}
}

func TestOnlyTheSagasEditionMakesItsKeysUUIDs(t *testing.T) {
	// It is the SHA-256 of "gid/branch", with the version and the variant set.
	known := (&handfast.ServiceCall{GID: "gid", Branch: "branch"}).UUIDKey()
	check(t, known == "ed527b82-9ebb-4382-8840-3b0e313f419e", known)
	for _, edition := range []int{0, 2027} {
		saga, name := editionSaga[order](edition)
		calls := make(chan *orderCall, 9)
		handfast.WorkerStep(saga, branch{Name: "charge"},
			func(_ context.Context, call *orderCall) (any, error) {
				calls <- call
				return nil, handfast.Refuse("declined")
			},
			func(_ context.Context, call *orderCall, _ *any) error { calls <- call; return nil })
		worker := editionClient(t, node.URL, 2027-edition).Worker(quietWorker, saga)
		must(0, worker.Start(t.Context()))
		mustStart(saga.Start(t.Context(), hf, name, order{}))
		do, undo := <-calls, <-calls
		must(0, worker.Stop(t.Context()))
		check(t, do.Key == undo.Key && do.UUIDKey == undo.UUIDKey, do, undo)
		check(t, len(do.UUIDKey) == 36, do)
		if gid, id, _ := strings.Cut(do.Key, "/"); edition == 0 {
			same := handfast.ServiceCall{GID: gid, Branch: id}
			check(t, gid == name && do.UUIDKey == same.UUIDKey(), do)
		} else {
			check(t, do.Key == do.UUIDKey, do)
		}
	}
}

func TestAMissingEditionIsLoggedOnce(t *testing.T) {
	for editions, text := range map[[2]int]string{
		{0, 0}:       "@1 and the client have no edition",
		{0, 2027}:    "@1 has no edition",
		{2027, 0}:    "handfast: the client has no edition",
		{2027, 2027}: "",
	} {
		client := editionClient(t, node.URL, editions[1])
		config, lines := loggedWorker()
		expectLine := func() {
			found := lines.take("no edition")
			isLogged := len(found) == 1 && hasAll(found[0], "level=INFO", text)
			check(t, isLogged || (text == "" && found == nil), editions, found)
		}
		saga, name := editionSaga[order](editions[0])
		addReturning(saga, branch{Name: "a"}, 1)
		worker := client.Worker(config, saga)
		must(0, errors.Join(worker.Start(t.Context()), worker.Stop(t.Context())))
		expectLine()

		saga = handfast.NewSaga[order](handfast.SagaConfig{
			Name: name + "-route", Version: 1, Edition: editions[0], Resource: "shop",
		})
		addReturning(saga, branch{Name: "a"}, 1)
		settings := handfast.ServiceConfig{Unsigned: true, Logger: config.Logger}
		served := must(must(handfast.NewService(settings)).Sagas(saga))
		must(served.Register(t.Context(), client))
		must(served.Register(t.Context(), client))
		expectLine()
	}
}

func TestAnEditionStartsWithoutTheNode(t *testing.T) {
	down := roundTripper(func(*http.Request) (*http.Response, error) { return nil, errOwn })
	for config, starts := range map[handfast.Config]bool{
		{}: false, {Edition: 2027}: true, {Edition: 2027, StartOnlyWithNode: true}: false,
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

// endedRun returns a saga whose only run has left a row in a new database.
func endedRun(t *testing.T, own *handfasttest.Node) (*handfast.Saga[order], *server) {
	s := createDatabase("ledger", "HANDFAST_TEST_POSTGRES")
	t.Cleanup(s.drop)
	saga, name := editionSaga[order](2027)
	handfast.TransactionStep(saga, s.Database, branch{Name: "a"},
		func(context.Context, *sql.Tx, *orderCall) (any, error) { return nil, nil }, nil)
	keeping := handfast.WorkerConfig{Logger: quietWorker.Logger, KeepBarrierRows: true}
	worker := own.Client.Worker(keeping, saga)
	must(0, worker.Start(t.Context()))
	must(saga.Run(t.Context(), own.Client, name, order{}))
	must(own.Settle(t.Context(), name))
	must(0, worker.Stop(t.Context()))
	return saga, s
}

func TestAnEditionRemovesOldRowsAfterThreeDays(t *testing.T) {
	own := handfasttest.Start(t, handfasttest.Config{Edition: 2027})
	saga, s := endedRun(t, own)
	must(0, own.Advance(t.Context(), 3*24*time.Hour+time.Minute))
	worker := own.Worker(t, quietWorker, saga)
	for rows := 1; rows > 0 && worker.Healthy(); {
		must(0, s.pool.QueryRow("SELECT count(*) FROM handfast_barrier").Scan(&rows))
	}
	check(t, worker.Healthy())
}

func TestAShortRetentionKeepsTheRowsAndIsLoggedAsInfo(t *testing.T) {
	settings := map[string]string{"retention_ms": "86400000"}
	own := handfasttest.Start(t, handfasttest.Config{Edition: 2027, Settings: settings})
	saga, _ := endedRun(t, own)
	config, lines := loggedWorker()
	own.Worker(t, config, saga)
	line := lines.await("old rows")
	check(t, hasAll(line, "level=INFO", "RemoveBarrierRowsAfter"), line)
}

func TestAnEditionAsksForExplicitForms(t *testing.T) {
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
		for _, edition := range []int{0, 2027} {
			saga, _ := editionSaga[cart](edition)
			options.Name = "next"
			handfast.WorkerStep(saga, branch{Name: "list"}, list, nil)
			handfast.WorkerStep(saga, *options, list, nil)
			if _, err := saga.Definition(); edition != 0 && cure != "" {
				expectMistake(t, err, cure)
			} else {
				node.Worker(t, quietWorker, saga)
				must(saga.Run(t.Context(), hf, "", cart{}))
			}
		}
	}
}

func TestAnEditionRefusesANullTestOfAStepThatMayNotRun(t *testing.T) {
	type cart struct{}
	nothing := func(context.Context, *handfast.SagaCall[cart]) (*int, error) { return nil, nil }
	declare := func(edition int, condition string) error {
		saga, _ := editionSaga[cart](edition)
		handfast.WorkerStep(saga, branch{Name: "card", OnRefusal: "continue"}, nothing, nil)
		handfast.WorkerStep(saga, branch{Name: "bill", If: condition}, nothing, nil)
		_, err := saga.Definition()
		return err
	}
	expectMistake(t, declare(2027, "card == null"), "refused(card)")
	check(t, declare(2027, "refused(card)") == nil && declare(0, "card == null") == nil)
}
