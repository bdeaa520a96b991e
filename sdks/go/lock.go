package handfast

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"os"
	"sync"
	"time"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

const (
	// How long one request waits at most. Some proxies cut requests after a minute or sooner.
	lockRequestMax = 25 * time.Second
	// Timers stand still while the machine is suspended, so the clocks are read this often.
	leaseSleepMax = time.Second
)

// ErrLeaseLost says that a lock has ended against its holder's will. The work under it may be
// partly or wholly done.
var ErrLeaseLost = errors.New("handfast: the lock is lost")

// Lock describes a request for a lock.
type Lock struct {
	Name string
	// TTL is how long the lock outlasts a holder that has died. The default is 30 s.
	TTL time.Duration
	// Wait is how long to wait while others hold it. By default that is until the context is done.
	Wait time.Duration
	// Shared admits other holders that also share it.
	Shared bool
	// Permits and Of ask for some of several permits, such as 1 of 5.
	Permits, Of int
	// Owner is a worker's name. With the same for all its locks, the node detects deadlocks.
	Owner string
	// Delay withholds the lock for this time after a loss, for resources without a fence.
	Delay time.Duration
}

// WithLock runs work under a lock, renews it meanwhile, and releases it. If others still hold it
// after its Wait, the error matches [ErrLockHeld].
//
// If the lock is lost, the context of work is cancelled, and both its cause and the returned error
// match [ErrLeaseLost]. A paused process learns that too late, so write behind [Database.Fenced].
func (c *Client) WithLock(
	ctx context.Context, lock Lock, work func(context.Context, Fence) error,
) (err error) {
	held, err := c.acquire(ctx, lock)
	if err != nil {
		return err
	}
	workCtx, lose := context.WithCancelCause(ctx)
	defer lose(nil)
	// The work may go on for a while after a cancellation, and needs the lock until it returns.
	renewCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	var renewer sync.WaitGroup
	var lost error
	renewer.Go(func() {
		if lost = held.keep(renewCtx); lost != nil {
			lose(lost)
		}
	})
	defer func() {
		stop()
		renewer.Wait()
		// A lost lease is not released, because that would skip its Delay.
		if lost == nil {
			lost = held.release(ctx)
		}
		if lost != nil && !errors.Is(err, ErrLeaseLost) {
			err = errors.Join(lost, err)
		}
	}()
	return work(workCtx, held.fence)
}

// TryLock is [Client.WithLock], but does not wait if others hold the lock.
func (c *Client) TryLock(
	ctx context.Context, lock Lock, work func(context.Context, Fence) error,
) error {
	lock.Wait = -1
	return c.WithLock(ctx, lock, work)
}

func (l Lock) request() (wire.AcquireLock, error) {
	body := wire.AcquireLock{Request: rand.Text(), Owner: l.Owner, Delay: milliseconds(l.Delay)}
	body.TTL = milliseconds(cmp.Or(l.TTL, 30*time.Second))
	if body.Owner == "" {
		host, _ := os.Hostname()
		body.Owner = fmt.Sprintf("%s:%d:%s", host, os.Getpid(), body.Request[:8])
	}
	switch hasPermits := l.Permits != 0 || l.Of != 0; {
	case l.Shared && hasPermits:
		return body, mistake("a lock is either Shared, or has Permits")
	case l.Shared:
		body.Mode = "shared"
	case hasPermits:
		body.Mode = object{"permits": l.Permits, "of": l.Of}
	}
	return body, nil
}

func (c *Client) acquire(ctx context.Context, lock Lock) (*lease, error) {
	body, err := lock.request()
	if err != nil {
		return nil, err
	}
	path := "/v1/locks/" + url.PathEscape(lock.Name) + ":acquire"
	request := transport.Request{Method: "POST", Path: path, Body: &body}
	request.Timeout = transport.OneRound
	var failing *transport.Backoff
	// The same request keeps its place in the queue, and never gets a second lease.
	for began, mayBeGranted := time.Now(), false; ; {
		sent := time.Now()
		if request.NodeTime = lockRequestMax; lock.Wait != 0 {
			request.NodeTime = min(max(lock.Wait-sent.Sub(began), 0), lockRequestMax)
		}
		body.Wait = milliseconds(request.NodeTime)
		response := c.transport.Do(ctx, request)
		if response.Code() == "lock_held" && request.NodeTime == lockRequestMax {
			failing, mayBeGranted = nil, false
			transport.Sleep(ctx, 20*time.Millisecond)
			continue
		}
		mayBeGranted = mayBeGranted || response.MayHaveArrived
		status := response.Status
		if status == 0 || status >= 500 || status == 408 || status == 429 {
			end := time.Now().Add(c.transport.Timeout)
			failing = cmp.Or(failing, &transport.Backoff{Next: 20 * time.Millisecond, End: end})
			givesUp := response.FailedFast && !mayBeGranted
			if !givesUp && failing.Wait(ctx) {
				continue
			}
		}
		var granted wire.Lease
		if response.IsSuccess() && wire.Decode(response.Body, &granted) == nil {
			fence := Fence{lock.Name, granted.Token}
			held := &lease{client: c, path: pathOfLease(granted), fence: fence}
			if held.extend(sent, granted); held.left() <= 0 {
				return nil, held.lost("it was granted too late")
			}
			return held, nil
		}
		if mayBeGranted && (response.Problem == nil || response.Status >= 429) {
			body.Wait = 0
			c.takeBack(transport.KeepRetrying(context.WithoutCancel(ctx)), path, body)
		}
		// The caller does not hold the lock, so nothing is unknown to it.
		return nil, cmp.Or(transport.Cause(ctx), failureOf(response))
	}
}

// takeBack frees the lock that a request without a response may have been granted.
func (c *Client) takeBack(ctx context.Context, path string, body wire.AcquireLock) {
	request := transport.Request{Method: "POST", Path: path, Body: body}
	request.Timeout = transport.OneRound
	var granted wire.Lease
	if decodeResponse(c.transport.Do(ctx, request), "POST", &granted) == nil {
		request.Method, request.Path, request.Body = "DELETE", pathOfLease(granted), nil
		c.transport.Do(ctx, request)
	}
}

func pathOfLease(granted wire.Lease) string { return "/v1/leases/" + url.PathEscape(granted.Lease) }

// lease is a lock that is held.
type lease struct {
	client *Client
	path   string
	fence  Fence
	// The other times count from this moment, before the last successful request was sent.
	since          time.Time
	lasts, renewAt time.Duration
}

func (l *lease) extend(sent time.Time, granted wire.Lease) {
	// What the node has measured, less what the clocks may differ by.
	surely := func(ms int64) time.Duration { return time.Duration(max(0, ms*990-2000)) * 1000 }
	l.since, l.lasts = sent, surely(granted.Waited)+surely(granted.TTL)
	l.renewAt = l.lasts - time.Duration(granted.TTL)*time.Millisecond*2/3
}

// elapsed reads two clocks: one never jumps, and the other runs while the machine is suspended.
func (l *lease) elapsed() time.Duration {
	return max(time.Since(l.since), time.Since(l.since.Round(0)))
}

func (l *lease) left() time.Duration { return l.lasts - l.elapsed() }

func (l *lease) lost(why string) error {
	return fmt.Errorf("%w: `%s`: %s", ErrLeaseLost, l.fence.Lock, why)
}

func hasEnded(response transport.Response) bool {
	return response.Code() == "lease_lost" || response.Code() == "no_such_lease"
}

// keep renews the lease until the context is done. It returns an error if the lease is lost.
func (l *lease) keep(ctx context.Context) error {
	request := transport.Request{
		Method: "POST", Path: l.path + ":renew", Body: object{}, Timeout: transport.OneRound,
	}
	ctx = transport.KeepRetrying(ctx)
	trouble := "it was not renewed in time"
	for l.left() > 0 {
		if ctx.Err() != nil {
			return nil
		}
		if due := min(l.renewAt, l.lasts) - l.elapsed(); due > 0 {
			transport.Sleep(ctx, min(due, leaseSleepMax))
			continue
		}
		// Half of the time, so that some is left for further attempts.
		attemptCtx, cancel := context.WithTimeout(ctx, l.left()/2)
		sent := time.Now()
		response := l.client.transport.Do(attemptCtx, request)
		cancel()
		var granted wire.Lease
		if hasEnded(response) {
			return l.lost(response.Problem.Detail)
		} else if decodeResponse(response, "POST", &granted) == nil && granted.TTL > 0 {
			granted.Waited = 0
			l.extend(sent, granted)
		} else {
			trouble = "it could not be renewed in time: " + response.Why
			l.renewAt = l.elapsed() + max(l.left()/8, 20*time.Millisecond)
		}
	}
	return l.lost(trouble)
}

// release returns an error if the lease was lost. If no node responds, it ends with its TTL.
func (l *lease) release(ctx context.Context) error {
	ctx = transport.KeepRetrying(ctx)
	request := transport.Request{Method: "DELETE", Path: l.path}
	if ctx.Err() != nil {
		request.Timeout = transport.OneRound
	}
	if response := l.client.transport.Do(context.WithoutCancel(ctx), request); hasEnded(response) {
		return l.lost(response.Problem.Detail)
	}
	return nil
}
