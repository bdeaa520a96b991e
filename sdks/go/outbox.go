package handfast

import (
	"context"
	"errors"
	"fmt"

	"handfast/internal/conn"
	"handfast/internal/transport"
)

// Outbox runs work in a local transaction, and has the node send messages if and only if that
// commits: the request's Branches, which are deliveries, and those that work adds to tx.
//
// If this process dies, the node makes the request's Ask at its Deadline; serve
// [Database.AskHandler] there. Errors and used gids are as for [Client.Transaction].
func (d *Database[T]) Outbox(
	ctx context.Context, client *Client, request Request,
	work func(ctx context.Context, db T, tx *Tx) error,
) (result Result, err error) {
	if request.Ask.Resource == "" || len(request.Sessions) > 0 {
		return Result{}, mistake("an outbox needs Ask, and has no Sessions")
	}
	request.Branches = append([]Branch(nil), request.Branches...)
	for at := range request.Branches {
		request.Branches[at].Kind = Deliver
	}
	box := &outbox[T]{database: d, opener: &opener{client: client, request: request}}
	if isOpen, result, err := box.opener.open(ctx, nil); !isOpen {
		return result, err
	}
	err = errPanic
	defer func() { result, err = box.finish(ctx, err) }()
	return Result{}, d.inLocal(ctx, func(l *local[T]) error { return box.work(ctx, l, work) })
}

// outbox is one run of a two-phase message.
type outbox[T any] struct {
	database *Database[T]
	opener   *opener
	// How far the local transaction has come.
	isMarked, hasWorked bool
	hasConflict         bool
}

func (b *outbox[T]) work(
	ctx context.Context, l *local[T], work func(context.Context, T, *Tx) error,
) error {
	// First, so that the mark ends with the work, whatever ends the transaction.
	call := &ServiceCall{GID: b.opener.gid, Branch: localBranch}
	row, err := l.claim(ctx, call)
	if err != nil {
		return err
	}
	if row.begun != "" {
		return errors.New("the local transaction comes after the node has asked for it")
	}
	row.begun = string(done)
	if err := row.write(ctx); err != nil {
		return err
	}
	b.isMarked = true
	l.guard.AddOpening(func(ctx context.Context) error { return l.claimAgain(ctx, call, "", "") })
	l.guard.AddOpening(row.write)
	tx := &Tx{gid: b.opener.gid, member: b.opener, guards: []*conn.Guard{l.guard}}
	err = tx.work(ctx, func(ctx context.Context, tx *Tx) error {
		db, err := l.conn.Handle(ctx, l.guard)
		if err != nil {
			return err
		}
		return work(ctx, db, tx)
	})
	b.hasWorked, b.hasConflict = err == nil, l.guard.HasConflict()
	return err
}

// finish tells the node how the local transaction has ended.
func (b *outbox[T]) finish(ctx context.Context, failure error) (Result, error) {
	gid := b.opener.gid
	result := Result{GID: gid}
	if failure != nil {
		// The response to COMMIT may be lost. The database knows, and bars a mark that is missing.
		detached, cancel := conn.Detach(ctx)
		isCommitted, err := b.database.hasCommitted(detached, gid)
		cancel()
		if unknown, ok := failure.(*UnknownError); ok && b.hasWorked {
			failure = errors.New(unknown.Why)
		}
		switch {
		case err != nil:
			return result, &UnknownError{gid, "the node will ask the database: " + failure.Error()}
		case !isCommitted:
			hasConflict := b.hasConflict || conn.IsConflict(failure)
			return result, b.opener.abort(ctx, failure, hasConflict, nil)
		case b.isMarked && !b.hasWorked:
			const why = "a statement committed the local transaction before it failed: %v"
			return result, &UnknownError{gid, fmt.Sprintf(why, failure)}
		}
	}
	// The local commit is the decision. If the node misses this request, it asks at the deadline.
	var response transport.Response
	if path := pathOf(gid) + ":commit"; ctx.Err() == nil {
		response = b.opener.client.post(transport.KeepRetrying(ctx), path, object{}, 0)
	} else {
		response = b.opener.client.postDetached(ctx, path, object{}, nil)
	}
	seen, _ := outcomeOf(gid, response)
	if seen.isAborted() {
		return result, &UnknownError{gid, "the database has committed, but the node has aborted"}
	}
	return Result{GID: gid, Repeated: !b.hasWorked, view: seen.view}, nil
}

// hasCommitted waits for an outbox's local transaction. If that has not committed, it never will.
func (d *Database[T]) hasCommitted(ctx context.Context, gid string) (bool, error) {
	ask := &ServiceCall{GID: gid, Branch: localBranch, Kind: "ask"}
	result, err := d.settle(ctx, ask, nil)
	return result.verdict == done, err
}
