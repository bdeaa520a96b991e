//! The proxy's own answers, as `application/problem+json`. A node never gives them, so they are not
//! on its page of codes.

use axum::{body::Bytes, http::Response};
use handfast_client::{idempotency::as_response, wire};

use crate::http::{
    Problem,
    codes::{self, Code},
};

pub(super) const BAD_REQUEST: Code = Code {
    name: "bad_request",
    status: 400,
    title: "The request cannot be passed on",
    cause: "Its target or its headers could be read in several ways.",
    cure: "",
};

pub(super) const BROKEN: Code = Code {
    name: "body_broken",
    status: 400,
    title: "The body is not complete",
    cause: "The client broke off, or sent nothing for too long.",
    cure: "Send the same request again, with the same key.",
};

pub(super) const TOO_LONG: Code = Code {
    name: "body_too_long",
    status: 413,
    title: "The body is too long",
    cause: "A request with a key has a longer body than its rule allows.",
    cure: "Send less, or ask for a higher limit.",
};

pub(super) const BUSY: Code = Code {
    title: "Too many requests at once",
    cure: "Send the request again later.",
    ..codes::BUSY
};

pub(super) const UNREACHABLE: Code = Code {
    name: "service_unreachable",
    status: 502,
    title: "The service cannot be reached",
    cause: "No connection to the service could be made.",
    cure: "The request has not reached the service. Send it again later.",
};

pub(super) const NO_ANSWER: Code = Code {
    name: "service_silent",
    status: 504,
    title: "It is not known whether the request was done",
    cause: "The request was sent, and the service did not answer.",
    cure: "Find out whether it was done before you send it with a new key.",
};

/// The answer. `detail` says what was wrong this time.
pub(super) fn answer(code: &Code, detail: impl Into<String>) -> Response<Bytes> {
    let mut problem = wire::Problem::from(Problem::new(code, detail));
    // A path here would be one of the service.
    problem.kind = "about:blank".into();
    problem.retryable |= [BROKEN.name, UNREACHABLE.name].contains(&code.name);
    as_response(&problem)
}
