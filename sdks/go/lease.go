package handfast

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

// All SDKs share these limits, except othersWait.
// docs/internals/session-protocol.md has the procedure.
const (
	leasedDeadlineMin, leasedDeadlineMax = 4 * time.Second, time.Hour
	leasedResourcesMax                   = 26
	// Rarer blocks would each pay for a lease.
	sessionsAreFrequent = 10 * time.Second
	pauseAfterFault     = 5 * time.Second
	reportAfter         = 250 * time.Millisecond
	reportWithin        = 2 * time.Second
	// Blocks that opened at the node during each renewal would slow it, and each other.
	othersWait = 50 * time.Millisecond
	// A resource that the node no longer has would spoil every request for a lease.
	resourceIsForgotten = time.Minute
	deadlinesMax        = 16
)

// sessionLeases has a client's leases, and what tells it when to take one.
type sessionLeases struct {
	transport *transport.Transport
	// It is held while reports are sent, so that Close can wait for them.
	reporting sync.Mutex

	mu          sync.Mutex
	byDeadline  map[time.Duration]*leaseDemand
	joinedAt    map[string]time.Time
	pausedUntil time.Time
	// The numbers that databases have decided, by resource.
	unreported map[*sessionLease]map[string][]int
}

func newSessionLeases(via *transport.Transport) *sessionLeases {
	return &sessionLeases{
		transport:  via,
		byDeadline: map[time.Duration]*leaseDemand{},
		joinedAt:   map[string]time.Time{},
	}
}

// leaseDemand is about the blocks that have one deadline.
type leaseDemand struct {
	lastSession time.Time
	lease       *sessionLease
	// While a lease is asked for, it tells other blocks how long to wait for that.
	asking context.Context
}

// sessionLease has the gids and statements with which blocks begin without a request.
type sessionLease struct {
	wire.SessionLease
	arrived time.Time
	// It has each resource that was asked for, with nil if the node has left it out.
	templates map[string]*sessionTemplate
	// The mutex of the sessionLeases guards it.
	next int
}

// isUsable asks the wall clock too, because the other one stands still while the machine sleeps.
func (l *sessionLease) isUsable(now time.Time) bool {
	if l == nil || l.next > l.LastNumber {
		return false
	}
	age := max(now.Sub(l.arrived), now.Round(0).Sub(l.arrived))
	return age < time.Duration(l.Usable)*time.Millisecond
}

func (l *sessionLease) wasAskedFor(resources ...string) bool {
	return !slices.ContainsFunc(resources, func(resource string) bool {
		_, ok := l.templates[resource]
		return !ok
	})
}

func (r *Request) mayBeLeased() bool {
	hasOptions := r.GID != "" || len(r.Branches) > 0 || r.Input != nil || r.Timeout != 0 ||
		len(r.Locks) > 0 || r.LockWait != 0 || r.Isolation != "" || r.Decide != ""
	return !hasOptions && (r.Ack == "" || r.Ack == "applied" || r.Ack == "decided") &&
		r.deadline() >= leasedDeadlineMin && r.deadline() <= leasedDeadlineMax
}

// begin returns nil if the block must open at the node.
func (s *sessionLeases) begin(ctx context.Context, request *Request) *leasedBlock {
	if !request.mayBeLeased() || transport.IsSampled(ctx) || ctx.Err() != nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	demand, now := s.byDeadline[request.deadline()], time.Now()
	if demand == nil {
		return nil
	}
	if !demand.lease.isUsable(now) || !demand.lease.wasAskedFor(request.Sessions...) {
		if !s.renew(ctx, demand, request) {
			return nil
		}
		now = time.Now()
	}
	lease := demand.lease
	isLeftOut := func(resource string) bool { return lease.templates[resource] == nil }
	if !lease.isUsable(now) || slices.ContainsFunc(request.Sessions, isLeftOut) {
		return nil
	}
	lease.next++
	return newLeasedBlock(lease, lease.next-1, now)
}

// renew needs the mutex, and gives it up during its own request or that of another block.
func (s *sessionLeases) renew(ctx context.Context, demand *leaseDemand, request *Request) bool {
	if asking := demand.asking; asking != nil {
		s.mu.Unlock()
		select {
		case <-asking.Done():
		case <-ctx.Done():
		}
		s.mu.Lock()
		return demand.lease != nil && ctx.Err() == nil
	}
	if time.Now().Before(s.pausedUntil) || time.Since(demand.lastSession) > sessionsAreFrequent {
		return false
	}
	s.forgetOld()
	resources := slices.AppendSeq(slices.Clone(request.Sessions), maps.Keys(s.joinedAt))
	slices.Sort(resources)
	if resources = slices.Compact(resources); len(resources) > leasedResourcesMax {
		return false
	}
	var lease *sessionLease
	asking, endWait := context.WithTimeout(context.Background(), othersWait)
	defer endWait()
	demand.asking = asking
	func() {
		s.mu.Unlock()
		// The application's RoundTripper may panic.
		defer func() { s.mu.Lock(); demand.asking = nil }()
		lease = s.ask(ctx, resources, request.deadline())
	}()
	if demand.lease = lease; lease == nil && ctx.Err() == nil {
		s.pausedUntil = time.Now().Add(pauseAfterFault)
	}
	return lease != nil
}

func (s *sessionLeases) ask(
	ctx context.Context, resources []string, deadline time.Duration,
) *sessionLease {
	response := s.transport.Do(ctx, transport.Request{
		Method: "POST", Path: "/v1/session-leases", Timeout: transport.OneAttempt,
		Body: wire.TakeSessionLease{Resources: resources, Deadline: milliseconds(deadline)},
	})
	lease := &sessionLease{arrived: time.Now(), templates: map[string]*sessionTemplate{}}
	if !response.IsSuccess() || wire.Decode(response.Body, &lease.SessionLease) != nil ||
		len(lease.Sessions) == 0 {
		return nil
	}
	for _, resource := range resources {
		lease.templates[resource] = splitTemplate(lease.Sessions[resource])
	}
	lease.next = lease.FirstNumber
	return lease
}

func (s *sessionLeases) forgetOld() {
	maps.DeleteFunc(s.joinedAt, func(_ string, at time.Time) bool {
		return time.Since(at) > resourceIsForgotten
	})
	maps.DeleteFunc(s.byDeadline, func(_ time.Duration, demand *leaseDemand) bool {
		return time.Since(demand.lastSession) > resourceIsForgotten
	})
}

// note remembers the sessions of a block that has ended.
func (s *sessionLeases) note(request *Request, sessions []*session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.joinedAt) == leasedResourcesMax || len(s.byDeadline) == deadlinesMax {
		s.forgetOld()
	}
	demand, now := s.byDeadline[request.deadline()], time.Now()
	for _, session := range sessions {
		if session.err != nil || (demand == nil && len(s.byDeadline) == deadlinesMax) {
			continue
		}
		if demand == nil {
			demand = &leaseDemand{}
			s.byDeadline[request.deadline()] = demand
		}
		demand.lastSession = now
		if _, ok := s.joinedAt[session.resource]; !ok && len(s.joinedAt) == leasedResourcesMax {
			continue
		}
		s.joinedAt[session.resource] = now
		if demand.lease != nil && !demand.lease.wasAskedFor(session.resource) &&
			request.mayBeLeased() {
			demand.lease = nil
		}
	}
}

// pause is for a fault that may be the lease's, or that the next leased block would meet too.
func (s *sessionLeases) pause() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pausedUntil = time.Now().Add(pauseAfterFault)
	for _, demand := range s.byDeadline {
		demand.lease = nil
	}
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
