package handfast

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"handfast/internal/keys"
)

// The node's limits for the headers and fields of a fingerprint.
const (
	comparedPartsMax = 24
	partNameBytesMax = 150
)

var (
	headerName   = regexp.MustCompile("^[!#$%&'*+.^_`|~0-9A-Za-z-]+$")
	cookieSource = regexp.MustCompile(`^cookie:[^\s=;,]+$`)
)

// KeyRule says how [Client.Idempotency] treats the requests of some routes.
// The manual's page on idempotency keys explains each field.
type KeyRule struct {
	// Route is a method, a path, or both, such as "POST /payments/{id}" or "/files/{path...}".
	// The path is the whole one that the client sends. An empty Route matches all requests.
	Route string
	// Exempt passes the requests through untouched, as for a login. It goes only with Route.
	Exempt bool
	// KeyHeader is Idempotency-Key by default.
	KeyHeader                   string
	KeyRequired, CallerRequired bool
	// User returns the id of the request's authenticated user, or "" if there is none. That id
	// alone then tells callers apart, so a retry with a renewed token gets the stored response. It
	// must verify the credentials, because a replay skips the handler.
	// The id must be unique across tenants, as in "tenant/id".
	User func(*http.Request) string
	// Caller has the headers that identify the caller, or single cookies such as "cookie:session".
	// With {"nobody"}, all requests share one set of keys. If User returns no id, Caller counts,
	// or the header Authorization if Caller is nil.
	//
	// A rule with neither a User nor a Caller has those of the rule without a Route.
	Caller []string
	// Headers must have the same values in a retry.
	Headers []string
	// Fields are JSON pointers to the only fields of the body that must be the same in a retry.
	Fields []string
	// Wait is how long a retry waits while the first request runs. The default is 30 s.
	// If it is negative, a retry does not wait.
	Wait time.Duration
	// IfRunning is what follows that wait: "refuse", which is the default, or "accept" with 202.
	IfRunning string
	// IfUnknown is "refuse", which is the default, or "run" to run a request again although the
	// outcome of its earlier attempt is unknown.
	IfUnknown string
	// RunWithoutStore runs requests while the node is down, at the risk of running them twice.
	RunWithoutStore bool
	// Keep has further statuses whose responses are stored, and Retry some that are not stored.
	Keep, Retry []int
	// SecretHeaders are further headers of responses that are not stored.
	SecretHeaders []string
	// Retain is how long responses are kept. The node's default is a day.
	Retain time.Duration
	// Lease is how long a request counts as running after its process has died.
	// The default is a minute.
	Lease time.Duration
	// RequestBytesMax is 2 MiB by default. ResponseBytesMax is 1 MiB by default, and at most.
	RequestBytesMax, ResponseBytesMax int64
	// Docs is the address of your documentation, which errors then include.
	Docs string
}

// keyRule is a KeyRule that is checked, and has its defaults.
type keyRule struct {
	KeyRule
	route keys.Route
}

// checkKeyRules returns the rules, of which the last matches every request.
func checkKeyRules(given []KeyRule) ([]*keyRule, error) {
	var rules []*keyRule
	var common KeyRule
	if at := slices.IndexFunc(given, func(one KeyRule) bool { return one.Route == "" }); at >= 0 {
		common = given[at]
	}
	for _, one := range given {
		exemptionErr := one.checkExemption()
		rule := &keyRule{KeyRule: one.withCallerOf(common).withDefaults()}
		var err error
		if rule.route, err = keys.ParseRoute(rule.Route); err != nil {
			err = fmt.Errorf("its Route: %w", err)
		} else if slices.ContainsFunc(rules, rule.isHiddenBy) {
			err = errors.New("it never applies, because an earlier rule does: change the order")
		}
		err = cmp.Or(err, exemptionErr, rule.checkNames(), rule.checkChoices(), rule.checkCaller())
		if err != nil {
			return nil, mistake("the KeyRule for `%s`: %w", cmp.Or(rule.Route, "all routes"), err)
		}
		rules = append(rules, rule)
	}
	if len(rules) == 0 || rules[len(rules)-1].Route != "" {
		return nil, mistake("any request can have an idempotency key, so the middleware must "+
			"know its caller: add a last KeyRule without a Route, and %s", callerCures)
	}
	return rules, nil
}

func (r KeyRule) withDefaults() KeyRule {
	r.KeyHeader = cmp.Or(r.KeyHeader, "Idempotency-Key")
	r.Wait = cmp.Or(r.Wait, 30*time.Second)
	r.IfRunning = cmp.Or(r.IfRunning, "refuse")
	r.IfUnknown = cmp.Or(r.IfUnknown, "refuse")
	r.RequestBytesMax = cmp.Or(r.RequestBytesMax, 2<<20)
	r.ResponseBytesMax = cmp.Or(r.ResponseBytesMax, 1<<20)
	return r
}

func (r KeyRule) checkExemption() error {
	if r.Exempt && !reflect.DeepEqual(r, KeyRule{Route: r.Route, Exempt: true}) {
		return errors.New("it is Exempt, so no other field but Route has an effect: remove them")
	}
	return nil
}

func (r *keyRule) isHiddenBy(earlier *keyRule) bool { return earlier.route.Covers(r.route) }

func (r *keyRule) checkNames() error {
	callerHeaders := slices.DeleteFunc(slices.Clone(r.Caller), cookieSource.MatchString)
	headers := slices.Concat([]string{r.KeyHeader}, callerHeaders, r.Headers, r.SecretHeaders)
	for _, name := range headers {
		if !headerName.MatchString(name) {
			return fmt.Errorf("`%s` is not the name of a header", name)
		}
	}
	for _, pointer := range r.Fields {
		if !strings.HasPrefix(pointer, "/") {
			return fmt.Errorf("`%s` in Fields must be a JSON pointer, such as /amount", pointer)
		}
	}
	parts := slices.Concat(r.Headers, r.Fields)
	isLong := func(name string) bool { return len(name) > partNameBytesMax }
	if len(parts) > comparedPartsMax || slices.ContainsFunc(parts, isLong) {
		const format = "its Headers and Fields together can have %d names of up to %d bytes"
		return fmt.Errorf(format, comparedPartsMax, partNameBytesMax)
	}
	return nil
}

func (r *keyRule) checkChoices() error {
	for _, status := range slices.Concat(r.Keep, r.Retry) {
		isInBoth := slices.Contains(r.Keep, status) && slices.Contains(r.Retry, status)
		if isInBoth || status < 200 || status > 599 {
			return errors.New("give Keep and Retry different statuses from 200 to 599")
		}
	}
	switch {
	case r.IfRunning != "refuse" && r.IfRunning != "accept":
		return fmt.Errorf("IfRunning is `%s`: use refuse or accept", r.IfRunning)
	case r.IfUnknown != "refuse" && r.IfUnknown != "run":
		return fmt.Errorf("IfUnknown is `%s`: use refuse or run", r.IfUnknown)
	case r.Retain < 0 || r.Lease < 0 || r.RequestBytesMax < 0 || r.ResponseBytesMax < 0:
		return errors.New("no duration but Wait, and no number of bytes, can be negative")
	}
	return nil
}
