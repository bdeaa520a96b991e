//! Erases the data of a finished run. The record `Erased` replaces all earlier ones.
//!
//! What stays stops a repeat, and lets recovery end a branch that a database brings back: the
//! fingerprint, the outcome, the names of the saga, branches and resources, and the links to other
//! runs. Each field is copied by name, so a new one is erased unless it is added here.

use alloc::{boxed::Box, string::String, sync::Arc, vec::Vec};

use serde::{Deserialize, Serialize};

use crate::{
    id::RequestId,
    plan::{Ask, Call, Calls, Plan, Planned, Terms},
    transaction::{
        Answer, Case, CaseBranch, Decision, Fate, Index, Known, NextTry, Record, indices,
        transition::Transition,
    },
    vote::Proof,
    work::Work,
};

/// Takes the place of the text of an abort, which may quote data.
const ERASED_MESSAGE: &str = "its details are erased";

/// All that is left of an erased run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ErasedRun {
    case: Case,
    decision: Decision,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    plan: Option<Arc<Plan>>,
    /// The branches that have ended against the decision.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    against: Vec<Index>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    next: Option<NextTry>,
}

impl ErasedRun {
    fn of(known: &Known, mut decision: Decision) -> Self {
        if let Decision::Abort(reason) = &mut decision {
            reason.refusal.message = ERASED_MESSAGE.into();
        }
        let branch = |at: Index| {
            let recorded = &known.branches[usize::from(at)];
            // A database's proof says where the branch ran. In a plan, any other is an output.
            let work = known.plan.as_ref().map(|plan| &plan.branches[usize::from(at)].work);
            let is_output = work.is_some_and(|work| !matches!(work, Work::Sql(_)));
            CaseBranch {
                name: recorded.name.clone(),
                resource: recorded.resource.clone(),
                vote: recorded.vote,
                proof: if is_output { Proof::default() } else { recorded.proof.clone() },
                sql: None,
                tried: None,
            }
        };
        let branches = indices(known).map(branch).collect();
        Self {
            case: Case { run: known.run, fingerprint: known.fingerprint.clone(), branches },
            decision,
            plan: known.plan.as_deref().map(|plan| Arc::new(blank_plan(plan))),
            against: indices(known).filter(|at| known.has_ended_against(*at)).collect(),
            next: known.next_try().cloned(),
        }
    }

    pub(crate) fn known(&self) -> Known {
        let mut known = Known::new(&self.case, Some(self.decision.clone()));
        known.plan.clone_from(&self.plan);
        known.sealed = true;
        known.finished = true;
        for (_, branch) in (0..).zip(&mut known.branches).filter(|it| self.against.contains(&it.0))
        {
            let committed = self.decision != Decision::Commit;
            branch.fate = Fate::Resolved { committed, open: false, reason: String::new() };
            branch.is_against = true;
        }
        let repairs = known.failures_and_restart_mut();
        repairs.next_try.clone_from(&self.next);
        repairs.is_erased = true;
        known
    }
}

fn blank_plan(Plan { terms, branches, calls_after_sync }: &Plan) -> Plan {
    let blank_ask = |ask: &Ask| Ask { resource: ask.resource.clone(), call: Call::default() };
    let terms = Terms {
        open: terms.open,
        timeout_ms: terms.timeout_ms,
        ask: terms.ask.as_deref().map(|ask| Box::new(blank_ask(ask))),
        saga: terms.saga.clone(),
        ticket_hash: terms.ticket_hash.clone(),
        strict_values: terms.strict_values,
        restart: terms.restart.clone(),
        has_starter: terms.has_starter,
        parent: terms.parent.clone(),
        ..Terms::default()
    };
    let branches = branches.iter().map(blank_branch).collect();
    Plan { terms, branches, calls_after_sync: *calls_after_sync }
}

/// Any work but calls becomes a session branch, which the node never runs again.
fn blank_branch(planned: &Planned) -> Planned {
    let work = match &planned.work {
        Work::Calls(calls) => {
            let undo = calls.undo.as_ref().map(|_| Call::default());
            Work::Calls(Box::new(Calls { undo, ..Calls::default() }))
        }
        Work::Sql(_) | Work::Keys(_) | Work::Events(_) => Work::session(),
    };
    Planned { kind: planned.kind, joined_by: planned.joined_by.clone(), ..work.into() }
}

impl Known {
    /// Whether its input, outputs, labels, calls and history are erased.
    pub fn is_erased(&self) -> bool {
        self.failures_and_restart.as_ref().is_some_and(|it| it.is_erased)
    }
}

impl Transition<'_> {
    pub(crate) fn erase_command(&mut self, request: RequestId, reason: String) {
        let answer = match self.known {
            Some(known @ Known { decision: Some(decision), finished: true, .. }) => {
                let left = Box::new(ErasedRun::of(known, decision.clone()));
                self.out.force(Record::Erased { left, reason });
                Answer::Taken
            }
            None if self.live.voting.is_none() => Answer::NoSuchTransaction,
            _ => Answer::WrongState("it is not finished"),
        };
        self.answer(request, answer);
    }
}
