package handfasttest

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path"
	"sync/atomic"
	"testing"

	"handfast"
	"handfast/internal/transport"
	"handfast/internal/wire"
)

// nodeWithQueuedRun has the run `run`, which is queued until its clock shows 1,000.
func nodeWithQueuedRun(t *testing.T, queued wire.QueuedRun) *Node {
	var now atomic.Int64
	respond := func(r *http.Request) (status int, body any) {
		switch name := path.Base(r.URL.Path); {
		case name == "clock:advance":
			var request wire.AdvanceClock
			_ = json.NewDecoder(r.Body).Decode(&request)
			return 200, wire.ClockTime{Now: now.Add(request.By)}
		case name == "transactions":
			return 200, map[string]any{"transactions": []any{}}
		case now.Load() >= 1000:
			return 200, wire.Transaction{State: "committed"}
		case name == "run":
			return 200, wire.Transaction{State: "running", Queued: &queued}
		case name == "ahead":
			return 200, wire.Transaction{State: "running", Waiting: []wire.Waiting{{Until: 1000}}}
		}
		return 404, wire.Problem{Code: "no_such_transaction", Title: "It does not exist"}
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, body := respond(r)
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(body)
	}))
	t.Cleanup(server.Close)
	toServer, err := transport.New(server.URL, "", startWithin, server.Client().Transport)
	if err != nil {
		t.Fatal(err)
	}
	client, err := handfast.New(handfast.Config{URL: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	return &Node{Client: client, transport: toServer}
}

func TestAQueuedRunSettlesAndIsFastForwarded(t *testing.T) {
	for _, one := range []struct {
		queued    wire.QueuedRun
		forwarded string
	}{
		{wire.QueuedRun{DelayedUntil: 1000}, "committed"},
		{wire.QueuedRun{Behind: "ahead"}, "committed"},
		{wire.QueuedRun{DelayedUntil: 500, Behind: "ahead"}, "committed"},
		{wire.QueuedRun{Behind: "the owner of a lease"}, "running"},
		{wire.QueuedRun{OnHold: true}, "running"},
	} {
		node := nodeWithQueuedRun(t, one.queued)
		if state, err := node.Settle(t.Context(), "run"); state != "running" || err != nil {
			t.Error(one.queued, state, err)
		}
		state, err := node.FastForward(t.Context(), "run")
		if state != one.forwarded || err != nil {
			t.Error(one.queued, state, err)
		}
	}
}
