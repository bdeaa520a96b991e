package tests

import (
	"crypto/rand"
	"net/http"
	"testing"

	"handfast"
)

type rule = handfast.KeyRule

var respondWithNonce = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
	must(w.Write([]byte(rand.Text())))
})

func userInHeader(r *http.Request) string { return r.Header.Get("User") }

func bodyFor(handler http.Handler, headers ...string) string {
	return postAs(handler, "/pay", headers...).Body.String()
}

func TestTheMiddlewareNeedsACallerForEveryRequest(t *testing.T) {
	for _, rules := range [][]rule{
		nil,
		{{}},
		{{Caller: []string{}}},
		{{Route: "POST /pay", User: userInHeader}},
		{{Route: "POST /pay"}, {Exempt: true}},
	} {
		_, err := hf.Idempotency(respondWithNonce, "shop", rules...)
		expectMistake(t, err, "User", "Caller", `"nobody"`)
	}
	_, err := hf.Idempotency(respondWithNonce, "shop", rule{Caller: []string{"nobody", "a"}})
	expectMistake(t, err, "both `nobody` and headers")
	own := rule{Route: "POST /pay", User: userInHeader}
	must(hf.Idempotency(respondWithNonce, "shop", own, rule{Exempt: true}))
}

func TestARuleTakesTheCallerOfTheLastRule(t *testing.T) {
	handler := behindKeys(respondWithNonce,
		rule{Route: "POST /pay"}, rule{Caller: []string{"x-api-key"}})
	first := bodyFor(handler, "X-Api-Key", "ann")
	check(t, bodyFor(handler, "X-Api-Key", "ann", "Cookie", "a=1") == first)
	check(t, bodyFor(handler, "X-Api-Key", "bob") != first)
}

func TestWithoutAUsersIDOnlyAuthorizationCounts(t *testing.T) {
	handler := behindKeys(respondWithNonce, rule{Route: "POST /pay", User: userInHeader})
	first := bodyFor(handler, "Authorization", "ann", "Cookie", "a=1")
	check(t, bodyFor(handler, "Authorization", "ann", "Cookie", "a=2") == first)
	check(t, bodyFor(handler, "Authorization", "bob", "Cookie", "a=1") != first)
}

func TestAKeyOfTheFormerCallerDoesNotRunAgain(t *testing.T) {
	scope := rand.Text()
	with := func(caller ...string) http.Handler {
		return must(hf.Idempotency(respondWithNonce, scope, rule{Caller: caller}))
	}
	before, after := with("authorization", "cookie"), with("x-api-key")
	headers := []string{"X-Api-Key", "ann", "Authorization", "a", "Cookie", "a=1"}
	first := bodyFor(before, headers...)
	check(t, bodyFor(after, headers...) == first)
	// Anybody may have stored a key that has no caller.
	bodyFor(before, "X-Api-Key", "bob")
	check(t, hasAll(bodyFor(after, "X-Api-Key", "bob"), "key_unknown"))
}
