package handfast

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"handfast/internal/transport"
)

func TestALeaseRunsOutWhileTheClockOfATestStandsStill(t *testing.T) {
	const body = `{"usable_ms": 1, "sessions": {"ledger": {}}}`
	patience, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	synctest.Test(t, func(t *testing.T) {
		lease := readLease(transport.Response{Status: http.StatusCreated, Body: []byte(body)})
		if lease == nil {
			t.Fatal("the lease was not read")
		}
		for lease.isUsable(time.Now()) {
			if patience.Err() != nil {
				t.Fatal("the lease is still in use")
			}
		}
	})
}
