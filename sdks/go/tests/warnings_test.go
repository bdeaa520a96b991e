package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"handfast"
)

// inWorkerAndOnRoute runs a test with a saga of either kind. Serve starts it, and returns its log.
func inWorkerAndOnRoute[In any](
	t *testing.T,
	test func(t *testing.T, saga *handfast.Saga[In], name string, serve func() logLines),
) {
	t.Run("worker", func(t *testing.T) {
		name := rand.Text()
		saga := handfast.NewSaga[In](handfast.SagaConfig{Name: name, Version: 1})
		test(t, saga, name, func() logLines {
			config, lines := loggedWorker()
			node.Worker(t, config, saga)
			return lines
		})
	})
	t.Run("route", func(t *testing.T) {
		saga, name := sagaOf[In]()
		test(t, saga, name, func() logLines {
			logged, lines := loggedWorker()
			config := handfast.ServiceConfig{Secrets: []string{secret}, Logger: logged.Logger}
			sagas := must(must(handfast.NewService(config)).Sagas(saga))
			mux.Handle("/"+name+"/", sagas)
			must(sagas.Register(t.Context(), hf))
			return lines
		})
	})
}

// takeWarnings empties the log, and returns the warnings that have this text.
func (l logLines) takeWarnings(text string) (found []string) {
	for len(l) > 0 {
		if line := <-l; strings.Contains(line, "level=WARN") && strings.Contains(line, text) {
			found = append(found, line)
		}
	}
	return found
}

func hasAll(line string, texts ...string) bool {
	isMissing := func(text string) bool { return !strings.Contains(line, text) }
	return !slices.ContainsFunc(texts, isMissing)
}

func addReturning[Out any](saga *handfast.Saga[order], options branch, output Out) {
	options.Compensation = "none"
	handfast.ExternalStep(saga, postgres.Database, options, returning(output), nil)
}

func TestAnOutputTravelsAsItsJSON(t *testing.T) {
	type receipt struct {
		ID    string
		Token string `json:"-"`
		raw   string
	}
	inWorkerAndOnRoute(t, func(
		t *testing.T, saga *handfast.Saga[order], name string, serve func() logLines,
	) {
		var charges atomic.Int32
		received := make(chan *receipt, 9)
		charge := handfast.ExternalStep(saga, postgres.Database, branch{Name: "card", Retry: once},
			func(context.Context, *orderCall) (receipt, error) {
				charges.Add(1)
				return receipt{"ch_1", "tok_visa", "tok_visa"}, nil
			},
			func(_ context.Context, _ *orderCall, output *receipt) error {
				received <- output
				return nil
			})
		addReturning(saga, branch{Name: "unread"}, receipt{raw: "tok_visa"})
		handfast.ExternalStep(saga, postgres.Database, branch{Name: "ship"},
			func(_ context.Context, call *orderCall) (any, error) {
				output, _ := charge.Get(call)
				received <- &output
				return nil, handfast.Refuse("no courier")
			}, nil, charge)
		lines := serve()
		for _, gid := range []string{name + "a", name + "b"} {
			mustStart(saga.Start(t.Context(), hf, gid, order{}))
			postgres.expect(t, gid, "aborted")
		}
		check(t, charges.Load() == 2 && len(received) == 4, charges.Load(), len(received))
		for len(received) > 0 {
			output := <-received
			check(t, output != nil && *output == receipt{ID: "ch_1"}, output)
		}
		found := lines.takeWarnings("JSON")
		check(t, len(found) == 2 && hasAll(found[0], name, "`card.Token`", "`card.raw`") &&
			hasAll(found[1], "`unread.raw`") && !hasAll(fmt.Sprint(found), "tok_visa"), found)
	})
}

// writeOnly is written as a text, and read as a number.
type writeOnly int

func (writeOnly) MarshalText() ([]byte, error) { return []byte("paid"), nil }

func TestAnUnreadableOutputIsRecordedAndItsUndoWaitsForAnOperator(t *testing.T) {
	saga, name := workerSaga()
	handfast.WorkerStep(saga, branch{Name: "card", Retry: once}, returning(writeOnly(1)),
		func(context.Context, *orderCall, *writeOnly) error {
			t.Error("the undo has run without its output")
			return nil
		})
	stock := branch{Name: "stock", Kind: handfast.Wait}
	stock.Require.That = "input.Lines != []"
	handfast.AddBranch[any](saga, stock)
	config, lines := loggedWorker()
	node.Worker(t, config, saga)
	_, err := saga.Run(t.Context(), hf, name+"a", order{[]string{"book"}})
	check(t, err == nil, err)
	mustStart(saga.Start(t.Context(), hf, name, order{}))
	postgres.expect(t, name, "aborting")
	found := lines.takeWarnings("`card` cannot be read")
	check(t, len(found) == 1, found)
}

func TestOutputsThatOnlyResembleErrorsAreDone(t *testing.T) {
	saga, name := workerSaga()
	for at, output := range []any{
		[]error{nil, nil}, map[string]error{"mail": nil}, (*os.PathError)(nil),
		map[string]string{"error": "none"}, []any{"EUR", 450}, struct{ Err error }{},
	} {
		handfast.WorkerStep(saga, branch{Name: fmt.Sprint("s", at), Retry: once}, returning(output),
			func(context.Context, *orderCall, *any) error { return nil })
	}
	config, lines := loggedWorker()
	node.Worker(t, config, saga)
	must(saga.Run(t.Context(), hf, name, order{}))
	found := lines.takeWarnings("JSON")
	check(t, found == nil, found)
}

func TestAnInputMayHaveClearedFieldsAndTheNameOfAnXMLElement(t *testing.T) {
	type input struct {
		XMLName xml.Name `json:"-"`
		Pin     string   `json:"-"`
		Items   []int
	}
	saga, name, _ := echo[input](t, "Items")
	must(saga.Run(t.Context(), hf, name, input{XMLName: xml.Name{Local: "order"}}))
}

var launchDay = time.Now().AddDate(0, 0, -90).Format(time.DateOnly)

type terms struct {
	Since string `json:"since,omitempty"`
}

func (s *terms) UnmarshalJSON(text []byte) error {
	type plain terms
	s.Since = launchDay
	return json.Unmarshal(text, (*plain)(s))
}

func TestAConstantDefaultNearTodayCommits(t *testing.T) {
	inWorkerAndOnRoute(t, func(
		t *testing.T, saga *handfast.Saga[terms], name string, serve func() logLines,
	) {
		wait := branch{Name: "signed", Kind: handfast.Wait, Signal: "signed"}
		signed := handfast.AddBranch[terms](saga, wait)
		handfast.TransactionStep(saga, postgres.Database, branch{Name: "file"},
			func(_ context.Context, _ *sql.Tx, call *handfast.SagaCall[terms]) (any, error) {
				output, _ := signed.Get(call)
				check(t, output.Since == launchDay && call.Input == output, call.Input, output)
				return nil, nil
			}, nil, signed)
		lines := serve()
		for range 2 {
			gid := must(hf.StartSaga(t.Context(), handfast.SagaRun{Name: name}))
			must(hf.Signal(t.Context(), gid, "signed", struct{}{}))
			postgres.expect(t, gid, "committed")
		}
		found := lines.takeWarnings("clock")
		check(t, len(found) == 2 && hasAll(found[0], "input.since") &&
			hasAll(found[1], "signed.since"), found)
	})
}

func TestAStartFixesADefaultNearToday(t *testing.T) {
	name := rand.Text()
	saga := handfast.NewSaga[terms](handfast.SagaConfig{Name: name, Version: 1})
	stored := branch{Name: "stored"}
	stored.Require.That = "input.since == '" + launchDay + "'"
	handfast.WorkerStep(saga, stored,
		func(context.Context, *handfast.SagaCall[terms]) (any, error) { return nil, nil }, nil)
	config, lines := loggedWorker()
	node.Worker(t, config, saga)
	must(saga.Run(t.Context(), hf, name, terms{}))
	found := lines.takeWarnings("clock")
	check(t, found == nil, found)
}

func TestANullTestOfAStepThatMayReturnNilWarns(t *testing.T) {
	inWorkerAndOnRoute(t, func(
		t *testing.T, saga *handfast.Saga[order], name string, serve func() logLines,
	) {
		addReturning[map[string]bool](saga, branch{Name: "card"}, nil)
		addReturning(saga, branch{Name: "points"}, struct{}{})
		addReturning[any](saga, branch{Name: "gift"}, nil)
		condition := "card == null && points == null && gift.code == null"
		addReturning(saga, branch{Name: "invoice", If: condition}, 1)
		addReturning[*int](saga, branch{Name: "e-mail"}, nil)
		addReturning(saga, branch{Name: "letter", If: `null == outputs["e-mail"]`}, 1)
		found := serve().takeWarnings("returns nil")
		check(t, len(found) == 2 && hasAll(found[0], name, "refused(card)", "ran(card)") &&
			hasAll(found[1], `ran(outputs[\"e-mail\"])`), found)
	})
}

func TestRanAndRefusedTellNilFromARefusal(t *testing.T) {
	saga, name := workerSaga()
	addReturning[any](saga, branch{Name: "card", OnRefusal: "continue"}, nil)
	fallback := branch{Name: "invoice", If: "refused(card)", Compensation: "none"}
	invoice := handfast.WorkerStep(saga, fallback, returning(1), nil)
	shipping := branch{Name: "ship", If: "ran(card)", Compensation: "none"}
	ship := handfast.WorkerStep(saga, shipping, returning(1), nil)
	addReturning(saga, branch{Name: "ask", If: "ran(card) && card == null"}, 1)
	config, lines := loggedWorker()
	node.Worker(t, config, saga)
	result := must(saga.Run(t.Context(), hf, name, order{}))
	_, err := invoice.From(result)
	check(t, errors.Is(err, handfast.ErrNoOutput) && must(ship.From(result)) == 1, err)
	found := lines.takeWarnings("returns nil")
	check(t, found == nil, found)
}

func TestStoringASagaLogsEachFinding(t *testing.T) {
	inWorkerAndOnRoute(t, func(
		t *testing.T, saga *handfast.Saga[order], name string, serve func() logLines,
	) {
		for _, step := range []string{"card", "stock", "ship"} {
			addReturning(saga, branch{Name: step}, 1)
		}
		found := serve().takeWarnings("code=")
		response := must(http.Get(node.URL + "/v1/sagas/" + name))
		defer response.Body.Close()
		var stored struct {
			Findings []struct{ Code, Message string }
		}
		must(0, json.NewDecoder(response.Body).Decode(&stored))
		if len(found) < 2 || len(found) != len(stored.Findings) {
			t.Fatal(found, stored)
		}
		for at, finding := range stored.Findings {
			check(t, hasAll(found[at], name, finding.Code, strconv.Quote(finding.Message)), found)
		}
	})
}
