// The saga in Go: `saga URL worker|callers`. run.py describes its input and output.
//
// With a service's address before the URL, it is the saga in saga.yaml, without the SDK, and the
// worker is that service.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"handfast"
)

type input struct {
	Caller int `json:"caller"`
}

var calls atomic.Int64

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func withSDK(url string, isWorker bool) (runSaga func(input)) {
	ctx, hf := context.Background(), must(handfast.New(handfast.Config{URL: url}))
	saga := handfast.NewSaga[input](handfast.SagaConfig{Name: "bench-go", Version: 1})
	do := func(context.Context, *handfast.SagaCall[input]) (int, error) {
		calls.Add(1)
		return 1, nil
	}
	undo := func(context.Context, *handfast.SagaCall[input], *int) error { return nil }
	handfast.WorkerStep(saga, handfast.Branch{Name: "first"}, do, undo)
	handfast.WorkerStep(saga, handfast.Branch{Name: "second"}, do, undo)
	if isWorker {
		must(0, hf.Worker(handfast.WorkerConfig{}, saga).Start(ctx))
	}
	return func(in input) { must(saga.Run(ctx, hf, "", in)) }
}

func withYAML(serviceAddress, url string, isWorker bool) (runSaga func(input)) {
	if isWorker {
		listener := must(net.Listen("tcp", serviceAddress))
		service := http.NewServeMux()
		service.HandleFunc("POST /", func(http.ResponseWriter, *http.Request) { calls.Add(1) })
		go func() { log.Fatal(http.Serve(listener, service)) }()
	}
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1024}}
	return func(in input) {
		request := strings.NewReader(fmt.Sprintf(`{"input":{"caller":%d}}`, in.Caller))
		response := must(client.Post(url+"/v1/sagas/bench-yaml:run", "application/json", request))
		defer response.Body.Close()
		body := must(io.ReadAll(response.Body))
		var transaction struct{ Outcome string }
		if json.Unmarshal(body, &transaction) != nil || transaction.Outcome != "committed" {
			log.Fatalf("a saga has not committed: %s: %s", response.Status, body)
		}
	}
}

func runRound(runSaga func(input), callers int, seconds float64) {
	var sagas atomic.Int64
	var running sync.WaitGroup
	began := time.Now()
	for caller := range callers {
		running.Go(func() {
			for time.Since(began).Seconds() < seconds {
				runSaga(input{caller})
				sagas.Add(1)
			}
		})
	}
	running.Wait()
	took := time.Since(began).Seconds()
	fmt.Printf(`{"sagas": %d, "seconds": %.3f, "calls": %d}`+"\n", sagas.Load(), took, calls.Load())
}

func main() {
	var runSaga func(input)
	switch args := os.Args[1:]; len(args) {
	case 2:
		runSaga = withSDK(args[0], args[1] == "worker")
	case 3:
		runSaga = withYAML(args[0], args[1], args[2] == "worker")
	default:
		log.Fatal("usage: saga [SERVICE_ADDRESS] URL worker|callers")
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var callers int
		var seconds float64
		must(fmt.Sscan(lines.Text(), &callers, &seconds))
		runRound(runSaga, callers, seconds)
	}
}
