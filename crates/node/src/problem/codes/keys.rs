//! Codes of idempotency keys.

use super::{Code, codes};

codes! {
    OF_KEYS:
    NO_SUCH_KEY "no_such_key" 404 "No such idempotency key"
        "No request with this key was begun in this scope, or its answer was kept for as long as \
         was asked for, and is forgotten."
        "Use a scope and key from `handfast key ls`.";
    KEY_RUNNING "key_running" 409 "The same request is running"
        "An earlier request with this idempotency key has not ended, and the wait is over."
        "Send it again later with the same key, or wait longer (`wait_ms`).";
    KEY_UNKNOWN "key_unknown" 409 "It is not known what became of the request"
        "An earlier run of the request ended without an answer, and this request must not run \
         again by itself (`if_unknown` is `refuse`)."
        "Look what the request has done. Then release the key with `handfast key release`, so that \
         the request can run again, or use a new key.";
    KEY_ENDED "key_ended" 409 "The run has ended already"
        "Another end of this run was stored before, or an operator releases a key whose request is \
         done or has failed for good. What was stored stays."
        "Do not end the run again. A new request needs a new key.";
    KEY_SUPERSEDED "key_superseded" 410 "The run has lost its key"
        "Its lease was over, and another run has taken its place; or an operator released the key."
        "Stop the work, and do not answer its caller. Renew the lease in time, with `:renew` or \
         `:checkpoint`.";
    BAD_IDEMPOTENCY_KEY "bad_idempotency_key" 422 "The request about an idempotency key is wrong"
        "The scope, the key or a field cannot be used, or is out of range; the message says which."
        "Change it as the message says.";
    KEY_REUSED "key_reused" 422 "The idempotency key was used for another request"
        "An earlier request with this key differs in the parts that `differs` lists."
        "Give each request a key of its own, and send that key again only to repeat the request.";
}
