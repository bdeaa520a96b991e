package handfast

import (
	"context"
	"net/url"
	"slices"
	"time"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

const decidedRunsWithin = 10 * time.Second

// awaitDecidedRuns waits for the undos and deliveries of the runs that are decided now, because a
// caller learns the outcome before them.
func (w *Worker) awaitDecidedRuns(ctx context.Context) {
	within := decidedRunsWithin
	if w.config.Grace > 0 {
		within = min(within, w.config.Grace)
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	defer context.AfterFunc(w.taking, cancel)()
	// Without the node, no call would come either.
	left, ok := w.unfinishedRuns(ctx)
	backoff := transport.Backoff{Next: 10 * time.Millisecond}
	for ok && len(left) > 0 && backoff.Wait(ctx) {
		var now []string
		if now, ok = w.unfinishedRuns(ctx); ok {
			isFinished := func(gid string) bool { return !slices.Contains(now, gid) }
			left = slices.DeleteFunc(left, isFinished)
		}
	}
	if len(left) > 0 {
		const warning = "handfast: the worker stops, and leaves undos or deliveries to another"
		w.logger().Warn(warning, "gid", left[0])
	}
}

// unfinishedRuns lists the decided runs that are neither stuck nor wait for a time.
func (w *Worker) unfinishedRuns(ctx context.Context) (gids []string, ok bool) {
	for _, label := range w.labels {
		query := url.Values{"saga": {label}, "state": {"in-doubt"}, "limit": {"500"}}
		response := w.client.transport.Do(ctx, transport.Request{
			Method: "GET", Path: "/v1/transactions?" + query.Encode(), Timeout: transport.OneRound,
		})
		var page wire.TransactionPage
		if decodeResponse(response, "GET", &page) != nil {
			return nil, false
		}
		for _, run := range page.Transactions {
			if !run.Stuck {
				gids = append(gids, run.GID)
			}
		}
	}
	return gids, true
}
