//! Answers the calls of a run, as its script says.

use handfast_core::{
    id::RequestId,
    plan::{Call, Verb},
    transaction::{Command, Effect, Index, Input},
    vote::{Ack, Cause, Proof, Refusal, Reply, Vote},
    work::{Sql, Work},
};
use handfast_node_base::{
    platform::numbers,
    problem::{Problem, codes},
    template,
};
use handfast_node_coordinator::{
    CallKind, Filling, NewOutput, SERVICE_REFUSED, command_input, fault, messages_of, param_value,
    reply_input, unfilled,
};
use handfast_participants::service::check_sendable;
use handfast_wire::{Branch, Compensation};
use serde_json::{Value, json, value::RawValue};

use super::{
    GID, StepResult, calls_service,
    responses::{Exchange, HttpResponse, WantedMeaning},
    run::{RUN, Run},
    scenario::{CallRole, Target, name_of},
};

/// A call that the machine wants made.
pub(super) struct WantedCall {
    pub(super) filling: Filling,
    pub(super) target: Target,
    pub(super) verb: Verb,
    within_ms: u64,
}

/// What has come of one attempt.
struct AttemptResult {
    /// `None` if the service replies later.
    reply: Option<Reply>,
    /// A few words about it.
    text: String,
    /// `None` if the attempt does not change whether the work is done.
    is_work_done: Option<bool>,
    /// Whether the service has given no result: it is away, or still works.
    is_silent: bool,
    took_ms: u64,
}

impl WantedCall {
    pub(super) fn role(&self) -> CallRole {
        match self.verb {
            Verb::Do if self.filling.is_polled(self.target.0) => CallRole::Poll,
            Verb::Do | Verb::Try | Verb::Deliver | Verb::Ask => CallRole::Action,
            Verb::Undo | Verb::Cancel => CallRole::Undo,
            Verb::Confirm => CallRole::Confirm,
        }
    }

    fn action(&self) -> &'static str {
        if self.role() == CallRole::Poll { POLL } else { CallKind::from(self.verb).name() }
    }
}

const POLL: &str = "poll";

impl<'a> Run<'a> {
    /// `None` if the effect is no call of a step, reservation or delivery.
    pub(super) fn wanted_call(&self, effect: &Effect) -> Option<WantedCall> {
        let (branch, item, verb, within_ms, context) = match effect.clone() {
            Effect::Call { branch, verb, within_ms, context, .. } => {
                (branch, None, verb, within_ms, context)
            }
            Effect::CallItem { branch, item, verb, within_ms, context, .. } => {
                (branch, Some(item), verb, within_ms, context)
            }
            _ => return None,
        };
        let known = self.saved.known.as_ref();
        let filling = Filling::of(GID, known, context).at(known, branch, item);
        Some(WantedCall { target: (branch, filling.item()), filling, verb, within_ms })
    }

    /// Carries out an effect, if it goes to a participant.
    pub(super) fn respond(&mut self, effect: Effect) {
        if let Some(wanted) = self.wanted_call(&effect) {
            return self.call(&wanted);
        }
        match effect {
            Effect::Prepare { branch, work, context, .. } => {
                let known = self.saved.known.as_ref();
                let filling = context.map(|context| Filling::of(GID, known, context));
                self.prepare(&filling.unwrap_or_default(), branch, work);
            }
            Effect::Commit { run, branch, .. } | Effect::Abort { run, branch, .. } => {
                let action =
                    if matches!(effect, Effect::Commit { .. }) { "commit" } else { "abort" };
                self.note_call((branch, None), action, None, "done");
                self.answer(0, Input::Acked { run, branch, ack: Ack::Finished, took_ms: 0 });
            }
            Effect::HandOver { run, branch } => {
                let result = match self.branch(branch).undo {
                    Some(_) => "its signal is undone, by a transaction of its own",
                    None => "its signal is unused, and waits for an operator",
                };
                self.note("undo", self.branch(branch).name.clone(), result.into());
                self.answer(0, Input::Acked { run, branch, ack: Ack::Finished, took_ms: 0 });
            }
            _ => {}
        }
    }

    /// The call with its templates filled in, or the reply if it cannot be made.
    pub(super) fn filled(&self, wanted: &WantedCall) -> Result<Call, Reply> {
        let (branch, verb) = (wanted.target.0, wanted.verb);
        let not_made = |missing| unfilled(verb, wanted.filling.is_polled(branch), missing);
        let content_type = self.test.content_type_of(&self.branch(branch).resource);
        let call = wanted.filling.call_with_type(verb, branch, false, content_type.as_deref());
        let call = call.map_err(not_made)?;
        match calls_service(self.branch(branch)).then(|| check_sendable(verb, &call)) {
            Some(Err(Reply::Refused(unsendable))) => Err(not_made(unsendable)),
            Some(Err(reply)) => Err(reply),
            Some(Ok(())) | None => Ok(call),
        }
    }

    /// `None` if the call is no HTTP request.
    pub(super) fn exchange<'e>(&self, wanted: &'e WantedCall, call: Call) -> Option<Exchange<'e>>
    where
        'a: 'e,
    {
        let branch = Some(self.branch(wanted.target.0)).filter(|it| calls_service(it))?;
        let service = self.test.services.get(&branch.resource)?;
        Some(Exchange::new(&wanted.filling, service, (wanted.verb, wanted.target.0), call))
    }

    fn call(&mut self, wanted: &WantedCall) {
        let (target @ (branch, _), verb, role) = (wanted.target, wanted.verb, wanted.role());
        let call = match self.filled(wanted) {
            Ok(call) => call,
            Err(reply) => return self.answer_without_call(wanted, reply),
        };
        let (shown, given) = (shown(&call), self.script.result(target));
        let given = given.filter(|_| role == CallRole::Action).cloned();
        let result = match (&given, self.exchange(wanted, call)) {
            (Some(StepResult::Timeout | StepResult::LostResponse), _) | (_, None) => {
                self.without_http(wanted, given.as_ref())
            }
            (_, Some(exchange)) => self.over_http(wanted, &exchange),
        };
        let changes =
            matches!(verb, Verb::Do | Verb::Try) && changes_something(self.branch(branch));
        match (role, result.is_work_done) {
            (CallRole::Undo, _) if matches!(result.reply, Some(Reply::Done(_))) => {
                self.effects.remove(&target);
            }
            (_, Some(true)) if changes => _ = self.effects.insert(target),
            (CallRole::Action | CallRole::Poll, Some(false)) => _ = self.effects.remove(&target),
            _ => {}
        }
        self.branch_states[usize::from(branch)].is_silent = result.is_silent;
        self.note_call(target, wanted.action(), Some(shown), &result.text);
        let AttemptResult { reply, took_ms, .. } = result;
        let input = match reply {
            Some(Reply::Done(output)) => {
                let output = wanted.filling.output(branch, output);
                let checked = matches!(verb, Verb::Do | Verb::Try)
                    .then(|| self.check_output(&wanted.filling, branch, &output));
                match checked.and_then(|it| wanted.filling.reason_to_pause(branch, &output).or(it))
                {
                    Some(detail) => {
                        Input::AnsweredInPart { run: RUN, branch, output, detail, took_ms }
                    }
                    None => reply_input(verb, RUN, target, Reply::Done(output), took_ms),
                }
            }
            Some(reply) => reply_input(verb, RUN, target, reply, took_ms),
            None => {
                Input::Accepted { run: RUN, branch, undo: verb == Verb::Undo, now_ms: self.now_ms }
            }
        };
        self.answer(took_ms, input);
    }

    /// Aborts the run, as a node does, if a call after the commit cannot take this output.
    /// If the step is to pause instead, returns the reason.
    fn check_output(&mut self, filling: &Filling, branch: Index, output: &Proof) -> Option<String> {
        let is_checked = filling.is_output_checked(branch);
        let known = self.saved.known.as_ref().filter(|it| is_checked && it.decision.is_none())?;
        let new = NewOutput::of(known, branch, output)?;
        let (input, outputs) = new.values();
        let checked = new.check_users(|name| self.test.content_type_of(name)).and_then(|users| {
            for (at, planned) in users {
                for message in messages_of(&planned.work) {
                    template::foresee(message, input, outputs).map_err(|why| {
                        Problem::new(&codes::BAD_CALL, why).branch(&self.branch(at).name)
                    })?;
                }
            }
            Ok(())
        });
        let problem = checked.err()?;
        let reason_to_pause = NewOutput::reason_to_pause(known, &self.live, branch, &problem);
        if reason_to_pause.is_none() {
            let reason = problem.line();
            self.answer(0, command_input(RequestId(1), Command::Abort, &reason, "the node"));
        }
        reason_to_pause
    }

    fn answer_without_call(&mut self, wanted: &WantedCall, reply: Reply) {
        let (target, action) = (wanted.target, wanted.action());
        if self.entries.insert((target, action), usize::MAX).is_none() {
            let result = match &reply {
                Reply::Refused(refusal) => format!("not called: {}", refusal.message),
                other => fault(other).unwrap_or_default().into(),
            };
            self.note(action, name_of(self.branches(), target), result);
        }
        self.branch_states[usize::from(target.0)].is_silent = false;
        self.answer(0, reply_input(wanted.verb, RUN, target, reply, 0));
    }

    /// The result of a statement or a message, or of any call that gets no response.
    fn without_http(&self, wanted: &WantedCall, given: Option<&StepResult>) -> AttemptResult {
        let (reply, text) = match given.is_some() || matches!(wanted.verb, Verb::Do | Verb::Try) {
            true => self.reply(wanted.target, given),
            false => (Reply::Done(Proof::default()), "done".into()),
        };
        let is_done = matches!(reply, Reply::Done(_)) || given == Some(&StepResult::LostResponse);
        let is_silent = matches!(reply, Reply::Unknown(_));
        let took_ms = if is_silent { wanted.within_ms } else { 0 };
        let is_work_done = is_done.then_some(true);
        AttemptResult { reply: Some(reply), text, is_work_done, is_silent, took_ms }
    }

    fn reply(&self, target: Target, given: Option<&StepResult>) -> (Reply, String) {
        let unknown = |why: &str| (Reply::Unknown("no response".into()), why.into());
        let reply = match given {
            Some(StepResult::Timeout) => return unknown("no response"),
            Some(StepResult::LostResponse) => return unknown("done, but the response is lost"),
            Some(StepResult::Refusal(body)) => {
                let (code, message) = (SERVICE_REFUSED.into(), body.to_string());
                Reply::Refused(Refusal { code, message, cause: Cause::Business })
            }
            Some(StepResult::Output(body)) => Reply::Done(Proof(body.to_string())),
            Some(StepResult::Signal(_)) | None => {
                Reply::Done(Proof(self.output(target).to_string()))
            }
        };
        let text = described(&reply);
        (reply, text)
    }

    /// The made-up output of a step or an item.
    fn output(&self, target: Target) -> Value {
        let (branch, name) = (self.branch(target.0), name_of(self.branches(), target));
        let fitted = self.values.outputs.get(&name).cloned();
        fitted.unwrap_or_else(|| self.test.needed.output(branch, &name, self.now_ms))
    }

    /// The script's next response to a call, and whether it has another after that.
    fn next_scripted(&mut self, target: Target, role: CallRole) -> (Option<HttpResponse>, bool) {
        let scripted = self.script.responses(target, role).unwrap_or_default();
        let used = self.responses_used.entry((target, role)).or_default();
        let response = scripted.get(*used).or(scripted.last()).cloned();
        *used += 1;
        (response, *used < scripted.len())
    }

    fn over_http(&mut self, wanted: &WantedCall, exchange: &Exchange<'_>) -> AttemptResult {
        let (target @ (branch, item), role) = (wanted.target, wanted.role());
        let (mut response, mut has_more) = self.next_scripted(target, role);
        let redirects = |it: &HttpResponse| role == CallRole::Poll && exchange.is_redirect(it);
        while has_more && response.as_ref().is_some_and(redirects) {
            (response, has_more) = self.next_scripted(target, role);
        }
        self.branch_states[usize::from(branch)].has_more_responses = has_more;
        let response = response.unwrap_or_else(|| self.made_up_response(wanted, exchange));
        let (mut reply, record) = exchange.interpret(&response);
        let text = match &reply {
            None => "accepted; its reply is awaited".into(),
            Some(_) if record.as_ref().is_some_and(|it| it.begins_polling) => "accepted".into(),
            Some(reply) => described(reply),
        };
        if let Some(response) = record.filter(|_| item.is_none()) {
            self.answer(0, Input::Responded { run: RUN, branch, response });
        }
        let is_running = matches!(reply, None | Some(Reply::InProgress(_)));
        let is_work_done = match &reply {
            Some(Reply::Refused(_)) => Some(false),
            Some(Reply::Done(_)) => Some(true),
            _ => (response.status < 300).then_some(true),
        };
        // A job that never ends is polled ever less often, or it would take thousands of polls.
        let skipped_ms = match role {
            CallRole::Poll if !has_more => self.poll_time_left_ms(branch) / 2,
            _ => 0,
        };
        let mut took_ms = 0;
        match &mut reply {
            Some(Reply::InProgress(after_ms)) => *after_ms = skipped_ms.max(*after_ms),
            Some(Reply::Unknown(_) | Reply::RetryAfter(_)) => took_ms = skipped_ms,
            _ => {}
        }
        let is_away = response.status >= 500 && is_work_done.is_none();
        AttemptResult { reply, text, is_work_done, is_silent: is_running || is_away, took_ms }
    }

    fn poll_time_left_ms(&self, branch: Index) -> u64 {
        let poll = self.saved.known.as_ref().and_then(|known| known.polling(branch));
        let spent_ms = self.live.progress.get(usize::from(branch)).map_or(0, |it| it.spent_ms);
        poll.map_or(0, |poll| poll.within_ms.saturating_sub(spent_ms))
    }

    /// The response to a call for which the script has at most a body.
    fn made_up_response(&mut self, wanted: &WantedCall, exchange: &Exchange<'_>) -> HttpResponse {
        let (target, role) = (wanted.target, wanted.role());
        let branch = self.branch(target.0);
        let given = self.script.result(target);
        let given = given.filter(|_| matches!(role, CallRole::Action | CallRole::Poll));
        let (meaning, base, found) = match given {
            // This option says that the service does not remember the undo of unknown work.
            _ if role == CallRole::Undo
                && branch.absent_is_undone
                && !self.effects.contains(&target) =>
            {
                return HttpResponse::new(404, None);
            }
            Some(StepResult::Output(body)) if role == CallRole::Action => {
                return self.success(wanted, exchange, body.clone());
            }
            Some(StepResult::Refusal(body)) => {
                let is_given = *body != json!({});
                let base = HttpResponse::new(422, Some(body.clone()));
                let base = if is_given { base } else { self.refusal(target) };
                let found = exchange.made_up(WantedMeaning::Refusal, &base, &|_| is_given);
                ("a refusal", base, found)
            }
            // A poll gets the given output too. If that has no state, the job ends well.
            Some(StepResult::Output(body)) => {
                let base = HttpResponse::new(200, Some(body.clone()));
                if exchange.judges_a_field_of(body) {
                    return base;
                }
                let found = exchange.made_up(WantedMeaning::Success, &base, &<[_]>::is_empty);
                ("a success", base, found)
            }
            _ => {
                let has_output = matches!(wanted.verb, Verb::Do | Verb::Try);
                let body = if has_output { self.output(target) } else { json!({}) };
                let base = self.success(wanted, exchange, body);
                let found = exchange.made_up(WantedMeaning::Success, &base, &|_| false);
                ("a success", base, found)
            }
        };
        if found.is_none() {
            let (action, name) = (wanted.action(), name_of(self.branches(), target));
            self.notes.insert(format!(
                "No response was found that the rules for `{action} {name}` take for {meaning}, so \
                 it gets {}. Give one with --respond.",
                base.status
            ));
        }
        found.unwrap_or(base)
    }

    /// A response with 200, this body, and the headers that the definition reads.
    fn success(&self, wanted: &WantedCall, exchange: &Exchange<'_>, body: Value) -> HttpResponse {
        let mut response = HttpResponse::new(200, Some(body));
        let name = &self.branch(wanted.target.0).name;
        let read = self.test.needed.headers(name).filter(|_| wanted.role() == CallRole::Action);
        for header in read.into_iter().flatten() {
            response.headers.insert(header.to_ascii_lowercase(), format!("{name}-{header}"));
        }
        if read.is_some() || exchange.begins_job() {
            let base = exchange.service.address.path().trim_end_matches('/');
            response.headers.insert("location".into(), format!("{base}/{name}/1"));
        }
        response
    }

    /// A response with 422, and with the fields that the definition reads of a refusal.
    pub(super) fn refusal(&self, (branch, _): Target) -> HttpResponse {
        let body = self.test.needed.refusal(&self.branch(branch).name, self.now_ms);
        HttpResponse::new(422, Some(body))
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
                    let output = filling.output(branch, output);
                    self.answer(0, Input::Returned { run, branch, output: output.clone() });
                    self.check_output(filling, branch, &output);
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

    /// Adds a call to the report, or counts another attempt of it. Polls are shown, but they are
    /// not among the calls that a case expects, so they count no attempts.
    fn note_call(
        &mut self,
        target: Target,
        action: &'static str,
        call: Option<Shown>,
        result: &str,
    ) {
        let attempts = u32::from(action != POLL);
        if let Some(at) = self.entries.get(&(target, action)) {
            let Some(entry) = self.report.entries.get_mut(*at) else { return };
            entry.attempts += attempts;
            if !entry.result.ends_with(result) {
                entry.result += &format!("; then {result}");
            }
            return;
        }
        self.begun.extend(matches!(action, "do" | "try" | "prepare").then_some(target));
        self.entries.insert((target, action), self.report.entries.len());
        let name = name_of(self.branches(), target);
        if let Some(entry) = self.note(action, name, result.into()) {
            (entry.call, entry.body) = call.map_or((None, None), |(call, body)| (Some(call), body));
            entry.attempts = attempts;
        }
    }
}

/// The first line of a call, and its body.
type Shown = (String, Option<Value>);

fn shown(call: &Call) -> Shown {
    let Some(sql) = &call.sql else {
        let body = exact_body(&call.body).unwrap_or_else(|| call.body.clone().into());
        return (format!("{} {}", call.method, call.path), (!call.body.is_empty()).then_some(body));
    };
    statements(sql)
}

/// A number that a report would round is a string there, so that no case passes by rounding.
fn exact_body(body: &str) -> Option<Value> {
    serde_json::from_str::<&RawValue>(body).and_then(|json| numbers::exact(json.get())).ok()
}

fn statements(sql: &Sql) -> Shown {
    let texts = Vec::from_iter(sql.statements.iter().map(|statement| statement.text.trim()));
    let params = sql.statements.iter().flat_map(|statement| &statement.params);
    let params = Vec::from_iter(params.cloned().map(param_value));
    (texts.join("; "), (!params.is_empty()).then(|| params.into()))
}

fn described(reply: &Reply) -> String {
    let (word, body) = match reply {
        Reply::Done(Proof(body)) => ("done", body),
        Reply::Refused(refusal) => ("refused", &refusal.message),
        Reply::Unknown(why) => return format!("unknown: {why}"),
        other => return fault(other).unwrap_or_default().into(),
    };
    if matches!(&**body, "" | "{}") { word.into() } else { format!("{word} {body}") }
}

/// False for a step that only reads, or whose author says that it has nothing to undo.
fn changes_something(branch: &Branch) -> bool {
    let is_get = branch.act.as_ref().is_some_and(|call| call.call.starts_with("GET "));
    let is_harmless = is_get
        || handfast_saga::only_reads(branch)
        || branch.compensation == Some(Compensation::Easy);
    branch.undo.is_some() || !is_harmless
}
