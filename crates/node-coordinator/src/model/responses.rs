//! Decides what a service's HTTP response means: done, refused, in progress, or to be retried.
//! Services differ, and some report a declined card with 200, so users can write rules. The rules
//! of the call come first, then those of its resource, and otherwise the status has its usual
//! meaning. `execution` and `saga test` call `Received::interpret`, and give the result to the
//! state machine.

use std::collections::BTreeMap;

use handfast_core::{
    limits::REASON_BYTES_MAX,
    plan::{Call, Responses, Verb},
    transaction::{Index, Response},
    vote::{Reply, RetryAfter},
};
use handfast_node_base::{platform::stored_texts, template::Strictness};
use handfast_participants::service::ServiceResponse;
use handfast_saga::responses::{
    self as rules, FirstResponse, Match, Meaning, PollRules, Rule, rules_in,
};

use super::{
    filling::Filling,
    marked_calls::{UNMARKED, needs_mark},
};

const PLAIN_202: &str = "no rule says what 202 means, so the call is not sent again: add \
    `responses: {done: [202]}` or `{in_progress: [202]}`, or give a step `poll` or `reply_within`";

/// What a response means for the machine.
pub struct Interpreted {
    /// `None` if the service has accepted the call, and replies later.
    pub reply: Option<Reply>,
    /// The parts of the response that are recorded before the reply.
    pub record: Option<Box<Response>>,
}

/// A response to the call of a branch.
pub struct Received<'a> {
    /// What the service has sent.
    pub response: &'a ServiceResponse<'a>,
    /// The branch's position in the plan.
    pub branch: Index,
    /// The values with which the call was filled in.
    pub filling: &'a Filling,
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

    fn takes_amounts_as_texts(&self) -> bool {
        self.filling.strictness() != Strictness::Strict
            || !matches!(self.response.verb(), Verb::Do | Verb::Try | Verb::Ask)
    }

    fn is_poll(&self) -> bool {
        self.response.verb() == Verb::Do && self.filling.is_polled(self.branch)
    }

    fn may_be_about_key(&self) -> bool {
        matches!(self.response.status(), 409 | 422)
            && !matches!(self.response.usual_reply(), Reply::Refused(_))
    }
}

/// A response whose rules compare amounts as texts, to find out why one of them fails.
struct AmountsAsTexts<'a>(&'a dyn rules::Response);

impl rules::Response for AmountsAsTexts<'_> {
    fn status(&self) -> u16 {
        self.0.status()
    }

    fn headers(&self) -> BTreeMap<String, String> {
        self.0.headers()
    }

    fn body(&self) -> String {
        self.0.body()
    }

    fn takes_amounts_as_texts(&self) -> bool {
        true
    }

    fn is_poll(&self) -> bool {
        self.0.is_poll()
    }

    fn may_be_about_key(&self) -> bool {
        self.0.may_be_about_key()
    }
}

/// The rules of all four lists, without the rule that requires the SDK's mark (see
/// `marked_calls.rs`).
pub(crate) fn rules_of(all: &Responses) -> Vec<Rule<'_>> {
    let lists = [&all.in_progress, &all.retry, &all.refused, &all.done].map(Vec::as_slice);
    let mut rules = rules_in(lists);
    rules.retain(|rule| rule.text != UNMARKED);
    rules
}

fn rules_of_call(call: &Call) -> Vec<Rule<'_>> {
    call.responses.as_deref().map(rules_of).unwrap_or_default()
}

/// The rules that judge the responses to a call. `saga test` uses them as a node does.
pub(crate) struct CallRules<'a> {
    own: Vec<Rule<'a>>,
    /// For an undo, cancel or confirm: the rules of its do or try, which include the defaults.
    of_act: Vec<Rule<'a>>,
    of_resource: Vec<Rule<'a>>,
    /// For the do of a step with `poll`, until the polling begins.
    pub(crate) poll: Option<PollRules<'a>>,
    is_act: bool,
    input: &'a str,
}

impl<'a> CallRules<'a> {
    pub(crate) fn of(
        filling: &'a Filling,
        (verb, branch): (Verb, Index),
        of_resource: Option<&'a Responses>,
    ) -> Self {
        let is_act =
            matches!(verb, Verb::Do | Verb::Try | Verb::Deliver) && !filling.undoes_signal();
        let has_only_own = verb == Verb::Ask || verb == Verb::Do && filling.is_polled(branch);
        let calls = filling.calls(branch).filter(|_| !has_only_own);
        let poll = calls.and_then(|calls| calls.poll.as_deref()).filter(|_| verb == Verb::Do);
        Self {
            own: filling.template(verb, branch).map(rules_of_call).unwrap_or_default(),
            of_act: calls.filter(|_| !is_act).map(|it| rules_of_call(&it.act)).unwrap_or_default(),
            of_resource: of_resource.filter(|_| !has_only_own).map(rules_of).unwrap_or_default(),
            poll: poll.map(|poll| PollRules {
                rules: rules_of_call(&poll.call),
                needs_location: filling.needs_location(branch, &poll.call),
            }),
            is_act,
            input: filling.input(),
        }
    }

    /// What the rules say about a response; `None` if it has its usual meaning.
    pub(crate) fn matching(&self, response: &dyn rules::Response) -> Option<Match<'a>> {
        let own = rules::matching(&self.own, response, self.input);
        if matches!(own, Some(Match::Rule(_))) {
            return own;
        }
        let applies = |rule: &Rule<'_>| self.is_act || rule.meaning != Meaning::Done;
        let shared = Vec::from_iter(self.of_resource.iter().copied().filter(applies));
        let shared = rules::matching(&shared, response, self.input);
        let failure = || {
            let mut levels = [&self.of_act, &self.of_resource].into_iter().filter(|_| !self.is_act);
            levels.find_map(|of_act| rules::failure_by_rules_of_act(of_act, response, self.input))
        };
        match shared {
            Some(Match::Rule(rule)) if rule.meaning != Meaning::Done => shared,
            _ => own.or(shared).or_else(failure),
        }
    }

    /// Whether a response begins the polling. `found` is what [`Self::matching`] says about it.
    pub(crate) fn first_response(
        &self,
        found: Option<Match<'a>>,
        response: &dyn rules::Response,
    ) -> FirstResponse<'a> {
        match &self.poll {
            Some(poll) => rules::first_response(found, &self.own, poll, response, self.input),
            None => FirstResponse::Other(found),
        }
    }
}

impl Received<'_> {
    /// Decides what the response means. `of_resource` are the rules of the branch's resource. With
    /// `may_reply_later`, 202 is no result, and the service is not called again.
    pub fn interpret(&self, of_resource: &Responses, may_reply_later: bool) -> Interpreted {
        let Self { response, branch, filling } = *self;
        let verb = response.verb();
        let status = response.status();
        let calls = filling.calls(branch).filter(|_| verb == Verb::Do);
        let poll = calls.and_then(|calls| calls.poll.as_deref());
        let is_poll = poll.is_some() && filling.is_polled(branch);
        let rules = self.rules(of_resource);
        let mut found = rules.matching(self);
        let mut is_accepted = status == 202 && may_reply_later && !is_poll;
        if is_poll {
            found.take_if(|it| matches!(it, Match::Unconfirmed(_)));
        } else if is_accepted {
            // The step itself says that 202 is not the end, whatever a default says.
            found.take_if(|it| !matches!(it, Match::Rule(it) if it.meaning == Meaning::Refused));
        } else {
            (found, is_accepted) = match rules.first_response(found, self) {
                FirstResponse::BeginsPolling => (None, true),
                FirstResponse::Other(found) => (found, false),
            };
        }
        let usual = || if is_poll { self.unmatched_poll() } else { self.reply_without_rule() };
        // An error such as 401 lacks the fields of a result. It needs an operator, and not retries.
        found.take_if(|it| matches!(it, Match::Failed(..)) && matches!(usual(), Reply::Broken(_)));
        let mut reply = match &found {
            None if is_accepted && may_reply_later => None,
            None if is_accepted => Some(response.as_in_progress()),
            None => Some(usual()),
            Some(found) => Some(self.reply_by_rule(found)),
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

    /// The path that a poll goes on to, if this is a 303 within the resource that no rule matches.
    pub fn redirected_poll(&self, of_resource: &Responses) -> Option<String> {
        let path = (self.response.status() == 303).then(|| self.response.location())??;
        (!matches!(self.rules(of_resource).matching(self), Some(Match::Rule(_)))).then_some(path)
    }

    /// Only its own rules judge the marked response of a saga's function. Those of the resource are
    /// about its other routes, and must not change the result that the SDK has recorded.
    fn rules<'r>(&'r self, of_resource: &'r Responses) -> CallRules<'r> {
        let Self { response, branch, filling } = *self;
        let verb = response.verb();
        let is_function = || {
            filling.responses(verb, branch).is_some_and(needs_mark)
                || filling.saga_of_function(verb, branch).is_some()
        };
        if response.is_marked() && is_function() {
            return CallRules {
                of_act: Vec::new(),
                ..CallRules::of(filling, (verb, branch), None)
            };
        }
        CallRules::of(filling, (verb, branch), Some(of_resource))
    }

    fn reply_by_rule(&self, found: &Match<'_>) -> Reply {
        let unknown = |why: String| match self.response.retry_after_ms() {
            None => Reply::Unknown(self.described(&why)),
            Some(after_ms) => {
                let detail = self.described(&why);
                let may_be_done = true;
                let is_worked_on = false;
                Reply::RetryAfter(RetryAfter { detail, after_ms, may_be_done, is_worked_on })
            }
        };
        let unmatched = |why| unknown(stored_texts::unmatched(self.response.status(), why));
        let is_act = matches!(self.response.verb(), Verb::Do | Verb::Try | Verb::Ask);
        match found {
            // Another call would get the same response, so an operator must judge it.
            Match::Failed(rule, why) if self.fails_only_for_amounts(*rule) => {
                Reply::Broken(self.described(&format!("the rule `{rule}` is undecided: {why}")))
            }
            Match::Failed(rule, why) => unmatched(format!("the rule `{rule}` fails: {why}")),
            Match::Unconfirmed(rule) => unmatched(rule.not_confirmed()),
            Match::Rule(rule) => match rule.meaning {
                Meaning::Done => self.response.as_done(),
                Meaning::Refused if is_act => self.response.as_refusal(),
                Meaning::Refused => Reply::Broken(self.described(&format!("rule `{rule}`"))),
                Meaning::InProgress => self.response.as_in_progress(),
                Meaning::Retry => unknown(format!("rule `{rule}`")),
            },
        }
    }

    fn fails_only_for_amounts(&self, rule: Rule<'_>) -> bool {
        let found = rules::matching(&[rule], &AmountsAsTexts(self), self.filling.input());
        !matches!(found, Some(Match::Failed(..)))
    }

    /// The usual meaning of the status. Without a rule, 202 may as well mean "accepted". Then each
    /// repetition has another effect, such as another mail. So the call is repeated only if the
    /// service asks for that, or if its mark shows that it has a barrier.
    fn reply_without_rule(&self) -> Reply {
        let reply = self.response.usual_reply();
        let verb = self.response.verb();
        let Reply::InProgress(after_ms) = reply else { return reply };
        let has_time_limit = matches!(verb, Verb::Do | Verb::Try)
            && self.response.retry_after_ms().is_some()
            && !self.filling.must_succeed(self.branch);
        if self.response.status() != 202 || verb == Verb::Ask || has_time_limit {
            return reply;
        }
        let (detail, after_ms) =
            match self.response.retry_after_ms().is_some() || self.response.is_marked() {
                true => (self.described("in progress"), after_ms),
                false => (self.described(PLAIN_202), RetryAfter::NEVER),
            };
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
