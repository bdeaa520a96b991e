package transport

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// After this time without a response, the node is asked whether it runs at all.
	slow        = 500 * time.Millisecond
	probeWithin = 1500 * time.Millisecond
)

var errSilent = errors.New("the node does not even answer `/healthz`")

type address struct {
	base      string
	isProbing atomic.Bool
	// The number of probes that got no response.
	silences atomic.Int64
	// Whether the last attempt got no connection, and no address has responded since.
	hasFailedToConnect atomic.Bool
}

// ParseAddress checks the address of a node or service, and removes the slashes at its end.
func ParseAddress(text string) (*url.URL, error) {
	// Before any part is quoted in an error.
	if strings.Contains(text, "@") {
		return nil, errors.New("an address must hold no user or password")
	}
	parsed, err := url.Parse(strings.TrimRight(strings.TrimSpace(text), "/"))
	if err != nil || (parsed.Scheme != "http" && parsed.Scheme != "https") ||
		parsed.Hostname() == "" || strings.ContainsAny(text, "?#") {
		return nil, fmt.Errorf("`%s` is not an address: use http://host:port or https://host", text)
	}
	return parsed, nil
}

// leave returns the index after one that failed. Calls that fail together move on only once.
func (t *Transport) leave(at int64) int64 {
	next := (at + 1) % int64(len(t.addresses))
	t.current.CompareAndSwap(at, next)
	return next
}

// watch cancels an attempt if its node turns out not to answer at all. A paused process closes no
// connection, and looks like a node that waits for a lock.
func (t *Transport) watch(ctx context.Context, node *address, cancel context.CancelCauseFunc) {
	silences := node.silences.Load()
	for Sleep(ctx, slow) {
		// One probe serves all calls that wait.
		if node.isProbing.CompareAndSwap(false, true) {
			if t.answersProbe(ctx, node) {
				Sleep(ctx, slow)
			} else if ctx.Err() == nil {
				node.silences.Add(1)
			}
			node.isProbing.Store(false)
		}
		if node.silences.Load() != silences {
			cancel(errSilent)
		}
	}
}

func (t *Transport) answersProbe(ctx context.Context, node *address) bool {
	ctx, cancel := context.WithTimeout(ctx, probeWithin)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, node.base+"/healthz", nil)
	if err != nil {
		return false
	}
	response, err := t.http.RoundTrip(request)
	return err == nil && response.Body.Close() == nil
}
