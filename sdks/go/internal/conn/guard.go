package conn

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
)

// ErrEnded is the error for a statement that comes after its block.
var ErrEnded = errors.New("handfast: the transaction has ended: finish all work inside its block")

// Such a statement commits nothing, and may read the ROW_COUNT() of the statement before it.
var setsUserVariable = regexp.MustCompile(`(?i)^\s*set\s+@\w[^;]*;?\s*$`)

type savepoint struct {
	name string
	// The number of hooks that were there before it.
	hooks int
}

// Guard sees each statement of the application on one connection, one at a time.
type Guard struct {
	// OnLateStatement, unless it is nil, learns of each statement that comes after Seal.
	OnLateStatement func()
	// BeforeOpaque, unless it is nil, runs before each statement that could commit unseen.
	BeforeOpaque func() error

	raw     Raw
	dialect Dialect
	// It may have been a rollback to a savepoint.
	hasMissedStatement atomic.Bool

	// It has a value while a statement runs, and protects the fields of this group.
	turn        chan struct{}
	isSealed    bool
	hasConflict bool
	// Why the transaction must not commit.
	failure error
	// It is nil once the application has sent a query.
	openings []func(context.Context) error
	prelude  prelude

	// It is never held during a statement, whose callbacks may add deliveries.
	mu         sync.Mutex
	savepoints []savepoint
	hooks      []func()
}

// NewGuard guards a connection whose transaction has begun.
func NewGuard(raw Raw, dialect Dialect) *Guard {
	return &Guard{raw: raw, dialect: dialect, turn: make(chan struct{}, 1)}
}

// Run calls send, which sends the statement, unless that would write outside the transaction.
func (g *Guard) Run(ctx context.Context, sql string, send func() error) error {
	err := g.run(ctx, sql, send)
	if err == ErrEnded && g.OnLateStatement != nil {
		g.OnLateStatement()
	}
	return err
}

func (g *Guard) run(ctx context.Context, sql string, send func() error) error {
	select {
	case g.turn <- struct{}{}:
	default:
		select {
		case g.turn <- struct{}{}:
		case <-ctx.Done():
			g.hasMissedStatement.Store(true)
			return ctx.Err()
		}
	}
	defer g.endTurn()
	if err := g.refusal(); err != nil {
		return err
	}
	statement, err := g.classifyForServer(ctx, sql)
	switch {
	case err != nil:
		return err
	case statement.kind == forbidden:
		return g.forbid(statement.name)
	case (statement.kind == release || statement.kind == rollbackTo) && g.find(statement.name) < 0:
		// It could be one of the SDK's own.
		g.failure = fmt.Errorf("handfast: the block has no savepoint `%s`", statement.name)
		return g.failure
	case statement.kind == opaque && g.BeforeOpaque != nil && !setsUserVariable.MatchString(sql):
		if g.failure = g.BeforeOpaque(); g.failure != nil {
			return g.failure
		}
	}
	if err := g.sendAfterLocks(ctx, sql, send); err != nil {
		g.hasConflict = g.hasConflict || IsConflict(err)
		if statement.kind == rollbackTo {
			// The application wants that work undone, and ORMs ignore this error.
			g.failure = fmt.Errorf("handfast: a rollback to a savepoint has failed: %w", err)
		} else if !g.isInTransaction(ctx) {
			g.failure = fmt.Errorf("handfast: the database has rolled back: %w", err)
		}
		return err
	}
	if statement.kind == opaque && !g.isInTransaction(ctx) {
		g.failure = errors.New("handfast: a statement has ended the transaction by itself")
	}
	g.note(statement)
	return g.failure
}

func (g *Guard) awaitTurn() { g.turn <- struct{}{} }
func (g *Guard) endTurn()   { <-g.turn }

// find returns the place of the newest savepoint of this name, or -1.
func (g *Guard) find(name string) int {
	at := len(g.savepoints) - 1
	for at >= 0 && g.savepoints[at].name != name {
		at--
	}
	return at
}

func (g *Guard) note(done statement) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch at := g.find(done.name); done.kind {
	case setSavepoint:
		g.savepoints = append(g.savepoints, savepoint{done.name, len(g.hooks)})
	case release:
		g.savepoints = g.savepoints[:at]
	case rollbackTo:
		g.savepoints = g.savepoints[:at+1]
		for _, hook := range g.hooks[g.savepoints[at].hooks:] {
			hook()
		}
		g.hooks = g.hooks[:g.savepoints[at].hooks]
	}
}

// RunAll is Run for statements that are sent together, of which none may concern a savepoint.
func (g *Guard) RunAll(ctx context.Context, statements []string, send func() error) error {
	for _, sql := range statements {
		if statement := classify(sql, g.dialect); statement.kind != ordinary {
			return g.Forbid("a statement for transactions or savepoints in a batch")
		}
	}
	return g.Run(ctx, strings.Join(statements, "\n;"), send)
}

// Read calls read, which takes more of a statement's result, unless the block has ended.
func (g *Guard) Read(read func() error) error {
	g.awaitTurn()
	defer g.endTurn()
	if g.isSealed {
		return ErrEnded
	}
	err := read()
	g.hasConflict = g.hasConflict || IsConflict(err)
	return err
}

// Forbid makes the transaction fail, because the application has tried to end it.
func (g *Guard) Forbid(action string) error {
	g.awaitTurn()
	defer g.endTurn()
	if err := g.refusal(); err != nil {
		return err
	}
	return g.forbid(action)
}

// Fail makes the transaction fail with err, and returns that or an earlier reason.
func (g *Guard) Fail(err error) error {
	g.awaitTurn()
	defer g.endTurn()
	if earlier := g.refusal(); earlier != nil {
		return earlier
	}
	g.failure = err
	return err
}

// OnRollback calls the hook if a savepoint that is open now is rolled back, and reports whether
// there is one. The hook runs in the goroutine that rolls back, and must not block.
func (g *Guard) OnRollback(hook func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.savepoints) > 0 {
		g.hooks = append(g.hooks, hook)
	}
	return len(g.savepoints) > 0
}

// HasSavepoint reports whether a savepoint is open.
func (g *Guard) HasSavepoint() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.savepoints) > 0
}

// HasConflict reports whether a statement has met a deadlock or a serialization failure, even if
// the application has ignored that.
func (g *Guard) HasConflict() bool {
	g.awaitTurn()
	defer g.endTurn()
	return g.hasConflict
}

// Seal waits for the running statement, and refuses all later ones. It returns an error if the
// work must not commit.
func (g *Guard) Seal() error {
	g.awaitTurn()
	g.isSealed = true
	failure := g.failure
	g.endTurn()
	g.raw.EndHandle()
	if failure == nil && g.hasMissedStatement.Load() {
		return errors.New("handfast: a statement was cancelled while it waited for another")
	}
	return failure
}

func (g *Guard) refusal() error {
	if g.isSealed {
		return ErrEnded
	}
	return g.failure
}

func (g *Guard) forbid(action string) error {
	const cure = "Handfast ends this transaction. Return nil to commit, or an error to abort"
	g.failure = fmt.Errorf("handfast: %s is not allowed here: %s", action, cure)
	return g.failure
}

// isInTransaction asks MySQL, where a deadlock ends the transaction and later statements commit by
// themselves. In PostgreSQL, a failed transaction stays open and refuses them.
func (g *Guard) isInTransaction(ctx context.Context) bool {
	if g.dialect == Postgres {
		return true
	}
	ctx, cancel := Detach(ctx)
	defer cancel()
	// Outside a transaction, a savepoint ends with its own statement.
	probe := []string{"SAVEPOINT handfast_probe", "RELEASE SAVEPOINT handfast_probe"}
	return Send(ctx, g.raw, g.dialect, probe...) == nil
}
