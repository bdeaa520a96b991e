//! Responses that no service has sent, for `saga test`. They get the limits of real ones.

use handfast_core::{
    plan::{Call, Verb},
    vote::Reply,
};
use hyper::{HeaderMap, StatusCode, Uri};

use super::{
    ANSWER_BYTES_MAX, ServiceCall, ServiceResponse, answer::Question, check_rendered_call,
    shorten_error, unsendable,
};
use crate::http::{Answer, credentials::Credentials};

/// Checks a call whose templates are filled in.
///
/// # Errors
/// The reply to a call that can never be sent.
pub fn check_sendable(verb: Verb, call: &Call) -> Result<(), Reply> {
    check_rendered_call(call).map_err(|why| unsendable(verb, why))
}

impl<'a> ServiceResponse<'a> {
    /// The response to a call, as if the service at `base` had sent it.
    pub fn simulated(
        call: &ServiceCall,
        base: &'a Uri,
        status: StatusCode,
        headers: HeaderMap,
        body: String,
    ) -> Self {
        let ServiceCall { verb, absent, is_repeated, .. } = *call;
        let is_whole = body.len() <= ANSWER_BYTES_MAX;
        let (body, credentials) = (body.into(), Credentials::default());
        let mut answer = Answer { status, headers, body, is_whole, fault: None, credentials };
        answer.body.truncate(ANSWER_BYTES_MAX);
        shorten_error(&mut answer);
        let path = call.call.path.split('?').next().unwrap_or_default().into();
        let question = Question { verb, absent, is_repeated, uses_refusal: false };
        Self { question, answer, base, path }
    }
}
