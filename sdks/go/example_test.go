package handfast_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"

	"handfast"
	"handfast/handfasttest"
)

// startNode starts a node whose resource `hotel` responds with the body of each request.
func startNode() (*handfast.Client, func()) {
	hotel := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.URL.Path == "/sold-out" {
			w.WriteHeader(http.StatusUnprocessableEntity)
		}
		_, _ = w.Write(body)
	}))
	resources := map[string]string{"hotel": "service+" + hotel.URL}
	node, err := handfasttest.New(handfasttest.Config{Resources: resources})
	if err != nil {
		log.Fatal(err)
	}
	return node.Client, func() {
		node.Close()
		hotel.Close()
	}
}

func ExampleClient_Run() {
	hf, stop := startNode()
	defer stop()

	body := map[string]any{"room": handfast.Template("{{input.room}}"), "note": "{{stays text}}"}
	result, err := hf.Run(context.Background(), handfast.Request{
		GID:   "trip-1",
		Input: map[string]any{"room": 9007199254740993},
		Branches: []handfast.Branch{{
			Name: "book", Resource: "hotel", Kind: handfast.Step,
			Do:   handfast.Call{Route: "PUT /bookings/trip-1", Body: body},
			Undo: handfast.Call{Route: "DELETE /bookings/trip-1"},
		}},
	})
	if err != nil {
		log.Fatal(err)
	}
	var booking map[string]any
	fmt.Println(result.Output("book", &booking), booking)
	// Output: <nil> map[note:{{stays text}} room:9007199254740993]
}

func ExampleClient_Transaction() {
	hf, stop := startNode()
	defer stop()

	block := func(ctx context.Context, tx *handfast.Tx) error {
		call := handfast.Call{Route: "POST /sold-out", Body: "no room"}
		return tx.Step(ctx, handfast.Branch{Name: "book", Resource: "hotel", Do: call}, nil)
	}
	_, err := hf.Transaction(context.Background(), handfast.Request{GID: "trip-2"}, block)
	if aborted, ok := errors.AsType[*handfast.AbortedError](err); ok {
		fmt.Println(aborted.Code, aborted.Branch, string(aborted.Body))
	}
	// Output: service_refused book "no room"
}

func ExampleClient_WithLock() {
	hf, stop := startNode()
	defer stop()

	ctx, lock := context.Background(), handfast.Lock{Name: "nightly"}
	err := hf.WithLock(ctx, lock, func(ctx context.Context, _ handfast.Fence) error {
		second := hf.TryLock(ctx, lock, func(context.Context, handfast.Fence) error { return nil })
		fmt.Println(errors.Is(second, handfast.ErrLockHeld))
		return nil
	})
	fmt.Println(err)
	// Output:
	// true
	// <nil>
}

func ExampleText() {
	name := "Ann {{pay}}"
	fmt.Println("Dear " + handfast.Text(name) + ", you have paid {{pay.amount}}")
	// Output: Dear Ann {{'{{'}}pay}}, you have paid {{pay.amount}}
}
