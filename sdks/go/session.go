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
	// It is nil unless the branch has begun on it, and has not been prepared or rolled back.
	raw        conn.Raw
	statements wire.Session
}

// Join makes the database a branch of the transaction, under the name of the node's resource, and
// returns a handle for the block's statements. Joining it again returns a handle on the same
// connection.
//
// Each statement on the handle belongs to the transaction or fails. Do not commit or roll back the
// handle: that aborts the transaction. A statement on the pool itself commits alone, as always.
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

func (d *Database[T]) beginSession(
	ctx context.Context, tx *Tx, s *session,
) (_ func(context.Context) T, err error) {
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
	err := conn.Send(ctx, s.raw, s.dialect(), statements...)
	if err != nil && s.statements.Close {
		s.raw.Destroy()
		s.raw = nil
	} else if err != nil {
		s.rollBack(ctx)
	}
	return err
}

func (s *session) prepare(ctx context.Context) error {
	if err := s.send(ctx, s.statements.Prepare); err != nil {
		return mistake("the session at `%s` did not prepare: %w", s.resource, err)
	}
	switch {
	case !s.statements.Close:
		s.raw.Release()
	case len(s.statements.Reset) > 0:
		conn.ReleaseAfter(ctx, s.raw, s.dialect(), s.statements.Reset...)
	default:
		// MariaDB lets nobody else finish the branch while this connection lives.
		s.raw.Destroy()
	}
	s.raw = nil
	return nil
}

// rollBack leaves a prepared branch to the node.
func (s *session) rollBack(ctx context.Context) {
	if s.raw != nil {
		conn.ReleaseAfter(ctx, s.raw, s.dialect(), s.statements.Rollback...)
		s.raw = nil
	}
}

func prepareAll(ctx context.Context, sessions []*session) error {
	if len(sessions) == 0 {
		return nil
	}
	errs := make([]error, len(sessions))
	var others sync.WaitGroup
	for at := 1; at < len(sessions); at++ {
		others.Go(func() { errs[at] = sessions[at].prepare(ctx) })
	}
	errs[0] = sessions[0].prepare(ctx)
	others.Wait()
	return errors.Join(errs...)
}
