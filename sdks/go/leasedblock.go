package handfast

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"handfast/internal/conn"
	"handfast/internal/transport"
	"handfast/internal/wire"
)

const leasedSessionsMax = 10

// The node judges any other name at the join, before there is work that it could not take.
func isPlainBranchName(name string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.-"
	return name != "" && len(name) <= 64 && strings.TrimLeft(name, allowed) == ""
}

type blockState int32

const (
	// The node has not heard of the block.
	stateLeased blockState = iota
	// `:open` is on its way, or was refused. No further session begins under the lease.
	stateOpening
	// The node has the block. If that is in doubt, the block can only abort.
	stateOpen
	// The first database may have committed, so the second must not be rolled back.
	stateDeciding
	// The outcome is known.
	stateEnded
)

// commitPath is one of the ways to commit in docs/reference/session-leases.md.
type commitPath int

const (
	pathOpen commitPath = iota
	pathLeased
	pathDatabase
)

// leasedBlock is a transaction under a leased gid. The node learns of it when it is opened or ends.
// A nil one stands for a block that has begun at the node.
type leasedBlock struct {
	lease  *sessionLease
	number int
	// In ms after the lease's arrival.
	deadline int64
	// It holds a blockState.
	current atomic.Int32

	// It has a value during a begin or the opening, and protects the fields of this group. So the
	// node gets exactly the sessions that have begun, in the order of their indexes.
	turn      chan struct{}
	sessions  []*session
	openError error
}

func newLeasedBlock(lease *sessionLease, number int, now time.Time) *leasedBlock {
	deadline, turn := now.Sub(lease.arrived).Milliseconds()+lease.Deadline, make(chan struct{}, 1)
	return &leasedBlock{lease: lease, number: number, deadline: deadline, turn: turn}
}

func (b *leasedBlock) gid() string { return b.lease.GIDPrefix + strconv.Itoa(b.number) }

func (b *leasedBlock) state() blockState {
	if b == nil {
		return stateOpen
	}
	return blockState(b.current.Load())
}

func (b *leasedBlock) moveTo(state blockState) {
	if b != nil {
		b.current.Store(int32(state))
	}
}

func (b *leasedBlock) awaitTurn(ctx context.Context) error {
	select {
	case b.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return transport.Cause(ctx)
	}
}

func (b *leasedBlock) endTurn() { <-b.turn }

// work returns what a request must tell the node, or nil if the block is an ordinary one by now.
func (b *leasedBlock) work() *wire.LeasedWork {
	state := b.state()
	if state == stateOpen || state == stateEnded {
		return nil
	}
	work := &wire.LeasedWork{Secret: b.lease.Secret, Deadline: b.deadline}
	work.IsDecideSent = state == stateDeciding
	for _, s := range b.sessions {
		branch := wire.SessionBranch{Name: s.name, Resource: s.resource, Kind: "session"}
		work.Sessions = append(work.Sessions, branch)
	}
	return work
}

// values returns those of the session with this index, which begins or has begun.
func (b *leasedBlock) values(index int, first, second string) *leasedValues {
	deadline := strconv.FormatInt(b.deadline, 10)
	return &leasedValues{strconv.Itoa(b.number), deadline, first, strconv.Itoa(index), second}
}

func (b *leasedBlock) template(index int) *sessionTemplate {
	return b.sessions[index].template
}

// path is for a block that is over, and whose outcome is not known yet.
func (b *leasedBlock) path() commitPath {
	switch state := b.state(); {
	case state == stateOpening || state == stateOpen:
		return pathOpen
	case len(b.sessions) == 0 || len(b.sessions) > 2 || len(b.template(0).decide) == 0:
		return pathLeased
	}
	return pathDatabase
}

// mayBeginLeased reports whether it is worth taking a connection for beginLeased.
func (o *opener) mayBeginLeased(s *session) bool {
	b := o.leased
	return b.state() == stateLeased && !b.lease.lacks(s.resource) &&
		isPlainBranchName(s.name) && o.checkSessionName(s.name, s.resource) == nil
}

// beginLeased begins the session on its connection, or else gives that up. The connection is taken
// before the turn, so that nobody waits for another database's pool.
func (o *opener) beginLeased(
	ctx context.Context, s *session, needsGuard *atomic.Bool,
) (hasBegun bool, _ error) {
	b := o.leased
	if err := b.awaitTurn(ctx); err != nil {
		s.release()
		return false, err
	}
	defer b.endTurn()
	if b.state() != stateLeased || len(b.sessions) == leasedSessionsMax {
		s.release()
		return false, nil
	}
	template := b.lease.templates[s.resource]
	first := template
	if len(b.sessions) > 0 {
		first = b.lease.templates[b.sessions[0].resource]
	}
	values := b.values(len(b.sessions), first.letter, "")
	s.useTemplate(template, values, needsGuard)
	if s.sendLeasedBegin(ctx, values) == nil {
		b.sessions = append(b.sessions, s)
		return true, nil
	}
	s.template, s.values = nil, nil
	s.hasFailedLeasedBegin = true
	// In this turn, so that no other session gets the same index.
	return false, o.openInTurn(ctx)
}

// noteAddedSessionBegun drops a lease that could not do what the node's statements have done. If
// the failure itself dropped it, a wrong pool would take a new lease for each block.
func (o *opener) noteAddedSessionBegun(s *session) {
	if o.lease == nil {
		return
	}
	if s.hasFailedLeasedBegin || slices.Contains(o.lease.Unavailable, s.resource) {
		o.lease.drop()
	}
}

// sendLeasedBegin gives the connection up if it fails.
func (s *session) sendLeasedBegin(ctx context.Context, values *leasedValues) error {
	if quick := s.template.quickBegin; len(quick) > 0 {
		err := conn.Send(ctx, s.raw, s.dialect(), quick.fill(values)...)
		if !conn.NeedsFullBegin(err) {
			return s.giveUpAfter(ctx, err)
		}
	}
	s.statements.Begin = s.template.begin.fill(values)
	if raw := s.binding(); raw != nil {
		begin := s.template.boundBegin.fill(values)
		return s.giveUpAfter(ctx, raw.BeginSoon(ctx, s.template, begin))
	}
	return s.send(ctx, s.statements.Begin)
}

// binding returns nil unless the session uses the bound statements of its template.
func (s *session) binding() conn.Binding {
	if s.template == nil || len(s.template.boundBegin) == 0 {
		return nil
	}
	raw, _ := s.raw.(conn.Binding)
	return raw
}

func (s *session) sendDecide(ctx context.Context, values *leasedValues) error {
	if raw := s.binding(); raw != nil {
		return raw.StartBound(ctx, s.template.boundDecide.fill(values))()
	}
	return conn.Send(ctx, s.raw, s.dialect(), s.template.decide.fill(values)...)
}

// useTemplate leaves out the server's guard against a commit for as long as no statement needs it.
func (s *session) useTemplate(guarded *sessionTemplate, values *leasedValues, needs *atomic.Bool) {
	s.template, s.values = guarded, values
	if raw, ok := s.raw.(conn.Inspecting); ok && guarded.unguarded != nil && !needs.Load() {
		s.template = guarded.unguarded
		raw.BeforeOthers(func(ctx context.Context) error {
			needs.Store(true)
			err := conn.Send(ctx, s.raw, s.dialect(), s.template.guard.fill(values)...)
			if err == nil {
				s.template, s.statements = guarded, guarded.fill(values)
				s.statements.Begin = guarded.begin.fill(values)
			}
			return err
		})
	}
	s.statements = s.template.fill(values)
}

// openLeased gives the node a record of the transaction, unless it has one.
func (o *opener) openLeased(ctx context.Context) error {
	if o.leased == nil {
		return nil
	}
	if err := o.leased.awaitTurn(ctx); err != nil {
		return err
	}
	defer o.leased.endTurn()
	return o.openInTurn(ctx)
}

func (o *opener) openInTurn(ctx context.Context) error {
	b := o.leased
	if b.state() != stateLeased {
		return b.openError
	}
	b.moveTo(stateOpening)
	o.owner = rand.Text()
	body := wire.OpenLeased{Owner: o.owner, Leased: *b.work()}
	seen, err := outcomeOf(o.gid, o.client.post(ctx, pathOf(o.gid)+":open", body, 0))
	b.noteResponse(ctx, seen)
	if err == nil && !seen.isKnown() {
		// If that is in doubt, the block aborts, and the node finds its sessions by itself.
		b.moveTo(stateOpen)
	}
	if err == nil && seen.isRunning() {
		o.ticket = seen.view.Join
	} else if b.openError = err; err == nil {
		b.openError = notOpen(seen)
	}
	return b.openError
}

// noteResponse drops the lease if the node has not taken a request under it. So the next block
// finds out at its start whether the node is there.
func (b *leasedBlock) noteResponse(ctx context.Context, seen outcome) {
	if seen.isKnown() {
		b.moveTo(stateEnded)
	} else if seen.view == nil && ctx.Err() == nil && b.work() != nil {
		b.lease.drop()
	}
}

// decide commits the first session, and then the second, which has prepared.
func (o *opener) decide(ctx, blockCtx context.Context) (Result, error) {
	b, secondLetter := o.leased, ""
	first, others := b.sessions[0], b.sessions[1:]
	if len(others) > 0 {
		secondLetter = b.template(1).letter
	}
	patient, cancel := outlast(blockCtx)
	defer cancel()
	b.moveTo(stateDeciding)
	err := first.sendDecide(patient, b.values(0, b.template(0).letter, secondLetter))
	isRefused := conn.IsRefusedCommit(err)
	switch {
	case err == nil:
		first.release()
		err = commitAll(patient, others)
	case isRefused:
		b.moveTo(stateLeased)
		first.rollBack(ctx)
	default:
		b.lease.drop()
		first.destroy()
	}
	if err == nil {
		b.moveTo(stateEnded)
		o.client.leases.reportSoon(b.lease, first.resource, b.number)
		view := &wire.Transaction{GID: o.gid, Outcome: "committed", State: "committed"}
		for _, s := range b.sessions {
			view.Branches = append(view.Branches, wire.BranchView{Name: s.name})
		}
		return Result{GID: o.gid, view: view}, nil
	}
	for _, s := range others {
		s.leaveToNode(ctx)
	}
	if isRefused {
		err = mistake("the session at `%s` did not commit: %w", first.resource, err)
		return Result{GID: o.gid}, o.abort(ctx, err, conn.IsConflict(err), nil)
	}
	return o.askForDecision(ctx, err)
}

// outlast returns a context that ends a little after ctx, so that a cancellation seldom leaves the
// outcome of a commit in doubt.
func outlast(ctx context.Context) (context.Context, context.CancelFunc) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(afterCancel, cancel) })
	return later, func() {
		stop()
		cancel()
	}
}

// askForDecision has the node ask the first database. That may have committed, so only a response
// with the transaction tells the outcome.
func (o *opener) askForDecision(ctx context.Context, cause error) (Result, error) {
	body := wire.CommitTransaction{Ack: "applied", Leased: o.leased.work()}
	path, end := pathOf(o.gid)+":commit", time.Now().Add(o.client.transport.Timeout)
	var seen outcome
	for backoff := (transport.Backoff{Next: 50 * time.Millisecond, End: end}); ; {
		if ctx.Err() == nil {
			seen, _ = outcomeOf(o.gid, o.client.post(ctx, path, body, o.request.commitTime()))
		}
		if seen.view == nil && ctx.Err() != nil {
			seen, _ = outcomeOf(o.gid, o.client.postDetached(ctx, path, body, nil))
		}
		if !seen.isRunning() || seen.isCommitting() || !backoff.Wait(ctx) {
			break
		}
	}
	o.leased.noteResponse(ctx, seen)
	switch {
	case seen.isCommitted() || seen.isCommitting():
		return Result{GID: o.gid, view: seen.view}, nil
	case seen.isAborted():
		aborted := abortOf(seen.view)
		aborted.cause, aborted.Retryable = cause, aborted.Retryable || conn.IsConflict(cause)
		return Result{GID: o.gid}, aborted
	case seen.view != nil:
		seen.why = "its first database has not told it"
	}
	why := fmt.Sprintf("a database did not confirm the commit (%v), and the node does not tell: %s",
		cause, seen.why)
	return Result{GID: o.gid}, &UnknownError{o.gid, why}
}
