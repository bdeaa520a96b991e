package tests

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"gorm.io/gorm"

	"handfast"
	"handfast/handfastgorm"
	"handfast/handfasttest"
	"handfast/tests/queries/pgsql"
)

func TestTheManualShowsOnlyCodeThatRunsHere(t *testing.T) {
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	code := words(string(must(os.ReadFile("manual_test.go"))))
	code += words(string(must(os.ReadFile("manualevents_test.go"))))
	code += words(string(must(os.ReadFile("gin_test.go"))))
	for _, page := range []string{"../../../docs/reference/go.md", "../README.md"} {
		text := string(must(os.ReadFile(page)))
		blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(text, -1)
		check(t, len(blocks) > 0, page)
		for _, block := range blocks {
			check(t, strings.Contains(code, words(block[1])), page, block[1])
		}
	}
}

func Example_transaction() {
	ctx, pool, url := context.Background(), postgres.pool, node.URL
	must(pool.Exec("INSERT INTO account VALUES ('alice', 100)"))

	hf, err := handfast.New(handfast.Config{URL: url, Token: os.Getenv("TOKEN")})
	if err != nil {
		log.Fatal(err)
	}
	ledger := handfast.SQL(pool) // a *sql.DB

	pay := func(ctx context.Context, tx *handfast.Tx) error {
		db, err := ledger.Join(ctx, tx, "ledger") // a *sql.Tx, here for sqlc's code
		if err != nil {
			return err
		}
		balance, err := pgsql.New(db).Debit(ctx, pgsql.DebitParams{ID: "alice", Amount: 30})
		if err != nil {
			return err
		}
		if balance < 0 {
			return errors.New("no credit")
		}
		paid := handfast.Message{Type: "OrderPaid", Data: map[string]any{"order": 42}}
		return tx.Deliver(ctx, handfast.Branch{Name: "tell", Resource: "mailer", Message: paid})
	}
	result, err := hf.Transaction(ctx, handfast.Request{GID: "order-42"}, pay)

	fmt.Println(result.Repeated, err)

	result, err = hf.Retry(ctx, handfast.Request{GID: "order-42"}, 5, pay)
	var aborted *handfast.AbortedError
	if errors.As(err, &aborted) {
		fmt.Println("not paid:", aborted.Code)
	} else if errors.As(err, new(*handfast.UnknownError)) {
		fmt.Println("not known yet: send the order again")
	} else if err != nil {
		fmt.Println("not started:", err)
	} else if result.Repeated {
		fmt.Println("paid before")
	}

	fmt.Println(postgres.balances("alice"))
	// Output:
	// false <nil>
	// paid before
	// [70]
}

func Example_handler() {
	ctx, ledger, guest := context.Background(), postgres.Database, "Ann {{"
	must(postgres.pool.Exec("INSERT INTO account VALUES ('bob', 100)"))

	service, err := handfast.NewService(handfast.ServiceConfig{Secrets: []string{secret}})
	if err != nil {
		log.Fatal(err)
	}
	mux.Handle("POST /charges/{card}", ledger.Handler(service,
		func(ctx context.Context, db *sql.Tx, call *handfast.ServiceCall) (any, error) {
			charge := pgsql.DebitParams{ID: call.Request.PathValue("card")}
			if err := call.Decode(&charge.Amount); err != nil {
				return nil, err
			}
			balance, err := pgsql.New(db).Debit(ctx, charge)
			if err == nil && balance < 0 {
				return nil, handfast.Refuse("no credit")
			}
			return map[string]any{"left": balance}, err
		}))

	result, err := hf.Run(ctx, handfast.Request{
		GID:   "trip-1",
		Input: map[string]any{"card": "bob"},
		Branches: []handfast.Branch{{
			Name: "pay", Resource: "shop", Kind: handfast.Step,
			Do:   handfast.Call{Route: "POST /charges/{{input.card}}", Body: 30},
			Undo: handfast.Call{Route: "POST /charges/{{input.card}}", Body: -30},
		}, {
			Name: "tell", Resource: "mailer", Kind: handfast.Deliver,
			Message: handfast.Message{Type: "Booked", Data: map[string]any{
				"guest": guest, // a string, which stays text
				"line":  handfast.Text(guest) + " has {{pay.left}} left",
			}},
		}},
	})

	var paid struct{ Left int }
	fmt.Println(err, result.Output("pay", &paid), paid.Left)
	// Output: <nil> <nil> 70
}

func Example_joining() {
	ctx, stock, stockURL := context.Background(), mysql.Database, shopURL

	handle := func(w http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		db, err := stock.Join(ctx, handfast.TxFrom(ctx), "stock")
		if err == nil {
			_, err = db.ExecContext(ctx, "INSERT INTO account VALUES ('carol', 5)")
		}
		if err != nil {
			http.Error(w, "not opened", http.StatusInternalServerError)
		}
	}
	mux.Handle("POST /open", hf.Joining(http.HandlerFunc(handle)))

	transport, err := handfast.JoinTransport(nil, stockURL)
	if err != nil {
		log.Fatal(err)
	}
	client := &http.Client{Transport: transport}
	open := func(ctx context.Context, _ *handfast.Tx) error {
		request, _ := http.NewRequestWithContext(ctx, "POST", stockURL+"/open", nil)
		response, err := client.Do(request)
		if err != nil {
			return err
		}
		if response.Body.Close(); response.StatusCode != http.StatusOK {
			return errors.New(response.Status)
		}
		return nil
	}
	_, err = hf.Transaction(ctx, handfast.Request{GID: "open-carol"}, open)

	fmt.Println(err, mysql.balances("carol"))
	// Output: <nil> [5]
}

func Example_withCommit() {
	type Customer struct{ ID string }
	ctx, pool := context.Background(), postgres.pool
	welcome := handfast.NewSaga[Customer](handfast.SagaConfig{Name: "welcome", Version: 1})

	tx, err := pool.BeginTx(ctx, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer tx.Rollback()
	if _, err := tx.ExecContext(ctx, "INSERT INTO account VALUES ('fay', 0)"); err != nil {
		log.Fatal(err)
	}
	run, err := welcome.StartWith(ctx, hf.WithCommit(tx), "welcome-fay", Customer{ID: "fay"})
	if err != nil {
		log.Fatal(err)
	}
	if err := tx.Commit(); err != nil {
		log.Fatal(err)
	}

	fmt.Println(run.GID, string(must(handfasttest.ReadOutbox(ctx, pool))[0].JSON))
	must(pool.Exec("DELETE FROM handfast_outbox"))
	// Output: welcome-fay {"start":"welcome","gid":"welcome-fay","input":{"ID":"fay"},"version":1}
}

func Example_outbox() {
	ctx, orm := context.Background(), mysql.gorm(&gorm.Config{})

	accounts, err := handfastgorm.New(orm) // a *gorm.DB
	if err != nil {
		log.Fatal(err)
	}
	mux.Handle("POST /ask", accounts.AskHandler(service))

	ask := handfast.Ask{Resource: "shop", Call: handfast.Call{Route: "POST /ask"}}
	_, err = accounts.Outbox(ctx, hf, handfast.Request{GID: "open-dave", Ask: ask},
		func(ctx context.Context, db *gorm.DB, tx *handfast.Tx) error {
			if err := db.Create(&Account{ID: "dave"}).Error; err != nil {
				return err
			}
			opened := handfast.Message{Type: "AccountOpened", Subject: "dave"}
			tell := handfast.Branch{Name: "tell", Resource: "mailer", Message: opened}
			return tx.Deliver(ctx, tell)
		})

	fmt.Println(err, must(node.Settle(ctx, "open-dave")), mysql.balances("dave"))
	// Output: <nil> committed [100]
}

func Example_lock() {
	ctx, ledger := context.Background(), postgres.Database

	nightly := handfast.Lock{Name: "nightly", TTL: 10 * time.Second}
	err := hf.WithLock(ctx, nightly, func(ctx context.Context, fence handfast.Fence) error {
		return ledger.Fenced(ctx, fence, func(ctx context.Context, db *sql.Tx) error {
			_, err := db.ExecContext(ctx, "DELETE FROM account WHERE balance = 0")
			return err
		})
	})

	fmt.Println(err)
	// Output: <nil>
}

// billing stands for a provider's library.
type billing struct{}

func (billing) Send(_ context.Context, amount int64, _ string) (string, error) {
	fmt.Println("invoice of", amount)
	return "i1", nil
}

func (billing) Void(context.Context, string) error {
	fmt.Println("void")
	return nil
}

func (billing) Charge(_ context.Context, card string, cents int64, _ string) (string, error) {
	return fmt.Sprint(card, "-", cents), nil
}

func (billing) Refund(context.Context, string) error { return nil }

func Example_worker() {
	ctx, url, provider := context.Background(), node.URL, billing{}

	type Order struct {
		Card  string `json:"card"`
		Cents int64  `json:"cents"`
	}
	type Call = handfast.SagaCall[Order]
	order := handfast.NewSaga[Order](handfast.SagaConfig{
		Name: "checkout", Version: 1,
	})

	charge := handfast.WorkerStep(order, handfast.Branch{Name: "charge", Timeout: 10 * time.Minute},
		func(ctx context.Context, call *Call) (string, error) {
			return provider.Charge(ctx, call.Input.Card, call.Input.Cents, call.Key)
		},
		func(ctx context.Context, call *Call, _ *string) error { // the undo
			return provider.Refund(ctx, call.Key)
		})

	hf, err := handfast.New(handfast.Config{URL: url})
	if err != nil {
		log.Fatal(err)
	}
	worker := hf.Worker(handfast.WorkerConfig{}, order)
	if err := worker.Start(ctx); err != nil { // or worker.Run(ctx), until SIGTERM
		log.Fatal(err)
	}

	result, err := order.Run(ctx, hf, "order-1", Order{Card: "visa", Cents: 1990})
	// Stop first runs the undos of an aborted run, and log.Fatal would skip a defer.
	if err := errors.Join(err, worker.Stop(ctx)); err != nil {
		log.Fatal(err) // an abort shows the function's last error
	}
	fmt.Println(charge.From(result))
	// Output: visa-1990 <nil>
}

func Example_saga() {
	ctx, ledger, provider := context.Background(), postgres.Database, billing{}
	must(postgres.pool.Exec("INSERT INTO account VALUES ('erin', 100)"))

	type Order struct {
		Account string `json:"account"`
		Points  int64  `json:"points"`
	}
	type Call = handfast.SagaCall[Order]
	order := handfast.NewSaga[Order](handfast.SagaConfig{
		Name: "order", Version: 1, Resource: "shop", Deadline: 96 * time.Hour,
	})
	debit := func(ctx context.Context, db *sql.Tx, id string, amount int64) (int64, error) {
		return pgsql.New(db).Debit(ctx, pgsql.DebitParams{ID: id, Amount: amount})
	}

	discount := handfast.TransactionStep(order, ledger, handfast.Branch{Name: "discount"},
		func(ctx context.Context, db *sql.Tx, call *Call) (int64, error) {
			left, err := debit(ctx, db, call.Input.Account, call.Input.Points)
			if err == nil && left < 0 {
				return 0, handfast.Refuse("too few points")
			}
			return call.Input.Points, err
		},
		func(ctx context.Context, db *sql.Tx, call *Call, points int64) error {
			_, err := debit(ctx, db, call.Input.Account, -points)
			return err
		})
	handfast.ExternalStep(order, ledger, handfast.Branch{Name: "invoice"},
		func(ctx context.Context, call *Call) (string, error) {
			points, _ := discount.Get(call)
			return provider.Send(ctx, 100-points, call.Key)
		},
		func(ctx context.Context, call *Call, _ *string) error {
			return provider.Void(ctx, call.Key)
		},
		discount) // the outputs that it needs
	handfast.AddBranch[any](order, handfast.Branch{
		Name: "payment", Kind: handfast.Wait, Signal: "paid", Within: 72 * time.Hour,
	})

	sagas, err := service.Sagas(order)
	if err != nil {
		log.Fatal(err)
	}
	mux.Handle(handfast.SagaPrefix+"/", sagas)
	if _, err := sagas.Register(ctx, hf); err != nil {
		log.Fatal(err)
	}
	gid, err := order.Start(ctx, hf, "order-7", Order{Account: "erin", Points: 30})

	fmt.Println(must(node.Settle(ctx, gid)), err, postgres.balances("erin"))
	must(0, node.Advance(ctx, 72*time.Hour))
	_, _ = hf.Wait(ctx, gid)
	fmt.Println(must(node.Settle(ctx, gid)), postgres.balances("erin"))
	// Output:
	// invoice of 70
	// running <nil> [70]
	// void
	// aborted [100]
}

func TestTimeout(t *testing.T) {
	node := handfasttest.Start(t, handfasttest.Config{
		Resources: map[string]string{"shop": "service+" + shopURL},
	})
	wait := handfast.Branch{Name: "payment", Kind: handfast.Wait, Signal: "paid", Within: time.Hour}
	gid, err := node.Client.Start(t.Context(), handfast.Request{Branches: []handfast.Branch{wait}})
	if err = errors.Join(err, node.Advance(t.Context(), time.Hour)); err != nil {
		t.Fatal(err)
	}
	if _, err := node.Client.Wait(t.Context(), gid); !errors.As(err, new(*handfast.AbortedError)) {
		t.Fatal(err)
	}
}
