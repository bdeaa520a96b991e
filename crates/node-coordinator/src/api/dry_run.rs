//! Shows an operator what a command would do, without doing it. Commands such as `resolve` cannot
//! be taken back, so their result should be visible first.
//!
//! The real state machine runs the command on copies of the transaction's state. Its records and
//! effects are collected for the response, and are neither written nor carried out. Single and bulk
//! commands both call [`Api::dry_run`].

mod effects;

use std::collections::VecDeque;

use handfast_core::{
    id::RequestId,
    machine::{Machine, Output},
    plan::{Kind, Planned},
    rules::Verdict,
    transaction::{
        AckWhen, Command, Decision, Effect, Fate, Index, Input, Known, KnownBranch, Live,
        QueuedFor, Record, Saved, Transaction,
    },
    work::Work,
};
use handfast_wire::{DryRun, DryStep};

use self::effects::PredictedEffect;
use super::{Api, signals::index_of};
use crate::{
    execution::ordered,
    model::{Filling, Rejected, check_outcome, command_input, verdict, view},
    recovery::HeldCommandVerdict,
};

/// A request id that no caller has.
const DRY_RUN_REQUEST: RequestId = RequestId(0);
/// Most turns of the machine. A call that cannot be made ends its branch, so there are fewer than
/// this.
const TURNS_MAX: usize = 1_000;

impl Api {
    /// What a command would do now. Nothing is changed.
    ///
    /// The answers of services are not known, so the dry run ends with the calls that would leave.
    /// It continues only after conditions, and after calls that cannot be made because they use a
    /// missing value.
    pub(crate) async fn dry_run(
        &self,
        gid: &str,
        command: Command,
        (reason, by): (&str, &str),
    ) -> Result<DryRun, Rejected> {
        let handling = self.recovery.check_lost_period(gid, &command).await?;
        let (mut saved, mut live) =
            self.runs.look(gid).await?.ok_or(Rejected::NoSuchTransaction)?;
        let before = saved.known.clone();
        let warning =
            handling.warning().or_else(|| already_decided_warning(&command, before.as_ref()));
        let mut result = DryRunResult { warning, ..DryRunResult::default() };
        let mut inputs = VecDeque::new();
        // These are copies: no record is written, and no effect leaves.
        let mut out = Output::new();
        match handling {
            HeldCommandVerdict::AsUsual => {
                if let (Command::Edit { branch, .. }, Some(known)) = (&command, &before)
                    && let Some(branch) = index_of(known, branch)
                    && self.execution.is_behind_other_delivery(gid, known, branch)
                {
                    // The real command first takes its call back from the queue.
                    let queued = Input::Queued { run: known.run, branch, reason: QueuedFor::Order };
                    Transaction::step(&saved, &mut live, queued, &mut Output::new());
                }
                let first = command_input(DRY_RUN_REQUEST, command.clone(), reason, by);
                Transaction::step(&saved, &mut live, first, &mut out);
            }
            HeldCommandVerdict::Withhold => {}
            HeldCommandVerdict::Commit(found) => found.step(by)(&saved, &mut live, &mut out),
        }
        for at in 0..TURNS_MAX {
            let (records, effects, _) = std::mem::replace(&mut out, Output::new()).into_parts();
            if at == 0 {
                check_accepted(gid, &command, &effects)?;
            }
            for record in records {
                Transaction::apply(&mut saved, &record);
                result.records.push(record);
            }
            for effect in effects {
                if let Effect::Check { run, branch, context } = effect {
                    let known = saved.known.as_ref();
                    let filling = Filling::of(gid, known, context).at(known, branch, None);
                    let mut verdict = verdict(&filling, branch, self.runs.now_ms());
                    let kept = saved.known.as_ref().and_then(|known| known.signal_data(branch));
                    if let (Verdict::Go { until_ms, .. }, Some(_)) = (&mut verdict, kept) {
                        // A signal that is known to be late is not kept.
                        *until_ms = None;
                    }
                    inputs.push_back(Input::Checked { run, branch, verdict });
                    continue;
                }
                let leaving = PredictedEffect::of(self, gid, saved.known.as_ref(), effect);
                inputs.extend(leaving.and_then(|leaving| result.add(leaving)));
            }
            let Some(input) = inputs.pop_front() else { break };
            Transaction::step(&saved, &mut live, input, &mut out);
        }
        if let (Some(before), Some(after)) = (&before, &saved.known) {
            for leaving in released_deliveries(self, gid, before, after) {
                result.add(leaving);
            }
            result.warning = result.warning.or_else(|| mixed_warning(before, after));
        }
        Ok(result.into_answer(self, gid, (&saved, &live)))
    }
}

/// What the machine would record and do.
#[derive(Default)]
struct DryRunResult {
    warning: Option<String>,
    records: Vec<Record>,
    steps: Vec<DryStep>,
    /// The branches of the steps.
    branches: Vec<Index>,
}

impl DryRunResult {
    /// Adds a step. If its call cannot be made, returns the input that the machine would get.
    fn add(&mut self, leaving: PredictedEffect) -> Option<Input> {
        let PredictedEffect { branch, step, instead } = leaving;
        self.branches.extend(branch);
        self.steps.push(step);
        instead
    }

    /// `saved` and `live` are the state of the transaction after the command.
    fn into_answer(self, api: &Api, gid: &str, (saved, live): (&Saved, &Live)) -> DryRun {
        let Self { warning, records, mut steps, branches } = self;
        let Some(mut after) = api.execution.view(gid, saved, live) else {
            return DryRun::default();
        };
        if let Some(plan) = saved.known.as_ref().and_then(|known| known.plan.as_ref()) {
            view::add_calls(&mut after, plan);
        }
        steps.extend(view::later(&after, &branches));
        let records = records.into_iter().filter(|it| !matches!(it, Record::Failed { .. }));
        let records = records.map(|record| view::dry_record(&after, record));
        DryRun::new(warning, Some(after.state), records.collect(), steps)
    }
}

/// The warning for a command that changes nothing, because the same was decided already.
fn already_decided_warning(command: &Command, known: Option<&Known>) -> Option<String> {
    let decided = match known?.decision.as_ref()? {
        Decision::Abort(_) if command.is_abort() => "abort",
        Decision::Commit if command.is_commit() => "commit",
        _ => return None,
    };
    Some(format!("It changes nothing: {decided} was decided already."))
}

/// The warning if the transaction would end against its decision.
fn mixed_warning(before: &Known, after: &Known) -> Option<String> {
    if before.is_mixed() || !after.is_mixed() {
        return None;
    }
    let is_commit = after.decision == Some(Decision::Commit);
    let is_against = |branch: &KnownBranch| match &branch.fate {
        Fate::Resolved { committed, .. } => *committed != is_commit,
        _ => branch.is_against,
    };
    let what = match (after.branches.iter().all(is_against), is_commit) {
        (true, true) => "commit was decided, and nothing of it happened",
        (true, false) => "abort was decided, and all of it happened",
        (false, _) => "part of it happened",
    };
    Some(format!("It would be MIXED: {what}. This cannot be taken back."))
}

/// The ordered deliveries of other transactions that wait for this transaction, and would be called
/// after the command.
fn released_deliveries(
    api: &Api,
    gid: &str,
    before: &Known,
    after: &Known,
) -> Vec<PredictedEffect> {
    let branches = before.plan.iter().flat_map(|plan| (0..).zip(&plan.branches));
    let line = |(at, planned): (Index, &Planned)| {
        let Work::Calls(calls) = &planned.work else { return None };
        let key = ordered::key(calls).filter(|_| planned.kind == Kind::Deliver)?;
        let branch = before.branches.get(usize::from(at))?;
        let resource = api.resources.get(&branch.resource)?;
        let next = api.execution.delivered_after(resource, key, gid, (before.run, at))?;
        let step = DryStep {
            branch: Some(branch.name.clone()),
            gid: Some(next.to_string()),
            detail: format!("order key {key:?}"),
            ..effects::step(api, "release", branch.resource.clone())
        };
        (!ordered::waits(after, at, key)).then_some(PredictedEffect {
            branch: None,
            step,
            instead: None,
        })
    };
    branches.filter_map(line).collect()
}

/// Fails if the machine's reply among these effects refuses the command.
fn check_accepted(gid: &str, command: &Command, effects: &[Effect]) -> Result<(), Rejected> {
    for effect in effects {
        if let Effect::Reply { request: DRY_RUN_REQUEST, answer } = effect {
            let known = view::answered(gid, answer.clone(), AckWhen::Decided)?;
            check_outcome(command, known.outcome)?;
        }
    }
    Ok(())
}
