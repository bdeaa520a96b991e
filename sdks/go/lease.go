package handfast

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

// All SDKs share these limits. docs/internals/session-protocol.md has the procedure.
const (
	leasedDeadlineMin, leasedDeadlineMax = 4 * time.Second, time.Hour
	// For so long after the node has refused a lease, blocks open at the node.
	refusalLasts = 5 * time.Second
	reportAfter  = 250 * time.Millisecond
	reportWithin = 2 * time.Second
	deadlinesMax = 16
)

// sessionLeases has a client's leases, and what tells it when to take one.
type sessionLeases struct {
	transport *transport.Transport
	// It is held while reports are sent, so that Close can wait for them.
	reporting sync.Mutex

	mu sync.Mutex
	// The oldest is first.
	slots        []*leaseSlot
	usesLeases   bool
	refusedUntil time.Time
	// The numbers that databases have decided, by resource.
	unreported map[*sessionLease]map[string][]int
}

// leaseSlot has the lease of the blocks with one deadline.
type leaseSlot struct {
	deadline time.Duration
	lease    *sessionLease
	// It is nil unless a block is asking for the next lease.
	request *leaseRequest
}

type leaseRequest struct {
	done chan struct{}
	// The waiting blocks fail with it too. It is nil if the asker was cancelled, so that they ask.
	err error
}

// sessionLease has the gids and statements with which blocks begin without a request.
type sessionLease struct {
	wire.SessionLease
	arrived       time.Time
	arrivedByWall time.Time
	templates     map[string]*sessionTemplate
	isDropped     atomic.Bool
	// The mutex of the sessionLeases guards it.
	next int
}

// readLease returns nil unless the response has a lease.
func readLease(response transport.Response) *sessionLease {
	lease := &sessionLease{arrived: time.Now(), templates: map[string]*sessionTemplate{}}
	lease.arrivedByWall = wallTime()
	if !response.IsSuccess() || wire.Decode(response.Body, &lease.SessionLease) != nil ||
		len(lease.Sessions) == 0 {
		return nil
	}
	for resource, template := range lease.Sessions {
		lease.templates[resource] = splitTemplate(template)
	}
	lease.next = lease.FirstNumber
	return lease
}

// wallTime is the system's time of day. Unlike time.Now, it also passes inside testing/synctest.
func wallTime() time.Time {
	var now syscall.Timeval
	if syscall.Gettimeofday(&now) != nil {
		return time.Now().Round(0)
	}
	return time.Unix(0, now.Nano())
}

// isUsable asks the wall clock too, because the other one stands still while the machine sleeps.
func (l *sessionLease) isUsable(now time.Time) bool {
	if l == nil || l.next > l.LastNumber || l.isDropped.Load() {
		return false
	}
	age := max(now.Sub(l.arrived).Abs(), wallTime().Sub(l.arrivedByWall).Abs())
	return age < time.Duration(l.Usable)*time.Millisecond
}

func (l *sessionLease) lacks(resource string) bool { return l.templates[resource] == nil }

func (l *sessionLease) nextBlock(now time.Time) *leasedBlock {
	l.next++
	return newLeasedBlock(l, l.next-1, now)
}

// drop makes the next block ask for a new lease. Running blocks keep this one.
func (l *sessionLease) drop() { l.isDropped.Store(true) }

func (r *Request) mayBeLeased() bool {
	hasOptions := r.GID != "" || len(r.Branches) > 0 || r.Input != nil || r.Timeout != 0 ||
		len(r.Locks) > 0 || r.LockWait != 0 || r.Isolation != "" || r.Decide != "" ||
		!r.Labels.isEmpty()
	return !hasOptions && (r.Ack == "" || r.Ack == "applied" || r.Ack == "decided") &&
		r.deadline() >= leasedDeadlineMin && r.deadline() <= leasedDeadlineMax
}

// needsBegin reports whether a block must learn from its begin if the node has leases on.
func (s *sessionLeases) needsBegin(deadline time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	return !s.usesLeases && !now.Before(s.refusedUntil) && !s.slot(deadline).lease.isUsable(now)
}

// slot needs the mutex.
func (s *sessionLeases) slot(deadline time.Duration) *leaseSlot {
	for _, slot := range s.slots {
		if slot.deadline == deadline {
			return slot
		}
	}
	if len(s.slots) == deadlinesMax {
		s.slots = slices.Delete(s.slots, 0, 1)
	}
	slot := &leaseSlot{deadline: deadline}
	s.slots = append(s.slots, slot)
	return slot
}

// take waits for a lease, so that timing does not choose how a block commits. It returns neither a
// block nor an error if the node refuses leases.
func (s *sessionLeases) take(ctx context.Context, deadline time.Duration) (*leasedBlock, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	slot := s.slot(deadline)
	for {
		switch now := time.Now(); {
		case ctx.Err() != nil:
			return nil, transport.Cause(ctx)
		case slot.lease.isUsable(now):
			return slot.lease.nextBlock(now), nil
		case now.Before(s.refusedUntil):
			return nil, nil
		case slot.request == nil:
			return s.renew(ctx, slot)
		}
		if err := s.await(ctx, slot.request); err != nil {
			return nil, err
		}
	}
}

// await needs the mutex, and gives it up while it waits.
func (s *sessionLeases) await(ctx context.Context, request *leaseRequest) error {
	s.mu.Unlock()
	defer s.mu.Lock()
	select {
	case <-request.done:
		return request.err
	case <-ctx.Done():
		return transport.Cause(ctx)
	}
}

// renew needs the mutex. The asker gets the first number whatever the clocks say, so that it never
// asks twice.
func (s *sessionLeases) renew(ctx context.Context, slot *leaseSlot) (*leasedBlock, error) {
	s.usesLeases = true
	slot.request = &leaseRequest{done: make(chan struct{})}
	// The application's RoundTripper may panic.
	defer func() {
		close(slot.request.done)
		slot.request = nil
	}()
	response := s.ask(ctx, slot.deadline)
	switch slot.lease = readLease(response); {
	case ctx.Err() != nil:
		return nil, transport.Cause(ctx)
	case slot.lease != nil:
		return slot.lease.nextBlock(slot.lease.arrived), nil
	case response.Status == 0 || response.Status >= http.StatusInternalServerError:
		slot.request.err = failureOf(response)
		return nil, slot.request.err
	}
	s.usesLeases = false
	s.refusedUntil = time.Now().Add(refusalLasts)
	return nil, nil
}

// ask needs the mutex, and gives it up during the request.
func (s *sessionLeases) ask(ctx context.Context, deadline time.Duration) transport.Response {
	s.mu.Unlock()
	defer s.mu.Lock()
	return s.transport.Do(ctx, transport.Request{
		Method: "POST", Path: "/v1/session-leases",
		Body: wire.TakeSessionLease{Resources: []string{}, Deadline: milliseconds(deadline)},
	})
}

func (s *sessionLeases) reportSoon(lease *sessionLease, resource string, number int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unreported == nil {
		s.unreported = map[*sessionLease]map[string][]int{}
		time.AfterFunc(reportAfter, s.report)
	}
	if s.unreported[lease] == nil {
		s.unreported[lease] = map[string][]int{}
	}
	s.unreported[lease][resource] = append(s.unreported[lease][resource], number)
}

// report may fail: the node reads the marks anyway, and only could not tell that one was lost.
func (s *sessionLeases) report() {
	s.reporting.Lock()
	defer s.reporting.Unlock()
	s.mu.Lock()
	unreported := s.unreported
	s.unreported = nil
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), reportWithin)
	defer cancel()
	for lease, decided := range unreported {
		body := wire.ReportDecided{GIDPrefix: lease.GIDPrefix, Secret: lease.Secret}
		body.Decided = decided
		s.transport.Do(ctx, transport.Request{
			Method: "POST", Path: "/v1/session-leases:report", Body: body,
		})
	}
}
