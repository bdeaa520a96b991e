package handfast

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"handfast/internal/keys"
	"handfast/internal/transport"
	"handfast/internal/wire"
)

// The only field of a step's result that is recorded as JSON text, as in the other SDKs.
const resultAsText = "handfast.json"

// ErrStepNotRecorded says that a [KeyStep] may have been done, but its result is not recorded.
// Let the request fail.
var ErrStepNotRecorded = errors.New("handfast: the step's result is not recorded")

// KeyEnd says how a request with an idempotency key has ended.
type KeyEnd string

const (
	// KeyDone stores the response of a request that has succeeded.
	KeyDone KeyEnd = "done"
	// KeyFailed stores the response of a request that has failed.
	KeyFailed KeyEnd = "failed"
	// KeyRetry says that nothing has happened, so a retry runs the request again.
	KeyRetry KeyEnd = "retry"
	// KeyUnknown says that some of the work may have happened. A retry follows IfUnknown.
	KeyUnknown KeyEnd = "unknown"
)

// KeyRun is a request that runs under its idempotency key. It is safe for concurrent use.
type KeyRun struct {
	// Key is the client's key, without any quotes.
	Key string
	// Attempt counts from 1. It is higher if an earlier run has ended without a stored response.
	Attempt int

	client       *Client
	rule         *keyRule
	grant        wire.KeyRun
	path         string
	isSuperseded atomic.Bool

	mu  sync.Mutex
	end KeyEnd
	// The names of the steps that are running or done.
	steps map[string]bool
}

type keyRunKey struct{}

func newKeyRun(client *Client, rule *keyRule, key string, grant wire.KeyRun) *KeyRun {
	return &KeyRun{
		Key: key, Attempt: grant.Attempt, client: client, rule: rule, grant: grant,
		path: pathOfKey(grant.Scope, key), steps: map[string]bool{},
	}
}

// KeyRunFrom returns the run of a request behind [Client.Idempotency], or nil if the request runs
// without a key. The context is that of the request, or a *gin.Context.
func KeyRunFrom(ctx context.Context) *KeyRun {
	run, _ := ctx.Value(keyRunKey{}).(*KeyRun)
	if run != nil {
		return run
	}
	if request := keys.RequestOfGin(ctx); request != nil {
		run, _ = request.Context().Value(keyRunKey{}).(*KeyRun)
	}
	return run
}

// SetEnd says how the request has ended, where its status does not. On nil, it does nothing.
func (r *KeyRun) SetEnd(end KeyEnd) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.end = end
}

func (r *KeyRun) chosenEnd() KeyEnd {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.end
}

func (r *KeyRun) lease() time.Duration { return time.Duration(r.grant.Lease) * time.Millisecond }

// KeyStep runs work and records its result as JSON, or returns the result that an earlier run of
// the request has recorded under this name. The work runs again if the process dies before that, so
// it gets a UUID that is the same in every run: send it as the idempotency key of the work's call.
//
// The context must be that of a request with a key, so set the rule's KeyRequired.
func KeyStep[Result any](
	ctx context.Context, name string, work func(ctx context.Context, key string) (Result, error),
) (result Result, err error) {
	run := KeyRunFrom(ctx)
	if run == nil {
		return result, mistake("the step `%s` needs a request that runs under a key: put its "+
			"handler behind Client.Idempotency, with a rule that has KeyRequired", name)
	}
	if wasUsed := run.markStep(name, true); wasUsed {
		return result, mistake("there is already a step `%s`: give each its own name", name)
	}
	for _, point := range run.grant.Points {
		if point.Name == name {
			return result, decodeStepResult(point, &result)
		}
	}
	if run.isSuperseded.Load() {
		const format = "%w: another run has taken over before `%s`"
		return result, fmt.Errorf(format, ErrStepNotRecorded, name)
	}
	if result, err = work(ctx, run.stepKey(name)); err != nil {
		run.markStep(name, false)
		return result, err
	}
	if err := run.checkpoint(context.WithoutCancel(ctx), name, result); err != nil {
		return result, fmt.Errorf("%w: `%s`: %v", ErrStepNotRecorded, name, err)
	}
	return result, nil
}

func (r *KeyRun) markStep(name string, isUsed bool) (wasUsed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	wasUsed, r.steps[name] = r.steps[name], isUsed
	return wasUsed
}

// stepKey is a UUID of version 8, which all SDKs compute alike.
func (r *KeyRun) stepKey(name string) string {
	return uuidOf(keys.AppendSized(nil, r.grant.Scope, r.Key, name), 8)
}

func (r *KeyRun) checkpoint(ctx context.Context, name string, result any) error {
	text, err := marshalPlain(result)
	if err != nil {
		return err
	}
	// The node would round a long number, and after an error a later run would repeat the work.
	_, isText := textInResult(text)
	if isText || hasLongNumber(text) {
		text, _ = json.Marshal(object{resultAsText: string(text)})
	}
	request := transport.Request{Method: "POST", Path: r.path + ":checkpoint", Timeout: r.lease()}
	point := wire.RecoveryPoint{Name: name, Data: text}
	request.Body = wire.CheckpointKey{Owner: r.grant.Owner, Point: point}
	response := r.client.transport.Do(transport.KeepRetrying(ctx), request)
	return decodeResponse(response, "POST", new(any))
}

func textInResult(data json.RawMessage) (text string, ok bool) {
	var fields object
	_ = wire.Decode(data, &fields)
	text, ok = fields[resultAsText].(string)
	return text, ok && len(fields) == 1
}

func decodeStepResult(point wire.RecoveryPoint, into any) error {
	data := cmp.Or(string(point.Data), "null")
	if text, ok := textInResult(point.Data); ok {
		data = text
	}
	if err := wire.Decode([]byte(data), into); err != nil {
		return mistake("the recorded result of the step `%s` has another type: %w", point.Name, err)
	}
	return nil
}

// serve runs the handler under the lease, and ends the run whatever the handler does.
// It returns the status of the handler's response, or 0 if there is none.
func (r *KeyRun) serve(next http.Handler, w http.ResponseWriter, request *http.Request) int {
	// The work goes on without its client, but not beyond a deadline that the server has set.
	detached := context.WithoutCancel(request.Context())
	ctx, cancel := context.WithCancel(context.WithValue(detached, keyRunKey{}, r))
	defer cancel()
	if deadline, ok := request.Context().Deadline(); ok {
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	renewCtx, stopRenewing := context.WithCancel(detached)
	defer stopRenewing()
	go func() {
		renew := renewal{path: r.path + ":renew", body: wire.RenewKey{Owner: r.grant.Owner}}
		renew.lease = r.lease()
		r.isSuperseded.Store(r.client.keepRenewing(renewCtx, renew, time.Now()))
	}()
	hasReturned := false
	defer func() {
		if hasReturned {
			return
		}
		end := KeyUnknown
		if r.chosenEnd() == KeyRetry {
			end = KeyRetry
		}
		_ = r.complete(detached, end, nil)
	}()
	recorder := newKeyRecorder(w, r.rule.ResponseBytesMax)
	next.ServeHTTP(recorder, request.WithContext(ctx))
	hasReturned = true
	if recorder.status == 0 && ctx.Err() != nil {
		// A handler gives up at its deadline by just returning, and outer middleware responds.
		if end := r.chosenEnd(); end != KeyDone && end != KeyFailed {
			_ = r.complete(detached, cmp.Or(end, KeyUnknown), nil)
			return 0
		}
	}
	recorder.WriteHeader(http.StatusOK)
	r.respond(detached, recorder, r.endOf(request, recorder))
	return recorder.status
}

func (r *KeyRun) endOf(request *http.Request, response *keyRecorder) KeyEnd {
	status := response.status
	hasNoEffect := keys.HasNoEffect(request, status, response.sentHeader)
	switch chosen := r.chosenEnd(); {
	case chosen != "":
		return chosen
	case slices.Contains(r.rule.Retry, status):
		return KeyRetry
	case hasNoEffect && !slices.Contains(r.rule.Keep, status):
		return KeyRetry
	case response.hasBrokenOff():
		return KeyUnknown
	case status >= 400:
		return KeyFailed
	}
	return KeyDone
}

// respond stores the response and sends it. If the node is away, the client gets it all the same:
// the response is true, and an error would make the client send the request again.
func (r *KeyRun) respond(ctx context.Context, response *keyRecorder, end KeyEnd) {
	if end == KeyRetry || end == KeyUnknown {
		_ = r.complete(ctx, end, nil)
		response.send()
		return
	}
	err := r.complete(ctx, end, response.stored(r.rule.SecretHeaders))
	if err != nil && !isOutage(err) && !isKeyLost(err) {
		// The node refuses this response, but must still know that the request was done.
		omitted := &wire.StoredResponse{Status: response.status, Omitted: true}
		if again := r.complete(ctx, end, omitted); isKeyLost(again) {
			err = again
		}
	}
	switch {
	case isKeyLost(err) && response.isStreaming:
		panic(http.ErrAbortHandler)
	case isKeyLost(err):
		r.rule.refuse(response.real, "key_running", "The request has run, but its lease was over "+
			"or its key was released. So its answer is not stored.")
		return
	case err != nil:
		slog.Error("handfast: the response for an idempotency key is not stored",
			"key", r.Key, "error", err)
		response.sentHeader.Set(headerStored, "false")
	}
	response.send()
}

func isKeyLost(err error) bool {
	return hasCode(err, "key_superseded") || hasCode(err, "key_ended")
}

// complete goes on in the background after an outage. Otherwise the lease would end, and nobody
// would know what became of the request.
func (r *KeyRun) complete(ctx context.Context, end KeyEnd, response *wire.StoredResponse) error {
	ctx = transport.KeepRetrying(ctx)
	body := wire.CompleteKey{Owner: r.grant.Owner, End: string(end), Response: response}
	send := func(ctx context.Context) error {
		return r.client.send(ctx, "POST", r.path+":complete", body, new(any))
	}
	err := send(ctx)
	if isOutage(err) {
		go func() {
			ctx, cancel := context.WithTimeout(ctx, keyEndsWithin)
			defer cancel()
			_ = untilAnswered(ctx, func() error { return send(ctx) })
		}()
	}
	return err
}
