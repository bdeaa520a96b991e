//! Answers the calls of a run, as its script says.

use std::collections::BTreeMap;

use handfast_core::{
    plan::{Call, Verb},
    transaction::{Effect, Index, Input, Response},
    vote::{Ack, Cause, Proof, Refusal, Reply, Vote},
    work::{Sql, Work},
};
use handfast_saga::{
    responses::{self, FirstResponse, Match, Meaning, PollRules, has_field_of},
    template,
};
use handfast_wire::{Branch, Compensation};
use serde_json::{Value, json};

use super::{
    GID, StepResult, examples,
    run::{RUN, Run},
    scenario::{Target, name_of},
};
use crate::coordinator::{
    CallKind, CallRules, Filling, SERVICE_REFUSED, param_value, reply_input, unfilled,
};

/// A response with 200 and this body.
struct Success<'a>(&'a Value);

impl responses::Response for Success<'_> {
    fn status(&self) -> u16 {
        200
    }

    fn headers(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    fn body(&self) -> String {
        self.0.to_string()
    }
}

impl Run<'_> {
    /// Carries out an effect, if it is a call.
    pub(super) fn respond(&mut self, effect: Effect) {
        let known = self.saved.known.as_ref();
        match effect {
            Effect::Call { branch, verb, within_ms, context, .. } => {
                let filling = Filling::of(GID, known, context).at(known, branch, None);
                self.call(&filling, branch, verb, within_ms);
            }
            Effect::CallItem { branch, item, verb, within_ms, context, .. } => {
                let filling = Filling::of(GID, known, context).at(known, branch, Some(item));
                self.call(&filling, branch, verb, within_ms);
            }
            Effect::Prepare { branch, work, context, .. } => {
                let filling = context.map(|context| Filling::of(GID, known, context));
                self.prepare(&filling.unwrap_or_default(), branch, work);
            }
            Effect::Commit { run, branch, .. } | Effect::Abort { run, branch, .. } => {
                let commits = matches!(effect, Effect::Commit { .. });
                self.note_call(
                    (branch, None),
                    if commits { "commit" } else { "abort" },
                    None,
                    "done",
                );
                self.answer(0, Input::Acked { run, branch, ack: Ack::Finished, took_ms: 0 });
            }
            _ => {}
        }
    }

    fn call(&mut self, filling: &Filling, branch: Index, verb: Verb, within_ms: u64) {
        let (target, action) = ((branch, filling.item()), CallKind::from(verb).name());
        let is_act = matches!(verb, Verb::Do | Verb::Try);
        let call = match filling.call(verb, branch, false) {
            Ok(call) => call,
            Err(missing) => {
                if self.entries.insert((target, action), usize::MAX).is_none() {
                    let result = format!("not called: {}", missing.message);
                    self.note(action, name_of(self.branches(), target), result);
                }
                let reply = unfilled(verb, false, missing);
                return self.answer(0, reply_input(verb, RUN, target, reply, 0));
            }
        };
        let given = match verb {
            Verb::Do | Verb::Try | Verb::Deliver => self.script.result(target),
            Verb::Undo | Verb::Cancel => self.script.undo_results.get(&branch),
            Verb::Confirm | Verb::Ask => None,
        };
        let (reply, result) = match given {
            Some(StepResult::Output(body)) => by_rules(filling, verb, branch, body),
            _ if is_act || given.is_some() => self.reply(target, given),
            _ => (Reply::Done(Proof::default()), "done".into()),
        };
        let reply = match reply {
            Reply::Done(answer) => Reply::Done(filling.output(branch, answer)),
            other => other,
        };
        let has_effect = matches!(reply, Reply::Done(_) | Reply::InProgress(_))
            || given == Some(&StepResult::LostResponse);
        if is_act && has_effect && changes_something(&self.branches()[usize::from(branch)]) {
            self.effects.insert(target);
        } else if matches!((verb, &reply), (Verb::Undo | Verb::Cancel, Reply::Done(_))) {
            self.effects.remove(&target);
        }
        match (&reply, given) {
            _ if !is_act || target.1.is_some() || filling.is_polled(branch) => {}
            (Reply::Done(Proof(body)), _) => self.record_response(branch, body, false),
            (Reply::InProgress(_), Some(StepResult::Output(body))) => {
                self.record_response(branch, &body.to_string(), true);
            }
            _ => {}
        }
        self.note_call(target, action, Some(shown(&call)), &result);
        let took_ms = if matches!(reply, Reply::Unknown(_)) { within_ms } else { 0 };
        self.answer(took_ms, reply_input(verb, RUN, target, reply, took_ms));
    }

    /// The reply to a do or try, and a few words about it.
    fn reply(&self, target: Target, given: Option<&StepResult>) -> (Reply, String) {
        let unknown = |why: &str| (Reply::Unknown("no response".into()), why.into());
        let branches = self.branches();
        let made_up = || {
            let (branch, name) = (&branches[usize::from(target.0)], name_of(branches, target));
            examples::output(branches, branch, &name, self.now_ms)
        };
        match given {
            Some(StepResult::Refusal(body)) => refused(body),
            Some(StepResult::Timeout) => unknown("no response"),
            Some(StepResult::LostResponse) => unknown("done, but the response is lost"),
            Some(StepResult::Output(body)) => done(body),
            Some(StepResult::Signal(_)) | None => done(&made_up()),
        }
    }

    fn prepare(&mut self, filling: &Filling, branch: Index, work: Work) {
        let (run, target) = (RUN, (branch, None));
        let (work, (reply, result)) = match filling.work(work, false) {
            Ok(work) => (Some(work), self.reply(target, self.script.result(target))),
            Err(missing) => (None, (Reply::Refused(missing.clone()), missing.message)),
        };
        let call = match work {
            Some(Work::Sql(sql)) => Some(statements(&sql)),
            Some(Work::Events(append)) => {
                Some(("events".into(), serde_json::from_str(&append).ok()))
            }
            Some(Work::Keys(keys)) => Some(("keys".into(), serde_json::to_value(keys).ok())),
            Some(Work::Calls(_)) | None => None,
        };
        self.note_call(target, "prepare", call, &result);
        let vote = match reply {
            Reply::Done(output) => {
                if filling.is_used(branch) {
                    self.answer(0, Input::Returned { run, branch, output });
                }
                Vote::Yes(Proof::default())
            }
            Reply::Refused(refusal) => Vote::No(refusal),
            _ => Vote::Lost(Refusal {
                code: "timeout".into(),
                message: result,
                cause: Cause::Business,
            }),
        };
        self.answer(0, Input::Voted { run, branch, vote, tried: None });
    }

    /// Makes up what the definition uses of `response(step)`.
    fn record_response(&mut self, branch: Index, body: &str, begins_polling: bool) {
        let name = name_of(self.branches(), (branch, None));
        let expressions = Vec::from_iter(self.branches().iter().flat_map(template::expressions));
        let reads = expressions.iter().flat_map(|(_, expression)| expression.response_reads());
        let reads = Vec::from_iter(reads.filter(|read| read.root == name));
        if reads.is_empty() && !begins_polling {
            return;
        }
        let headers = reads.iter().filter(|read| read.path[0] == "headers");
        let headers =
            headers.map(|read| (read.path[1].clone(), format!("{name}-{}", read.path[1])));
        let (headers, body) = (Value::from_iter(headers), serde_json::from_str::<Value>(body).ok());
        let location = format!("/{name}/1");
        let values =
            json!({ "status": 200, "location": location, "headers": headers, "body": body });
        let mut response = Response::default();
        (response.status, response.values) = (200, Proof(values.to_string()));
        response.begins_polling = begins_polling;
        self.answer(0, Input::Responded { run: RUN, branch, response: response.into() });
    }

    /// Adds a call to the report, or counts another attempt of it.
    fn note_call(
        &mut self,
        target: Target,
        action: &'static str,
        call: Option<Shown>,
        result: &str,
    ) {
        let earlier = self.entries.get(&(target, action));
        if let Some(entry) = earlier.and_then(|at| self.report.entries.get_mut(*at)) {
            entry.attempts += 1;
            return;
        }
        self.begun.extend(matches!(action, "do" | "try" | "prepare").then_some(target));
        self.entries.insert((target, action), self.report.entries.len());
        self.note(action, name_of(self.branches(), target), result.into());
        let entry = self.report.entries.last_mut().expect("it was just added");
        (entry.call, entry.body) = call.map_or((None, None), |(call, body)| (Some(call), body));
        entry.attempts = 1;
    }
}

/// The first line of a call, and its body.
type Shown = (String, Option<Value>);

fn shown(call: &Call) -> Shown {
    let Some(sql) = &call.sql else {
        let body = serde_json::from_str(&call.body).unwrap_or_else(|_| call.body.clone().into());
        return (
            format!("{} {}", call.method, call.path),
            Some(body).filter(|_| !call.body.is_empty()),
        );
    };
    statements(sql)
}

fn statements(sql: &Sql) -> Shown {
    let texts = Vec::from_iter(sql.statements.iter().map(|statement| statement.text.trim()));
    let params = sql.statements.iter().flat_map(|statement| &statement.params);
    let params = Vec::from_iter(params.cloned().map(param_value));
    (texts.join("; "), (!params.is_empty()).then(|| params.into()))
}

fn done(body: &Value) -> (Reply, String) {
    let result = if *body == json!({}) { "done".into() } else { format!("done {body}") };
    (Reply::Done(Proof(body.to_string())), result)
}

fn refused(body: &Value) -> (Reply, String) {
    let (code, message) = (SERVICE_REFUSED.into(), body.to_string());
    let result = if *body == json!({}) { "refused".into() } else { format!("refused {body}") };
    (Reply::Refused(Refusal { code, message, cause: Cause::Business }), result)
}

/// What the `responses` of a call make of 200 with this body. Each poll gets the same response.
fn by_rules(filling: &Filling, verb: Verb, branch: Index, body: &Value) -> (Reply, String) {
    let (rules, response) = (CallRules::of(filling, (verb, branch), None), Success(body));
    let lacks_state = |poll: &PollRules<'_>| !has_field_of(&poll.rules, &response);
    let first = match verb == Verb::Do && filling.is_polled(branch) {
        true => FirstResponse::BeginsPolling,
        false => rules.first_response(rules.matching(&response), &response),
    };
    let found = match first {
        FirstResponse::Other(found) => found,
        // The output says nothing about the job's state, so the poll succeeds as without one.
        FirstResponse::BeginsPolling if rules.poll.as_ref().is_some_and(lacks_state) => None,
        FirstResponse::BeginsPolling => {
            let poll = filling.calls(branch).and_then(|calls| calls.poll.as_ref());
            let within_ms = poll.map_or(0, |poll| poll.within_ms);
            return (Reply::InProgress(within_ms), "polled, and never done".into());
        }
    };
    let unknown = |why: String| (Reply::Unknown(why.clone()), why);
    match found {
        None => done(body),
        Some(Match::Rule(rule)) if rule.meaning == Meaning::Done => done(body),
        Some(Match::Rule(rule)) if rule.meaning == Meaning::Refused => refused(body),
        Some(Match::Rule(rule)) => unknown(format!("unknown, by the rule `{rule}`")),
        Some(Match::Failed(rule, why)) => unknown(format!("the rule `{rule}` fails: {why}")),
        Some(Match::Unconfirmed(rule)) => unknown(rule.not_confirmed()),
    }
}

/// False for a step that only reads, or whose author says that it has nothing to undo.
fn changes_something(branch: &Branch) -> bool {
    let is_get = branch.act.as_ref().is_some_and(|call| call.call.starts_with("GET "));
    let is_harmless = is_get
        || handfast_saga::only_reads(branch)
        || branch.compensation == Some(Compensation::Easy);
    branch.undo.is_some() || !is_harmless
}
