//! What the response of a service means: by the rules of its call, then by those of its resource,
//! and otherwise as usual.

use std::collections::BTreeMap;

use handfast_core::{
    limits::REASON_BYTES_MAX,
    plan::{Call, Responses, Verb},
    transaction::{Index, Response},
    vote::{Reply, RetryAfter},
};
use handfast_participants::service::ServiceResponse;
use handfast_saga::responses::{self as rules, FirstResponse, Match, Meaning, Rule, rules_in};

use super::filling::Filling;

/// What a response means for the machine.
pub(crate) struct Interpreted {
    /// `None` if the service has accepted the call, and replies later.
    pub(crate) reply: Option<Reply>,
    /// What is to be recorded before that.
    pub(crate) record: Option<Box<Response>>,
}

/// A response to the call of a branch.
pub(crate) struct Received<'a> {
    pub(crate) response: &'a ServiceResponse<'a>,
    pub(crate) branch: Index,
    pub(crate) filling: &'a Filling,
}

impl rules::Response for Received<'_> {
    fn status(&self) -> u16 {
        self.response.status()
    }

    fn headers(&self) -> BTreeMap<String, String> {
        self.response.headers()
    }

    fn body(&self) -> String {
        self.response.body()
    }
}

/// The rules of all four lists.
pub(crate) fn rules_of(all: &Responses) -> Vec<Rule<'_>> {
    rules_in([&all.in_progress, &all.retry, &all.refused, &all.done].map(Vec::as_slice))
}

fn rules_of_call(call: &Call) -> Vec<Rule<'_>> {
    call.responses.as_deref().map(rules_of).unwrap_or_default()
}

impl Received<'_> {
    /// `of_resource` are the rules of the branch's resource. `may_reply_later`: 202 is no result,
    /// and the service is not called again.
    pub(crate) fn interpret(&self, of_resource: &Responses, may_reply_later: bool) -> Interpreted {
        let Self { response, branch, filling } = *self;
        let (verb, status) = (response.verb(), response.status());
        let calls = filling.calls(branch).filter(|_| verb == Verb::Do);
        let poll = calls.and_then(|calls| calls.poll.as_deref());
        let is_poll = poll.is_some() && filling.is_polled(branch);
        let mut found = self.matching(of_resource, is_poll);
        let mut is_accepted = status == 202 && may_reply_later && !is_poll;
        if is_poll {
            found.take_if(|it| matches!(it, Match::Unconfirmed(_)));
        } else if is_accepted {
            // The step itself says that 202 is not the end, whatever a default says.
            found.take_if(|it| !matches!(it, Match::Rule(it) if it.meaning == Meaning::Refused));
        } else if let Some((calls, poll)) = calls.zip(poll) {
            let (own, of_poll) = (rules_of_call(&calls.act), rules_of_call(&poll.call));
            let polling = (of_poll.as_slice(), &*poll.call.path);
            let first = rules::first_response(found, &own, polling, self, filling.input());
            (found, is_accepted) = match first {
                FirstResponse::BeginsPolling => (None, true),
                FirstResponse::Other(found) => (found, false),
            };
        }
        let usual = || if is_poll { self.unmatched_poll() } else { self.usual() };
        // An error such as 401 lacks the fields of a result. It needs an operator, and not retries.
        found.take_if(|it| matches!(it, Match::Failed(..)) && matches!(usual(), Reply::Broken(_)));
        let mut reply = match &found {
            None if is_accepted && may_reply_later => None,
            None if is_accepted => Some(response.as_in_progress()),
            None => Some(usual()),
            Some(found) => Some(self.by_rule(found)),
        };
        let mut begins_polling = false;
        match (poll, &mut reply) {
            (Some(poll), Some(Reply::InProgress(after_ms))) => {
                *after_ms = response.retry_after_ms().unwrap_or(poll.every_ms);
                // 425 and 409 say that this call was not taken.
                begins_polling = !is_poll && (is_accepted || found.is_some());
            }
            (_, Some(Reply::Done(last))) if is_poll => *last = filling.polled_output(branch, last),
            _ => {}
        }
        let record = self.record(found, reply.as_ref(), is_poll, begins_polling);
        Interpreted { reply, record }
    }

    fn matching<'r>(&'r self, of_resource: &'r Responses, is_poll: bool) -> Option<Match<'r>> {
        let (verb, input) = (self.response.verb(), self.filling.input());
        let own = self.filling.responses(verb, self.branch);
        let own = own.and_then(|own| rules::matching(&rules_of(own), self, input));
        if matches!(own, Some(Match::Rule(_))) || is_poll || verb == Verb::Ask {
            return own;
        }
        let mut shared = rules_of(of_resource);
        // What means success for a do, such as 409 for "exists already", may not for an undo. But a
        // flag that is false, as in `{"ok": false}`, leaves any call in doubt.
        let is_act = matches!(verb, Verb::Do | Verb::Try | Verb::Deliver);
        let of_acts =
            Vec::from_iter(shared.extract_if(.., |it| !is_act && it.meaning == Meaning::Done));
        let unconfirmed = || {
            let found = rules::matching(&of_acts, self, input);
            found.filter(|it| {
                matches!(it, Match::Unconfirmed(_)) && rules::has_false_flag_of(&of_acts, self)
            })
        };
        let shared = (!shared.is_empty()).then(|| rules::matching(&shared, self, input)).flatten();
        match shared {
            Some(Match::Rule(rule)) if rule.meaning != Meaning::Done => shared,
            _ => own.or(shared).or_else(unconfirmed),
        }
    }

    fn by_rule(&self, found: &Match<'_>) -> Reply {
        let unknown = |why: String| match self.response.retry_after_ms() {
            None => Reply::Unknown(self.described(&why)),
            Some(after_ms) => {
                let (detail, may_be_done, is_worked_on) = (self.described(&why), true, false);
                Reply::RetryAfter(RetryAfter { detail, after_ms, may_be_done, is_worked_on })
            }
        };
        let is_act = matches!(self.response.verb(), Verb::Do | Verb::Try | Verb::Ask);
        match found {
            Match::Failed(rule, why) => unknown(format!("the rule `{rule}` fails: {why}")),
            Match::Unconfirmed(rule) => unknown(rule.not_confirmed()),
            Match::Rule(rule) => match rule.meaning {
                Meaning::Done => self.response.as_done(),
                Meaning::Refused if is_act => self.response.as_refusal(),
                Meaning::Refused => Reply::Broken(self.described(&format!("rule `{rule}`"))),
                Meaning::InProgress => self.response.as_in_progress(),
                Meaning::Retry => unknown(format!("rule `{rule}`")),
            },
        }
    }

    /// Without a rule, 202 may as well mean "accepted". Then each repetition is another mail, so
    /// the waits grow, and an operator gets to see it.
    fn usual(&self) -> Reply {
        let (reply, verb) = (self.response.usual_reply(), self.response.verb());
        let Reply::InProgress(after_ms) = reply else { return reply };
        let has_time_limit = matches!(verb, Verb::Do | Verb::Try)
            && self.response.retry_after_ms().is_some()
            && !self.filling.must_succeed(self.branch);
        if self.response.status() != 202 || verb == Verb::Ask || has_time_limit {
            return reply;
        }
        let detail = self.described("in progress");
        Reply::RetryAfter(RetryAfter { detail, after_ms, may_be_done: false, is_worked_on: true })
    }

    /// Only a rule ends the polling.
    fn unmatched_poll(&self) -> Reply {
        match self.response.usual_reply() {
            _ if self.response.status() < 300 => self.response.as_in_progress(),
            Reply::Refused(_) => Reply::Broken(self.response.described()),
            other => other,
        }
    }

    fn described(&self, first: &str) -> String {
        let mut text = format!("{first}; {}", self.response.described());
        text.truncate(text.floor_char_boundary(REASON_BYTES_MAX));
        text
    }

    /// Only a response that ends a call or begins polling is recorded, to keep streams short.
    fn record(
        &self,
        found: Option<Match<'_>>,
        reply: Option<&Reply>,
        is_poll: bool,
        begins_polling: bool,
    ) -> Option<Box<Response>> {
        let verb = self.response.verb();
        let is_refusal =
            matches!(reply, Some(Reply::Refused(_))) && !self.filling.must_succeed(self.branch);
        let is_taken = begins_polling || matches!(reply, None | Some(Reply::Done(_)));
        if verb == Verb::Ask || !is_taken && !is_refusal {
            return None;
        }
        let mut record = Response::default();
        (record.status, record.begins_polling) = (self.response.status(), begins_polling);
        if let Some(Match::Rule(rule)) = found {
            record.rule = Some(rule.to_string());
        }
        if is_taken && !is_poll && matches!(verb, Verb::Do | Verb::Try) {
            record.values =
                self.filling.response_values(self.branch, self.response, begins_polling);
        }
        (record.rule.is_some() || !record.values.0.is_empty()).then(|| record.into())
    }
}
