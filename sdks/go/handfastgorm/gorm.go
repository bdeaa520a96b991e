// Package handfastgorm lets GORM work inside Handfast's transactions. Importing it also lets
// [handfast.Client.WithCommit] take a *gorm.DB.
package handfastgorm

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"gorm.io/gorm"

	"handfast"
	"handfast/internal/conn"
	"handfast/internal/sqlconn"
)

// New returns the Database for the pool on which orm would begin a transaction. It adds a callback
// to GORM, so call it at start-up, as you would call Use.
//
// Its transactions are as the argument of orm.Transaction: they keep the conditions, options and
// context values of orm, the callbacks and plugins work, and a nested Transaction is a savepoint.
// They have the context of the block, or the one that is given to Join.
//
// From then on, a write on orm itself fails in a block, and in a step or handler on the same pool,
// unless it has the context from [handfast.OutsideTransaction].
func New(orm *gorm.DB) (*handfast.Database[*gorm.DB], error) {
	if _, isTransaction := orm.Statement.ConnPool.(gorm.TxCommitter); isTransaction {
		return nil, errors.New("handfast: this *gorm.DB is in a transaction: give one that is not")
	}
	pool, err := orm.DB()
	if err != nil {
		return nil, err
	}
	if err := registerCallbacks(orm); err != nil {
		return nil, err
	}
	take := sqlconn.Pool(pool)
	return handfast.NewDatabase(pool, func(ctx context.Context) (conn.Conn[*gorm.DB], error) {
		taken, err := take(ctx)
		if err != nil {
			return nil, err
		}
		return &ormConn{Conn: taken, orm: orm}, nil
	}), nil
}

type ormConn struct {
	conn.Conn[*sql.Tx]
	orm     *gorm.DB
	tx      *sql.Tx
	timeout *time.Timer
}

func (c *ormConn) Handle(ctx context.Context, guard *conn.Guard) (_ *gorm.DB, err error) {
	if c.tx, err = c.Conn.Handle(ctx, guard); err != nil {
		return nil, err
	}
	if _, hasDeadline := ctx.Deadline(); !hasDeadline && c.orm.DefaultTransactionTimeout > 0 {
		c.timeout = time.AfterFunc(c.orm.DefaultTransactionTimeout, func() {
			_ = guard.Forbid("work beyond GORM's DefaultTransactionTimeout")
		})
	}
	return c.HandleFor(ctx), nil
}

// HandleFor calls GORM's own Begin, which alone knows whether the conditions of orm are kept.
func (c *ormConn) HandleFor(ctx context.Context) *gorm.DB {
	// With a context, the session has a statement and a configuration of its own.
	session := c.orm.Session(&gorm.Session{Context: withValues{ctx, c.orm.Statement.Context}})
	// GORM returns to the pool of the configuration in some places.
	session.Statement.ConnPool, session.Config.ConnPool = begun{c.tx, c.tx}, c.tx
	session.DefaultTransactionTimeout = 0
	source := *c.orm
	source.Config, source.Statement = session.Config, session.Statement
	return source.Begin()
}

func (c *ormConn) EndHandle() {
	if c.timeout != nil {
		c.timeout.Stop()
	}
	c.Conn.EndHandle()
}

// begun is a pool whose transaction has begun already.
type begun struct {
	gorm.ConnPool
	tx *sql.Tx
}

func (b begun) BeginTx(context.Context, *sql.TxOptions) (*sql.Tx, error) { return b.tx, nil }

// withValues is a context that also has the values of another, such as a tenant for a scope.
type withValues struct {
	context.Context
	other context.Context
}

func (c withValues) Value(key any) any {
	if value := c.Context.Value(key); value != nil || c.other == nil {
		return value
	}
	return context.WithoutCancel(c.other).Value(key)
}
