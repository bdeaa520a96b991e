package handfast

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"handfast/internal/limits"
	"handfast/internal/wire"
)

const (
	headerAnswer   = "Handfast-Answer"
	secretBytesMin = 16
	seeLog         = "see the service's log"
	// No run waits for longer.
	keepMax = 100 * 366 * 24 * time.Hour
)

var (
	validName       = regexp.MustCompile(fmt.Sprintf(`^[\w.:-]{1,%d}$`, limits.NameBytesMax))
	signatureHeader = regexp.MustCompile(`^t=(\d{1,15}),v1=([\da-fA-F]{64})$`)
	// What a variable without a value leaves behind. HMAC takes a key of zeros for the empty key.
	unsetSecret = regexp.MustCompile(`(?s)^(\x00*|\$\{.*\}|\$\(.*\)|\{\{.*\}\}|` +
		`\$[A-Z][A-Z\d_]*|%[A-Z][A-Z\d_]*%)$|\$\{[A-Z][A-Z\d_]*\}`)
)

// ServiceConfig says which calls of the node a [Service] accepts.
type ServiceConfig struct {
	// Secrets has the resource's signing secret; or two, while a new one replaces an old one.
	// A secret that is blank or a placeholder, such as ${NAME}, is never used as a key.
	Secrets []string
	// Unsigned accepts calls without a signature, if only Handfast can reach the service.
	Unsigned bool
	// Tolerance is how far the time of signing may be from now. The default is 5 minutes.
	Tolerance time.Duration
	// BodyBytesMax limits the body of a call. The default is 2 MiB.
	BodyBytesMax int64
	// RootPath is the part that a proxy removes from the front of each path, such as "/shop". The
	// node signs the path that it has sent.
	RootPath string
	// Logger gets the errors and panics of handlers. The default is [slog.Default].
	Logger *slog.Logger
	// AroundCall runs around the work of each handler, and each function of a saga on the route.
	AroundCall CallHook
	// DescribeError gives the text of a handler's error or panic for the node. If it panics, the
	// node gets the error's type. Without it, the node gets nothing of the error.
	DescribeError func(error) string
}

// Service lets only calls of Handfast through to your handlers.
type Service struct{ config ServiceConfig }

// NewService checks the settings.
func NewService(config ServiceConfig) (*Service, error) {
	// An empty secret, as from a variable that is not set, would let anybody sign.
	isShort := func(secret string) bool { return len(secret) < secretBytesMin }
	hasSecrets := len(config.Secrets) > 0
	if hasSecrets == config.Unsigned || slices.ContainsFunc(config.Secrets, isShort) {
		return nil, mistake("a service needs either Secrets of at least 16 bytes, or Unsigned")
	}
	config.RootPath = strings.TrimRight(config.RootPath, "/")
	if config.RootPath != "" && config.RootPath[0] != '/' {
		return nil, mistake("RootPath must be a path such as /shop")
	}
	usable := slices.DeleteFunc(slices.Clone(config.Secrets), func(secret string) bool {
		return unsetSecret.MatchString(strings.TrimSpace(secret))
	})
	if hasSecrets && len(usable) == 0 {
		return nil, mistake("each of Secrets is blank or a placeholder: set its variable")
	} else if len(usable) < len(config.Secrets) {
		cmp.Or(config.Logger, slog.Default()).Warn(
			"handfast: one of Secrets is blank or a placeholder, and is left out: set its variable")
	}
	config.Secrets = usable
	config.Tolerance = cmp.Or(config.Tolerance, 5*time.Minute)
	config.BodyBytesMax = cmp.Or(config.BodyBytesMax, 2<<20)
	return &Service{config}, nil
}

func (s *Service) logger() *slog.Logger { return cmp.Or(s.config.Logger, slog.Default()) }

// ServiceCall is a call of the node, as a service receives it. It can be stored as JSON.
type ServiceCall struct {
	GID string
	// Branch is the branch's id, which is unique among all transactions.
	Branch string
	// Kind is "do", "undo", "try", "confirm", "cancel" or "ask".
	Kind string
	// Key is the same in all attempts. Pass it on to services that take an idempotency key.
	Key string
	// Keep is how long the run may wait before the branch gets its next call, if that is long.
	Keep time.Duration
	Body []byte
	// Request has the path values and the headers. Its body has been read.
	Request *http.Request `json:"-"`

	attempt int
	logger  *slog.Logger
	hook    CallHook
	// The route of sagas sets it to the application's function.
	function any
	// The key of a saga's function. Only the node knows which kind the run's version has.
	functionKey string
	// A worker sets it when it calls the do of a step whose effect no barrier guards.
	hasBegunExternalStep bool
}

// Decode reads the body as JSON. If a handler returns this error, the response is 400.
func (c *ServiceCall) Decode(into any) error {
	if err := wire.Decode(c.Body, into); err != nil {
		return badCall("the body does not fit: %v", err)
	}
	return nil
}

// rejection is an error with a response of its own.
type rejection wire.Problem

func (r *rejection) Error() string { return "handfast: " + r.Detail }

func reject(status int, code, title, detail string) *rejection {
	return &rejection{Type: "about:blank", Status: status, Code: code, Title: title, Detail: detail}
}

func badCall(format string, args ...any) *rejection {
	return reject(400, "bad_call", "The request is no valid call.", fmt.Sprintf(format, args...))
}

func (r *rejection) write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(r.Status)
	_ = json.NewEncoder(w).Encode((*wire.Problem)(r))
}

// writeMarked adds Handfast-Answer, which tells the SDK's responses from those of a framework.
func (r *rejection) writeMarked(w http.ResponseWriter) {
	mark := "failed"
	switch r.Status {
	case 400, 401, 413:
		mark = "rejected"
	case 409:
		mark = "refused"
	case 425:
		// The node calls again, without counting an attempt or slowing other calls.
		w.Header().Set("Retry-After", "0.5")
		if mark = "not-started"; r.Code == "in_progress" {
			mark = "in-progress"
		}
	}
	w.Header().Set(headerAnswer, mark)
	r.write(w)
}

// accept returns a handler that checks each call before `answer` sees it.
func (s *Service) accept(answer func(*ServiceCall) (settled, error)) http.Handler {
	recovering := func(call *ServiceCall) (_ settled, err error) {
		defer recoverInto(&err)
		return answer(call)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var result settled
		call, err := s.read(w, r)
		if err == nil {
			result, err = recovering(call)
		}
		if rejected, ok := errors.AsType[*rejection](err); ok {
			rejected.writeMarked(w)
		} else if later, ok := errors.AsType[*RetryLaterError](err); ok {
			later.write(w)
		} else if err == errInProgress {
			const detail = "another attempt of this step has not ended"
			reject(425, "in_progress", "The step is running.", detail).writeMarked(w)
		} else if err != nil {
			logFailure(s.logger(), call, err)
			if name := reportedName(call.function); name != "" {
				w.Header().Set("Handfast-Function", url.PathEscape(name))
			}
			reject(500, "handler_failed", "The handler has failed.", s.detailOf(err)).writeMarked(w)
		} else {
			result.write(w)
		}
	})
}

func (s *Service) read(w http.ResponseWriter, r *http.Request) (*ServiceCall, error) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, s.config.BodyBytesMax))
	if _, isLong := errors.AsType[*http.MaxBytesError](err); isLong {
		return nil, reject(413, "body_too_long", "The body was not read.", "raise BodyBytesMax")
	} else if err != nil {
		return nil, reject(408, "body_cut_off", "The body was not read.", err.Error())
	}
	if why := s.checkSignature(r, body, time.Now()); why != "" {
		return nil, reject(401, "bad_signature", "The call is not signed.", why)
	}
	call := &ServiceCall{
		GID:     r.Header.Get("Handfast-Transaction"),
		Branch:  r.Header.Get("Handfast-Branch"),
		Kind:    r.Header.Get("Handfast-Call"),
		Key:     strings.Trim(r.Header.Get("Idempotency-Key"), `"`),
		Body:    body,
		Request: r.WithContext(traceOf(r)),
		logger:  s.logger(),
		hook:    s.config.AroundCall,
	}
	if !validName.MatchString(call.GID) || !validName.MatchString(call.Branch) {
		return nil, badCall("`Handfast-Transaction` or `Handfast-Branch` is missing or wrong")
	}
	if !slices.Contains([]string{"do", "undo", "try", "confirm", "cancel", "ask"}, call.Kind) {
		return nil, badCall("`Handfast-Call` must be do, undo, try, confirm, cancel or ask")
	}
	call.attempt, _ = strconv.Atoi(r.Header.Get("Handfast-Attempt"))
	if call.Keep, err = parseKeep(r.Header.Get("Handfast-Keep-Ms")); err != nil {
		return nil, err
	}
	return call, nil
}

func parseKeep(header string) (time.Duration, error) {
	keep, err := strconv.ParseUint(cmp.Or(header, "0"), 10, 64)
	if err != nil {
		return 0, badCall("`Handfast-Keep-Ms` must be a number of milliseconds")
	}
	return time.Duration(min(keep, uint64(keepMax.Milliseconds()))) * time.Millisecond, nil
}

// checkSignature returns what is wrong with it, or nothing.
func (s *Service) checkSignature(r *http.Request, body []byte, now time.Time) string {
	if s.config.Unsigned {
		return ""
	}
	parts := signatureHeader.FindStringSubmatch(r.Header.Get("Handfast-Signature"))
	if parts == nil {
		return "`Handfast-Signature` must be `t=` seconds `,v1=` 64 digits"
	}
	seconds, _ := strconv.ParseInt(parts[1], 10, 64)
	if apart := now.Sub(time.Unix(seconds, 0)).Abs(); apart > s.config.Tolerance {
		return fmt.Sprintf("it was signed %s from now", apart.Round(time.Second))
	}
	// The path as it was received, which routers leave alone when they strip a prefix.
	path := s.config.RootPath + cmp.Or(r.RequestURI, r.URL.RequestURI())
	lines := []string{parts[1], r.Method, path}
	for _, name := range []string{"Transaction", "Branch", "Call", "Attempt"} {
		lines = append(lines, r.Header.Get("Handfast-"+name))
	}
	signed := fmt.Appendf(nil, "%s\n%x", strings.Join(lines, "\n"), sha256.Sum256(body))
	code, _ := hex.DecodeString(parts[2])
	for _, secret := range s.config.Secrets {
		mac := hmac.New(sha256.New, []byte(secret))
		if mac.Write(signed); hmac.Equal(mac.Sum(nil), code) {
			return ""
		}
	}
	return "the signature does not fit the request"
}

func (s settled) write(w http.ResponseWriter) {
	status, mark := http.StatusOK, "done"
	switch s.verdict {
	case late:
		reject(409, "late_call", "The call is too late.", "it came after its undo").writeMarked(w)
		return
	case missing:
		reject(412, "no_try", "There is nothing to confirm.", "no try was done").writeMarked(w)
		return
	case contradicted:
		const title = "The branch has ended the other way."
		reject(412, "contradicted", title, "both confirm and cancel came").writeMarked(w)
		return
	case accepted:
		status = http.StatusAccepted
	case refused:
		status, mark = http.StatusConflict, "refused"
	}
	if len(s.answer) > 0 {
		w.Header().Set("Content-Type", "application/json")
	}
	w.Header().Set(headerAnswer, mark)
	w.WriteHeader(status)
	_, _ = w.Write(s.answer)
}
