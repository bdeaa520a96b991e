//! The values for a call: the plan, and the outputs of earlier branches.

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::BranchId,
    limits::OUTPUT_BYTES_MAX,
    plan::{self, Ask, CallContext, Calls, Plan, Verb},
    transaction::{Index, Known, Transaction},
    vote::{Proof, Refusal},
    work::{Sql, Work},
};
use handfast_participants::{Absent, ServiceCall};
use handfast_wire::AppendEvents;

use super::{calls::missing, trace_id::traceparent};
use crate::{host::Partition, template};

/// The values that the calls of a branch may use now.
#[derive(Default)]
pub(super) struct Filling {
    plan: Arc<Plan>,
    /// Outputs, by the names of their branches.
    outputs: Vec<(String, Proof)>,
    /// The names of all branches, if one of them uses an output.
    names: Vec<String>,
    attempt: u32,
    is_early: bool,
    is_repeated: bool,
}

impl Filling {
    /// Reads the names of the branches from the transaction's recorded state in the partition.
    pub(super) fn new(partition: &Partition<Transaction>, gid: &str, context: CallContext) -> Self {
        let known = match context.plan.branches.iter().all(|branch| branch.uses.is_empty()) {
            true => None,
            false => partition.machine(gid).and_then(|(saved, _)| saved.known.as_ref()),
        };
        Self::of(known, context)
    }

    /// `known` is the recorded state of the transaction. It names the branches, so without it there
    /// are no outputs.
    pub(super) fn of(known: Option<&Known>, context: CallContext) -> Self {
        let CallContext { plan, outputs, attempt, is_early, is_repeated } = context;
        let named = |(branch, output): (Index, Proof)| {
            Some((known?.branches.get(usize::from(branch))?.name.clone(), output))
        };
        let outputs = outputs.into_iter().filter_map(named).collect();
        let names = known.iter().flat_map(|known| &known.branches);
        let names = names.map(|branch| branch.name.clone()).collect();
        Self { plan, outputs, names, attempt, is_early, is_repeated }
    }

    /// The calls of a branch, if it runs at a service.
    pub(super) fn calls(&self, branch: Index) -> Option<&Calls> {
        match &self.plan.branches.get(usize::from(branch))?.work {
            Work::Calls(calls) => Some(calls),
            Work::Sql(_) | Work::Keys(_) | Work::Events(_) => None,
        }
    }

    fn template(&self, verb: Verb, branch: Index) -> Option<&plan::Call> {
        match verb {
            Verb::Do | Verb::Deliver | Verb::Try => self.calls(branch).map(|calls| &calls.act),
            Verb::Undo | Verb::Cancel => self.calls(branch)?.undo.as_ref(),
            Verb::Confirm => self.calls(branch)?.confirm.as_ref(),
            Verb::Ask => self.plan.terms.ask.as_ref().map(|ask| &ask.call),
        }
    }

    /// The call, with its templates filled in.
    pub(super) fn call(&self, verb: Verb, branch: Index) -> Result<plan::Call, Refusal> {
        let call = self.template(verb, branch);
        let call = call.ok_or_else(|| missing("the plan has no such call".into()))?;
        template::render(call, &self.plan.terms.input, &self.outputs).map_err(missing)
    }

    /// The output to record for the answer of a branch.
    pub(super) fn output(&self, branch: Index, answer: Proof) -> Proof {
        if answer.0.len() <= OUTPUT_BYTES_MAX {
            return answer;
        }
        let name = self.names.get(usize::from(branch)).map_or("", String::as_str);
        Proof(template::shorten(&answer.0, name, &self.plan))
    }

    /// Adds to a refusal which service was asked, and by which call, whether the caller's local
    /// transaction committed.
    pub(super) fn asked_back(&self, refusal: Refusal) -> Refusal {
        let Some(Ask { resource, call }) = self.plan.terms.ask.as_deref() else { return refusal };
        let plan::Call { method, path, .. } = call;
        let said = &refusal.message;
        let message = format!(
            "{resource} was asked `{method} {path}` whether its caller's local transaction \
             committed, and it never will: {said}"
        );
        Refusal { message, ..refusal }
    }

    /// The work of a branch that prepares, with the values that it uses.
    pub(super) fn work(&self, work: Work, as_texts: bool) -> Result<Work, Refusal> {
        Ok(match work {
            Work::Sql(sql) => Work::Sql(self.sql(sql, as_texts)?),
            Work::Events(append) if append.contains("{{") => Work::Events(self.events(&append)?),
            work => work,
        })
    }

    fn events(&self, append: &str) -> Result<String, Refusal> {
        let filled = || {
            let mut append: AppendEvents = serde_json::from_str(append).map_err(said)?;
            template::fill_events(&mut append.events, &self.plan.terms.input, &self.outputs)?;
            serde_json::to_string(&append).map_err(said)
        };
        filled().map_err(missing)
    }

    /// The statements, with the outputs of other branches as parameters.
    pub(super) fn sql(&self, mut sql: Sql, as_texts: bool) -> Result<Sql, Refusal> {
        let input = &self.plan.terms.input;
        template::fill(&mut sql, input, &self.outputs, as_texts).map_err(missing)?;
        Ok(sql)
    }

    pub(super) fn service_call(
        &self,
        gid: &str,
        branch: BranchId,
        verb: Verb,
        call: plan::Call,
        (within, epoch): (Duration, u32),
    ) -> ServiceCall {
        let absent = match self.calls(branch.index) {
            Some(calls) if calls.absent_is_undone && self.is_early => Absent::TooEarly,
            Some(calls) if calls.absent_is_undone => Absent::Undone,
            _ => Absent::Nonsense,
        };
        let trace = match &*self.plan.terms.trace {
            "" => traceparent(gid, &branch),
            callers => callers.into(),
        };
        // This process does not know which calls an earlier start of the node has made.
        let is_act = matches!(verb, Verb::Do | Verb::Try);
        let is_repeated = self.is_repeated || !is_act && branch.run.epoch < epoch;
        ServiceCall {
            gid: gid.into(),
            branch,
            verb,
            attempt: self.attempt,
            call,
            trace,
            trace_state: self.plan.terms.trace_state.clone(),
            within,
            absent,
            is_repeated,
        }
    }
}

fn said(error: serde_json::Error) -> String {
    format!("the events cannot be read: {error}")
}
