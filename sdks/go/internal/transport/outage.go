package transport

import (
	"context"
	"sync"
	"time"
)

const (
	// While the node is known to be down, this is the least time between two probes.
	probeEvery = time.Second

	whyKnownDown = "the last attempt at each address got no connection, so nothing was sent"
)

// outage limits the probes while the node is known to be down.
type outage struct {
	mu        sync.Mutex
	nextProbe time.Time
}

type keepRetryingKey struct{}

// KeepRetrying returns a context whose requests never fail fast. It is for requests that finish
// work which has begun, and for polls. The application's functions must not get this context.
func KeepRetrying(ctx context.Context) context.Context {
	return context.WithValue(ctx, keepRetryingKey{}, true)
}

func keepsRetrying(ctx context.Context) bool { return ctx.Value(keepRetryingKey{}) != nil }

func (t *Transport) isKnownDown() bool {
	for _, node := range t.addresses {
		if !node.hasFailedToConnect.Load() {
			return false
		}
	}
	return true
}

func (t *Transport) noteFailedConnect(node *address) {
	t.outage.mu.Lock()
	defer t.outage.mu.Unlock()
	if !node.hasFailedToConnect.Swap(true) {
		t.outage.nextProbe = time.Now().Add(probeEvery)
	}
}

func (t *Transport) endOutage() {
	for _, node := range t.addresses {
		node.hasFailedToConnect.Store(false)
	}
}

// probeIfDue reports whether the node is back. The request itself would be a bad probe: at a host
// that drops packets, it would wait for its whole timeout.
func (t *Transport) probeIfDue(ctx context.Context) bool {
	if !t.outage.claimProbe() {
		return false
	}
	for _, node := range t.addresses {
		if t.answersProbe(ctx, node) {
			t.endOutage()
			return true
		}
	}
	return false
}

func (o *outage) claimProbe() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	if now.Before(o.nextProbe) {
		return false
	}
	o.nextProbe = now.Add(probeEvery)
	return true
}
