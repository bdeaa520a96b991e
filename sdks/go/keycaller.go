package handfast

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"

	"handfast/internal/keys"
	"handfast/internal/wire"
)

const callerCures = `give it a User, or the headers that identify the caller, as in ` +
	`Caller: []string{"x-api-key"}, or Caller: []string{"nobody"} for one shared set of keys`

// These headers identified a caller by default in version 0.6.0, whose keys may still be stored.
var formerCallerSources = []string{"authorization", "cookie"}

// beginKey can send an empty former caller, which wire.BeginKey would omit.
type beginKey struct {
	wire.BeginKey
	FormerCaller *string `json:"former_caller,omitzero"`
}

func isNobody(source string) bool { return strings.EqualFold(source, "nobody") }

// withCallerOf completes the rule's caller from the rule without a Route.
func (r KeyRule) withCallerOf(common KeyRule) KeyRule {
	if r.Caller != nil {
		return r
	}
	// A rule with its own User must not share keys between the tokens that this User does not know.
	mustNotShare := r.User != nil && slices.ContainsFunc(common.Caller, isNobody)
	if len(common.Caller) > 0 && !mustNotShare {
		r.Caller = common.Caller
	}
	if r.User == nil {
		r.User = common.User
	}
	if r.User != nil && r.Caller == nil {
		r.Caller = []string{"authorization"}
	}
	return r
}

func (r *keyRule) checkCaller() error {
	switch {
	case r.Exempt:
		return nil
	case r.User == nil && len(r.Caller) == 0:
		return errors.New("it does not say who the caller is: " + callerCures)
	case len(r.Caller) > 1 && slices.ContainsFunc(r.Caller, isNobody):
		return errors.New("its Caller has both `nobody` and headers: remove one or the other")
	case r.CallerRequired && len(r.callerSources()) == 0:
		return errors.New("CallerRequired needs a header in Caller, or a User")
	}
	return nil
}

func (r *keyRule) callerHeaders() []string {
	if slices.ContainsFunc(r.Caller, isNobody) {
		return nil
	}
	return r.Caller
}

// callerSources names what identifies a caller, for an error.
func (r *keyRule) callerSources() []string {
	if r.User == nil {
		return r.callerHeaders()
	}
	return append([]string{"an authenticated user"}, r.callerHeaders()...)
}

// callerOf returns the digest of the request's sender, or nothing if that is not known.
func (r *keyRule) callerOf(request *http.Request) (digest string, isUser bool) {
	if r.User != nil {
		if id := r.User(request); id != "" {
			return keys.User(id), true
		}
	}
	return keys.Caller(request, r.callerHeaders()), false
}

// withFormerCaller lets the node find a key that the request's first attempt has stored under
// another caller, so that the request does not run again.
//
// Requests without a caller share their keys, but must not get each other's responses. So their
// cookies count for the fingerprint. As a caller, a changed cookie would run them again.
func (r *keyRule) withFormerCaller(begin wire.BeginKey, request *http.Request) beginKey {
	former := keys.Caller(request, formerCallerSources)
	// A look compares only the parts that it has, so it has this one also without cookies.
	if begin.Caller == "" && len(r.callerHeaders()) > 0 && (former != "" || begin.Look) {
		begin.Fingerprint["caller"] = cmp.Or(former, keys.OfNothing())
	}
	if former == begin.Caller {
		return beginKey{BeginKey: begin}
	}
	return beginKey{BeginKey: begin, FormerCaller: &former}
}
