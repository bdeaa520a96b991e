package handfast

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

const (
	// After so many tries of others, the latest one is looked up.
	skipEvery   = 8
	triesMax    = 9999
	gidBytesMax = 64
)

// Transaction runs a block as one transaction, which commits if the block returns nil.
//
// If the block returns an error, or the context is done first, the transaction aborts, and the
// [*AbortedError] wraps that error. A panic aborts it too, and continues. The block's context ends
// at the transaction's deadline.
//
// If the gid has been used, the block does not run: the outcome is that of the first run.
func (c *Client) Transaction(
	ctx context.Context, request Request, block func(context.Context, *Tx) error,
) (Result, error) {
	return (&opener{client: c, request: request}).run(ctx, block)
}

// Retry is [Client.Transaction], but runs the block again after a retryable abort, such as a
// deadlock, as GID:try2 and so on. This caller runs the block at most `attempts` times. At most one
// try commits, whatever the number of callers, and each begins after the undos of earlier ones.
func (c *Client) Retry(
	ctx context.Context, request Request, attempts int, block func(context.Context, *Tx) error,
) (Result, error) {
	key := request.GID
	if key == "" || attempts < 1 {
		return Result{}, mistake("Retry needs a GID, such as an order's id, and 1 or more attempts")
	}
	backoff := transport.Backoff{Next: 20 * time.Millisecond}
	for number := 1; ; {
		request.GID = gidOfTry(key, number)
		try := &opener{client: c, request: request}
		result, err := try.run(ctx, block)
		// Two tries could commit if one were opened before the abort of the last is certain.
		aborted, ok := errors.AsType[*AbortedError](err)
		if !ok || !try.isAborted {
			return result, err
		}
		if number++; try.isTaken {
			if number%skipEvery == 0 {
				number = c.latestTry(ctx, key, number)
			}
			continue
		}
		if attempts--; !aborted.Retryable || attempts == 0 || !backoff.Wait(ctx) {
			return result, err
		}
	}
}

// latestTry returns the highest try that the node lists, from number on. All tries before that have
// aborted.
func (c *Client) latestTry(ctx context.Context, key string, number int) int {
	prefix := strings.TrimSuffix(gidOfTry(key, number), strconv.Itoa(number))
	var page wire.TransactionPage
	if c.send(ctx, "GET", "/v1/transactions?prefix="+url.QueryEscape(prefix), nil, &page) != nil {
		// Without the list, the caller only takes longer.
		return number
	}
	for _, line := range page.Transactions {
		listed, err := strconv.Atoi(strings.TrimPrefix(line.GID, prefix))
		if err == nil && listed <= triesMax && gidOfTry(key, listed) == line.GID {
			number = max(number, listed)
		}
	}
	return number
}

// gidOfTry must give the same gid as every other client.
func gidOfTry(key string, number int) string {
	if number == 1 {
		return key
	}
	suffix := fmt.Sprintf(":try%d", number)
	room := gidBytesMax - len(suffix)
	if len(key) <= room {
		return key + suffix
	}
	digest := sha256.Sum256([]byte(key))
	short := fmt.Sprintf("%s-%x", key[:33], digest[:12])
	return short[:min(len(short), room)] + suffix
}

func (o *opener) run(ctx context.Context, block func(context.Context, *Tx) error) (Result, error) {
	if o.request.Ask.Resource != "" {
		return Result{}, mistake("Ask is for an outbox: use Database.Outbox")
	}
	if mustRun, result, err := o.begin(ctx); !mustRun {
		return result, err
	}
	// A block that waits for a pool or a row must not outlast the transaction.
	blockCtx, cancel := context.WithTimeout(ctx, o.request.deadline())
	defer cancel()
	tx := &Tx{gid: o.gid, member: o, opener: o, named: o.request.Sessions}
	abort := func(cause error, hasConflict bool) error {
		return o.abort(ctx, cause, hasConflict, tx.joined)
	}
	if err := tx.prepare(blockCtx, block, abort); err != nil {
		return Result{GID: o.gid}, err
	}
	ctx = transport.KeepRetrying(ctx)
	if o.leased.path() == pathDatabase {
		return o.decide(ctx, blockCtx)
	}
	return o.commit(ctx, tx)
}
