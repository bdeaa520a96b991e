package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"gorm.io/gorm"

	"handfast"
	"handfast/handfasttest"
)

// offline returns a client that fails the test if it sends a request.
func offline(t *testing.T) *handfast.Client {
	refuse := func(request *http.Request) (*http.Response, error) {
		t.Error("a request is sent:", request.URL)
		return nil, errOwn
	}
	config := handfast.Config{URL: node.URL, Timeout: -1, Transport: roundTripper(refuse)}
	return must(handfast.New(config))
}

// begin returns a transaction that is rolled back at the end of the test.
func (s *server) begin(t *testing.T) *sql.Tx {
	tx := must(s.pool.Begin())
	t.Cleanup(func() { _ = tx.Rollback() })
	return tx
}

func outboxOf(t *testing.T, db any) []handfasttest.OutboxRequest {
	return must(handfasttest.ReadOutbox(t.Context(), db))
}

// wrappedDriver hides the type of a driver, as tracing libraries do.
type wrappedDriver struct{ *server }

func (w wrappedDriver) Driver() driver.Driver { return w }

func (w wrappedDriver) Open(string) (driver.Conn, error) { return w.pool.Driver().Open(w.source) }

func (w wrappedDriver) Connect(context.Context) (driver.Conn, error) { return w.Open("") }

// ownTransaction runs work in a transaction, which commits if work returns nil.
type ownTransaction func(work func(db any) error) error

func ownTransactions(t *testing.T, s *server) map[string]ownTransaction {
	ctx, wrapped := t.Context(), sql.OpenDB(wrappedDriver{s})
	t.Cleanup(func() { _ = wrapped.Close() })
	ofSQL := func(pool *sql.DB) ownTransaction {
		return func(work func(any) error) error {
			tx := must(pool.Begin())
			defer tx.Rollback()
			if err := work(tx); err != nil {
				return err
			}
			return tx.Commit()
		}
	}
	ofGorm := func(config *gorm.Config) ownTransaction {
		return func(work func(any) error) error {
			return s.gorm(config).Transaction(func(db *gorm.DB) error { return work(db) })
		}
	}
	all := map[string]ownTransaction{
		"sql": ofSQL(s.pool), "wrapped": ofSQL(wrapped),
		"gorm": ofGorm(&gorm.Config{}), "prepared": ofGorm(&gorm.Config{PrepareStmt: true}),
		"wrapped gorm": func(work func(any) error) error {
			orm := s.gormOn(wrappedPool{s.pool})
			return orm.Transaction(func(db *gorm.DB) error { return work(db) })
		},
		"connection": func(work func(any) error) error {
			taken := must(s.pool.Conn(ctx))
			defer taken.Close()
			must(taken.ExecContext(ctx, "BEGIN"))
			defer taken.ExecContext(ctx, "ROLLBACK")
			if err := work(taken); err != nil {
				return err
			}
			_, err := taken.ExecContext(ctx, "COMMIT")
			return err
		},
		"block": func(work func(any) error) error {
			block := func(_ context.Context, db *sql.Tx, _ *handfast.Tx) error { return work(db) }
			_, err := s.inSession(ctx, rand.Text(), block)
			return err
		},
	}
	if s == postgres {
		_, pool, _ := newPgx(t)
		all["pgx"] = func(work func(any) error) error {
			return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { return work(tx) })
		}
	}
	return all
}

func TestARowCommitsWithTheTransactionOfEachLibrary(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, gid string) {
		const reason = "a \x00 ' \\ ? $1 {{a}} 😀"
		for name, inTransaction := range ownTransactions(t, s) {
			for rows, end := range []error{errOwn, nil} {
				err := inTransaction(func(db any) error {
					must(0, offline(t).WithCommit(db).Cancel(t.Context(), gid, reason))
					found := *outboxOf(t, db)[0].Cancel
					check(t, found == handfasttest.OutboxCancel{GID: gid, Reason: reason}, found)
					return end
				})
				check(t, errors.Is(err, end) && len(outboxOf(t, s.pool)) == rows, name, err)
			}
			must(s.pool.Exec("DELETE FROM handfast_outbox"))
		}
	})
}

func TestRowsHaveTheFormThatTheNodeReads(t *testing.T) {
	ctx, tx := t.Context(), postgres.begin(t)
	commit := offline(t).WithCommit(tx)
	saga := handfast.NewSaga[cargo](handfast.SagaConfig{Name: "ship", Version: 2, Resource: "shop"})
	saga = saga.WithDelay(time.Second).WithLabels(handfast.Labels{"a": "{{b}}"})
	must(saga.StartWith(ctx, commit, "ship-1", oddCargo))
	run := must(commit.StartSaga(ctx, handfast.SagaRun{Name: "other"}))
	must(0, commit.Signal(ctx, "ship-1", "paid", json.Number("0.12345678901234567890123")))
	must(0, commit.Cancel(ctx, "ship-1", ""))
	call := handfast.Call{Route: "POST /a", Body: "{{a}}"}
	call.Headers = map[string]handfast.Template{"A": handfast.Text("{{{a}} {")}
	must(0, commit.Deliver(ctx, handfast.OutboxDelivery{Resource: "shop", Do: call}))

	expected := []string{
		`{"start":"ship","delay_ms":1000,"gid":"ship-1",` +
			`"input":{"Note":"{{input.x}} \\ {","Number":1234567890123456789},` +
			`"labels":{"a":"{{b}}"},"marked_route":"/handfast/sagas","version":2}`,
		`{"start":"other","gid":"` + run.GID + `"}`,
		`{"signal":"paid","data":0.12345678901234567890123,"gid":"ship-1"}`,
		`{"cancel":"ship-1","reason":"cancelled by the caller"}`,
		`{"deliver":"shop","do":{"body":"{{a}}","call":"POST /a","headers":{"A":"{{{a}} {"}}}`,
	}
	requests := outboxOf(t, tx)
	for at, text := range expected {
		check(t, string(requests[at].JSON) == text, string(requests[at].JSON))
	}
	check(t, run.GID != "" && *requests[1].Start == handfast.SagaRun{Name: "other", GID: run.GID})
	check(t, requests[0].Start.Delay == time.Second && requests[2].Signal.Name == "paid")
}

func TestDeliveriesAreReadBackAsTheyWereWritten(t *testing.T) {
	tx := mysql.begin(t)
	for at, delivery := range []handfast.OutboxDelivery{
		{Resource: "shop", Do: handfast.Call{Route: "POST /a"}, Delay: time.Minute},
		{Resource: "shop", Do: handfast.Call{Route: "POST /a", Body: json.Number("7")}},
		{
			Resource: "mailer", GID: "mail-1", OrderKey: "ann", Labels: &handfast.Labels{"a": "b"},
			Message:   handfast.Message{Type: "Paid", CorrelationID: "c", Data: "{{a}}"},
			Until:     time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC),
			Retry:     handfast.Retry{Attempts: 1, Within: 2e9, First: 3e9, Cap: 4e9, Call: 5e9},
			Responses: handfast.Responses{InProgress: []any{"status == 202"}},
		},
	} {
		must(0, offline(t).WithCommit(tx).Deliver(t.Context(), delivery))
		found := outboxOf(t, tx)[at]
		check(t, reflect.DeepEqual(*found.Deliver, delivery), string(found.JSON))
	}
}

func placeOrder(ctx context.Context, hf *handfast.Client, db *sql.Tx) error {
	if _, err := db.ExecContext(ctx, "INSERT INTO orders VALUES (4)"); err != nil {
		return err
	}
	placed := handfast.Message{Type: "OrderPlaced", Data: map[string]int{"order": 4}}
	return hf.WithCommit(db).Deliver(ctx, handfast.OutboxDelivery{
		Resource: "mailer", Message: placed, OrderKey: "ann",
	})
}

func TestTheGuidesMessageIsWrittenWithItsOrder(t *testing.T) {
	tx := postgres.begin(t)
	must(tx.Exec("CREATE TEMPORARY TABLE orders (id int PRIMARY KEY)"))
	must(0, placeOrder(t.Context(), offline(t), tx))
	requests := outboxOf(t, tx)
	found := requests[len(requests)-1].Deliver
	check(t, found.Message.Type == "OrderPlaced" && found.OrderKey == "ann", found)
}

type positive int

func (p positive) Validate() error {
	if p <= 0 {
		return errors.New("it is not positive")
	}
	return nil
}

func TestARefusedRequestLeavesTheTransactionUsable(t *testing.T) {
	type run = handfast.SagaRun
	type delivery = handfast.OutboxDelivery
	ctx, tx := t.Context(), postgres.begin(t)
	commit := offline(t).WithCommit(tx)
	start := func(run run) error {
		_, err := commit.StartSaga(ctx, run)
		return err
	}
	deliver := func(call handfast.Call) error {
		return commit.Deliver(ctx, delivery{Resource: "a", Do: call})
	}
	saga := handfast.NewSaga[positive](handfast.SagaConfig{Name: "a", Version: 1})
	_, badInput := saga.StartWith(ctx, commit, "a", 0)
	many, long := handfast.Labels{}, handfast.Labels{"a": strings.Repeat("é", 129)}
	for number := range 9 {
		many[fmt.Sprint(number)] = "a"
	}
	template, message := handfast.Template("{{a}}"), handfast.Message{Type: "A"}
	for cause, err := range map[string]error{
		"not positive":    badInput,
		"saga's name":     start(run{Name: "a/b"}),
		`gid "a b"`:       start(run{Name: "a", GID: "a b"}),
		"Ack":             start(run{Name: "a", Ack: "applied"}),
		"negative":        start(run{Name: "a", Delay: -1}),
		"8 labels":        start(run{Name: "a", Labels: &many}),
		"256 bytes":       start(run{Name: "a", Labels: &long}),
		"at most 1048576": start(run{Name: "a", Input: strings.Repeat("é", 1<<19)}),
		"input: the node": start(run{Name: "a", Input: template}),
		"call: the node":  deliver(handfast.Call{Route: "POST /{{a}}"}),
		"body: the node":  deliver(handfast.Call{Route: "POST /", Body: template}),
		"either Do":       deliver(handfast.Call{}),
		"needs a Route":   deliver(handfast.Call{Body: 1}),
		"no SQL":          deliver(handfast.Call{SQL: []handfast.Statement{{}}}),
		`resource ""`:     commit.Deliver(ctx, delivery{Message: message}),
		"OrderKey":        commit.Deliver(ctx, delivery{Message: message, OrderKey: "\n"}),
		`signal ""`:       commit.Signal(ctx, "a", "", nil),
		"UTF-8":           commit.Signal(ctx, "a", "a", json.RawMessage("\"\xff\"")),
		"no template":     commit.Signal(ctx, "a", "a", template),
		`gid ""`:          commit.Cancel(ctx, "", ""),
	} {
		check(t, strings.Contains(fmt.Sprint(err), cause), cause, err)
	}
	check(t, len(outboxOf(t, tx)) == 0)
}

func TestAHandleWithoutATransactionIsRefused(t *testing.T) {
	ctx := t.Context()
	_, pool, _ := newPgx(t)
	idle := must(pool.Acquire(ctx))
	defer idle.Release()
	for cause, handles := range map[string][]any{
		"is in no transaction": {
			mysql.pool, pool, idle, idle.Conn(),
			mysql.gorm(&gorm.Config{}), mysql.gorm(&gorm.Config{PrepareStmt: true}),
		},
		"DryRun":         {mysql.gorm(&gorm.Config{DryRun: true})},
		"is nil":         {nil, (*sql.Tx)(nil)},
		"give a *sql.Tx": {postgres.Database},
	} {
		for _, db := range handles {
			err := hf.WithCommit(db).Cancel(ctx, "a", "")
			check(t, strings.Contains(fmt.Sprint(err), cause), cause, err)
		}
	}
}

func TestPgxSendsOneUnnamedStatement(t *testing.T) {
	ctx := t.Context()
	_, pool, traced := newPgx(t)
	taken := must(pool.Acquire(ctx))
	defer taken.Release()
	must(taken.Exec(ctx, "BEGIN"))
	must(0, hf.WithCommit(taken).Cancel(ctx, "a", ""))
	check(t, len(traced.statements) == 2, traced.statements)
	var named int
	const count = "SELECT count(*) FROM pg_prepared_statements"
	must(0, taken.QueryRow(ctx, count, pgx.QueryExecModeExec).Scan(&named))
	check(t, named == 0, named)
}

func TestAMissingOutboxTableNamesItsCure(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, gid string) {
		must(s.pool.Exec("DROP TABLE handfast_outbox"))
		defer func() { must(0, s.InstallOutbox(t.Context())) }()
		tx := must(s.pool.Begin())
		defer tx.Rollback()
		err := hf.WithCommit(tx).Cancel(t.Context(), gid, "")
		check(t, strings.Contains(fmt.Sprint(err), "handfast outbox schema"), err)
		check(t, errors.Unwrap(err) != nil, err)
	})
}

func TestAHandleWaitsForItsRunToAppear(t *testing.T) {
	var afterResponse func()
	forward := func(request *http.Request) (*http.Response, error) {
		defer afterResponse()
		return http.DefaultTransport.RoundTrip(request)
	}
	client := must(handfast.New(handfast.Config{URL: node.URL, Transport: roundTripper(forward)}))
	saga, _ := oneStep(rand.Text(), "", returning("done"))
	node.Worker(t, quietWorker, saga)
	run := must(saga.StartWith(t.Context(), client.WithCommit(postgres.begin(t)), "", order{}))

	impatient, cancel := context.WithCancel(t.Context())
	afterResponse = cancel
	_, err := run.Wait(impatient)
	check(t, is[*handfast.UnknownError](err), err)

	// The direct start stands for the node's reading of the row.
	afterResponse = func() { must(saga.Start(t.Context(), hf, run.GID, order{})) }
	check(t, must(run.Wait(t.Context())).GID == run.GID)
}

func TestATestNodeSettlesARunThatIsStillInTheTable(t *testing.T) {
	shop := createDatabase("shop", "HANDFAST_TEST_POSTGRES")
	t.Cleanup(shop.drop)
	own := handfasttest.Start(t, handfasttest.Config{
		Resources: map[string]string{"shop": shop.url},
		Settings:  map[string]string{"resources.shop.outbox": "true"},
	})
	booking := declareBooking(1, newFakeProvider())
	own.Worker(t, handfast.WorkerConfig{}, booking)
	db := shop.begin(t)
	must(booking.StartWith(t.Context(), own.Client.WithCommit(db), "own", seatRequest{}))
	must(0, db.Commit())
	if state, err := own.Settle(t.Context(), "own"); state != "running" {
		t.Fatal(state, err)
	}
}
