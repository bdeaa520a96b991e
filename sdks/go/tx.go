package handfast

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"handfast/internal/conn"
	"handfast/internal/scope"
	"handfast/internal/transport"
	"handfast/internal/wire"
)

var errPanic = errors.New("the block has panicked")

// member makes the requests of a block: as the opener of the transaction, or as a called service.
type member interface {
	// add waits until a step or wait is done, and returns its output.
	add(ctx context.Context, branch Branch, body object) (json.RawMessage, error)
	addSession(ctx context.Context, name, resource string) (wire.Session, error)
	// joinHeader returns Handfast-Join for the block's call with this number, counted from 1.
	joinHeader(call int) (string, error)
}

// Tx is an open transaction, as its block sees it. It is safe for concurrent use.
//
// If one of its methods or a Join fails, the transaction aborts, even if the block ignores the
// error. A branch that runs after the block is dropped if a savepoint around it is rolled back.
// If another goroutine than the branch's rolls it back, the transaction aborts.
type Tx struct {
	gid    string
	member member
	// It is nil in a called service and in an outbox, which never commit a session themselves.
	opener *opener
	// The sessions that the transaction was opened with.
	named   []string
	pending sync.WaitGroup
	// If it is not nil, it learns of each attempt to work after the block.
	onLateWork func()
	// The number in the name of its last start.
	starts atomic.Int64

	// It keeps the order of held branches, on which `after` and `order_key` depend.
	heldMu sync.Mutex
	held   []*heldBranch
	// They wait for the end of the block, and are also guarded by heldMu.
	appends []*heldBranch

	mu       sync.Mutex
	isOver   bool
	failure  error
	sessions []*session
	guards   []*conn.Guard
	calls    []*joinCall
	// The branches that called services have reported.
	joined []string
}

type txKey struct{}

// TxFrom returns the transaction of a block's context, or of a request behind [Client.Joining].
// It returns nil for any other context.
func TxFrom(ctx context.Context) *Tx {
	tx, _ := ctx.Value(txKey{}).(*Tx)
	return tx
}

// GID returns the transaction's name.
func (tx *Tx) GID() string { return tx.gid }

// Step does a step now, and decodes its output, unless `output` is nil. An abort undoes it.
// If the branch's Kind is [Wait], it waits now instead, and the output is the signal's data.
func (tx *Tx) Step(ctx context.Context, step Branch, output any) error {
	if step.Kind != Wait {
		step.Kind = Step
	}
	return tx.track(func() error {
		text, err := tx.add(ctx, step)
		if err != nil || output == nil {
			return err
		}
		return wire.Decode(text, output)
	})
}

// Deliver adds a message or call that is sent after the commit, and repeated until it arrives.
func (tx *Tx) Deliver(ctx context.Context, delivery Branch) error {
	delivery.Kind = Deliver
	return tx.Add(ctx, delivery)
}

// Add adds any branch, such as a reservation, or SQL that the node runs after the block.
func (tx *Tx) Add(ctx context.Context, branch Branch) error {
	return tx.track(func() error {
		_, err := tx.add(ctx, branch)
		return err
	})
}

// track runs a call of the block, and remembers its failure.
func (tx *Tx) track(call func() error) error {
	tx.mu.Lock()
	if tx.isOver {
		tx.mu.Unlock()
		return tx.refuseLateWork()
	}
	tx.pending.Add(1)
	tx.mu.Unlock()
	// The block may recover from a panic, too.
	err := errPanic
	defer func() {
		tx.fail(err)
		tx.pending.Done()
	}()
	err = call()
	return err
}

// fail keeps the transaction from committing, unless err is nil.
func (tx *Tx) fail(err error) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.failure = cmp.Or(tx.failure, err)
}

func (tx *Tx) refuseLateWork() error {
	if tx.onLateWork != nil {
		tx.onLateWork()
	}
	return ErrEnded
}

func (tx *Tx) add(ctx context.Context, branch Branch) (json.RawMessage, error) {
	body, err := encoder{}.encode(branch)
	if err != nil {
		return nil, err
	}
	if branch.Kind == Step {
		tx.forbidRollback()
	}
	if isHeld, err := tx.hold(ctx, branch, body); isHeld || err != nil {
		return nil, err
	}
	return tx.member.add(ctx, branch, body)
}

func (tx *Tx) allGuards() []*conn.Guard {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	return tx.guards
}

// work runs the block, and completes what it has left. Afterwards, also after a panic, nothing of
// the block uses the transaction or its connections any more.
func (tx *Tx) work(ctx context.Context, block func(context.Context, *Tx) error) error {
	blockCtx, inside := scope.EnterBlock(context.WithValue(ctx, txKey{}, tx))
	defer inside.Leave()
	blockCtx, cancel := context.WithCancel(blockCtx)
	defer func() {
		// After a failure, this stops the statements of the block's other goroutines.
		cancel()
		_ = tx.seal()
	}()
	err := transport.Cause(ctx)
	if err == nil {
		err = block(blockCtx, tx)
	}
	if err == nil {
		err = cmp.Or(tx.seal(), inside.Failure())
	}
	if err == nil {
		err = tx.sendHeld(ctx)
	}
	if err == nil {
		err = tx.sendAppends(ctx)
	}
	return cmp.Or(err, transport.Cause(ctx))
}

// seal waits for running methods and statements, refuses later ones, and returns the first failure.
func (tx *Tx) seal() error {
	tx.mu.Lock()
	tx.isOver = true
	tx.mu.Unlock()
	tx.pending.Wait()
	var guardsFailure error
	for _, guard := range tx.guards {
		guardsFailure = cmp.Or(guardsFailure, guard.Seal())
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	return cmp.Or(tx.failure, guardsFailure, tx.unaccountedCall())
}

// prepare runs the block, and prepares its sessions, except one that decides. After any failure it
// rolls back what is not prepared, and returns the result of abort.
func (tx *Tx) prepare(
	ctx context.Context,
	block func(context.Context, *Tx) error,
	abort func(cause error, hasConflict bool) error,
) (err error) {
	err = errPanic
	defer func() {
		if err == nil {
			return
		}
		for _, session := range tx.sessions {
			// A late begin is not made anew, so nothing else would show that the lease is stale.
			if raw := session.binding(); raw != nil && raw.HasFailedBegin() {
				tx.opener.lease.drop()
			}
			session.rollBack(ctx)
		}
		hasConflict := slices.ContainsFunc(tx.guards, (*conn.Guard).HasConflict)
		err = abort(err, hasConflict || conn.IsConflict(err))
	}()
	if err = tx.work(ctx, block); err != nil {
		return err
	}
	for _, name := range tx.named {
		if tx.session(name) == nil {
			return mistake("Sessions has `%s`, but the block has not joined it", name)
		}
	}
	if tx.opener == nil {
		return prepareAll(ctx, tx.sessions, func(*session) bool { return false })
	}
	if err := beginAll(ctx, tx.sessions); err != nil {
		return err
	}
	if leased := tx.opener.leased; leased.path() == pathDatabase {
		return prepareAll(ctx, leased.sessions[1:], func(*session) bool { return true })
	}
	// The node commits PostgreSQL. Behind a pooler, the application's own commit could queue behind
	// the sessions that wait for its rows.
	mayCommit := func(s *session) bool { return s.dialect() != conn.Postgres }
	return prepareAll(ctx, tx.sessions, mayCommit)
}
