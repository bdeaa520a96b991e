package handfast

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

var (
	joinForm        = regexp.MustCompile(`^([\w.:-]{1,64})/[\w.:-]{1,64}/([\w.:-]{1,32})$`)
	errHandlerFails = errors.New("the handler has responded with an error")
	errLateStatus   = errors.New("the handler has set an error status after its response had begun")
	errLateWork     = errors.New("a goroutine has used the transaction after the handler had " +
		"returned: wait for it in the handler")
)

// Joining returns a handler that runs next in the transaction of the calling service. [TxFrom]
// gives that transaction, which takes sessions and deliveries, and further calls.
//
// The response is held back until the handler has returned and the sessions are prepared, so Flush
// sends nothing. A panic or a status of 400 or more aborts the transaction, except a 4xx of a
// handler that has added no branch. So does work in a goroutine after the handler has returned.
// A request without a valid ticket is refused.
func (c *Client) Joining(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ticket := r.Header.Get(headerJoin)
		parts := joinForm.FindStringSubmatch(ticket)
		if parts == nil || parts[1] == "." || parts[1] == ".." {
			badCall("`Handfast-Join` is missing, or is not GID/SECRET/CALL").write(w)
			return
		}
		if hasBecomeGet(r.Header.Get(headerJoinMethod), r) {
			badCall("a redirect has turned the call into a GET: correct its address").write(w)
			return
		}
		header := http.Header{headerJoin: {ticket}, "Handfast-Owner": {rand.Text()}}
		called := &callee{client: c, gid: parts[1], call: parts[2], header: header}
		held := &heldResponse{header: w.Header().Clone()}
		report, err := called.serve(next, held, r)
		// The handler may have passed on the response to a call of its own.
		if held.header.Del(headerJoined); report != "" {
			held.header.Set(headerJoined, report)
		}
		if report == noBranches {
			held.header.Set(headerJoinedCall, called.call)
		}
		switch {
		case called.refusal != nil:
			called.refusal.write(w)
		case err == nil || err == errHandlerFails:
			held.send(w)
		default:
			slog.Error("handfast: a call's work was not prepared", "gid", called.gid, "error", err)
			reject(500, "not_prepared", "The work was not prepared.", seeLog).write(w)
		}
	})
}

// serve runs the handler and prepares its work. It returns Handfast-Joined, or nothing.
func (c *callee) serve(next http.Handler, held *heldResponse, r *http.Request) (string, error) {
	ctx, tx := traceOf(r), &Tx{gid: c.gid, member: c}
	tx.onLateWork = func() { c.noteLateWork(ctx) }
	branches := func() []string { return slices.Concat(c.added, tx.joined) }
	isDeclined := false
	err := tx.prepare(ctx, func(ctx context.Context, _ *Tx) error {
		r = r.WithContext(ctx)
		next.ServeHTTP(held, r)
		return held.failure()
	}, func(cause error, hasConflict bool) error {
		// With its own "no", a handler leaves the decision to the caller.
		isDeclined = cause == errHandlerFails && held.status < 500 &&
			len(branches()) == 0 && tx.seal() == nil
		// Otherwise a duplicate of a call would abort the work of its first run.
		isDuplicate := c.refusal != nil && c.refusal.Code == "repeated_call"
		// A call that has not joined is no reason: its service may have refused such a duplicate.
		if len(branches()) > 0 && !isDuplicate {
			c.askForAbort(ctx, hasConflict)
		}
		return cause
	})
	// These are a router's responses, which do not show that any handler has seen the call.
	_, isMux := next.(*http.ServeMux)
	isUnrouted := held.status/100 == 3 || (isMux && r.Pattern == "" && isDeclined)
	if (err != nil && !isDeclined) || (isUnrouted && len(branches()) == 0) {
		return "", err
	}
	if c.isReported.Store(true); c.hasLateWork.Load() {
		c.abortForLateWork(ctx)
		return "", errLateWork
	}
	return cmp.Or(strings.Join(branches(), ", "), noBranches), err
}

// noteLateWork learns that a goroutine has tried to work after the handler's end. Before the report
// it only leaves a note, because the abort for a failed handler knows whether a retry can help.
func (c *callee) noteLateWork(ctx context.Context) {
	if c.hasLateWork.Store(true); c.isReported.Load() {
		c.abortForLateWork(ctx)
	}
}

func (c *callee) askForAbort(ctx context.Context, retryable bool) outcome {
	body := wire.AbortTransaction{Reason: blockFailed, Retryable: retryable}
	return c.client.askForAbort(ctx, c.gid, c.header, body)
}

func (c *callee) abortForLateWork(ctx context.Context) {
	c.lateAbort.Do(func() {
		isAborted := c.askForAbort(ctx, false).isAborted()
		slog.Error("handfast: work was refused, and is missing unless the transaction has aborted",
			"gid", c.gid, "aborted", isAborted, "error", errLateWork)
	})
}

// traceOf returns the request's context, which continues the caller's trace.
func traceOf(r *http.Request) context.Context {
	return WithTrace(r.Context(), r.Header.Get("Traceparent"), r.Header.Get("Tracestate"))
}

type heldResponse struct {
	header http.Header
	status int
	body   bytes.Buffer
	// Whether any status of failure was set, even if it came too late to be sent.
	hasFailed bool
}

func (h *heldResponse) Header() http.Header { return h.header }

func (h *heldResponse) WriteHeader(status int) {
	if h.status == 0 && status >= 200 {
		h.status = status
	}
	h.hasFailed = h.hasFailed || status >= 400
}

// Flush lets a handler that streams run to its end.
func (h *heldResponse) Flush() { h.WriteHeader(http.StatusOK) }

func (h *heldResponse) failure() error {
	switch {
	case h.status >= 400:
		return errHandlerFails
	case h.hasFailed:
		return errLateStatus
	}
	return nil
}

func (h *heldResponse) Write(part []byte) (int, error) {
	h.WriteHeader(http.StatusOK)
	return h.body.Write(part)
}

func (h *heldResponse) send(w http.ResponseWriter) {
	clear(w.Header())
	maps.Copy(w.Header(), h.header)
	w.WriteHeader(cmp.Or(h.status, http.StatusOK))
	_, _ = h.body.WriteTo(w)
}

// callee makes the requests of one run of a handler that has been called with a ticket. It never
// reads the transaction, which its token may not see.
type callee struct {
	client    *Client
	gid, call string
	header    http.Header

	// Whether the response has Handfast-Joined, and whether work came after the handler's end.
	isReported, hasLateWork atomic.Bool
	lateAbort               sync.Once

	mu sync.Mutex
	// The branches that it may have added.
	added []string
	// The node's refusal of the call. It is the response, whatever the handler makes of it.
	refusal *rejection
}

func (c *callee) joinHeader(call int) (string, error) {
	return fmt.Sprintf("%s.%d", c.header.Get(headerJoin), call), nil
}

func (c *callee) add(ctx context.Context, branch Branch, body object) (json.RawMessage, error) {
	name := c.call + ":" + branch.Name
	body[wire.FieldBranchName] = name
	after, _ := body[wire.FieldBranchAfter].([]any)
	for at, earlier := range after {
		after[at] = fmt.Sprintf("%s:%s", c.call, earlier)
	}
	_, err := c.post(ctx, name, body)
	return json.RawMessage("null"), err
}

func (c *callee) addSession(ctx context.Context, name, resource string) (wire.Session, error) {
	body := wire.SessionBranch{Name: c.call + ":" + name, Resource: resource, Kind: "session"}
	response, err := c.post(ctx, body.Name, body)
	session, ok := sessionIn(response)
	if err == nil && !ok {
		err = &UnknownError{c.gid, "the response has no statements for the session"}
	}
	return session, err
}

func (c *callee) post(ctx context.Context, name string, body any) (transport.Response, error) {
	response := c.client.postBranch(ctx, c.gid, body, c.header, defaultVotes)
	c.mu.Lock()
	defer c.mu.Unlock()
	if (response.IsSuccess() || response.MayHaveArrived) && !slices.Contains(c.added, name) {
		c.added = append(c.added, name)
	}
	if response.Status == http.StatusOK {
		return response, nil
	}
	if refusal := refusalOf(response.Problem); refusal != nil {
		if c.refusal == nil || c.refusal.Code != "repeated_call" {
			c.refusal = refusal
		}
		return response, problemOf((*wire.Problem)(refusal))
	}
	if _, err := outcomeOf(c.gid, response); err != nil {
		return response, err
	}
	return response, &UnknownError{c.gid, "the branch was not confirmed: " + response.Why}
}

// refusalOf returns the response for a call that is repeated, late or without a valid ticket.
func refusalOf(problem *wire.Problem) *rejection {
	switch {
	case problem == nil:
		return nil
	case problem.Code == "bad_ticket" || problem.Code == "repeated_call":
		return (*rejection)(problem)
	case problem.Transaction != nil || problem.Code == "wrong_state":
		const detail = "it has aborted, or its owner has asked for the commit"
		return reject(409, "late_call", "The transaction is no longer open", detail)
	}
	return nil
}
