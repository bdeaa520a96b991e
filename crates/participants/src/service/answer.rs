//! The meaning of a service's answers.

use std::time::{Duration, SystemTime};

use handfast_core::{
    limits::OUTPUT_BYTES_MAX,
    plan::Verb,
    vote::{Cause, Proof, Refusal, Reply, RetryAfter},
};
use hyper::{
    HeaderMap, StatusCode,
    header::{CONTENT_TYPE, DATE, LOCATION, RETRY_AFTER},
};

use super::{
    Absent, OMITTED,
    marks::{self, HandlerMark},
    valid_json,
};
use crate::{
    http::{Answer, content, credentials::TextKind},
    refusal::bounded,
};

/// The service refuses for business reasons.
const SERVICE_REFUSED: &str = "service_refused";
/// Ends a refusal that was longer than an output may be.
const CUT: &str = "(the service's answer was longer and is cut here)";
/// The end of a text that is cut off is left out: it may be too little of a credential to be found.
const CUT_END_BYTES: usize = 128;
/// When to ask again, where a service that works on it does not say.
const ASK_AGAIN_MS: u64 = 500;
/// The soonest and the latest that a service may have us ask again.
const ASK_AGAIN_MS_RANGE: (u64, u64) = (100, 366 * 24 * 3_600_000);

/// What was asked, as far as the meaning of the answer depends on it.
#[derive(Clone, Copy)]
pub(super) struct Question {
    pub(super) verb: Verb,
    pub(super) absent: Absent,
    /// An earlier try of the same call may have arrived, and was not answered.
    pub(super) is_repeated: bool,
    /// Later steps may compute with the body of a refusal.
    pub(super) uses_refusal: bool,
}

/// The table of `docs/reference/services.md`.
pub(super) fn reply(question: Question, answer: &Answer) -> Reply {
    use StatusCode as S;
    let Question { verb, absent, .. } = question;
    match answer.status {
        status if marks::is_contradicted(status, &answer.headers) => unmarked(answer),
        S::TOO_EARLY if HandlerMark::of(&answer.headers) == Some(HandlerMark::NotStarted) => {
            later(answer, false)
        }
        S::ACCEPTED | S::TOO_EARLY => in_progress(answer),
        status if status.is_success() => done(verb, answer),
        S::CONFLICT | S::UNPROCESSABLE_ENTITY => refused(question, answer),
        S::NOT_FOUND | S::GONE if matches!(verb, Verb::Undo | Verb::Cancel) => match absent {
            Absent::Nonsense => Reply::Broken(said(answer)),
            Absent::Undone => Reply::Done(Proof::default()),
            Absent::TooEarly => Reply::Unknown(bounded(too_early(verb, answer.status))),
        },
        // A rate limit means that this call was not done.
        S::TOO_MANY_REQUESTS => later(answer, false),
        // A proxy may also answer so after it has passed the request on.
        S::REQUEST_TIMEOUT => later(answer, true),
        status if status.is_server_error() => later(answer, true),
        _ => Reply::Broken(said(answer)),
    }
}

/// Something else has responded in the handler's place, before or after the handler has run.
pub(super) fn unmarked(answer: &Answer) -> Reply {
    let cause = match HandlerMark::of(&answer.headers) {
        None => {
            "the response lacks `Handfast-Answer`, so it is not the function's: look for a page, \
             proxy or older SDK that responds for the saga's route"
        }
        Some(_) => {
            "the status does not fit the response's `Handfast-Answer`: look for a middleware or \
             proxy that changes statuses"
        }
    };
    later_because(bounded(format!("{cause}; {}", said(answer))), answer, true)
}

pub(super) fn in_progress(answer: &Answer) -> Reply {
    Reply::InProgress(retry_after_ms(&answer.headers).unwrap_or(ASK_AGAIN_MS))
}

/// 409 is a refusal for business reasons, or (draft-ietf-httpapi-idempotency-key-header, section
/// 2.6) an earlier request with the same key is still worked on. A service may say which; else it
/// is the second if there was an earlier request. But to `ask`, whether a local transaction
/// committed, a service answers 409 for good, however often it is asked.
fn refused(question: Question, answer: &Answer) -> Reply {
    let is_conflict = answer.status == StatusCode::CONFLICT;
    let is_repeated = question.is_repeated && question.verb != Verb::Ask;
    match HandlerMark::of(&answer.headers) {
        Some(HandlerMark::Refused) => {}
        Some(HandlerMark::InProgress) => return in_progress(answer),
        _ if is_conflict && (is_repeated || names_key(answer)) => {
            return Reply::RetryAfter(RetryAfter {
                detail: said(answer),
                after_ms: retry_after_ms(&answer.headers).unwrap_or(ASK_AGAIN_MS),
                may_be_done: true,
                is_worked_on: true,
            });
        }
        // It knows the key with another content: what came with that may be done.
        _ if names_key(answer) => return Reply::Broken(said(answer)),
        _ => {}
    }
    refusal(question, answer)
}

pub(super) fn refusal(question: Question, answer: &Answer) -> Reply {
    Reply::Refused(Refusal {
        code: SERVICE_REFUSED.into(),
        message: why_not(question, answer),
        cause: Cause::Business,
    })
}

/// Whether a refusal is about the idempotency key, such as `idempotency_key_in_use`: no business
/// says no in these words. But it may repeat our key in a field of such a name.
fn names_key(answer: &Answer) -> bool {
    let text = body_text(answer);
    match serde_json::from_str(&text) {
        Ok(value) => has_word(&value),
        Err(_) => is_of_key(&text),
    }
}

/// Whether one of the values says so, however deep; names of fields do not count.
fn has_word(value: &serde_json::Value) -> bool {
    use serde_json::Value;
    match value {
        Value::String(text) => is_of_key(text),
        Value::Array(values) => values.iter().any(has_word),
        Value::Object(fields) => fields.values().any(has_word),
        _ => false,
    }
}

fn is_of_key(text: &str) -> bool {
    text.to_ascii_lowercase().contains("idempoten")
}

/// The call is to be repeated, and not before the time that the service may give.
fn later(answer: &Answer, may_be_done: bool) -> Reply {
    later_because(said(answer), answer, may_be_done)
}

fn later_because(detail: String, answer: &Answer, may_be_done: bool) -> Reply {
    match (retry_after_ms(&answer.headers), may_be_done) {
        (None, true) => Reply::Unknown(detail),
        (after_ms, _) => {
            let after_ms = after_ms.unwrap_or_default();
            Reply::RetryAfter(RetryAfter { detail, after_ms, may_be_done, is_worked_on: false })
        }
    }
}

fn too_early(verb: Verb, status: StatusCode) -> String {
    let act = if verb == Verb::Cancel { "try" } else { "do" };
    format!(
        "it answered {status}, but a `{act}` was sent and not answered, and may still arrive: it \
         is asked again until it answers 2xx, or an operator knows that nothing can arrive any more"
    )
}

/// Whether other branches may use the answer as an output.
pub(super) fn has_output(verb: Verb) -> bool {
    match verb {
        Verb::Do | Verb::Try => true,
        Verb::Undo | Verb::Deliver | Verb::Confirm | Verb::Cancel | Verb::Ask => false,
    }
}

/// The call is done; its output as JSON. The node shortens an output that is too long to keep.
pub(super) fn done(verb: Verb, answer: &Answer) -> Reply {
    let status = answer.status;
    if !has_output(verb) {
        return Reply::Done(Proof::default());
    }
    if !answer.is_whole {
        return Reply::Done(Proof(OMITTED.into()));
    }
    match output(answer) {
        Ok(output) => Reply::Done(Proof(output)),
        Err(_) if is_file(&answer.headers) => Reply::Done(Proof(OMITTED.into())),
        Err(why) => {
            let why = format!("it answered {status}, but its body cannot be read: {why}");
            Reply::Broken(bounded(answer.credentials.hide(&why, TextKind::Error)))
        }
    }
}

/// Whether a body is declared as neither JSON nor text, such as a PDF or an image.
fn is_file(headers: &HeaderMap) -> bool {
    let is_text = |media: &[u8]| media.to_ascii_lowercase().starts_with(b"text/");
    !content::is_json(headers)
        && headers.get(CONTENT_TYPE).is_some_and(|media| !is_text(media.as_bytes()))
}

/// The body as JSON. A text that is not meant as JSON is written as it; one that is, but is cut off
/// or holds what JSON has not (`NaN`, half a surrogate pair), would mislead whoever uses it.
pub(super) fn output(answer: &Answer) -> Result<String, String> {
    if let Some(fault) = &answer.fault {
        return Err(fault.clone());
    }
    let text = content::text(&answer.headers, &answer.body)?;
    let text = text.trim();
    let is_meant = content::is_json(&answer.headers)
        || text.starts_with('{')
        || !answer.headers.contains_key(CONTENT_TYPE) && text.starts_with('[');
    match valid_json::check(text) {
        Ok(()) => Ok(text.to_owned()),
        Err(why) if is_meant && !text.is_empty() => Err(format!("it is not JSON: {why}")),
        Err(_) => Ok(json(text)),
    }
}

/// Why a service refuses. For a do or a try that is the whole answer, as JSON.
fn why_not(Question { verb, uses_refusal, .. }: Question, answer: &Answer) -> String {
    let kind = if uses_refusal && answer.is_whole { TextKind::Value } else { TextKind::Refusal };
    let text = shown(answer, usize::MAX, kind);
    let text = text.trim();
    if text.is_empty() {
        return said(answer);
    }
    if !has_output(verb) {
        return bounded(text);
    }
    let whole = json(text);
    if answer.is_whole && whole.len() <= OUTPUT_BYTES_MAX {
        return whole;
    }
    let mut end = text.len().min(OUTPUT_BYTES_MAX);
    loop {
        let cut = json(&format!("{}… {CUT}", &text[..text.floor_char_boundary(end)]));
        if cut.len() <= OUTPUT_BYTES_MAX {
            return cut;
        }
        end -= end / 16 + 1;
    }
}

/// Text that is not JSON becomes a JSON string.
fn json(text: &str) -> String {
    match text.is_empty() || valid_json::check(text).is_ok() {
        true => text.to_owned(),
        false => serde_json::to_string(text).expect("a text can be written as JSON"),
    }
}

/// In seconds, or as a date: by the clock of the service if it says its time, as it should.
pub(super) fn retry_after_ms(headers: &HeaderMap) -> Option<u64> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let date = |text: &str| httpdate::parse_http_date(text).ok();
    let after_ms = match text.parse::<f64>() {
        // The standard wants whole seconds, but services also send `20.0` and `0.5`.
        Ok(seconds) if seconds.is_finite() && seconds >= 0.0 => (seconds * 1000.0).ceil() as u64,
        _ => {
            let now = headers.get(DATE).and_then(|now| date(now.to_str().ok()?));
            let wait = date(text)?.duration_since(now.unwrap_or_else(SystemTime::now));
            u64::try_from(wait.unwrap_or(Duration::ZERO).as_millis()).unwrap_or(u64::MAX)
        }
    };
    let (soonest, latest) = ASK_AGAIN_MS_RANGE;
    Some(after_ms.clamp(soonest, latest))
}

pub(super) fn said(answer: &Answer) -> String {
    let status = answer.status;
    if !answer.is_whole {
        return too_long(status);
    }
    let to = match answer.headers.get(LOCATION).filter(|_| status.is_redirection()) {
        // What follows may be a secret.
        Some(to) => {
            let to = String::from_utf8_lossy(to.as_bytes());
            let end = to.find(['?', '#']).unwrap_or(to.len());
            format!(
                " to {}, which is not followed",
                answer.credentials.hide(&to[..end], TextKind::Error)
            )
        }
        None => String::new(),
    };
    match shown(answer, OUTPUT_BYTES_MAX, TextKind::Error).trim() {
        "" => bounded(format!("it answered {status}{to}")),
        text => bounded(format!("it answered {status}{to}: {text}")),
    }
}

/// About so many bytes of the body, without credentials. Only this may be recorded of an error.
fn shown(answer: &Answer, bytes_max: usize, kind: TextKind) -> String {
    let text = body_text(answer);
    let beginning = &text[..text.floor_char_boundary(bytes_max)];
    let mut shown = answer.credentials.hide(beginning, kind).into_owned();
    if !answer.is_whole || beginning.len() < text.len() {
        shown.truncate(shown.floor_char_boundary(shown.len().saturating_sub(CUT_END_BYTES)));
    }
    shown
}

/// The body, as far as it can be read.
pub(super) fn body_text(answer: &Answer) -> String {
    let text = content::text(&answer.headers, &answer.body);
    text.unwrap_or_else(|_| String::from_utf8_lossy(&answer.body).into_owned())
}

fn too_long(status: StatusCode) -> String {
    format!("it answered {status} with more than {OUTPUT_BYTES_MAX} bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_that_repeats_the_key_is_not_about_it() {
        for (body, is_about_key) in [
            (r#"{"idempotency_key": "hf1_a_1_1_0", "why": "sold out"}"#, false),
            (r#"{"request": [{"Idempotency-Key": "7"}], "code": 3}"#, false),
            (r#"{"error": {"code": "IDEMPOTENCY_KEY_IN_USE"}}"#, true),
            (r#"{"errors": ["Keys for idempotent requests differ"]}"#, true),
            ("this Idempotency-Key is in use", true),
            ("sold out", false),
        ] {
            let answer = Answer {
                status: StatusCode::CONFLICT,
                headers: HeaderMap::new(),
                body: body.into(),
                is_whole: true,
                fault: None,
                credentials: Default::default(),
            };
            assert_eq!(names_key(&answer), is_about_key, "{body}");
        }
    }
}
