// Saves each order and starts its saga in one commit. It needs the SDK and PostgreSQL.
package main

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"handfast"
)

const (
	saveOrder  = "INSERT INTO orders VALUES ($1, 'pending') ON CONFLICT DO NOTHING RETURNING gid"
	setStatus  = "UPDATE orders SET status = $2 WHERE gid = $1"
	take       = "UPDATE stock SET free = free - 1 WHERE item = $1 AND free > 0 RETURNING free"
	putBack    = "UPDATE stock SET free = free + 1 WHERE item = $1"
	find       = "SELECT EXISTS (SELECT 1 FROM stock WHERE item = $1)"
	saveReturn = "INSERT INTO returns VALUES ($1) ON CONFLICT DO NOTHING RETURNING gid"
)

type Order struct {
	Card    string `json:"card"`
	Amount  int64  `json:"amount"`
	Item    string `json:"item"`
	Address string `json:"address"`
}

// badInput is an error that the client must correct.
type badInput string

func (cause badInput) Error() string { return string(cause) }

var errNoSuchItem = errors.New("no such item")

type Call = handfast.SagaCall[Order]

var (
	server   = cmp.Or(os.Getenv("HANDFAST_SERVER"), "http://127.0.0.1:7400")
	hf       = must(handfast.New(handfast.Config{URL: server}))
	pool     = must(sql.Open("pgx", os.Getenv("DATABASE")))
	database = handfast.SQL(pool)
	checkout = newCheckout()
)

func newCheckout() *handfast.Saga[Order] {
	saga := handfast.NewSaga[Order](handfast.SagaConfig{
		Name: "checkout", Version: 1, Deadline: 24 * time.Hour,
	})
	handfast.TransactionStep(saga, database, handfast.Branch{Name: "reserve"}, reserve, release)
	handfast.WorkerStep(saga, handfast.Branch{Name: "charge"}, charge, refund)
	handfast.Delivery(saga, database, handfast.Branch{Name: "confirm"}, confirm)
	handfast.Delivery(saga, database, handfast.Branch{Name: "reject", When: "aborted"}, reject)
	return saga
}

func reserve(ctx context.Context, db *sql.Tx, call *Call) (left int, err error) {
	err = db.QueryRowContext(ctx, take, call.Input.Item).Scan(&left)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, handfast.Refuse("sold out")
	}
	return left, err
}

func release(ctx context.Context, db *sql.Tx, call *Call, _ int) error {
	_, err := db.ExecContext(ctx, putBack, call.Input.Item)
	return err
}

// These two print what a real shop would ask its payment provider for.
func charge(_ context.Context, call *Call) (any, error) {
	if call.Input.Card == "declined" {
		return nil, handfast.Refuse("the card is declined")
	}
	fmt.Println("charge", call.Input.Amount, "with the key", call.Key)
	return nil, nil
}

func refund(_ context.Context, call *Call, _ *any) error {
	fmt.Println("refund any charge with the key", call.Key)
	return nil
}

func confirm(ctx context.Context, db *sql.Tx, call *Call) error {
	_, err := db.ExecContext(ctx, setStatus, call.GID, "confirmed")
	return err
}

func reject(ctx context.Context, db *sql.Tx, call *Call) error {
	_, err := db.ExecContext(ctx, setStatus, call.GID, "rejected")
	return err
}

func place(ctx context.Context, gid string, order Order) (string, error) {
	if order.Card == "" || order.Amount <= 0 || order.Item == "" || order.Address == "" {
		return "", badInput("an order needs a card, an amount above 0, an item and an address")
	}
	db, err := pool.BeginTx(ctx, nil)
	if err != nil {
		return "", err
	}
	defer db.Rollback()
	if err := db.QueryRowContext(ctx, saveOrder, gid).Scan(&gid); errors.Is(err, sql.ErrNoRows) {
		return "accepted before", nil
	} else if err != nil {
		return "", err
	}
	if _, err := checkout.StartWith(ctx, hf.WithCommit(db), gid, order); err != nil {
		return "", err
	}
	return "accepted", db.Commit()
}

func takeBack(ctx context.Context, gid string, order Order) (string, error) {
	gid = "return-" + gid // Under the order's own gid, the return would be refused.
	if order.Item == "" {
		return "", badInput("a return needs an item")
	}
	db, err := pool.BeginTx(ctx, nil)
	if err != nil {
		return "", err
	}
	defer db.Rollback()
	var known bool
	if err := db.QueryRowContext(ctx, find, order.Item).Scan(&known); err != nil {
		return "", err
	} else if !known {
		return "", errNoSuchItem
	}
	if err := db.QueryRowContext(ctx, saveReturn, gid).Scan(&gid); errors.Is(err, sql.ErrNoRows) {
		return "returned before", nil
	} else if err != nil {
		return "", err
	}
	if _, err := db.ExecContext(ctx, putBack, order.Item); err != nil {
		return "", err
	}
	message := handfast.Message{Type: "ItemReturned", Data: map[string]any{"item": order.Item}}
	delivery := handfast.OutboxDelivery{Resource: "mailer", GID: gid, Message: message}
	if err := hf.WithCommit(db).Deliver(ctx, delivery); err != nil {
		return "", err
	}
	return "returned", db.Commit()
}

func serve(work func(context.Context, string, Order) (string, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var order Order
		if err := json.NewDecoder(r.Body).Decode(&order); err != nil {
			http.Error(w, "bad JSON: "+err.Error(), http.StatusBadRequest)
			return
		}
		text, err := work(r.Context(), r.PathValue("gid"), order)
		var cause badInput
		if errors.As(err, &cause) {
			http.Error(w, cause.Error(), http.StatusBadRequest)
		} else if errors.Is(err, errNoSuchItem) {
			http.Error(w, err.Error(), http.StatusNotFound)
		} else if err != nil { // The client can safely repeat its request.
			http.Error(w, err.Error(), http.StatusInternalServerError)
		} else {
			fmt.Fprintln(w, text)
		}
	}
}

func main() {
	if err := hf.Worker(handfast.WorkerConfig{}, checkout).Start(context.Background()); err != nil {
		log.Fatal(err)
	}
	http.Handle("PUT /orders/{gid}", serve(place))
	http.Handle("PUT /returns/{gid}", serve(takeBack))
	log.Fatal(http.ListenAndServe("127.0.0.1:8080", nil))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
