//! Whether a rule that matches a response is evidence of a success or a refusal.
//!
//! Most rules are written with a 200 in mind. Gateways, logins and crashed services respond too,
//! and a broad rule matches these by accident. So the further a status is from the rule's meaning,
//! the more exactly the rule must describe the response.

use super::grounds::{ContentTest, Grounds, StatusTest};
use crate::responses::{Form, Meaning, Response, Rule, evaluated, is_inconclusive};

/// How a rule describes a response that it matches.
pub(crate) struct Evidence {
    /// It names the status.
    is_named: bool,
    /// It tests the status in some way.
    pub(crate) has_status: bool,
    /// It takes a range of statuses, whatever the body is.
    is_class: bool,
    /// It finds a field or header.
    pub(crate) has_field: bool,
    /// It finds a certain value there.
    has_value: bool,
}

impl Evidence {
    pub(crate) fn of(rule: Rule<'_>, response: &dyn Response, input: &str) -> Self {
        let Grounds { status, content } = match rule.form() {
            Form::Status(_) => Grounds { status: StatusTest::Named, ..Grounds::default() },
            Form::Class(_) => Grounds { status: StatusTest::Range, ..Grounds::default() },
            Form::Condition => {
                evaluated(rule.text, response, |it, values| it.grounds(input, values))
                    .unwrap_or_default()
            }
        };
        let needs_no_content = || {
            content == ContentTest::None || rule.holds_by_status(response.status()) == Some(true)
        };
        Self {
            is_named: status == StatusTest::Named,
            has_status: status != StatusTest::None,
            is_class: status == StatusTest::Range && needs_no_content(),
            has_field: content >= ContentTest::Field,
            has_value: content == ContentTest::Value,
        }
    }
}

/// Whether a `done` rule counts although a `refused` one holds too, which is too broad to count.
/// A poll that waits for a deletion may have `done: [404]` and `refused: ["has(body.error)"]`.
pub(crate) fn names_end_of_job(rule: Rule<'_>, response: &dyn Response, input: &str) -> bool {
    response.is_poll() && response.status() != 202 && Evidence::of(rule, response, input).is_named
}

/// Whether a rule that matches a response may give it its meaning.
pub(crate) fn is_enough(rule: Rule<'_>, response: &dyn Response, input: &str) -> bool {
    let (status, is_poll) = (response.status(), response.is_poll());
    let is_done = match rule.meaning {
        Meaning::InProgress | Meaning::Retry => return true,
        _ if status / 100 == 2 && status != 202 => return true,
        meaning => meaning == Meaning::Done,
    };
    let ends_job_badly = is_poll && !is_done;
    let it = Evidence::of(rule, response, input);
    match status {
        // The poll was turned away, while the job may run on.
        401 | 407 if ends_job_badly => false,
        _ if it.is_named => true,
        300..=399 | 403..=405 if ends_job_badly => false,
        _ if is_inconclusive(status) => it.has_status && it.has_value || it.is_class && !is_poll,
        _ if it.has_value => true,
        202 if is_poll => it.has_field || it.is_class && is_done,
        202 => is_done || it.has_field || it.is_class,
        401 | 403 | 407 if is_done => false,
        // Such as the id of what exists already.
        409 | 422 if is_done || is_poll => it.has_field || it.is_class,
        _ if is_done || is_poll => it.is_class,
        // A redirection may follow the work.
        300..=399 => it.is_class,
        _ => it.is_class || !response.may_be_about_key(),
    }
}
