// Measures sagas of two empty functions, with the callers and the worker in one process.
//
// It prints one line of JSON: the sagas that have committed, the seconds, and the functions' calls.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"handfast"
	"handfast/internal/backport"
)

type input struct {
	Caller int `json:"caller"`
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: workers URL CALLERS SECONDS")
	}
	ctx, hf := context.Background(), must(handfast.New(handfast.Config{URL: os.Args[1]}))
	callers, seconds := must(strconv.Atoi(os.Args[2])), must(strconv.ParseFloat(os.Args[3], 64))

	var sagas, calls atomic.Int64
	saga := handfast.NewSaga[input](handfast.SagaConfig{Name: "bench-go", Version: 1})
	do := func(context.Context, *handfast.SagaCall[input]) (int, error) {
		calls.Add(1)
		return 1, nil
	}
	undo := func(context.Context, *handfast.SagaCall[input], *int) error { return nil }
	handfast.WorkerStep(saga, handfast.Branch{Name: "first"}, do, undo)
	handfast.WorkerStep(saga, handfast.Branch{Name: "second"}, do, undo)
	worker := hf.Worker(handfast.WorkerConfig{}, saga)
	must(0, worker.Start(ctx))

	began := time.Now()
	var running backport.WaitGroup
	for caller := range callers {
		running.Go(func() {
			for time.Since(began).Seconds() < seconds {
				must(saga.Run(ctx, hf, "", input{caller}))
				sagas.Add(1)
			}
		})
	}
	running.Wait()
	took := time.Since(began).Seconds()
	must(0, worker.Stop(ctx))
	fmt.Printf(`{"sagas": %d, "seconds": %.3f, "calls": %d}`+"\n", sagas.Load(), took, calls.Load())
}
