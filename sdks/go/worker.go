package handfast

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

const (
	defaultConcurrency = 64
	// How long a stopping worker waits for functions that it has cancelled, and their results.
	cancelledWithin = 10 * time.Second
	// How long it tries to report results once all functions have returned.
	lastReportsWithin = 30 * time.Second
	// A process that outlives its signal and its worker by this time gets a warning.
	processEndsWithin = 5 * time.Second
)

// The causes with which a [Worker] cancels the context of a function. See [context.Cause].
var (
	// ErrTimedOut says that the branch's Timeout is over. It matches [context.DeadlineExceeded].
	ErrTimedOut = fmt.Errorf("handfast: the function has timed out (%w)", context.DeadlineExceeded)
	// ErrRunAborted says that the run has aborted, as after [Client.Cancel].
	ErrRunAborted = errors.New("handfast: the run has aborted")
	// ErrCallLost says that the call's lease is lost. Another attempt, or the undo, may be running.
	ErrCallLost = errors.New("handfast: the call's lease is lost")
	// ErrWorkerStopped says that the worker ends, and waits no longer.
	ErrWorkerStopped = errors.New("handfast: the worker has stopped")
)

var notInWorkerName = regexp.MustCompile(`[^\w.-]`)

// WorkerConfig has the settings of a [Worker].
type WorkerConfig struct {
	// Concurrency is how many functions may run at once: 64 by default, and 4,096 at most.
	Concurrency int
	// Grace is how long running functions may go on once the worker stops. By default there is no
	// limit but their timeouts.
	Grace time.Duration
	// Logger gets the errors and panics of functions. The default is [slog.Default].
	Logger *slog.Logger
	// HealthAddress is the HOST:PORT at which the worker serves /livez and /readyz, if it is set.
	HealthAddress string
	// RemoveBarrierRowsAfter is how long after a run's end the barrier keeps its steps' outputs: 3
	// days by default, and half of the node's `retention_ms` at most. The rows themselves are
	// deleted 14 days later.
	RemoveBarrierRowsAfter time.Duration
	// KeepBarrierRows keeps those rows for ever, with their outputs.
	KeepBarrierRows bool
}

// Worker asks the node for the calls of sagas without a Resource, runs their functions, and reports
// the results. It outlives a node that is down, and can be started once.
//
// It cancels the context of a function with the cause [ErrTimedOut], [ErrRunAborted], [ErrCallLost]
// or [ErrWorkerStopped]. A function that then returns its output is done all the same, unless it is
// in a transaction, which rolls back.
type Worker struct {
	client *Client
	config WorkerConfig
	name   string
	sagas  sagaSet
	labels []string
	// They are no fields of WorkerConfig, which must stay comparable.
	hook          CallHook
	describeError errorDescriber
	// What is wrong with the settings or the sagas.
	mistake error

	// A worker ends these in turn: it takes no more calls, cancels its functions, and falls silent.
	taking, functions, requests context.Context
	stopTaking, cancelFunctions func()
	endRequests                 context.CancelCauseFunc

	calls      heldCalls
	isStarted  atomic.Bool
	isNodeAway atomic.Bool
	// When the last renewal that got a response was sent.
	renewedAt atomic.Pointer[time.Time]
	leaseMs   atomic.Int64
	// It is nil without a HealthAddress.
	stopProbes func()
	done       chan struct{}
	// It is set before done is closed.
	err error
}

// Worker returns a worker for sagas without a Resource. Nothing can be added to them later.
// [Worker.Start] or [Worker.Run] reports a mistake in them.
func (c *Client) Worker(config WorkerConfig, sagas ...AnySaga) *Worker {
	config.Concurrency = cmp.Or(config.Concurrency, defaultConcurrency)
	host, _ := os.Hostname()
	host = notInWorkerName.ReplaceAllString(host, "_")
	w := &Worker{client: c, config: config, done: make(chan struct{})}
	w.name = fmt.Sprintf("%.40s-%d-%.10s", host, os.Getpid(), rand.Text())
	w.calls.byLease, w.calls.changed = map[string]*heldCall{}, make(chan struct{}, 1)
	w.requests, w.endRequests = context.WithCancelCause(context.Background())
	functions, cancel := context.WithCancelCause(w.requests)
	w.functions, w.cancelFunctions = functions, func() { cancel(ErrWorkerStopped) }
	w.taking, w.stopTaking = context.WithCancel(w.functions)
	w.sagas.logger = w.logger
	w.mistake = cmp.Or(w.sagas.seal(sagas), w.checkSettings())
	w.calls.freeByStep = map[string]int{}
	for _, d := range w.sagas.all {
		w.labels = append(w.labels, d.label())
		for step, served := range d.functions {
			if served.concurrency > 0 {
				key := stepKey(d.config.Name, d.config.Version, step)
				w.calls.freeByStep[key] = served.concurrency
			}
		}
	}
	return w
}

func (w *Worker) logger() *slog.Logger { return cmp.Or(w.config.Logger, slog.Default()) }

func (w *Worker) checkSettings() error {
	if w.config.Concurrency < 1 || w.config.Concurrency > leasesMax || w.config.Grace < 0 {
		return mistake("a worker needs a Concurrency from 1 to %d, and a Grace from 0", leasesMax)
	}
	if w.config.RemoveBarrierRowsAfter < 0 {
		return mistake("a worker's RemoveBarrierRowsAfter cannot be negative")
	}
	if w.config.RemoveBarrierRowsAfter > 0 && w.config.KeepBarrierRows {
		return mistake("RemoveBarrierRowsAfter and KeepBarrierRows are opposites: remove one")
	}
	if len(w.sagas.all) == 0 {
		return mistake("a worker needs at least one saga")
	}
	for _, d := range w.sagas.all {
		if !d.isInWorkers() {
			return mistake("saga %s has a Resource, so it runs on a route: give it to "+
				"Service.Sagas, or declare a new version without the Resource", d.label())
		}
		if first := w.sagas.all[0]; d.resource() != first.resource() {
			return mistake("the sagas %s and %s have different Workers: start a worker for each",
				first.label(), d.label())
		}
	}
	return nil
}

// Start checks the sagas against the node, installs the barrier in their databases, and stores the
// definitions that are missing, which needs the role `operate`. It returns once the worker runs,
// which it does until [Worker.Stop]. The context limits only the start.
//
// Unless the client's [Config] has StartOnlyWithNode, it returns nil while the node is down, and
// goes on in the background. A refusal then ends the worker: see [Worker.Done].
func (w *Worker) Start(ctx context.Context) error {
	if err := w.claimStart(); err != nil {
		return err
	}
	if !w.client.startsWithoutNode {
		return w.finishStart(w.prepare(ctx, w.client.transport.Timeout))
	}
	err := w.prepare(ctx, transport.OneRound)
	if !mayPassInBackground(err) {
		return w.finishStart(err)
	}
	w.noteAway(err.Error())
	go func() {
		err := w.prepareWhenReachable()
		if err != nil {
			w.logger().Error("handfast: the worker has ended", "error", err)
		}
		_ = w.finishStart(err)
	}()
	return nil
}

// Run is [Worker.Start], but waits for a node that is down, and returns when the worker has ended.
// After the end of the context, SIGTERM or SIGINT, it takes no more calls and lets its functions
// finish. A second signal cancels them.
//
// The application's own [signal.Notify] gets these signals too, but they no longer end the process:
// stop a web server when Run returns, or use [Worker.Start], which handles no signal.
func (w *Worker) Run(ctx context.Context) error {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, os.Interrupt)
	defer signal.Stop(signals)
	defer context.AfterFunc(ctx, w.stopTaking)()
	go w.obeySignals(signals)
	if err := w.claimStart(); err != nil {
		return err
	}
	if err := w.finishStart(w.prepareWhenReachable()); err != nil {
		return err
	}
	<-w.done
	return w.err
}

func (w *Worker) obeySignals(signals <-chan os.Signal) {
	select {
	case <-signals:
		w.stopTaking()
	case <-w.done:
		return
	}
	select {
	case <-signals:
		w.cancelFunctions()
		<-w.done
	case <-w.done:
	}
	// Go does not tell whether the application handles the signal too. Raising it again could cut
	// short an orderly shutdown, so this only warns.
	time.AfterFunc(processEndsWithin, func() {
		w.logger().Warn("handfast: a signal has stopped the worker, but the process goes on: " +
			"end it when Worker.Run returns, or use Worker.Start")
	})
}

// Stop takes no more calls, and returns when the running functions have finished and their results
// are reported. It cancels them after the Grace, or when the context is done. Before that, it works
// for up to 10 s on the undos and deliveries of runs that are decided.
//
// The error is the refusal that has ended the worker before, or says that calls were given up: a
// cancelled function gets 10 s to return, and a node that is down 30 s to take the last results.
func (w *Worker) Stop(ctx context.Context) error {
	if w.isStarted.Load() && w.taking.Err() == nil && ctx.Err() == nil {
		w.awaitDecidedRuns(ctx)
	}
	w.stopTaking()
	if !w.isStarted.Load() {
		return nil
	}
	defer context.AfterFunc(ctx, w.cancelFunctions)()
	<-w.done
	return w.err
}

// Done is closed when the worker has ended, also by itself after a refusal that cannot pass, such
// as that of its token's rights. [Worker.Stop] then returns the error.
func (w *Worker) Done() <-chan struct{} { return w.done }

// claimStart does the part of the start that needs no node.
func (w *Worker) claimStart() error {
	if w.isStarted.Swap(true) {
		return mistake("a worker can be started only once: make another with Client.Worker")
	}
	err := w.mistake
	if err == nil {
		err = w.serveProbes()
	}
	if err != nil {
		return w.finishStart(err)
	}
	return nil
}

// finishStart lets the worker work, or ends it if its start has failed or it was stopped meanwhile.
func (w *Worker) finishStart(err error) error {
	if w.err = err; err != nil || w.taking.Err() != nil {
		w.endRequests(nil)
		w.markEnded()
		return err
	}
	w.logger().Info("handfast: the worker has started", "worker", w.name, "sagas", w.labels)
	go w.work()
	return nil
}

func (w *Worker) prepareWhenReachable() error {
	for backoff := (transport.Backoff{Next: 2 * pollPause}); ; backoff.Wait(w.taking) {
		err := w.prepare(w.taking, transport.OneRound)
		if w.taking.Err() != nil {
			return nil
		}
		problem, isProblem := errors.AsType[*ProblemError](err)
		_, isUnknown := errors.AsType[*UnknownError](err)
		isBusy := isProblem && (problem.Status >= 500 || problem.Status == 429)
		if !isBusy && !isUnknown && !errors.Is(err, ErrUnreachable) {
			return err
		}
		w.noteAway(err.Error())
	}
}

func (w *Worker) prepare(ctx context.Context, reachWithin time.Duration) error {
	// It takes nothing, and shows whether this token may work at this resource.
	poll := wire.WorkerPoll{TakeByStep: w.calls.nextPoll(0).TakeByStep}
	sent := time.Now()
	response := w.poll(ctx, poll, reachWithin)
	if !response.IsSuccess() {
		return fmt.Errorf("a worker cannot start at the resource `%s`: %w",
			w.sagas.all[0].resource(), failureOf(response))
	}
	changes, err := w.sagas.compare(ctx, w.client, func(name string, version int) error {
		return w.warnOfOpenRuns(ctx, name, version)
	})
	if err != nil {
		return err
	}
	if err := w.installBarriers(ctx); err != nil {
		return err
	}
	if err := w.sagas.store(ctx, w.client, changes); err != nil {
		return err
	}
	// The worker is ready now, though its next request may wait for seconds.
	if orders := w.ordersIn(response); orders != nil {
		w.noteRenewal(sent, orders)
	}
	return nil
}

// warnOfOpenRuns does not refuse the start, because other workers may have that version.
func (w *Worker) warnOfOpenRuns(ctx context.Context, name string, version int) error {
	isSameSaga := func(d *declaration) bool { return d.config.Name == name }
	if !slices.ContainsFunc(w.sagas.all, isSameSaga) {
		return nil
	}
	runs, err := w.sagas.unserved(ctx, w.client, name, version)
	if len(runs.Steps) > 0 {
		w.logger().Warn("handfast: another worker must serve a saga", "runs", runs)
	}
	return err
}

func (w *Worker) installBarriers(ctx context.Context) error {
	isInstalled := map[any]bool{nil: true}
	for _, d := range w.sagas.all {
		for step, served := range d.functions {
			if isInstalled[served.database] {
				continue
			}
			if err := served.database.installIfMissing(ctx); err != nil {
				return mistake("the barrier cannot be installed in the Database of `%s` in %s: %w",
					step, d.label(), err)
			}
			isInstalled[served.database] = true
		}
	}
	return nil
}

func (w *Worker) work() {
	tookLast := make(chan struct{})
	var helpers sync.WaitGroup
	helpers.Go(func() { w.takeCalls(tookLast) })
	helpers.Go(w.limitStop)
	if w.config.blankAfter() > 0 {
		helpers.Go(w.keepRemovingOldRows)
	}
	w.reportResults(tookLast)
	w.endRequests(ErrWorkerStopped)
	helpers.Wait()
	if refusal, ok := errors.AsType[*ProblemError](context.Cause(w.requests)); ok {
		w.err = refusal
	} else if running, held := w.calls.counts(); held > 0 {
		w.err = mistake("the worker has stopped with %d functions that have not returned, and %d "+
			"results that are not reported: the node will call them again", running, held-running)
	}
	if w.err != nil {
		w.logger().Error("handfast: the worker has ended", "error", w.err)
	}
	w.markEnded()
}

func (w *Worker) markEnded() {
	if w.stopProbes != nil {
		w.stopProbes()
	}
	close(w.done)
}

// fail ends the worker at once, since it can neither renew a lease nor report a result.
func (w *Worker) fail(refusal *ProblemError) {
	w.cancelFunctions()
	w.endRequests(refusal)
}

// limitStop cancels the functions after the grace, and gives up if the worker does not end then.
func (w *Worker) limitStop() {
	<-w.taking.Done()
	running, _ := w.calls.counts()
	w.logger().Info("handfast: the worker takes no more calls", "running", running)
	if w.config.Grace > 0 {
		defer time.AfterFunc(w.config.Grace, w.cancelFunctions).Stop()
	}
	for running > 0 && transport.Sleep(w.functions, pollPause) {
		running, _ = w.calls.counts()
	}
	if !transport.Sleep(w.functions, lastReportsWithin) {
		transport.Sleep(w.requests, cancelledWithin)
	}
	w.endRequests(ErrWorkerStopped)
}
