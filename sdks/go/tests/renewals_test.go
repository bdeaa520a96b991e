package tests

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"handfast"
	"handfast/handfasttest"
	"handfast/internal/wire"
)

// countLeases returns a client whose first lease passes through change. No other lease runs out.
func countLeases(
	t *testing.T, at *handfasttest.Node, change func(*wire.SessionLease) error,
) (*handfast.Client, *atomic.Int32) {
	var count atomic.Int32
	network := roundTripper(func(r *http.Request) (*http.Response, error) {
		response, err := http.DefaultTransport.RoundTrip(r)
		if err != nil || r.URL.Path != "/v1/session-leases" {
			return response, err
		}
		defer response.Body.Close()
		var lease wire.SessionLease
		must(0, json.NewDecoder(response.Body).Decode(&lease))
		lease.Usable = 600_000
		if count.Add(1) == 1 {
			if err := change(&lease); err != nil {
				return nil, err
			}
		}
		response.Body = io.NopCloser(bytes.NewReader(must(json.Marshal(lease))))
		return response, nil
	})
	client := must(handfast.New(handfast.Config{URL: at.URL, Transport: network}))
	t.Cleanup(client.Close)
	return client, &count
}

func joinLedger(ctx context.Context, tx *handfast.Tx) error {
	_, err := postgres.Join(ctx, tx, "ledger")
	return err
}

func isLeased(result handfast.Result) bool { return strings.Contains(result.GID, "-8f45-") }

// Blocks that start during the first request share its lease, or one more if it is cancelled.
func testSharedLease(t *testing.T, at *handfasttest.Node) {
	for expected, end := range map[int32]error{1: nil, 2: context.Canceled} {
		ctx, cancel := context.WithCancel(t.Context())
		var others sync.WaitGroup
		var client *handfast.Client
		client, leases := countLeases(t, at, func(*wire.SessionLease) error {
			for range 3 {
				others.Go(func() {
					result, err := client.Transaction(t.Context(), handfast.Request{}, joinLedger)
					check(t, err == nil && isLeased(result), result.GID, err)
				})
			}
			// The lease cannot come before this block has given up.
			impatient, stop := context.WithTimeout(ctx, 20*time.Millisecond)
			defer stop()
			_, err := client.Transaction(impatient, handfast.Request{}, joinLedger)
			check(t, errors.Is(err, context.DeadlineExceeded), err)
			if end != nil {
				cancel()
			}
			return end
		})
		_, err := client.Transaction(ctx, handfast.Request{}, joinLedger)
		others.Wait()
		cancel()
		check(t, errors.Is(err, end) && leases.Load() == expected, err, leases.Load())
	}
}

func testReplacedLease(t *testing.T, at *handfasttest.Node) {
	for fault, change := range map[string]func(*wire.SessionLease){
		"it has run out on arrival": func(lease *wire.SessionLease) { lease.Usable = 0 },
		"its begin fails": func(lease *wire.SessionLease) {
			lease.Sessions["ledger"].Session.Begin[0] = "SELECT no_such_column"
			lease.Sessions["ledger"].Unguarded.Begin[0] = "SELECT no_such_column"
		},
		"it lacks a database that is back": func(lease *wire.SessionLease) {
			delete(lease.Sessions, "ledger")
			lease.Unavailable = []string{"ledger"}
		},
	} {
		client, leases := countLeases(t, at, func(lease *wire.SessionLease) error {
			change(lease)
			return nil
		})
		request := handfast.Request{Sessions: []string{"ledger"}}
		must(client.Transaction(t.Context(), request, joinLedger))
		result := must(client.Transaction(t.Context(), request, joinLedger))
		check(t, isLeased(result) && leases.Load() == 2, fault, result.GID, leases.Load())
	}
}
