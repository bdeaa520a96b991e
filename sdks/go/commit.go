package handfast

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"handfast/internal/conn"
	"handfast/internal/transport"
	"handfast/internal/wire"
)

// commit has the node decide about a block whose sessions have prepared.
func (o *opener) commit(ctx context.Context, tx *Tx) (Result, error) {
	path := pathOf(o.gid) + ":commit"
	body := wire.CommitTransaction{Owner: o.owner, Joined: tx.joined, Ack: o.request.Ack}
	if o.hasWrites.Load() || len(tx.sessions) > 0 || len(tx.joined) > 0 {
		body.Ack = cmp.Or(body.Ack, "applied")
	}
	body.Leased = o.leased.work()
	isLeft := func(s *session) bool { return s.raw == nil }
	kept := slices.DeleteFunc(slices.Clone(tx.sessions), isLeft)
	if len(kept) == 0 {
		return o.outcomeOfCommit(ctx, tx, o.client.post(ctx, path, body, o.request.commitTime()))
	}
	response, committed := o.askToCommit(ctx, body, kept)
	if committed != nil {
		o.leased.moveTo(stateEnded)
		detached, cancel := conn.Detach(ctx)
		defer cancel()
		err := commitAll(detached, kept)
		hasOthers := o.hasVotes.Load() || len(kept) < len(tx.sessions) || len(tx.joined) > 0
		if body.Ack == "applied" && (err != nil || hasOthers || len(o.request.Locks) > 0) {
			// It only waits: the transaction has committed, whatever the response is.
			body.Leased = nil
			o.client.post(ctx, path, body, applyWait)
		}
		return Result{GID: o.gid, view: committed}, nil
	}
	if response.IsSuccess() || (!response.IsFinal && o.client.transport.Timeout > 0) {
		mayHaveArrived := response.MayHaveArrived || response.IsSuccess()
		response = o.client.post(ctx, path, body, o.request.commitTime())
		response.MayHaveArrived = response.MayHaveArrived || mayHaveArrived
	}
	return o.outcomeOfCommit(ctx, tx, response)
}

// askToCommit returns the transaction if this run may commit the sessions, and else leaves them to
// the node. It does not wait to ask again, because on MariaDB nobody else can finish a branch whose
// connection is kept.
func (o *opener) askToCommit(
	ctx context.Context, body wire.CommitTransaction, kept []*session,
) (_ transport.Response, committed *wire.Transaction) {
	defer func() {
		for at := 0; committed == nil && at < len(kept); at++ {
			kept[at].leaveToNode(ctx)
		}
	}()
	for _, s := range kept {
		body.OwnCommits = append(body.OwnCommits, s.name)
	}
	response := o.client.transport.Do(ctx, transport.Request{
		Method: "POST", Path: pathOf(o.gid) + ":commit", Body: body,
		NodeTime: o.request.commitTime(), Timeout: transport.OneRound,
	})
	seen, _ := outcomeOf(o.gid, response)
	if response.Status == http.StatusOK && seen.isCommitted() {
		return response, seen.view
	}
	return response, nil
}

func (o *opener) outcomeOfCommit(
	ctx context.Context, tx *Tx, response transport.Response,
) (Result, error) {
	seen, err := outcomeOf(o.gid, response)
	o.leased.noteResponse(ctx, seen)
	switch {
	case err != nil:
		// Without an abort, rows would stay locked until the deadline.
		return Result{GID: o.gid}, o.abort(ctx, err, false, tx.joined)
	case seen.isCommitting():
		return Result{GID: o.gid, view: seen.view}, nil
	case seen.isRunning():
		seen = o.awaitOwnTry(ctx)
	case response.Code() == "wrong_state" && !seen.isKnown():
		seen, _ = o.client.poll(ctx, o.gid, time.Now(), outcome.isKnown)
	}
	if seen.isKnown() || ctx.Err() == nil {
		return o.result(seen)
	}
	// The request may not have arrived. The node takes an abort only if it has not decided.
	result, err := o.result(o.askForAbort(ctx, blockFailed, false))
	if aborted, ok := err.(*AbortedError); ok {
		aborted.cause = transport.Cause(ctx)
	}
	return result, err
}
