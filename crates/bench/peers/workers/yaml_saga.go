// Measures the saga in saga.yaml, with the callers and an empty service in one process.
//
// It prints one line of JSON: the sagas that have committed, the seconds, and the service's calls.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func runSaga(client *http.Client, url string) {
	response := must(client.Post(url, "application/json", strings.NewReader(`{"input":{}}`)))
	defer response.Body.Close()
	body := must(io.ReadAll(response.Body))
	var transaction struct{ Outcome string }
	if json.Unmarshal(body, &transaction) != nil || transaction.Outcome != "committed" {
		log.Fatalf("a saga has not committed: %s: %s", response.Status, body)
	}
}

func main() {
	if len(os.Args) != 5 {
		log.Fatal("usage: yaml_saga SERVICE_ADDRESS URL CALLERS SECONDS")
	}
	listener, url := must(net.Listen("tcp", os.Args[1])), os.Args[2]+"/v1/sagas/bench-yaml:run"
	callers, seconds := must(strconv.Atoi(os.Args[3])), must(strconv.ParseFloat(os.Args[4], 64))

	var sagas, calls atomic.Int64
	service := http.NewServeMux()
	service.HandleFunc("POST /", func(http.ResponseWriter, *http.Request) { calls.Add(1) })
	go func() { log.Fatal(http.Serve(listener, service)) }()
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: callers}}

	began := time.Now()
	var running sync.WaitGroup
	for range callers {
		running.Go(func() {
			for time.Since(began).Seconds() < seconds {
				runSaga(client, url)
				sagas.Add(1)
			}
		})
	}
	running.Wait()
	took := time.Since(began).Seconds()
	fmt.Printf(`{"sagas": %d, "seconds": %.3f, "calls": %d}`+"\n", sagas.Load(), took, calls.Load())
}
