package handfast

import (
	"context"
	"errors"
	"sync"

	"handfast/internal/conn"
	"handfast/internal/wire"
)

// session is a branch that the application works on, and that is prepared in the same connection.
type session struct {
	name, resource string
	// The *Database that has joined.
	database any

	begun sync.Once
	err   error
	// It is a func(context.Context) T.
	handle any
	// It is nil once the connection is given up. A prepared branch keeps it only to commit on it.
	raw        conn.Raw
	isPrepared bool
	statements wire.Session
	// They are nil unless the statements are from a lease.
	template *sessionTemplate
	values   *leasedValues

	hasFailedLeasedBegin bool
}

// Join makes the database a branch of the transaction, under the name of the node's resource, and
// returns a handle for the block's statements. Joining it again returns a handle on the same
// connection.
//
// Each statement on the handle belongs to the transaction or fails. Do not commit or roll back the
// handle: that aborts the transaction. A write by GORM outside the handle fails, unless it has the
// context from [OutsideTransaction]. The SDK cannot see a statement on a pool of database/sql or
// pgx, which commits alone.
func (d *Database[T]) Join(ctx context.Context, tx *Tx, resource string) (T, error) {
	return d.JoinAs(ctx, tx, resource, resource)
}

// JoinAs is [Database.Join] with another name for the branch, and so with another connection.
func (d *Database[T]) JoinAs(ctx context.Context, tx *Tx, name, resource string) (db T, _ error) {
	if tx == nil {
		return db, mistake("there is no transaction: put the handler behind Client.Joining")
	}
	err := tx.track(func() error {
		tx.mu.Lock()
		s := tx.session(name)
		if s == nil {
			s = &session{name: name, resource: resource, database: d, err: errPanic}
			tx.sessions = append(tx.sessions, s)
		}
		tx.mu.Unlock()
		if s.database != any(d) || s.resource != resource {
			return mistake("`%s` has joined with another Database or resource: use JoinAs", name)
		}
		s.begun.Do(func() { s.handle, s.err = d.beginSession(ctx, tx, s) })
		if s.err == nil {
			db = s.handle.(func(context.Context) T)(ctx)
		}
		return s.err
	})
	return db, err
}

func (tx *Tx) session(name string) *session {
	for _, s := range tx.sessions {
		if s.name == name {
			return s
		}
	}
	return nil
}

// begin returns the connection on which the session has begun.
func (d *Database[T]) begin(ctx context.Context, tx *Tx, s *session) (conn.Conn[T], error) {
	if tx.opener != nil && tx.opener.mayBeginLeased(s) {
		taken, err := d.pool(ctx)
		if err != nil {
			return nil, err
		}
		s.raw = taken
		hasBegun, err := tx.opener.beginLeased(ctx, s, &d.needsGuard)
		if hasBegun || err != nil {
			return taken, err
		}
	}
	var err error
	if s.statements, err = tx.member.addSession(ctx, s.name, s.resource); err != nil {
		return nil, err
	}
	taken, err := d.pool(ctx)
	if err != nil {
		return nil, err
	}
	s.raw = taken
	if err := s.send(ctx, s.statements.Begin); err != nil {
		return nil, mistake("the session at `%s`, a %s database, did not begin: %w",
			s.resource, s.statements.Database, err)
	}
	if tx.opener != nil {
		tx.opener.noteAddedSessionBegun(s)
	}
	return taken, nil
}

func (d *Database[T]) beginSession(
	ctx context.Context, tx *Tx, s *session,
) (func(context.Context) T, error) {
	taken, err := d.begin(ctx, tx, s)
	if err != nil {
		return nil, err
	}
	guard := conn.NewGuard(taken, s.dialect())
	guard.OnLateStatement = tx.onLateWork
	guard.AddOpening(func(ctx context.Context) error {
		// The first statement is BEGIN.
		return conn.Send(ctx, taken, conn.Postgres, s.statements.Begin[1:]...)
	})
	tx.mu.Lock()
	tx.guards = append(tx.guards, guard)
	tx.mu.Unlock()
	db, err := taken.Handle(ctx, guard)
	if bound, ok := taken.(conn.ContextBound[T]); ok {
		return bound.HandleFor, err
	}
	return func(context.Context) T { return db }, err
}

func (s *session) dialect() conn.Dialect { return conn.Dialect(s.statements.Database) }

// send gives the connection up if a statement fails.
func (s *session) send(ctx context.Context, statements []string) error {
	return s.giveUpAfter(ctx, conn.Send(ctx, s.raw, s.dialect(), statements...))
}

// giveUpAfter keeps the connection only if err is nil, and returns err.
func (s *session) giveUpAfter(ctx context.Context, err error) error {
	if err != nil && s.statements.Close {
		s.destroy()
	} else if err != nil {
		s.rollBack(ctx)
	}
	return err
}

func (s *session) release() {
	s.raw.Release()
	s.raw = nil
}

func (s *session) destroy() {
	s.raw.Destroy()
	s.raw = nil
}

// beginAll is for sessions whose begin has waited for a statement in vain, or has failed with one.
func beginAll(ctx context.Context, sessions []*session) error {
	for _, s := range sessions {
		if raw := s.binding(); raw != nil {
			if err := raw.BeginNow(ctx); err != nil {
				return mistake("the session at `%s` has failed: %w", s.resource, err)
			}
		}
	}
	return nil
}

func prepareAll(ctx context.Context, sessions []*session, mayCommit func(*session) bool) error {
	start := func(s *session) sending {
		if raw := s.binding(); raw != nil {
			return sending{raw.StartBound(ctx, s.template.boundPrepare.fill(s.values)), true}
		}
		return s.start(ctx, s.statements.Prepare)
	}
	return sendToAll(sessions, start, func(s *session, err error) error {
		if s.giveUpAfter(ctx, err) != nil {
			return mistake("the session at `%s` did not prepare: %w", s.resource, err)
		}
		if s.isPrepared = true; !mayCommit(s) || len(s.statements.Commit) == 0 {
			s.leaveToNode(ctx)
		}
		return nil
	})
}

// commitAll is for prepared branches of a committed transaction. If one fails, the node commits it.
func commitAll(ctx context.Context, sessions []*session) error {
	start := func(s *session) sending { return s.start(ctx, s.statements.Commit) }
	return sendToAll(sessions, start, func(s *session, err error) error {
		if err == nil {
			s.release()
		} else {
			s.destroy()
		}
		return err
	})
}

// leaveToNode gives up the connection of a prepared branch.
func (s *session) leaveToNode(ctx context.Context) {
	switch {
	case s.raw == nil:
	case !s.statements.Close:
		s.release()
	case len(s.statements.Reset) > 0:
		conn.ReleaseAfter(ctx, s.raw, s.dialect(), s.statements.Reset...)
		s.raw = nil
	default:
		// MariaDB lets nobody else finish the branch while this connection lives.
		s.destroy()
	}
}

// rollBack leaves a prepared branch to the node.
func (s *session) rollBack(ctx context.Context) {
	if s.isPrepared {
		s.leaveToNode(ctx)
	} else if s.raw != nil {
		conn.ReleaseAfter(ctx, s.raw, s.dialect(), s.statements.Rollback...)
		s.raw = nil
	}
}

// sending is statements whose result is to come. Unless it isStarted, wait also sends them.
type sending struct {
	wait      func() error
	isStarted bool
}

func (s *session) start(ctx context.Context, statements []string) sending {
	if raw, ok := s.raw.(conn.Starting); ok {
		return sending{raw.Start(ctx, statements), true}
	}
	return sending{func() error { return conn.Send(ctx, s.raw, s.dialect(), statements...) }, false}
}

// sendToAll has the databases work at once, and passes each one's result through finish.
// A goroutine may have to wake a thread, so it starts only those that drivers need.
func sendToAll(
	sessions []*session, start func(*session) sending, finish func(*session, error) error,
) error {
	errs, sendings := make([]error, len(sessions)), make([]sending, len(sessions))
	await := func(at int) { errs[at] = finish(sessions[at], sendings[at].wait()) }
	var others sync.WaitGroup
	for at, s := range sessions {
		switch sendings[at] = start(s); {
		case sendings[at].isStarted:
		case at == len(sessions)-1:
			await(at)
		default:
			others.Go(func() { await(at) })
		}
	}
	for at, one := range sendings {
		if one.isStarted {
			await(at)
		}
	}
	others.Wait()
	return errors.Join(errs...)
}
