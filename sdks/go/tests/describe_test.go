package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"handfast"
)

const street = "12 Elm Street"

var errWithAddress = fmt.Errorf("saving: %w", &fs.PathError{Path: street, Err: errOwn})

// describers has hooks by the text that the node must get. For one that fails, that is the type.
var describers = map[string]func(error) string{
	"own: true":     func(err error) string { return fmt.Sprint("own: ", errors.Is(err, errOwn)) },
	"*fs.PathError": func(err error) string { panic(err) },
}

func TestAWorkerSendsOnlyTheDescriptionOfAnError(t *testing.T) {
	for text, describe := range describers {
		saga, name := workerSaga()
		handfast.WorkerStep(saga, branch{Name: "a", Retry: once},
			func(_ context.Context, call *orderCall) (int, error) {
				if call.Attempt == 1 {
					return 0, errors.Join(errWithAddress, handfast.RetryLater(time.Millisecond))
				}
				return 0, errWithAddress
			}, nil)
		watched := roundTripper(func(r *http.Request) (*http.Response, error) {
			if r.GetBody != nil {
				body := string(must(io.ReadAll(must(r.GetBody()))))
				check(t, !strings.Contains(body, street), body)
			}
			return http.DefaultTransport.RoundTrip(r)
		})
		client := must(handfast.New(handfast.Config{URL: node.URL, Transport: watched}))
		worker := client.Worker(quietWorker, saga).DescribeError(describe)
		must(0, worker.Start(t.Context()))
		_, err := saga.Run(t.Context(), hf, name, order{[]string{"a"}})
		check(t, pausesFor(err, text), err)
		must(0, worker.Stop(t.Context()))
	}
}

func TestARouteSendsOnlyTheDescriptionOfAnError(t *testing.T) {
	respond := func(describe func(error) string) string {
		config := handfast.ServiceConfig{
			Unsigned: true, Logger: quietWorker.Logger, DescribeError: describe,
		}
		handler := postgres.Handler(must(handfast.NewService(config)),
			func(context.Context, *sql.Tx, *handfast.ServiceCall) (any, error) {
				return nil, errWithAddress
			})
		request, response := httptest.NewRequest("POST", "/", nil), httptest.NewRecorder()
		request.Header.Set("Handfast-Transaction", rand.Text())
		request.Header.Set("Handfast-Branch", "a")
		request.Header.Set("Handfast-Call", "do")
		handler.ServeHTTP(response, request)
		body := response.Body.String()
		check(t, response.Code == 500 && !strings.Contains(body, street), body)
		return body
	}
	check(t, strings.Contains(respond(nil), "see the service's log"))
	for text, describe := range describers {
		body := respond(describe)
		check(t, strings.Contains(body, text), body)
	}
}
