package handfast

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"handfast/internal/conn"
	"handfast/internal/transport"
)

// An external function runs outside of any transaction, so no row lock keeps its attempts apart.
// A lease does: while the barrier's `ended` is null, `ended_answer` has `running TOKEN COUNT`.
// All SDKs share this text and these times.
const (
	leaseMark       = "running "
	leaseRenewEvery = time.Second
	leaseReadEvery  = 250 * time.Millisecond
	// Reads are counted in place of time, because a slow database holds up the renewals too.
	leaseReadsUntilDead = 24
	// How long a failed write to the barrier's row is repeated.
	rowRetryWithin = 5 * time.Second
)

var errInProgress = errors.New("handfast: another attempt of the step is running")

// attempt is one call of an external step, which may hold the lease of the barrier's row.
type attempt[T any] struct {
	database *Database[T]
	call     *ServiceCall
	// The lease's text up to its count.
	leasePrefix string
	leaseCount  atomic.Int64
}

func newAttempt[T any](database *Database[T], call *ServiceCall) *attempt[T] {
	var token [16]byte
	rand.Read(token[:])
	prefix := fmt.Sprintf("%s%x ", leaseMark, token)
	return &attempt[T]{database: database, call: call, leasePrefix: prefix}
}

// lease returns the text of any attempt's lease, or nothing.
func (r *barrierRow) lease() string {
	if r.ended != "" || !bytes.HasPrefix(r.endedAnswer, []byte(leaseMark)) {
		return ""
	}
	return string(r.endedAnswer)
}

func (a *attempt[T]) holds(row *barrierRow) bool {
	return row.ended == "" && bytes.HasPrefix(row.endedAnswer, []byte(a.leasePrefix))
}

func (a *attempt[T]) putLease(row *barrierRow) {
	row.endedAnswer = fmt.Appendf(nil, "%s%d", a.leasePrefix, a.leaseCount.Add(1))
}

func (a *attempt[T]) removeLease(row *barrierRow) {
	if a.holds(row) {
		row.endedAnswer = nil
	}
}

// editRow changes the row in a transaction of its own, also if the node has hung up.
func (a *attempt[T]) editRow(edit func(*barrierRow)) (row *barrierRow, _ error) {
	ctx, cancel := conn.Detach(a.call.Request.Context())
	defer cancel()
	err := a.database.inLocal(ctx, func(l *local[T]) (err error) {
		if row, err = l.claim(ctx, a.call); err != nil {
			return err
		}
		old := *row
		edit(row)
		// MySQL counts no row for a write that changes nothing.
		if row.begun == old.begun && row.ended == old.ended &&
			bytes.Equal(row.endedAnswer, old.endedAnswer) {
			return nil
		}
		return row.write(ctx)
	})
	return row, err
}

// editRowRetrying is editRow for an edit that is safe to repeat, even after an unknown commit.
func (a *attempt[T]) editRowRetrying(edit func(*barrierRow)) (*barrierRow, error) {
	backoff := transport.Backoff{Next: 20 * time.Millisecond, End: time.Now().Add(rowRetryWithin)}
	for {
		row, err := a.editRow(edit)
		if err == nil || !backoff.Wait(context.Background()) {
			return row, err
		}
	}
}

// takeLease calls prepare and writes the lease once no living attempt has it, unless isSettled says
// that the row needs no work. It returns errInProgress as soon as another lease has changed.
func (a *attempt[T]) takeLease(
	isSettled func(*barrierRow) bool, prepare func(*barrierRow),
) (*barrierRow, error) {
	var watched string
	for reads := 0; ; reads++ {
		mustWait := false
		row, err := a.editRowRetrying(func(row *barrierRow) {
			if mustWait = false; isSettled(row) {
				return
			}
			isDead := row.lease() == watched && reads >= leaseReadsUntilDead
			if mustWait = row.lease() != "" && !a.holds(row) && !isDead; !mustWait {
				prepare(row)
				a.putLease(row)
			}
		})
		if err != nil || !mustWait {
			return row, err
		}
		if reads > 0 && row.lease() != watched {
			return nil, errInProgress
		}
		watched = row.lease()
		time.Sleep(leaseReadEvery)
	}
}

// renewLease renews the lease, whenever the attempt holds it, until stop is called.
func (a *attempt[T]) renewLease() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var renewals sync.WaitGroup
	renewals.Go(func() {
		for transport.Sleep(ctx, leaseRenewEvery) {
			// After a failure the next renewal tries again.
			_, _ = a.editRow(func(row *barrierRow) {
				if a.holds(row) {
					a.putLease(row)
				}
			})
		}
	})
	return func() {
		cancel()
		renewals.Wait()
	}
}
