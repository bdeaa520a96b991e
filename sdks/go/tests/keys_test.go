package tests

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"handfast"
)

var sharedKeys = handfast.KeyRule{Caller: []string{"nobody"}}

// behindKeys shares the keys among all callers, unless the last rule says who they are.
func behindKeys(handler http.HandlerFunc, rules ...handfast.KeyRule) http.Handler {
	if len(rules) == 0 || rules[len(rules)-1].Route != "" {
		rules = append(rules, sharedKeys)
	} else if last := &rules[len(rules)-1]; last.User == nil && last.Caller == nil {
		last.Caller = sharedKeys.Caller
	}
	return must(hf.Idempotency(handler, rand.Text(), rules...))
}

// postKeyed returns the status 0 if the handler panics with errOwn.
func postKeyed(ctx context.Context, handler http.Handler, body string) *httptest.ResponseRecorder {
	request := httptest.NewRequestWithContext(ctx, "POST", "/pay", strings.NewReader(body))
	request.Header.Set("Idempotency-Key", "key")
	request.Header.Set("Content-Type", "application/json")
	response := httptest.NewRecorder()
	response.Header().Set("Request-Id", rand.Text())
	func() {
		defer func() {
			if value := recover(); value == errOwn {
				response.Code = 0
			} else if value != nil {
				panic(value)
			}
		}()
		handler.ServeHTTP(response, request)
	}()
	return response
}

func TestWorkOutlastsItsClientAndIsReplayed(t *testing.T) {
	ctx, hangUp := context.WithCancel(t.Context())
	defer hangUp()
	handler := behindKeys(func(w http.ResponseWriter, r *http.Request) {
		hangUp()
		check(t, r.Context().Err() == nil)
		w.Header().Set("Set-Cookie", "secret=1")
		w.Header().Set("Location", "/payments/7")
		w.WriteHeader(http.StatusCreated)
		fmt.Fprint(w, "\xff", rand.Text())
	})
	first := postKeyed(ctx, handler, `{"a": 1.0, "b": "\ud83d\ude00"}`)
	again := postKeyed(t.Context(), handler, `{"b":"😀","a":1}`)
	check(t, again.Code == 201 && again.Body.String() == first.Body.String(), again)
	header := again.Header()
	check(t, header.Get("Idempotency-Replayed") == "true" && header.Get("Location") != "", header)
	check(t, header.Get("Set-Cookie") == "" && first.Header().Get("Set-Cookie") != "", header)
	check(t, header.Get("Request-Id") != first.Header().Get("Request-Id"), header)
	check(t, postKeyed(t.Context(), handler, `{"a": 2}`).Code == 422)
}

func TestAPanicContinuesAndLeavesTheKeyUnknown(t *testing.T) {
	handler := behindKeys(func(http.ResponseWriter, *http.Request) { panic(errOwn) })
	check(t, postKeyed(t.Context(), handler, "").Code == 0)
	again := postKeyed(t.Context(), handler, "")
	check(t, again.Code == 500 && strings.Contains(again.Body.String(), "key_unknown"), again)
}

func TestAHandlerThatGivesUpAtItsDeadlineHasNotSucceeded(t *testing.T) {
	handler := behindKeys(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	timeout := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handler.ServeHTTP(w, r)
		w.WriteHeader(http.StatusGatewayTimeout)
	})
	check(t, postKeyed(ctx, timeout, "").Code == http.StatusGatewayTimeout)
	again := postKeyed(t.Context(), handler, "")
	check(t, again.Code == 500 && strings.Contains(again.Body.String(), "key_unknown"), again)
}

func TestOuterMiddlewareMayDecompressTheBody(t *testing.T) {
	handler := behindKeys(func(w http.ResponseWriter, r *http.Request) { must(io.Copy(w, r.Body)) })
	decompress := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = must(gzip.NewReader(r.Body))
		handler.ServeHTTP(w, r)
	})
	var compressed bytes.Buffer
	writer := gzip.NewWriter(&compressed)
	fmt.Fprint(writer, "{}")
	must(0, writer.Close())
	response := postKeyed(t.Context(), decompress, compressed.String())
	check(t, response.Code == 200 && response.Body.String() == "{}", response)
}

func TestAFormThatOuterMiddlewareHasParsedIsCompared(t *testing.T) {
	handler := behindKeys(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.FormValue("amount"))
	})
	checkToken := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.PostFormValue("token")
		handler.ServeHTTP(w, r)
	})
	for range 2 {
		response := postKeyed(t.Context(), checkToken, "amount=30")
		check(t, response.Code == 200 && response.Body.String() == "30", response)
	}
	check(t, postKeyed(t.Context(), checkToken, "amount=31").Code == 422)
}

func TestAConsumedBodyIsNotBlamedOnTheClient(t *testing.T) {
	handler := behindKeys(func(http.ResponseWriter, *http.Request) { t.Error("it has run") })
	consume := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		must(io.ReadAll(r.Body))
		handler.ServeHTTP(w, r)
	})
	response := postKeyed(t.Context(), consume, "{}")
	check(t, response.Code == 500 && strings.Contains(response.Body.String(), "inside"), response)
}

func TestARequestWithoutABodyKeepsNoBody(t *testing.T) {
	handler := behindKeys(func(_ http.ResponseWriter, r *http.Request) {
		check(t, r.Body == http.NoBody)
	})
	request := httptest.NewRequest("POST", "/pay", http.NoBody)
	request.Header.Set("Idempotency-Key", "key")
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, request)
	check(t, response.Code == 200, response)
}

func TestARetryResumesAfterItsRecordedSteps(t *testing.T) {
	var keys []string
	long := new(big.Int).Lsh(big.NewInt(3), 100)
	handler := behindKeys(func(w http.ResponseWriter, r *http.Request) {
		charge := func(_ context.Context, key string) (*big.Int, error) {
			keys = append(keys, key)
			return long, nil
		}
		fmt.Fprint(w, must(handfast.KeyStep(r.Context(), "charge", charge)))
		if handfast.KeyRunFrom(r.Context()).Attempt == 1 {
			panic(errOwn)
		}
	}, handfast.KeyRule{IfUnknown: "run"})
	check(t, postKeyed(t.Context(), handler, "").Code == 0)
	check(t, postKeyed(t.Context(), handler, "").Body.String() == long.String())
	check(t, len(keys) == 1, keys)
}

func TestARunningRequestIsAcceptedAndPolled(t *testing.T) {
	var handler http.Handler
	var address string
	poll := func() int {
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, httptest.NewRequest("GET", address, nil))
		return response.Code
	}
	handler = behindKeys(func(w http.ResponseWriter, _ *http.Request) {
		address = postKeyed(t.Context(), handler, "").Header().Get("Location")
		check(t, poll() == 202)
		w.WriteHeader(http.StatusCreated)
	}, handfast.KeyRule{Route: "POST /Pay/", Wait: -1, IfRunning: "accept"})
	check(t, postKeyed(t.Context(), handler, "").Code == 201 && poll() == 201)
}

func TestALargeResponseArrivesWholeAndIsNotStored(t *testing.T) {
	server := httptest.NewServer(behindKeys(func(w http.ResponseWriter, _ *http.Request) {
		controller := http.NewResponseController(w)
		check(t, controller.SetWriteDeadline(time.Now().Add(time.Minute)) == nil)
		_, _, err := controller.Hijack()
		check(t, errors.Is(err, http.ErrNotSupported), err)
		w.Header().Set("Trailer", "Sum")
		for part := range 5 {
			fmt.Fprint(w, part, ";")
			w.(http.Flusher).Flush()
		}
		w.Header().Set("Sum", "10")
	}, handfast.KeyRule{ResponseBytesMax: 5}))
	defer server.Close()
	post := func() (*http.Response, string) {
		request := must(http.NewRequest("POST", server.URL, nil))
		request.Header.Set("Idempotency-Key", `"a key"`)
		response := must(server.Client().Do(request))
		defer response.Body.Close()
		return response, string(must(io.ReadAll(response.Body)))
	}
	first, body := post()
	check(t, body == "0;1;2;3;4;" && first.Trailer.Get("Sum") == "10", first, body)
	check(t, first.Header.Get("Idempotency-Stored") == "false", first)
	again, body := post()
	check(t, again.StatusCode == http.StatusGone, body)
}

// busyForLong ends the attempts of a request at once, because its pause exceeds their time.
func busyForLong() *http.Response {
	body := io.NopCloser(strings.NewReader(`{"status": 503, "code": "busy", "title": "Busy"}`))
	return &http.Response{StatusCode: 503, Header: http.Header{"Retry-After": {"60"}}, Body: body}
}

func TestFailedRequestsToTheNodeLeaveNoKeyUnknown(t *testing.T) {
	var hasLostBegin, hasLostResult atomic.Bool
	lossy := roundTripper(func(request *http.Request) (*http.Response, error) {
		// Only the request that stores a response is so long.
		isResult := strings.HasSuffix(request.URL.Path, ":complete") && request.ContentLength > 500
		if isResult && !hasLostResult.Swap(true) {
			return busyForLong(), nil
		}
		response, err := http.DefaultTransport.RoundTrip(request)
		if err == nil && !hasLostBegin.Swap(true) {
			return busyForLong(), response.Body.Close()
		}
		return response, err
	})
	client := must(handfast.New(handfast.Config{URL: node.URL, Transport: lossy}))
	runs, scope := 0, rand.Text()
	work := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		runs++
		fmt.Fprint(w, strings.Repeat("x", 500))
	})
	handler := must(client.Idempotency(work, scope, sharedKeys))
	check(t, postKeyed(t.Context(), handler, "").Code == 503 && runs == 0)
	done := postKeyed(t.Context(), handler, "")
	check(t, done.Code == 200 && done.Header().Get("Idempotency-Stored") == "false", done)
	again := postKeyed(t.Context(), must(hf.Idempotency(work, scope, sharedKeys)), "")
	check(t, again.Header().Get("Idempotency-Replayed") == "true" && runs == 1, again)
}
