package handfast

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"handfast/internal/keys"
	"handfast/internal/wire"
)

const (
	headerStored = "Idempotency-Stored"
	// The end of the year 9999 in milliseconds, after which there are no HTTP dates.
	lastHTTPDate = 253_402_300_799_000

	sendSameKey = "Send the same request again, with the same key."
)

// keyProblems are the middleware's errors by their codes. {} stands for the key's header.
var keyProblems = map[string]wire.Problem{
	"key_missing": {
		Status: 400, Title: "{} is missing",
		Detail: "This operation is idempotent and it requires correct usage of {}.",
		Cure:   "Send the header {} with a new UUID for each request.",
	},
	"key_invalid": {
		Status: 400, Title: "{} is invalid",
		Detail: "It must be sent once, and be 1 to 255 of visible ASCII, other than . and ..",
		Cure:   "Use a UUID, with or without quotes.",
	},
	"caller_missing": {Status: 400, Title: "The caller is not known", Cure: "Say who sends it."},
	"body_too_long": {
		Status: 413, Title: "The body is too long", Cure: "Send less, or ask for a higher limit.",
	},
	"body_broken": {
		Status: 400, Title: "The body is not complete", Retryable: true,
		Detail: "The body broke off. The request did not run.", Cure: sendSameKey,
	},
	"key_reused": {
		Status: 422, Title: "{} is already used",
		Cure: "Send it with a new key, unless it repeats an earlier request.",
	},
	"key_running": {
		Status: 409, Title: "A request is outstanding for this {}", Retryable: true,
		Detail: "A request with the same key is being processed.",
		Cure:   "Send it again after the time in Retry-After.",
	},
	"key_unknown": {
		Status: 500, Title: "It is not known whether the request was done",
		Detail: "An earlier run of this request broke off.",
		Cure:   "Find out whether it was done before you send it with a new key.",
	},
	"no_such_key": {
		Status: 404, Title: "There is no such request", Cure: sendSameKey,
		Detail: "It was never sent, it may be tried again, or its answer has expired.",
	},
	"answer_omitted": {
		Status: 410, Title: "The answer was not stored", Cure: "Read the result in another way.",
	},
	"keys_away": {
		Status: 503, Title: "Idempotency keys are not available", Retryable: true,
		Detail: "Their store does not answer. The request did not run.", Cure: sendSameKey,
	},
	"keys_refused": {
		Status: 500, Title: "The store refuses the request", Cure: "Tell its operator.",
	},
}

// refuse writes one of the keyProblems. Without a detail, the problem keeps its own.
func (r *keyRule) refuse(w http.ResponseWriter, code, detail string, differs ...string) {
	problem := keyProblems[code]
	named := func(text string) string { return strings.ReplaceAll(text, "{}", r.KeyHeader) }
	problem.Type, problem.Code, problem.Differs = cmp.Or(r.Docs, "about:blank"), code, differs
	problem.Title, problem.Cure = named(problem.Title), named(problem.Cure)
	problem.Detail = cmp.Or(detail, named(problem.Detail))
	w.Header().Set("Content-Language", "en")
	if problem.Retryable {
		w.Header().Set("Retry-After", "1")
	}
	if r.Docs != "" {
		w.Header().Add("Link", "<"+r.Docs+`>; rel="describedby"; type="text/html"`)
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(problem.Status)
	// Clients of the other SDKs' middleware find `retryable` also where it is false.
	_ = json.NewEncoder(w).Encode(struct {
		wire.Problem
		Retryable bool `json:"retryable"`
	}{problem, problem.Retryable})
}

func (r *keyRule) replay(w http.ResponseWriter, replay wire.KeyReplay) {
	expires := time.UnixMilli(min(replay.ExpiresAt, lastHTTPDate))
	w.Header().Set("Idempotency-Expires", expires.UTC().Format(http.TimeFormat))
	stored := replay.Response
	body, err := keys.Body(stored)
	if stored.Omitted || err != nil {
		const format = "The request has run, with status %d. Its answer was too large."
		r.refuse(w, "answer_omitted", fmt.Sprintf(format, stored.Status))
		return
	}
	for name, value := range stored.Headers {
		w.Header().Set(name, value)
	}
	w.Header().Set("Idempotency-Replayed", "true")
	w.WriteHeader(stored.Status)
	_, _ = w.Write(body)
}

// writeAccepted tells a client where to poll for the response of a request that is still running.
func writeAccepted(w http.ResponseWriter, address string) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Retry-After", "1")
	w.Header().Set("Location", address)
	w.WriteHeader(http.StatusAccepted)
	_ = json.NewEncoder(w).Encode(object{"state": "running", "answer_at": address})
}
