//! Adds cures (hints for operators) and warnings to the view of a transaction whose calls of
//! services fail. An HTTP status alone does not tell an operator what to do, so the cure names the
//! response rule or the command that would let the branch continue. A warning shows when a
//! resource's timeout cuts a step's own timeout short. `Execution::view` calls this.

use handfast_core::{
    plan::Patience,
    transaction::{Index, Known},
    work::Work,
};
use handfast_node_base::template::reads_location;
use handfast_saga::span;
use handfast_wire::{self as wire, BranchState};
use serde_json::Value;

use super::Execution;
use crate::model::{CallKind, response_rules};

impl Execution {
    /// Adds the last status, the cure and the warning of each branch.
    pub(super) fn add_cures(&self, view: &mut wire::Transaction, known: &Known) {
        let planned = known.plan.iter().flat_map(|plan| &plan.branches);
        for ((at, branch), planned) in (0..).zip(&mut view.branches).zip(planned) {
            let call_ms = planned.patience.call_ms.max(planned.persistence.call_ms);
            if call_ms > Patience::STEP.call_ms || planned.patience.call_ms != call_ms {
                branch.warning = self.timeout_warning(&branch.resource, call_ms);
            }
            if branch.last_answer.is_none() {
                continue;
            }
            let last = self.runs.table().last_status(known.run, at);
            branch.last_status = last.map(|(_, status)| status);
            let is_stuck = branch.state == BranchState::Stuck;
            let cure = |(call, status)| {
                let is_unconfirmed = self.is_unconfirmed(known, at, (call, status), is_stuck);
                cure(known, at, (call, status), is_stuck, is_unconfirmed)
            };
            let command = format!("handfast tx edit {} {}", view.gid, branch.name);
            let resolve = format!("handfast tx resolve {} {}", view.gid, branch.name);
            branch.cure = match last.and_then(cure) {
                _ if known.is_paused_at_fault(at) => Some(cure_of_fault(known, at, &view.gid)),
                _ if is_stuck
                    && known.decision.is_some()
                    && known.has_partial_output(at)
                    && known.takes_corrected_output(at) =>
                {
                    Some(format!(
                        "Its output could not be kept whole. To run its compensation with a \
                         shorter one: {resolve} --done --output '…' --reason '…'"
                    ))
                }
                _ if is_stuck && known.is_passed_over(at) => Some(PASSED_OVER.into()),
                _ if is_stuck && lacks_location(known, at) => Some(NO_LOCATION.into()),
                Some(Cure::Text(text)) => Some(text.into()),
                Some(Cure::Condition { field }) => {
                    let (within, flag) = rule_location_and_flag(field);
                    Some(format!(
                        "No `done` rule matches the response, so the call may not have worked. \
                         Look at the service. If this response means success, add a `done` rule \
                         for it{within} in the definition, and here: {command} {flag} \
                         done='…' --reason '…'"
                    ))
                }
                Some(Cure::Rule { means, field, list, status }) => {
                    let (within, flag) = rule_location_and_flag(field);
                    // An edit would send the call again.
                    let here = match (known.is_paused(at) && status == 202, field) {
                        (true, "undo") => format!("{resolve} --undone"),
                        (true, _) => format!("{resolve} --done"),
                        (false, _) => format!("{command} {flag} {list}={status}"),
                    };
                    Some(format!(
                        "If {status} means {means}, add \
                         `responses: {{{list}: [{status}]}}`{within} in the definition, and here: \
                         {here} --reason '…'"
                    ))
                }
                None => None,
            };
        }
    }

    /// Whether a call got a 2xx, and has a `done` condition that replaces its usual meaning.
    fn is_unconfirmed(
        &self,
        known: &Known,
        at: Index,
        (call, status): (CallKind, u16),
        is_stuck: bool,
    ) -> bool {
        let planned = known.plan.as_ref().and_then(|plan| plan.branches.get(usize::from(at)));
        let work = planned.map(|it| &it.work).filter(|_| status / 100 == 2 && status != 202);
        let Some(Work::Calls(calls)) = work else { return false };
        let resource = self.resources.get(&known.branches[usize::from(at)].resource);
        let shared = resource.as_ref().map(|it| &it.responses);
        let own = match call {
            CallKind::Do | CallKind::Try | CallKind::Deliver if known.polling(at).is_none() => {
                Some(&calls.act)
            }
            CallKind::Undo | CallKind::Cancel => calls.undo.as_ref(),
            CallKind::Confirm => calls.confirm.as_ref(),
            _ => return false,
        };
        let all = || own.and_then(|own| own.responses.as_deref()).into_iter().chain(shared);
        // A call that is in progress needs no cure.
        (is_stuck || all().all(|rules| rules.in_progress.is_empty()))
            && all()
                .chain(calls.act.responses.as_deref())
                .flat_map(response_rules)
                .any(|rule| rule.defines_success())
    }

    /// The warning that the resource's `call_timeout_ms` is shorter than the branch's `call_ms`.
    fn timeout_warning(&self, resource: &str, call_ms: u64) -> Option<String> {
        let limit_ms =
            self.resources.get(resource)?.call_timeout_ms().filter(|it| *it < call_ms)?;
        Some(format!(
            "it allows {} for a call, but `resources.{resource}.call_timeout_ms` ends each \
             after {}",
            span(call_ms),
            span(limit_ms)
        ))
    }
}

const PASSED_OVER: &str = "The other steps are undone without it. Look at the service whether it \
                           has happened, undo it there, and resolve it.";
const CREDENTIALS: &str = "Check the resource's credentials and rights, then retry.";
const NO_LOCATION: &str = "Its response had no `Location` below the resource's address. Give it \
                           `poll.call`, in the definition and here with an edit. If that \
                           response was the result, resolve the step, and add a `done` rule for \
                           such responses to the definition.";
const MAY_BE_DONE: &str = "The step may have happened, and has no output for its undo. Look at \
                           the service, undo it there if so, and resolve it.";

/// Says how a branch that has met a fault can go on, and whose output it uses.
fn cure_of_fault(known: &Known, at: Index, gid: &str) -> String {
    let mut cure = "Nothing is undone. Mend the cause and retry the branch, or edit it.".to_owned();
    let uses = known.plan.iter().flat_map(|plan| &plan.branches[usize::from(at)].uses);
    let uses = uses.filter(|used| known.takes_corrected_output(**used));
    let names = Vec::from_iter(uses.map(|used| known.branches[usize::from(*used)].name.as_str()));
    if !names.is_empty() {
        cure += &format!(
            " If an earlier output is wrong: handfast tx resolve {gid} {} --done --output '…' \
             --reason '…'",
            names.join("|")
        );
    }
    cure
}

/// Whether the step is polled at a `Location` that it has not got.
fn lacks_location(known: &Known, at: Index) -> bool {
    let step = &known.branches[usize::from(at)].name;
    let uses_it = known.polling(at).is_some_and(|poll| reads_location(&poll.call.path, step));
    let values = known.response(at).and_then(|it| serde_json::from_str::<Value>(&it.0).ok());
    let has_no_address = |it: Value| it["location"].is_null() && it["operation"].is_null();
    uses_it && known.decision.is_none() && values.is_some_and(has_no_address)
}

enum Cure {
    Text(&'static str),
    /// No `done` condition of the call in this `field` holds for a 2xx.
    Condition {
        field: &'static str,
    },
    /// If `status` `means` this, it belongs into that `list` of the call in this `field`.
    Rule {
        means: &'static str,
        field: &'static str,
        list: &'static str,
        status: u16,
    },
}

/// Where the rules of the call in this field are written, and the flag that adds one.
fn rule_location_and_flag(field: &str) -> (String, String) {
    match field {
        "" => (String::new(), "--response".into()),
        field => (format!(" to `{field}`"), format!("--{field}-response")),
    }
}

fn cure(
    known: &Known,
    at: Index,
    (call, status): (CallKind, u16),
    is_stuck: bool,
    is_unconfirmed: bool,
) -> Option<Cure> {
    let field = match call {
        // The undo could not be called, so the last response is still that to the do.
        CallKind::Do | CallKind::Try | CallKind::Poll if known.decision.is_some() => {
            return (is_stuck && known.output(at).is_none()).then_some(Cure::Text(MAY_BE_DONE));
        }
        CallKind::Poll => "poll",
        CallKind::Do | CallKind::Try | CallKind::Deliver => "",
        CallKind::Undo | CallKind::Cancel => "undo",
        CallKind::Confirm => "confirm",
        _ => return None,
    };
    let (means, list) = match (status, call) {
        (202, _) if known.polling(at).is_none() => ("that it is accepted", "done"),
        _ if is_unconfirmed => return Some(Cure::Condition { field }),
        _ if !is_stuck => return None,
        (401 | 403 | 407, _) => return Some(Cure::Text(CREDENTIALS)),
        (..=399 | 408 | 425 | 429 | 500.., _) => return None,
        (_, CallKind::Do | CallKind::Try | CallKind::Poll) if !known.is_past_no_return() => {
            ("a refusal", "refused")
        }
        (_, CallKind::Do | CallKind::Try | CallKind::Poll) => return None,
        _ => ("that nothing is left to do", "done"),
    };
    Some(Cure::Rule { means, field, list, status })
}
