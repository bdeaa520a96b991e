//! Converts a request's rules for responses, and its `poll`, into their form in the plan. The rules
//! say which responses of a service mean done, refused, retry or in progress. An operator can add
//! rules to a branch whose service answers unexpectedly, and an edit of the calls must not lose the
//! existing ones. The checks of new branches and of edits call this module.

use handfast_core::{
    plan::{Call, Calls, Poll, Responses},
    work::Work,
};
use handfast_node_base::{
    problem::{Problem, codes},
    template::PUBLISH,
};
use handfast_wire::{self as wire, Fence, ResponseRule, WithoutOutput};

use super::{Rules, retry::checked_ms, rules};
use crate::model::{functions::RUN, marked_calls::keep_mark};

const POLL_EVERY_MS: u64 = 2_000;
const POLL_WITHIN_MS: u64 = 3_600_000;

/// The rules as a plan has them; `None` if there are none.
pub(super) fn planned(rules: &wire::Responses) -> Option<Box<Responses>> {
    let texts = |list: &[ResponseRule]| list.iter().map(|rule| rule.as_ref().into()).collect();
    let mut planned = Responses::default();
    (planned.done, planned.refused) = (texts(&rules.done), texts(&rules.refused));
    (planned.retry, planned.in_progress) = (texts(&rules.retry), texts(&rules.in_progress));
    (planned != Responses::default()).then(|| planned.into())
}

/// The rules of a call as a request has them.
pub(crate) fn described(call: &Call) -> Option<wire::Responses> {
    let rules = call.responses.as_deref()?;
    let list = |texts: &[String]| texts.iter().map(|text| text.as_str().into()).collect();
    let mut described = wire::Responses::default();
    (described.done, described.refused) = (list(&rules.done), list(&rules.refused));
    (described.retry, described.in_progress) = (list(&rules.retry), list(&rules.in_progress));
    Some(described)
}

/// The headers of a step's polls. They repeat those of its `do`, such as an API version or a
/// tenant, except for the content type and the fence.
fn poll_headers(act: &Call) -> Vec<(String, String)> {
    let is_of_do = |name: &str| {
        name.eq_ignore_ascii_case("content-type") || name.eq_ignore_ascii_case(Fence::HEADER)
    };
    act.headers.iter().filter(|(name, _)| !is_of_do(name)).cloned().collect()
}

impl Rules {
    /// How a step is polled, whose do is `act`.
    pub(super) fn poll(&self, step: &str, poll: &wire::Poll, act: &Call) -> Result<Poll, Problem> {
        let location = || format!("GET {{{{response(outputs['{step}']).location}}}}");
        let line = poll.call.clone().unwrap_or_else(location);
        let mut call = self.call("poll", &wire::Call::from(&*line))?;
        call.headers = poll_headers(act);
        call.responses = planned(&poll.responses);
        let every_ms = checked_ms("poll.every", poll.every_ms)?.unwrap_or(POLL_EVERY_MS);
        let within_ms = checked_ms("poll.within", poll.within_ms)?.unwrap_or(POLL_WITHIN_MS);
        Ok(Poll::new(call, every_ms, within_ms))
    }

    /// The calls after an edit that [only adds rules](only_adds_rules).
    pub(super) fn with_added_rules(
        &self,
        edit: &wire::Branch,
        before: &Work,
    ) -> Result<Work, Problem> {
        let lacks = |what: &str| {
            let detail = format!("the edit has rules for {what}, which the branch does not have");
            Problem::new(&codes::NOT_EDITABLE, detail)
        };
        let is_request = |calls: &Calls| !["", PUBLISH, RUN].contains(&&*calls.act.method);
        let mut calls = match before {
            Work::Calls(calls) if is_request(calls) => calls.clone(),
            _ => return Err(lacks("the responses of a service")),
        };
        let of = |call: &Option<wire::Call>| call.as_ref()?.responses.as_deref().cloned();
        let poll = calls.poll.as_deref_mut();
        let poll = match (poll, edit.poll.as_deref()) {
            (Some(old), Some(new)) => {
                if new.call.is_some() {
                    let responses = old.call.responses.take();
                    old.call = Call { responses, ..self.poll(&edit.name, new, &calls.act)?.call };
                }
                old.every_ms = checked_ms("poll.every", new.every_ms)?.unwrap_or(old.every_ms);
                old.within_ms = checked_ms("poll.within", new.within_ms)?.unwrap_or(old.within_ms);
                Some(&mut old.call)
            }
            _ => None,
        };
        let of_act = edit.responses.clone().or(of(&edit.act)).or(of(&edit.attempt));
        for (field, call, added) in [
            ("`do`", Some(&mut calls.act), of_act),
            ("`undo`", calls.undo.as_mut(), of(&edit.undo).or(of(&edit.cancel))),
            ("`confirm`", calls.confirm.as_mut(), of(&edit.confirm)),
            ("`poll`", poll, edit.poll.as_ref().map(|poll| poll.responses.clone())),
        ] {
            let Some(added) = added else { continue };
            let call = call.ok_or_else(|| lacks(field))?;
            let responses = Some(added.over(&described(call).unwrap_or_default()));
            let all = wire::Branch { responses, ..wire::Branch::default() };
            handfast_saga::responses::check_all_rules(&all).map_err(rules::problem)?;
            call.responses = all.responses.as_ref().and_then(planned);
        }
        if let Some(without_output) = edit.without_output {
            calls.undo.as_ref().ok_or_else(|| lacks("`undo`"))?;
            calls.continues_without_output = without_output == WithoutOutput::Continue;
        }
        Ok(Work::Calls(calls))
    }
}

/// Whether an edit has rules for responses, `poll` or `without_output`, and nothing else.
pub(super) fn only_adds_rules(edit: &wire::Branch) -> bool {
    let mut rest =
        wire::Branch { responses: None, poll: None, without_output: None, ..edit.clone() };
    for call in
        [&mut rest.act, &mut rest.undo, &mut rest.attempt, &mut rest.confirm, &mut rest.cancel]
    {
        call.take_if(|call| {
            wire::Call { responses: None, ..call.clone() } == wire::Call::default()
        });
    }
    let (name, resource) = (edit.name.clone(), edit.resource.clone());
    rest != *edit && rest == wire::Branch { name, resource, kind: edit.kind, ..Default::default() }
}

/// Keeps the rules and the polling of calls that an edit replaces, unless it has new ones. If they
/// were lost by accident, a declined card could count as a payment.
pub(super) fn keep_after_edit(edited: &mut Work, edit: &wire::Branch, before: &Calls) {
    let Work::Calls(calls) = edited else { return };
    let others = [(&mut calls.undo, &before.undo), (&mut calls.confirm, &before.confirm)];
    let others = others.into_iter().filter_map(|(new, old)| new.as_mut().zip(old.as_ref()));
    for (new, old) in others.chain([(&mut calls.act, &before.act)]) {
        new.responses = new.responses.take().or_else(|| old.responses.clone());
        keep_mark(new, old);
    }
    calls.poll = calls.poll.take().or_else(|| before.poll.clone());
    if let Some(poll) = &mut calls.poll {
        poll.call.headers = poll_headers(&calls.act);
    }
    calls.continues_without_output |=
        edit.without_output.is_none() && before.continues_without_output;
}
