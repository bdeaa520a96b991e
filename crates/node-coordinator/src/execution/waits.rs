//! Adds to a transaction's view what each branch waits for, and when its next attempt or deadline
//! is due. Timers, queues and locks are only in this process's memory, so the view that is built
//! from the machine cannot show them. Operators need them to see why a transaction makes no
//! progress. `Execution::view` calls this.

use handfast_core::{
    id::RunId,
    plan::{Kind, Verb},
    transaction::{Activity, Index, Known, Live, QueuedFor, Saved, Timer},
    work::Work,
};
use handfast_node_base::platform::stored_texts::GidPhrase;
use handfast_wire::{self as wire, BranchKind, BranchState};

use super::{Execution, ordered};
use crate::model::{
    call_rules::{CallSubject, TURN_UNDER_LIMIT},
    view,
};

impl Execution {
    /// Adds when the next attempt or deadline is due, and what the branches wait for.
    pub(super) fn add_waits(&self, view: &mut wire::Transaction, saved: &Saved, live: &Live) {
        use BranchState::{InDoubt, Stuck, Working};
        let known = saved.known.as_ref();
        let Some(run) = view::run(saved, live) else { return };
        for (at, branch) in (0..).zip(&mut view.branches) {
            if known.is_some_and(|known| known.is_paused(at)) {
                continue;
            }
            if branch.waiting.is_none()
                && let Some(commits) = known.and_then(|known| awaited_commits(known, live, at))
            {
                branch.waits_for = Some(commits);
                continue;
            }
            if !matches!(branch.state, InDoubt | Working | Stuck) {
                continue;
            }
            let activity = live.activity(at);
            // During a call, the timer of the previous try may still run.
            if !activity.is_called() && live.queued(at).is_none() {
                branch.next_attempt_at_ms = self.runs.table().due_ms(run, Timer::Retry(run, at));
            }
            // After an abort, a call that is under way must be answered or given up before its
            // undo.
            let is_doing = live.voting.is_none() && activity == Activity::Doing;
            branch.waits_for = match branch.kind {
                _ if live.queued(at) == Some(QueuedFor::Target) => {
                    Some(format!("its turn in the backlog of `{}`", branch.resource))
                }
                BranchKind::Step if is_doing => Some("its do, which is under way".into()),
                BranchKind::Prepare if is_doing => Some("its try, which is under way".into()),
                BranchKind::Prepare if branch.state == Working => self
                    .isolation
                    .lock_holder(&branch.resource, &self.runs.branch_id(run, at))
                    .or_else(|| {
                        self.isolation.database_locks().waits_for(&view.gid, &branch.resource)
                    }),
                _ => known.and_then(|known| self.waits_in_lane(&view.gid, known, at)),
            };
            if let Some(worker) = self.awaited_worker(&view.gid, &branch.resource, at) {
                branch.waits_for = Some(worker);
                // To the machine its retry is under way, but that may wait for ever.
                if known.is_some_and(|known| known.needs_operator(live, at).is_some()) {
                    (branch.state, view.stuck) = (Stuck, true);
                }
            }
            if let Some(rule) = known.and_then(|it| self.awaited_rule(&view.gid, it, live, at)) {
                branch.waits_for = Some(rule.into());
            }
        }
        if live.voting.is_some() {
            view::add_turn(
                view,
                self.isolation.admission().queued(&view.gid).and_then(|queued| queued.waits_for),
            );
        }
        self.add_deadline(view, run, known.and_then(|known| known.deadline_ms()), live);
    }

    fn add_deadline(
        &self,
        view: &mut wire::Transaction,
        run: RunId,
        recorded_ms: Option<u64>,
        live: &Live,
    ) {
        // A timer's time differs by a millisecond from one look to the next.
        let timer_ms = self.runs.table().due_ms(run, Timer::Deadline(run));
        let deadline = timer_ms.map(|at_ms| recorded_ms.unwrap_or(at_ms));
        match &mut view.asking {
            Some(asking) => asking.next_attempt_at_ms = deadline,
            None if live.voting.is_some() => {
                let votes = self.runs.table().due_ms(run, Timer::Votes(run));
                view.deadline_at_ms = votes.into_iter().chain(deadline).min();
            }
            None => {}
        }
    }

    /// Describes the suspension or the limit for which a branch's call waits, if there is one.
    fn awaited_rule(
        &self,
        gid: &str,
        known: &Known,
        live: &Live,
        at: Index,
    ) -> Option<&'static str> {
        let branch = known.branches.get(usize::from(at))?;
        let verb = match known.kind(at) {
            Kind::Step if known.decision.is_some() => Verb::Undo,
            Kind::Step | Kind::Deliver => Verb::Do,
            Kind::Prepare => return None,
        };
        let call = CallSubject {
            saga: known.saga(),
            step: &branch.name,
            resource: &branch.resource,
            verb,
        };
        if !self.throttles.concern(call) {
            return None;
        }
        let waits = live.queued(at) == Some(QueuedFor::Target) || self.has_throttled_call(gid, at);
        if self.throttles.is_suspended(call) {
            let waits = waits || self.awaited_worker(gid, &branch.resource, at).is_some();
            return waits.then_some("the end of a suspension, which `handfast status` shows");
        }
        waits.then_some(TURN_UNDER_LIMIT)
    }

    /// Describes the wait of a branch's call, if the call is for a worker and no worker has taken
    /// it.
    pub(super) fn awaited_worker(&self, gid: &str, resource: &str, at: Index) -> Option<String> {
        self.resources.get(resource)?.workers.as_ref()?.waits_for(gid, at)
    }

    /// What an ordered delivery waits for, if it is not the first of its queue.
    fn waits_in_lane(&self, gid: &str, known: &Known, at: Index) -> Option<String> {
        let branch = known.branches.get(usize::from(at))?;
        let planned = known.plan.as_ref()?.branches.get(usize::from(at))?;
        let Work::Calls(calls) = &planned.work else { return None };
        let key = ordered::key(calls).filter(|_| planned.kind == Kind::Deliver)?;
        let resource = self.resources.get(&branch.resource)?;
        let first = self.delivered_before(resource, key, gid, (known.run, at))?;
        Some(format!("{}{key:?})", GidPhrase::EarlierDelivery.write(&first, "")))
    }
}

/// What a delivery waits for, if the databases of its transaction do not show their work yet.
fn awaited_commits(known: &Known, live: &Live, at: Index) -> Option<String> {
    let name = |branch| known.branches[usize::from(branch)].name.as_str();
    let names: Vec<_> = known.awaited_commits(live, at).map(name).collect();
    let waits = !names.is_empty() && live.activity(at) == Activity::Idle;
    waits.then(|| format!("the commit of {}", names.join(", ")))
}
