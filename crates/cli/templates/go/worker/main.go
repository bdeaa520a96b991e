// The order as a saga of functions, and the worker that runs them. It needs the SDK and a node.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"handfast"
)

type Order struct {
	Card    string `json:"card"`
	Amount  int64  `json:"amount"`
	Item    string `json:"item"`
	Address string `json:"address"`
}

type Call = handfast.SagaCall[Order]

func main() {
	purchase := handfast.NewSaga[Order](handfast.SagaConfig{
		Name: "purchase", Version: 1, Deadline: 24 * time.Hour,
	})
	handfast.WorkerStep(purchase, handfast.Branch{Name: "charge"}, charge, refund)
	handfast.WorkerStep(purchase, handfast.Branch{Name: "reserve"}, reserve, release)
	handfast.WorkerStep(purchase, handfast.Branch{Name: "book"}, book, cancel)

	server := cmp.Or(os.Getenv("HANDFAST_SERVER"), "http://127.0.0.1:7400")
	hf, err := handfast.New(handfast.Config{URL: server})
	if err != nil {
		log.Fatal(err)
	}
	if err := hf.Worker(handfast.WorkerConfig{}, purchase).Run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func charge(_ context.Context, call *Call) (any, error) {
	if call.Input.Card == "declined" {
		return nil, handfast.Refuse("the card is declined")
	}
	return nil, perform(call, "charged")
}

func refund(_ context.Context, call *Call, _ *any) error { return revert(call, "refunded") }

func reserve(_ context.Context, call *Call) (any, error) {
	if call.Input.Item == "piano" {
		return nil, errors.New("the warehouse does not respond")
	}
	return nil, perform(call, "reserved")
}

func release(_ context.Context, call *Call, _ *any) error { return revert(call, "released") }

func book(_ context.Context, call *Call) (any, error) {
	switch call.Input.Address {
	case "Atlantis":
		return nil, handfast.Refuse("no courier goes there")
	case "Slowtown":
		time.Sleep(3 * time.Second)
	}
	return nil, perform(call, "booked")
}

func cancel(_ context.Context, call *Call, _ *any) error { return revert(call, "cancelled") }

// These stand in for providers that take an idempotency key. Real ones keep the keys on disk.
var inEffect = map[string]bool{}
var lock sync.Mutex

func perform(call *Call, result string) error {
	lock.Lock()
	defer lock.Unlock()
	if _, isKnown := inEffect[call.Key]; !isKnown { // A repeated or late action changes nothing.
		inEffect[call.Key] = true
		fmt.Println(call.GID, result)
	}
	return nil
}

func revert(call *Call, result string) error {
	lock.Lock()
	defer lock.Unlock()
	if inEffect[call.Key] {
		fmt.Println(call.GID, result)
	}
	inEffect[call.Key] = false
	return nil
}
