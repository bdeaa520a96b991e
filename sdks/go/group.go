package handfast

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"sync"
	"time"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

const (
	// How long one request waits for events, and so how soon an idle consumer stops.
	takeWait = time.Second
	// How long a stopping consumer waits for the response to one of its last requests.
	lastResponseWithin = 3 * time.Second
)

// GroupSettings say which events a consumer group gets, and in which order.
type GroupSettings struct {
	// An event's stream must begin with Prefix, and it must have one of the Types and all Tags.
	Prefix string   `api:"prefix"`
	Types  []string `api:"types"`
	Tags   []string `api:"tags"`
	// KeyTag, such as "customer:", orders events by their first tag that begins with it. By
	// default, events are ordered by their stream.
	KeyTag string `api:"-"`
	// From is "start", which is the default, "end", or the position of the first event.
	From  any        `api:"from"`
	Retry GroupRetry `api:"retry"`
	// StopLoops parks an event whose chain of causes repeats.
	StopLoops bool `api:"stop_loops"`
}

// GroupRetry says what happens to an event whose handler fails.
type GroupRetry struct {
	Attempts int           `api:"attempts"`
	First    time.Duration `api:"first_ms"`
	Cap      time.Duration `api:"cap_ms"`
	// Then is what follows the last attempt: "park", which is the default, or "skip".
	Then string `api:"then"`
}

// ConsumerConfig has the settings of one process that handles a group's events.
type ConsumerConfig struct {
	// Concurrency is how many keys are handled at once. The default is 16.
	Concurrency int
	// Batch is how many events are taken at once: 100 by default, and 1,000 at most.
	Batch int
	// Lease is how long the events of a process that has died wait for others. The default is 30 s.
	Lease time.Duration
	// Grace is how long running handlers may go on once the context is done. The default is 10 s.
	// If it is negative, they are cancelled at once.
	Grace time.Duration
	// Upcast is as in an [EventFilter].
	Upcast string
	// Logger gets the errors and panics of handlers. The default is [slog.Default].
	Logger *slog.Logger
}

// Group is a consumer group, which divides events among the processes that run it.
type Group struct {
	client     *Client
	name, path string
}

// Group returns the consumer group of this name, which need not exist yet.
func (c *Client) Group(name string) *Group {
	return &Group{client: c, name: name, path: "/v1/groups/" + url.PathEscape(name)}
}

// Create creates the group. It is safe to repeat, but the settings cannot be changed later.
//
// With StartWithoutNode in the client's [Config], it goes on in the background while the node is
// down. This client's [Group.Run] then waits for it, and returns the node's refusal.
func (g *Group) Create(ctx context.Context, settings GroupSettings) error {
	body, err := encoder{}.encode(settings)
	if err != nil {
		return err
	}
	if settings.KeyTag != "" {
		body[wire.FieldGroupSettingsKey] = object{"tag": settings.KeyTag}
	}
	create := func(ctx context.Context) error {
		return g.client.send(ctx, "PUT", g.path, body, new(any))
	}
	if !g.client.startsWithoutNode {
		return create(ctx)
	}
	logger := slog.With("group", g.name)
	creation, err := g.client.setUp(ctx, logger, "the creation of a consumer group", create)
	if err == nil {
		g.client.groupSetups.Store(g.name, creation)
	}
	return err
}

// Run handles the group's events: each at least once, and those with the same key in order. After
// an error or a panic of the handler, the event is retried as the group's settings say.
//
// Run outlasts a node that is down, and returns an error only if the node refuses its requests.
// When the context is done, it lets running handlers finish, gives the other events back, and
// returns nil. A handler's context ends after the Grace, or with the cause [ErrCallLost] if another
// process may have got its event.
func (g *Group) Run(
	ctx context.Context, config ConsumerConfig, handler func(context.Context, Event) error,
) error {
	if config.Concurrency < 0 || config.Batch < 0 || config.Lease < 0 {
		return mistake("Concurrency, Batch and Lease of a ConsumerConfig cannot be negative")
	}
	config.Concurrency = cmp.Or(config.Concurrency, 16)
	config.Lease = cmp.Or(config.Lease, 30*time.Second)
	config.Grace = max(cmp.Or(config.Grace, 10*time.Second), 0)
	config.Logger = cmp.Or(config.Logger, slog.Default())
	if creation, ok := g.client.groupSetups.Load(g.name); ok {
		if err := creation.(*setup).await(ctx); err != nil && ctx.Err() == nil {
			return err
		}
	}
	for ctx.Err() == nil {
		taken, sent, err := g.take(ctx, config)
		if err == nil && len(taken.Events) > 0 {
			batch := &eventBatch{group: g, config: config, handler: handler, taken: taken}
			err = batch.handle(ctx, sent)
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

func (g *Group) take(
	ctx context.Context, config ConsumerConfig,
) (taken wire.TakenEvents, sent time.Time, _ error) {
	// The lease is counted from the request, so the wait must leave most of it.
	wait := min(takeWait, config.Lease/4)
	host, _ := os.Hostname()
	body := wire.TakeEvents{
		// With the same request, a retry gets the events whose response was lost.
		Request: rand.Text(), Worker: fmt.Sprintf("%s/%d", host, os.Getpid()),
		Limit: config.Batch, Lease: milliseconds(config.Lease), Wait: milliseconds(wait),
		Upcast: config.Upcast,
	}
	// Events that were given to an abandoned request would wait for their whole lease.
	requestCtx, cancel := withGrace(transport.KeepRetrying(ctx), wait+lastResponseWithin)
	defer cancel()
	hasWarned := false
	err := untilAnswered(ctx, func() error {
		sent = time.Now()
		response := g.client.post(requestCtx, g.path+":take", body, wait)
		err := decodeResponse(response, "POST", &taken)
		if isOutage(err) && ctx.Err() == nil && !hasWarned {
			hasWarned = true
			const message = "handfast: the consumer waits for the node"
			config.Logger.Warn(message, "group", g.name, "why", response.Why)
		}
		return err
	})
	return taken, sent, err
}

// withGrace returns a context that ends so long after its parent, with [ErrWorkerStopped].
func withGrace(parent context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() {
		transport.Sleep(ctx, grace)
		cancel(ErrWorkerStopped)
	})
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// eventBatch has the events of one lease.
type eventBatch struct {
	group   *Group
	config  ConsumerConfig
	handler func(context.Context, Event) error
	taken   wire.TakenEvents

	// handlerCtx ends after the grace, or when loseLease is called. reportCtx outlasts the grace.
	handlerCtx, reportCtx context.Context
	loseLease             func()

	mu            sync.Mutex
	hasLeftEvents bool
	refusal       error
}

func (b *eventBatch) handle(ctx context.Context, sent time.Time) error {
	graceCtx, endGrace := withGrace(ctx, b.config.Grace)
	defer endGrace()
	reportCtx, endReports := withGrace(transport.KeepRetrying(graceCtx), lastResponseWithin)
	defer endReports()
	handlerCtx, cancelHandlers := context.WithCancelCause(graceCtx)
	defer cancelHandlers(nil)
	b.handlerCtx, b.reportCtx = handlerCtx, reportCtx
	b.loseLease = func() { cancelHandlers(ErrCallLost) }

	renewCtx, stopRenewing := context.WithCancel(reportCtx)
	var renewer, handlers sync.WaitGroup
	renewer.Go(func() { b.keepLease(renewCtx, sent) })
	keys := b.byKey()
	for range min(b.config.Concurrency, len(keys)) {
		handlers.Go(func() {
			for events := range keys {
				b.handleKey(ctx, events)
			}
		})
	}
	handlers.Wait()
	stopRenewing()
	renewer.Wait()
	if b.hasLeftEvents {
		// If this fails, others get the events when the lease is over.
		release := wire.EventsDone{Lease: b.taken.Lease, Positions: []int64{}, Release: true}
		request := transport.Request{Method: "POST", Path: b.group.path + ":done", Body: release}
		request.Timeout = transport.OneRound
		b.group.client.transport.Do(context.WithoutCancel(ctx), request)
	}
	return b.refusal
}

func (b *eventBatch) keepLease(ctx context.Context, sent time.Time) {
	lease := time.Duration(b.taken.LeaseMs) * time.Millisecond
	expiry := time.AfterFunc(time.Until(sent.Add(lease)), b.loseLease)
	defer expiry.Stop()
	renew := renewal{
		path: b.group.path + ":renew", body: wire.RenewEvents{Lease: b.taken.Lease}, lease: lease,
		onRenewed: func(sent time.Time) { expiry.Reset(time.Until(sent.Add(lease))) },
	}
	if b.group.client.keepRenewing(ctx, renew, sent) {
		b.loseLease()
	}
}

// byKey returns a closed channel with the events of each key, the oldest key first.
func (b *eventBatch) byKey() chan []Event {
	var keys []string
	events := map[string][]Event{}
	for _, taken := range b.taken.Events {
		if events[taken.Key] == nil {
			keys = append(keys, taken.Key)
		}
		events[taken.Key] = append(events[taken.Key], eventOf(taken.Event))
	}
	queue := make(chan []Event, len(keys))
	for _, key := range keys {
		queue <- events[key]
	}
	close(queue)
	return queue
}

func (b *eventBatch) handleKey(ctx context.Context, events []Event) {
	for _, event := range events {
		if ctx.Err() != nil || b.handlerCtx.Err() != nil {
			b.leaveEvents(nil)
			return
		}
		err := b.callHandler(event)
		if err == nil {
			done := wire.EventsDone{Lease: b.taken.Lease, Positions: []int64{event.Position}}
			b.report(":done", done, nil)
			continue
		}
		attributes := withFailure([]any{"group", b.group.name, "position", event.Position}, err)
		b.config.Logger.Error("handfast: the handler of an event has failed", attributes...)
		if b.handlerCtx.Err() != nil {
			// A cancelled handler must not bring its key closer to being parked.
			b.leaveEvents(nil)
			return
		}
		// The node takes back the key's later events too.
		failed := wire.EventFailed{Lease: b.taken.Lease, Position: event.Position}
		failed.Reason = cut(fmt.Sprint(err), messageBytesMax)
		b.report(":failed", failed, new(any))
		return
	}
}

// callHandler uses a goroutine of its own, so that runtime.Goexit fails only this event.
func (b *eventBatch) callHandler(event Event) error {
	err := errGoexit
	var call sync.WaitGroup
	call.Go(func() {
		defer recoverInto(&err)
		err = b.handler(b.handlerCtx, event)
	})
	call.Wait()
	return err
}

// report gives up the lease unless the node accepts the report.
func (b *eventBatch) report(verb string, body, response any) {
	err := untilAnswered(b.reportCtx, func() error {
		return b.group.client.send(b.reportCtx, "POST", b.group.path+verb, body, response)
	})
	if err == nil {
		return
	}
	b.loseLease()
	if hasCode(err, "events_lease_lost") {
		err = nil
	}
	b.leaveEvents(err)
}

func (b *eventBatch) leaveEvents(refusal error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.hasLeftEvents = true
	b.refusal = cmp.Or(b.refusal, refusal)
}
