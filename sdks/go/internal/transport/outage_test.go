package transport

import (
	"errors"
	"net/http"
	"net/http/httptrace"
	"testing"
	"testing/synctest"
	"time"
)

// network refuses connections to each host but one.
type network struct {
	upHost         string
	losesResponses int
	attempts       int
}

func (n *network) RoundTrip(request *http.Request) (*http.Response, error) {
	n.attempts++
	if n.losesResponses > 0 {
		n.losesResponses--
		return nil, errors.New("the response is lost")
	}
	if request.URL.Host == n.upHost {
		return &http.Response{StatusCode: 200, Body: http.NoBody}, nil
	}
	if trace := httptrace.ContextClientTrace(request.Context()); trace != nil {
		trace.GetConn(request.URL.Host)
	}
	return nil, errors.New("the connection is refused")
}

func withFailFast(t *testing.T, test func(t *testing.T, n *network, toNode *Transport)) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{}
		toNode, _ := New("http://127.0.0.1:1,http://127.0.0.1:2", "", 10*time.Second, n)
		toNode.FailsFast = true
		test(t, n, toNode)
	})
}

var post = Request{Method: "POST", Path: "/"}

func TestOneCallASecondProbesANodeThatIsDown(t *testing.T) {
	withFailFast(t, func(t *testing.T, n *network, toNode *Transport) {
		for _, attempts := range []int{2, 4} {
			for range 3 {
				response := toNode.Do(t.Context(), post)
				if !response.FailedFast || response.MayHaveArrived || n.attempts != attempts {
					t.Fatal(response, n.attempts)
				}
			}
			time.Sleep(probeEvery)
		}
		n.upHost = "127.0.0.1:2"
		for range 2 {
			if response := toNode.Do(t.Context(), post); !response.IsSuccess() {
				t.Fatal(response)
			}
		}
	})
}

func TestARequestThatMayHaveArrivedKeepsItsRetries(t *testing.T) {
	withFailFast(t, func(t *testing.T, n *network, toNode *Transport) {
		n.losesResponses = 1
		response := toNode.Do(t.Context(), post)
		if response.FailedFast || !response.MayHaveArrived || n.attempts < 10 {
			t.Fatal(response, n.attempts)
		}
	})
}

func TestAnyResponseEndsTheOutage(t *testing.T) {
	withFailFast(t, func(t *testing.T, n *network, toNode *Transport) {
		toNode.Do(t.Context(), post)
		n.upHost = "127.0.0.1:1"
		poll := toNode.Do(KeepRetrying(t.Context()), post)
		if next := toNode.Do(t.Context(), post); !poll.IsSuccess() || !next.IsSuccess() {
			t.Fatal(poll, next)
		}
	})
}
