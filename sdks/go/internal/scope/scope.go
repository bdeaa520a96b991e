// Package scope tells which transactions the calling code is inside, so that the SDK can refuse
// work that would outlast their rollback.
//
// It follows both the context and the goroutine. GORM is often used without a context, and a block
// is a closure, which can use an outer context by mistake.
package scope

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
)

var (
	errWriteInBlock = errors.New("handfast: this write is on a connection that has not joined " +
		"the block, so it would stay after an abort: write through the handle from " +
		"Database.Join, or give the write the context from handfast.OutsideTransaction")
	errWriteOnPool = errors.New("handfast: this write goes through the pool, outside the " +
		"function's transaction, so each retry would repeat it: write through the function's " +
		"`db`, or give the write the context from handfast.OutsideTransaction")
)

// Scope is one run of the application's function in a transaction.
type Scope struct {
	outer   *Scope
	isBlock bool
	// The pool of a local transaction. It is nil in a block, and if the transaction only reads.
	pool any

	goroutine string
	// The goroutine's scope before this one, even if the context has left that.
	replaced *Scope
	isOver   atomic.Bool
	failure  atomic.Pointer[error]
}

// In a context, it has the innermost *Scope, which is nil after Outside.
type contextKey struct{}

// It has the innermost *Scope of each goroutine that is in one.
var byGoroutine sync.Map

// EnterBlock begins the scope of a block. The same goroutine must call Leave.
func EnterBlock(ctx context.Context) (context.Context, *Scope) {
	return enter(ctx, &Scope{isBlock: true})
}

// EnterLocal is EnterBlock for a local transaction on a connection of this pool.
func EnterLocal(ctx context.Context, pool any) (context.Context, *Scope) {
	return enter(ctx, &Scope{pool: pool})
}

func enter(ctx context.Context, s *Scope) (context.Context, *Scope) {
	s.goroutine = GoroutineID()
	s.replaced = ofGoroutine(s.goroutine)
	s.outer = innermost(ctx, s.goroutine)
	if s.goroutine != "" {
		byGoroutine.Store(s.goroutine, s)
	}
	return context.WithValue(ctx, contextKey{}, s), s
}

// Leave ends the scope, also for the contexts that outlast it.
func (s *Scope) Leave() {
	s.isOver.Store(true)
	if s.replaced == nil {
		byGoroutine.Delete(s.goroutine)
	} else {
		byGoroutine.Store(s.goroutine, s.replaced)
	}
}

// Failure returns the error of a refused write, after which the transaction must not commit.
func (s *Scope) Failure() error {
	if failure := s.failure.Load(); failure != nil {
		return *failure
	}
	return nil
}

// Outside returns a context that is in no scope, whichever goroutine uses it.
func Outside(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, (*Scope)(nil))
}

// IsInBlock reports whether the caller works for a block that has not returned.
func IsInBlock(ctx context.Context) bool {
	return find(ctx, func(s *Scope) bool { return s.isBlock }) != nil
}

// CheckWrite is for a write through the pool that would commit by itself. Its error also fails the
// transaction around it, which would otherwise commit without the write if the error is ignored.
func CheckWrite(ctx context.Context, pool any) error {
	s := find(ctx, func(s *Scope) bool { return s.isBlock || s.pool == pool })
	if s == nil {
		return nil
	}
	err := errWriteOnPool
	if s.isBlock {
		err = errWriteInBlock
	}
	s.failure.Store(&err)
	return err
}

func find(ctx context.Context, matches func(*Scope) bool) *Scope {
	for s := innermost(ctx, GoroutineID()); s != nil; s = s.outer {
		if !s.isOver.Load() && matches(s) {
			return s
		}
	}
	return nil
}

func innermost(ctx context.Context, goroutine string) *Scope {
	inContext, isSet := ctx.Value(contextKey{}).(*Scope)
	if isSet && inContext == nil {
		return nil
	}
	if own := ofGoroutine(goroutine); own != nil {
		return own
	}
	return inContext
}

func ofGoroutine(id string) *Scope {
	found, _ := byGoroutine.Load(id)
	s, _ := found.(*Scope)
	return s
}

// GoroutineID returns nothing if the trace does not begin with "goroutine 7 ".
func GoroutineID() string {
	var trace [64]byte
	words := bytes.Fields(trace[:runtime.Stack(trace[:], false)])
	if len(words) < 3 || string(words[0]) != "goroutine" {
		return ""
	}
	return string(words[1])
}
