//! The error codes of idempotency keys, each with its HTTP status, title, cause and remedy.
//!
//! They are a part of the table in `codes.rs`, from which responses and docs/errors.md are made.

use super::{Code, codes};

codes! {
    OF_KEYS:
    NO_SUCH_KEY "no_such_key" 404 "No such idempotency key"
        "No request with this key was begun in this scope, or its stored response has expired."
        "Use a scope and key from `handfast key ls`.";
    KEY_RUNNING "key_running" 409 "The same request is running"
        "An earlier request with this idempotency key is still running, and the wait timed out."
        "Send it again later with the same key, or wait longer (`wait_ms`).";
    KEY_UNKNOWN "key_unknown" 409 "The outcome of the earlier request is unknown"
        "An earlier run of the request ended without a response, and the request must not run \
         again automatically (`if_unknown` is `refuse`)."
        "Check the effects of the earlier run. Then release the key with `handfast key release`, \
         so that the request can run again, or use a new key.";
    KEY_ENDED "key_ended" 409 "The run has already ended"
        "A different result is already stored for this run, or an operator tried to release a key \
         whose request has succeeded or failed permanently. The stored result is unchanged."
        "Do not end the run again. A new request needs a new key.";
    KEY_SUPERSEDED "key_superseded" 410 "The run has lost its key"
        "The run's lease expired and another run replaced it, or an operator released the key."
        "Stop the work, and do not respond to its caller. Renew the lease in time, with `:renew` \
         or `:checkpoint`.";
    BAD_IDEMPOTENCY_KEY "bad_idempotency_key" 422 "The idempotency key request is invalid"
        "The scope, the key or a field is invalid or out of range; the message says which."
        "Correct the request as the message says.";
    KEY_REUSED "key_reused" 422 "The idempotency key was used for another request"
        "An earlier request with this key differs in the parts that `differs` lists."
        "Give each request a unique key, and reuse the key only to retry that request.";
}
