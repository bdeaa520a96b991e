package tests

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"

	"handfast"
)

func withdraw(ctx context.Context, hf *handfast.Client, account string, amount int) error {
	balance, version := 0, int64(0)
	for event, err := range hf.ReadStream(ctx, account, 0) {
		if err != nil {
			return err
		}
		var change int
		if err := event.Decode(&change); err != nil {
			return err
		}
		balance, version = balance+change, event.Version
	}
	if balance < amount {
		return errors.New("no credit")
	}
	_, err := hf.Append(ctx, handfast.Append{
		Expect: handfast.ExpectVersion(version),
		Events: []handfast.NewEvent{{Stream: account, Type: "Withdrawn", Data: -amount}},
	})
	return err
}

func Example_events() {
	ctx, ledger := context.Background(), postgres.Database
	must(hf.Append(ctx, appendTo("account-7", 100)))
	fmt.Println(withdraw(ctx, hf, "account-7", 70), withdraw(ctx, hf, "account-7", 70))
	must(postgres.pool.Exec("CREATE TABLE withdrawals (account text)"))

	model, err := ledger.ReadModel(hf, handfast.ReadModelConfig{
		Name:   "withdrawals",
		Filter: handfast.EventFilter{Types: []string{"Withdrawn"}},
	}, func(ctx context.Context, db *sql.Tx, event handfast.Event) error {
		_, err := db.ExecContext(ctx, "INSERT INTO withdrawals VALUES ($1)", event.Stream)
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
	_, err = model.CatchUp(ctx) // or model.Run(ctx), until the context ends

	var account string
	fmt.Println(err, postgres.pool.QueryRow("TABLE withdrawals").Scan(&account), account)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		defer stop()
		for range hf.FollowEvents(ctx, handfast.EventFilter{Types: []string{"FeeCharged"}}, 0) {
			break
		}
	}()

	fees := ledger.Participant(hf, "fees")
	settings := handfast.GroupSettings{Types: []string{"Withdrawn"}}
	if err := fees.CreateGroup(ctx, settings); err != nil {
		log.Fatal(err)
	}
	err = fees.Run(ctx, handfast.ConsumerConfig{},
		func(ctx context.Context, db *sql.Tx, event handfast.Event) ([]handfast.Emit, error) {
			const charge = "UPDATE account SET balance = balance - 1 WHERE id = $1"
			_, err := db.ExecContext(ctx, charge, event.Stream)
			return []handfast.Emit{{Stream: "fees", Type: "FeeCharged", Data: event.Stream}}, err
		})

	fmt.Println(err, string(streamOf(context.Background(), "fees")[0].Data))
	// Output:
	// <nil> no credit
	// <nil> <nil> account-7
	// <nil> "account-7"
}

func Example_idempotency() {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /pay", func(http.ResponseWriter, *http.Request) { fmt.Println("paid") })

	rule := handfast.KeyRule{Route: "POST /pay", KeyRequired: true}
	callers := handfast.KeyRule{Caller: []string{"x-api-key"}}
	handler, err := hf.Idempotency(mux, "shop", rule, callers)
	if err != nil {
		log.Fatal(err)
	}

	for range 2 {
		fmt.Println(postKeyed(context.Background(), handler, "{}").Code)
	}
	// Output:
	// paid
	// 200
	// 200
}
