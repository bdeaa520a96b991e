//! Rules for the responses of services: their checks, and which of them a response matches.
//!
//! The most specific rule wins: a condition, then a status, then a class. A broad rule must not
//! make a success or a refusal of a response that says nothing about the call: see `evidence`.
//!
//! A `done` condition about successful responses replaces the usual meaning of 2xx: a response that
//! no rule confirms has an unknown result. The response to an undo may have another shape or state,
//! so the condition of the do leaves it unknown only if it reports a failure.

mod polls;

use std::{collections::BTreeMap, panic};

use handfast_wire::{Branch, BranchKind, Call, ResponseRule, Responses, template::Name};
use serde_json::Value;

pub use self::polls::{FirstResponse, PollRules, first_response};
use crate::{
    AMOUNTS_AS_TEXTS, Expression, Fault, Read,
    fields::calls,
    guesses::{evidence, failure_words::reports_failure},
    order::kind,
    quoted,
};

/// The most rules of one call.
const RULES_MAX: usize = 32;
/// What a condition can read.
const ROOTS: [&str; 4] = ["status", "headers", "body", Name::INPUT];
/// The statuses that usually mean success.
const SUCCESSES: [u16; 7] = [200, 201, 203, 204, 205, 206, 207];
const TOO_BROAD: &str = "it also holds for a call that was taken; test `status` in it";
const NULL_FIELD: &str = "a field that it tests with `has` is null; compare it with null if that \
                          is a refusal, or else test it as in `'id' in body`";
const CURE: &str = "Write a status such as `402`, a class such as `4xx`, or a condition such as \
                    `body.status == 'declined'`.";

/// What a response means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// The service is still working.
    InProgress,
    /// The result is unknown.
    Retry,
    /// Nothing was done, and nothing will be.
    Refused,
    /// The call has succeeded.
    Done,
}

/// A rule, with the meaning that it gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule<'a> {
    /// The list that has it.
    pub meaning: Meaning,
    /// The status, class or condition.
    pub text: &'a str,
}

/// What rules see of a response.
pub trait Response {
    /// Its HTTP status.
    fn status(&self) -> u16;
    /// Its headers, with names in lower case.
    fn headers(&self) -> BTreeMap<String, String>;
    /// Its body, as JSON.
    fn body(&self) -> String;
    /// Whether its rules compare texts that are amounts as any other texts.
    fn takes_amounts_as_texts(&self) -> bool {
        false
    }
    /// Whether it is the response to a poll, whose errors are not those of the job.
    fn is_poll(&self) -> bool {
        false
    }
    /// Whether it may say that an earlier request with the same idempotency key was taken.
    fn may_be_about_key(&self) -> bool {
        false
    }
}

/// What a set of rules says about a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Match<'a> {
    /// This rule matches.
    Rule(Rule<'a>),
    /// This condition has failed for this reason, so the result is unknown.
    Failed(Rule<'a>, String),
    /// No rule matches a 2xx, though this condition says what success looks like. So the result is
    /// unknown.
    Unconfirmed(Rule<'a>),
}

pub(crate) enum Form {
    Status(u16),
    Class(u16),
    Condition,
}

impl Rule<'_> {
    pub(crate) fn form(&self) -> Form {
        match (self.text.parse(), self.text.as_bytes()) {
            (Ok(status), _) => Form::Status(status),
            (_, [digit @ b'0'..=b'9', b'x' | b'X', b'x' | b'X']) => {
                Form::Class((digit - b'0').into())
            }
            _ => Form::Condition,
        }
    }

    /// Whether it is a `done` condition that needs more than the status to judge a 2xx. One such as
    /// `status == 400 && …` is not: it only adds a case.
    pub fn defines_success(&self) -> bool {
        SUCCESSES.into_iter().any(|status| self.defines_success_of(status))
    }

    fn defines_success_of(&self, status: u16) -> bool {
        self.meaning == Meaning::Done
            && matches!(self.form(), Form::Condition)
            && self.holds_by_status(status).is_none()
    }

    /// Why a 2xx is no success if this condition does not hold, and the cure.
    pub fn not_confirmed(&self) -> String {
        format!("`{self}` does not hold; if this response is a success or a refusal, add a rule")
    }

    pub(crate) fn may_match_2xx(&self) -> bool {
        match self.form() {
            Form::Status(status) => status / 100 == 2,
            Form::Class(class) => class == 2,
            Form::Condition => {
                SUCCESSES.into_iter().chain([202]).any(|it| self.holds_by_status(it) != Some(false))
            }
        }
    }

    /// The value of a condition, if the status alone decides it.
    pub(crate) fn holds_by_status(&self, status: u16) -> Option<bool> {
        Expression::compile(self.text)
            .ok()?
            .evaluate("", &[("status", status.to_string().as_str())])
            .ok()
    }
}

/// The `defaults` that apply to a call with its `own` rules. If those or a poll say what success
/// looks like, a default must not make a success of another 2xx.
pub(crate) fn defaults_for(own: &Responses, has_poll: bool, defaults: &Responses) -> Responses {
    let mut defaults = defaults.clone();
    if has_poll || rules_of(own).iter().any(Rule::defines_success) {
        defaults
            .done
            .retain(|it| !Rule { meaning: Meaning::Done, text: it.as_ref() }.may_match_2xx());
    }
    defaults
}

/// For example `refused: 402`.
impl std::fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let list = match self.meaning {
            Meaning::InProgress => "in_progress",
            Meaning::Retry => "retry",
            Meaning::Refused => "refused",
            Meaning::Done => "done",
        };
        write!(f, "{list}: {}", quoted(self.text))
    }
}

/// The rules of the lists `in_progress`, `retry`, `refused` and `done`. If several conditions
/// hold, the first counts: it claims the least.
pub fn rules_in<T: AsRef<str>>(lists: [&[T]; 4]) -> Vec<Rule<'_>> {
    let meanings = [Meaning::InProgress, Meaning::Retry, Meaning::Refused, Meaning::Done];
    let lists = meanings.into_iter().zip(lists);
    let rules = lists.flat_map(|(meaning, list)| list.iter().map(move |text| (meaning, text)));
    rules.map(|(meaning, text)| Rule { meaning, text: text.as_ref() }).collect()
}

pub(crate) fn rules_of(all: &Responses) -> Vec<Rule<'_>> {
    rules_in::<ResponseRule>([&all.in_progress, &all.retry, &all.refused, &all.done])
}

/// Whether a status says nothing about the result of the call itself.
pub(crate) fn is_inconclusive(status: u16) -> bool {
    matches!(status, 408 | 425 | 429 | 500..)
}

/// What the rules say about a response; `None` if none of them matches. `input` is JSON.
pub fn matching<'a>(rules: &[Rule<'a>], response: &dyn Response, input: &str) -> Option<Match<'a>> {
    let (status, mut failed, mut is_in_doubt) = (response.status(), None, false);
    let counts = |rule: &Rule<'_>, is_in_doubt: bool| match rule.meaning {
        Meaning::Done if is_in_doubt => evidence::names_end_of_job(*rule, response, input),
        _ => evidence::is_enough(*rule, response, input),
    };
    let is_judged = !response.is_poll() && !is_inconclusive(status);
    for rule in rules.iter().filter(|rule| matches!(rule.form(), Form::Condition)) {
        match holds(*rule, response, input) {
            Ok(true) if counts(rule, is_in_doubt) => return Some(Match::Rule(*rule)),
            // It may as well be right, so no other rule must make a success of this response.
            Ok(true) if rule.meaning == Meaning::Refused => {
                is_in_doubt = true;
                failed = is_judged.then(|| Match::Failed(*rule, TOO_BROAD.into())).or(failed);
            }
            Ok(_) => {}
            Err(why) => failed = failed.or(Some(Match::Failed(*rule, why))),
        }
    }
    // 409 and 422 can be about the idempotency key.
    let is_special = matches!(status, 408 | 409 | 422 | 425 | 429);
    let exact = rules.iter().find(|rule| matches!(rule.form(), Form::Status(it) if it == status));
    let class =
        rules.iter().find(|rule| matches!(rule.form(), Form::Class(it) if it == status / 100));
    match exact.or(class.filter(|_| !is_special)).filter(|rule| counts(rule, is_in_doubt)) {
        // The condition that failed might have said that it is not done.
        Some(rule) if rule.meaning != Meaning::Done || failed.is_none() => Some(Match::Rule(*rule)),
        _ if failed.is_some() || status / 100 != 2 || status == 202 => failed,
        _ => rules.iter().copied().find(|it| it.defines_success_of(status)).map(Match::Unconfirmed),
    }
}

/// Whether a response has a field or header that one of these conditions reads. If not, it is
/// another kind of response than they were written for.
pub fn has_field_of(rules: &[Rule<'_>], response: &dyn Response) -> bool {
    !fields_read(rules, response).is_empty()
}

/// What the rules of a do or try say about the response to its undo, cancel or confirm: that it is
/// unconfirmed, if no `done` rule matches and a field that one of them reads reports a failure; or
/// refused, if a `refused` condition holds and reads such a field.
///
/// Nothing else carries over. A success of the do, such as 409 for "exists already", may not be one
/// of the undo, and a state such as `refunded` is no failure though the do's condition is false.
pub fn failure_by_rules_of_act<'a>(
    of_act: &[Rule<'a>],
    response: &dyn Response,
    input: &str,
) -> Option<Match<'a>> {
    if response.status() / 100 != 2 || response.status() == 202 {
        return None;
    }
    let done = Vec::from_iter(of_act.iter().copied().filter(|it| it.meaning == Meaning::Done));
    let reads_failure = |it: &Rule<'_>| fields_read(&[*it], response).iter().any(reports_failure);
    // Whatever 2xx they name: a do often responds with 201, and its undo with 200.
    let mut conditions = done.iter().copied().filter(Rule::defines_success);
    if let Some(failed) = conditions.find(|it| reads_failure(it))
        && !matches!(matching(&done, response, input), Some(Match::Rule(_)))
    {
        return Some(Match::Unconfirmed(failed));
    }
    let mut refusals = of_act.iter().copied().filter(|it| it.meaning == Meaning::Refused);
    let is_met = |it: &Rule<'_>| reads_failure(it) && holds(*it, response, input) == Ok(true);
    refusals.find(is_met).map(Match::Rule)
}

/// The names and values of the response's fields and headers that these conditions read.
fn fields_read(rules: &[Rule<'_>], response: &dyn Response) -> Vec<(String, Value)> {
    let body = serde_json::from_str::<Value>(&response.body()).ok();
    let headers = response.headers();
    let value = |Read { root, path, .. }: &Read| match (root.as_str(), path.first()) {
        ("body", _) => value_at(body.as_ref()?, path).cloned(),
        ("headers", Some(name)) => Some(headers.get(&name.to_ascii_lowercase())?.as_str().into()),
        ("headers", None) => Some(Value::Null),
        _ => None,
    };
    let field = |read: &Read| Some((read.path.last().cloned().unwrap_or_default(), value(read)?));
    let conditions = rules.iter().filter(|rule| matches!(rule.form(), Form::Condition));
    let expressions = conditions.filter_map(|rule| Expression::compile(rule.text).ok());
    expressions.flat_map(|it| Vec::from_iter(it.reads().iter().filter_map(field))).collect()
}

fn value_at<'v>(value: &'v Value, path: &[String]) -> Option<&'v Value> {
    path.iter().try_fold(value, |value, key| {
        value.get(key.as_str()).or_else(|| value.get(key.parse::<usize>().ok()?))
    })
}

fn holds(rule: Rule<'_>, response: &dyn Response, input: &str) -> Result<bool, String> {
    let reads_status = Expression::compile(rule.text)?.reads().iter().any(|it| it.root == "status");
    if is_inconclusive(response.status()) && !reads_status {
        return Ok(false);
    }
    evaluated(rule.text, response, |expression, values| {
        let is_true = expression.evaluate_rule(input, values)?;
        if !is_true || rule.meaning != Meaning::Refused || expression.evaluate(input, values)? {
            return Ok(is_true);
        }
        // A refused call is not undone, and `"result": null` is also a success of JSON-RPC.
        if SUCCESSES.contains(&response.status()) { Err(NULL_FIELD.into()) } else { Ok(false) }
    })
}

/// Calls `evaluate` with a condition and the values of the response that it reads.
pub(crate) fn evaluated<T>(
    condition: &str,
    response: &dyn Response,
    evaluate: impl FnOnce(&Expression, &[(&str, &str)]) -> Result<T, String>,
) -> Result<T, String> {
    let expression = Expression::compile(condition)?;
    let reads = |root: &'static str| expression.reads().iter().filter(move |it| it.root == root);
    let mut headers = response.headers();
    let key_tests = expression.key_tests().iter().filter(|it| it.root == "headers");
    for name in reads("headers").chain(key_tests).filter_map(|read| read.path.first()) {
        let value = headers.get(&name.to_ascii_lowercase()).cloned();
        headers.extend(value.map(|value| (name.clone(), value)));
    }
    let headers = serde_json::to_string(&headers).expect("its keys are texts");
    let body = reads("body").next().map(|_| response.body()).unwrap_or_default();
    let status = response.status().to_string();
    let mut values = vec![("status", &*status), ("headers", &*headers), ("body", &*body)];
    values.extend(response.takes_amounts_as_texts().then_some((AMOUNTS_AS_TEXTS, "")));
    // Values of other people's services reach a library here.
    let value = panic::catch_unwind(panic::AssertUnwindSafe(|| evaluate(&expression, &values)));
    value.unwrap_or_else(|_| Err("the evaluator has failed".into()))
}

/// A response of a proxy or a crashed service, after which the call may be done.
struct InconclusiveResponse(u16);

impl Response for InconclusiveResponse {
    fn status(&self) -> u16 {
        self.0
    }

    fn headers(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    fn body(&self) -> String {
        "{}".into()
    }
}

/// Describes a rule that takes an unknown result for a known one, if there is such a rule.
pub fn hidden_unknown(rules: &[Rule<'_>]) -> Option<String> {
    [408].into_iter().chain(500..600).find_map(|status| {
        let Match::Rule(rule) = matching(rules, &InconclusiveResponse(status), "")? else {
            return None;
        };
        let harm = match rule.meaning {
            Meaning::Refused => "may be done, and would never be undone",
            Meaning::Done => "may not be done",
            Meaning::InProgress | Meaning::Retry => return None,
        };
        Some(format!("`{rule}` matches {status}, after which the call {harm}"))
    })
}

/// Checks a set of rules.
///
/// # Errors
/// The first rule that is wrong, and why.
pub fn check_rules(rules: &[Rule<'_>]) -> Result<(), String> {
    if rules.len() > RULES_MAX {
        return Err(format!("there are {} rules; the limit is {RULES_MAX}", rules.len()));
    }
    for (at, rule) in rules.iter().enumerate() {
        let wrong = |why: &str| format!("`{rule}`: {why}");
        if let Some(other) = rules[..at].iter().find(|other| other.text == rule.text)
            && other.meaning != rule.meaning
        {
            return Err(wrong(&format!("there is also `{other}`")));
        }
        match rule.form() {
            Form::Status(200..=599) | Form::Class(2..=5) => {}
            Form::Status(_) | Form::Class(_) => return Err(wrong("a status is from 200 to 599")),
            Form::Condition => {
                let expression = Expression::compile(rule.text).map_err(|why| wrong(&why))?;
                let is_unknown = expression.reads().iter().any(|it| !ROOTS.contains(&&*it.root));
                if is_unknown || expression.is_about_steps() {
                    return Err(wrong("it can read `status`, `headers`, `body` and `input`"));
                }
            }
        }
    }
    Ok(())
}

fn is_request(call: &Call) -> bool {
    call.sql.is_none() && call.message.is_none()
}

/// Whether the `do`, `try` or `message` of a branch is an HTTP request.
pub(crate) fn calls_service(branch: &Branch) -> bool {
    let call = branch.act.as_ref().or(branch.attempt.as_ref());
    call.is_some_and(|call| is_request(call) && crate::started_saga(&call.call).is_none())
        || branch.message.as_ref().is_some_and(|message| message.to.is_none())
}

/// All rules of a branch, each set with its field.
pub(crate) fn all_of(branch: &Branch) -> impl Iterator<Item = (String, &Responses)> {
    let own = branch.responses.iter().map(|rules| ("responses".to_owned(), rules));
    let of_calls =
        calls(branch).filter_map(|(field, call)| Some((field, call.responses.as_deref()?)));
    let of_poll = branch.poll.iter().map(|poll| ("poll", &poll.responses));
    own.chain(of_calls.chain(of_poll).map(|(field, rules)| (format!("{field}.responses"), rules)))
}

/// Checks each rule of a branch by itself.
///
/// # Errors
/// The first fault.
pub fn check_all_rules(branch: &Branch) -> Result<(), Fault> {
    all_of(branch).try_for_each(|(field, rules)| {
        let wrong = |why| Fault::new("bad_expression", branch, format!("`{field}`: {why}"), CURE);
        check_rules(&rules_of(rules)).map_err(wrong)
    })
}

/// Checks `responses`, `poll` and `without_output`.
pub(crate) fn check(branch: &Branch) -> Result<(), Fault> {
    let wrong = |detail: &str, cure: &str| Err(Fault::new("bad_branch", branch, detail, cure));
    if all_of(branch).next().is_some() && !calls_service(branch) {
        return wrong("only calls of services have `responses` or `poll`", "Leave them out.");
    }
    let act = branch.act.as_ref().or(branch.attempt.as_ref());
    if branch.responses.is_some() && act.is_some_and(|call| call.responses.is_some()) {
        return wrong("both the branch and its call have `responses`", "Leave one of them out.");
    }
    let is_step = kind(branch) == BranchKind::Step;
    if branch.without_output.is_some() && (!is_step || branch.undo.is_none()) {
        return wrong("only a step with an `undo` has `without_output`", "Leave it out.");
    }
    match &branch.poll {
        Some(_) if !is_step => wrong("only a step has `poll`", "Say `kind: step`."),
        Some(_) if branch.reply_within_ms.is_some() => {
            wrong("it has both `poll` and `reply_within`", "Leave one of them out.")
        }
        Some(poll) if poll.responses.done.is_empty() => wrong(
            "`poll.responses` has no `done`, so the step would never end",
            "Say when the work is done, such as `done: [\"body.state == 'finished'\"]`.",
        ),
        _ => check_all_rules(branch),
    }
}
