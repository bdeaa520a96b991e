package handfast

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"handfast/internal/keys"
	"handfast/internal/transport"
	"handfast/internal/wire"
)

const (
	// How long one request waits at most. Some proxies cut requests after a minute or sooner.
	keyRequestMax = 25 * time.Second
	// How long the middleware tries to end a run while the node is away.
	keyEndsWithin = 10 * time.Minute
	// The most begins without a response that are followed up at once.
	lostBeginsMax = 256
)

var (
	keyScope    = regexp.MustCompile(`^[!-~]{1,200}$`)
	pollAddress = regexp.MustCompile(`^/\.handfast/keys/([^/]+)/([A-Z]+)(/.*)$`)
	safeMethods = []string{"GET", "HEAD", "OPTIONS", "TRACE", "CONNECT"}
)

// Idempotency returns a handler that lets `next` run once for each Idempotency-Key, and replays its
// response to repeated requests. The scope separates the keys of services that share a node.
// A request follows the first rule that matches it. The last rule must have no Route, and must say
// who the caller is, with a User or a Caller, unless it is Exempt.
//
// A request with a key goes on if its client disconnects, and its response is sent only once it is
// stored. So Flush sends nothing, and the connection cannot be hijacked. If `next` panics, the
// key's outcome becomes unknown, and the panic continues.
func (c *Client) Idempotency(
	next http.Handler, scope string, rules ...KeyRule,
) (http.Handler, error) {
	if !keyScope.MatchString(scope) {
		return nil, mistake("the scope of keys must be 1 to 200 of visible ASCII, without spaces")
	}
	checked, err := checkKeyRules(rules)
	if err != nil {
		return nil, err
	}
	lostBegins := make(chan struct{}, lostBeginsMax)
	return &keyHandler{
		client: c, next: next, scope: scope, rules: checked, lostBegins: lostBegins,
	}, nil
}

type keyHandler struct {
	client *Client
	next   http.Handler
	scope  string
	// The last rule matches every request.
	rules []*keyRule
	// It has a value for each begin that is being followed up.
	lostBegins    chan struct{}
	noUserWarning sync.Once
}

func (h *keyHandler) ruleFor(method, path string) *keyRule {
	matches := func(rule *keyRule) bool { return rule.route.Matches(method, path) }
	return h.rules[slices.IndexFunc(h.rules, matches)]
}

func (h *keyHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path, _ := keys.Target(r)
	if slices.Contains(safeMethods, r.Method) {
		polled := pollAddress.FindStringSubmatch(path)
		if polled != nil && (r.Method == "GET" || r.Method == "HEAD") {
			h.poll(w, r, polled)
		} else {
			h.next.ServeHTTP(w, r)
		}
		return
	}
	rule := h.ruleFor(r.Method, path)
	values := r.Header.Values(rule.KeyHeader)
	key, isValid := keys.Parse(values)
	switch {
	case rule.Exempt:
		h.next.ServeHTTP(w, r)
	case isValid:
		h.serveOnce(w, r, rule, key)
	case len(values) > 0:
		rule.refuse(w, "key_invalid", "")
	case rule.KeyRequired:
		rule.refuse(w, "key_missing", "")
	default:
		h.next.ServeHTTP(w, r)
	}
}

func (h *keyHandler) serveOnce(w http.ResponseWriter, r *http.Request, rule *keyRule, key string) {
	caller, isUser := rule.callerOf(r)
	if caller == "" && rule.CallerRequired {
		sources := strings.Join(rule.callerSources(), ", ")
		rule.refuse(w, "caller_missing", "The request has none of these: "+sources+".")
		return
	}
	body, isRead := rule.readBody(w, r)
	if !isRead {
		return
	}
	compared, isKnown := comparedBody(r, body)
	if !isKnown {
		const detail = "Middleware outside Client.Idempotency has read the request's body: " +
			"put that middleware inside. The request did not run."
		rule.refuse(w, "keys_refused", detail)
		return
	}
	fingerprint, isWholeBody := keys.Fingerprint(r, compared, rule.Headers, rule.Fields)
	begin := rule.withFormerCaller(wire.BeginKey{
		Request: rand.Text(), Caller: caller, Fingerprint: fingerprint, IfUnknown: rule.IfUnknown,
		Lease: milliseconds(rule.Lease), Retain: milliseconds(rule.Retain),
	}, r)
	// An abandoned begin could leave a run on which nobody works.
	ctx := context.WithoutCancel(traceOf(r))
	begun, response, err := h.begin(ctx, key, begin, rule.Wait)
	switch {
	case err == nil && begun.State == "done":
		rule.replay(w, begun.KeyReplay)
	case err == nil:
		run := newKeyRun(h.client, rule, key, begun.KeyRun)
		// Only a success shows that the credentials were valid.
		isSuccess := run.serve(h.next, w, withBody(r, body))/100 == 2
		if isSuccess && rule.User != nil && !isUser && r.Header.Get("Authorization") != "" {
			h.noUserWarning.Do(warnOfNoUser)
		}
	case response.Code() == "key_running" && rule.IfRunning == "accept":
		path, _ := keys.Target(r)
		writeAccepted(w, "/.handfast/keys/"+url.PathEscape(key)+"/"+r.Method+path)
	case isKeyVerdict(response):
		rule.refuseAsNode(w, response.Problem, isWholeBody)
	default:
		slog.Warn("handfast: idempotency keys are not available", "error", err)
		// A node that is busy now may have recorded an earlier part of the wait.
		if isOutage(err) && !errors.Is(err, ErrUnreachable) {
			h.followUp(ctx, key, begin)
		}
		if !rule.RunWithoutStore {
			rule.refuse(w, "keys_away", "")
			return
		}
		w.Header().Set(headerStored, "false")
		h.next.ServeHTTP(w, withBody(r, body))
	}
}

func warnOfNoUser() {
	slog.Warn("handfast: User has returned no id for a successful request with an Authorization " +
		"header. So the headers identify this caller, and a retry with a renewed token runs " +
		"again. If Client.Idempotency runs before the authentication, User must authenticate " +
		"the request itself")
}

// readBody reads to the end, so that a client that hangs up before has begun nothing.
func (r *keyRule) readBody(w http.ResponseWriter, request *http.Request) (body []byte, ok bool) {
	var err error
	isLong := request.ContentLength > r.RequestBytesMax
	if !isLong && request.Body != nil {
		body, err = io.ReadAll(http.MaxBytesReader(w, request.Body, r.RequestBytesMax))
	}
	limit := r.RequestBytesMax
	// The limit may be that of an outer middleware.
	if tooLong, ok := errors.AsType[*http.MaxBytesError](err); ok {
		isLong, limit = true, tooLong.Limit
	}
	switch {
	case isLong:
		const format = "The body of a request with a key has at most %d bytes."
		r.refuse(w, "body_too_long", fmt.Sprintf(format, limit))
	// net/http reports a body that breaks off. ContentLength may be from before a decompression.
	case err != nil:
		r.refuse(w, "body_broken", "")
	default:
		return body, true
	}
	return nil, false
}

// comparedBody returns what a retry must repeat. Outer middleware may have consumed the body, as a
// check of a CSRF token does with a form.
func comparedBody(r *http.Request, body []byte) (compared []byte, isKnown bool) {
	switch {
	case len(body) > 0:
		return body, true
	case r.MultipartForm != nil:
		return nil, false
	case len(r.PostForm) > 0:
		return []byte(r.PostForm.Encode()), true
	}
	return nil, r.ContentLength <= 0
}

func withBody(r *http.Request, body []byte) *http.Request {
	if r.Body == http.NoBody {
		return r
	}
	copied := *r
	copied.Body = io.NopCloser(bytes.NewReader(body))
	return &copied
}

// isKeyVerdict reports whether the node has refused the request itself, and not the client's token.
func isKeyVerdict(response transport.Response) bool {
	isRefusal := slices.Contains([]int{400, 409, 410, 412, 413, 422}, response.Status)
	return isRefusal && response.Problem != nil
}

func (r *keyRule) refuseAsNode(w http.ResponseWriter, problem *wire.Problem, isWholeBody bool) {
	switch problem.Code {
	case "key_running", "key_unknown":
		r.refuse(w, problem.Code, "")
	case "key_reused":
		parts := problem.Differs
		for at, part := range parts {
			// The body's fields were not compared, so they are not named.
			if isWholeBody && strings.HasPrefix(part, "body /") {
				parts[at] = "body"
			}
		}
		parts = slices.Compact(parts)
		detail := "The key was used for a request with another " + strings.Join(parts, ", ") + "."
		r.refuse(w, "key_reused", detail, parts...)
	default:
		r.refuse(w, "keys_refused", withCure(problem.Detail, "The request did not run."))
	}
}

func pathOfKey(scope, key string) string {
	return "/v1/keys/" + url.PathEscape(scope) + "/" + url.PathEscape(key)
}

// begin waits for up to `wait` while another request with the key runs.
func (h *keyHandler) begin(
	ctx context.Context, key string, body beginKey, wait time.Duration,
) (begun wire.BegunKey, _ transport.Response, _ error) {
	end := time.Now().Add(wait)
	// The first request does not wait, so that a node that is away is noticed in time.
	for nodeTime := time.Duration(0); ; {
		body.Wait = milliseconds(nodeTime)
		response := h.client.post(ctx, pathOfKey(h.scope, key)+":begin", body, nodeTime)
		wasLast := nodeTime > 0 && nodeTime < keyRequestMax
		nodeTime = min(time.Until(end), keyRequestMax)
		if response.Code() == "key_running" && !wasLast && nodeTime > 0 {
			continue
		}
		err := decodeResponse(response, "POST", &begun)
		if err == nil && begun.State != "done" && begun.State != "running" {
			err = &UnknownError{Why: "the response to a begin has no known state"}
		}
		return begun, response, err
	}
}

// poll answers at the address of a 202, whose parts are the key, the method and the path.
func (h *keyHandler) poll(w http.ResponseWriter, r *http.Request, address []string) {
	method, path := address[2], address[3]
	rule := h.ruleFor(method, path)
	key, err := url.PathUnescape(address[1])
	// Nobody was given this address. It must not show responses to those who only know their keys.
	if err != nil || rule.IfRunning != "accept" {
		rule.refuse(w, "no_such_key", "")
		return
	}
	look := wire.BeginKey{Fingerprint: keys.RouteFingerprint(method, path), Look: true}
	look.Caller, _ = rule.callerOf(r)
	begun, response, err := h.begin(r.Context(), key, rule.withFormerCaller(look, r), 0)
	switch {
	case err == nil:
		rule.replay(w, begun.KeyReplay)
	case response.Code() == "key_running":
		writeAccepted(w, address[0])
	case response.Code() == "key_unknown":
		rule.refuse(w, "key_unknown", "")
	case response.Code() == "no_such_key" || isKeyVerdict(response):
		rule.refuse(w, "no_such_key", "")
	default:
		rule.refuse(w, "keys_away", "")
	}
}

// followUp ends the run that a begin without a response may have started. Nobody works on that run,
// but at the end of its lease it would count as unknown.
func (h *keyHandler) followUp(ctx context.Context, key string, begin beginKey) {
	select {
	case h.lostBegins <- struct{}{}:
	default:
		return
	}
	go func() {
		defer func() { <-h.lostBegins }()
		ctx, cancel := context.WithTimeout(ctx, keyEndsWithin)
		defer cancel()
		_ = untilAnswered(ctx, func() error { return h.giveBack(ctx, key, begin) })
	}()
}

func (h *keyHandler) giveBack(ctx context.Context, key string, begin beginKey) error {
	// The look comes first, so that a begin that never arrived creates no key.
	begin.IfUnknown, begin.Look = "refuse", true
	if _, response, err := h.begin(ctx, key, begin, 0); response.Code() != "key_running" {
		return err
	}
	// With its own `request`, the begin gets its own run and no other.
	begin.Look = false
	begun, response, err := h.begin(ctx, key, begin, 0)
	if isKeyVerdict(response) || begun.State == "done" {
		return nil
	} else if err != nil {
		return err
	}
	end := wire.CompleteKey{Owner: begun.Owner, End: string(KeyRetry)}
	return h.client.send(ctx, "POST", pathOfKey(begun.Scope, key)+":complete", end, new(any))
}
