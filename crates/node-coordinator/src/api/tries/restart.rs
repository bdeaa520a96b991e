//! Checks and records an operator's restart of an aborted saga run, and follows recorded restarts
//! to the newest run.
//!
//! A restart runs the saga again as the next *try* of its gid, such as `order-1:try2`. It is
//! refused while an earlier try is not fully undone, because a late undo could remove the new try's
//! work. The node's restart command calls the checks and then records the next try; signals and
//! aborts use the lookups to find the try that now does the work.

use std::time::Duration;

use handfast_core::{
    plan::Kind,
    transaction::{
        AckWhen, Answer, Command, Decision, Index, Known, Live, NextTry, RestartRefusal,
    },
    tries::{TryState, TryVerdict, judge},
};
use handfast_log::LogReader;
use handfast_node_base::{
    platform::{
        refusal_after_restore,
        retry_gids::{BLOCK_TRIES_MAX, BusinessKey, split},
    },
    problem::{Problem, codes},
};
use handfast_wire as wire;
use tokio::time::{Instant, sleep};

use super::{Api, ScopedApi, ShowTransaction, StoredTries, later_tries, refusal, tries_used_up};
use crate::{
    execution::calls,
    model::{
        Begin, Rejected, checks, known_from,
        next_try::{
            restart::{NewestTry, Objection, RestartCheck, objections, restart_of},
            steps_without_undo,
        },
        publishes, view,
    },
};

/// How long a restart waits for the result of a delivery's call that is under way.
const CALL_ENDS_WITHIN: Duration = Duration::from_secs(2);
/// The time between two requests for that result.
const ASKS_EVERY: Duration = Duration::from_millis(10);
const NOT_BEGUN: &str = "the log does not have: abort that try once it has begun";

impl ScopedApi<'_> {
    /// Checks whether a run can be restarted, and changes nothing. It must run at the node that has
    /// the run's state machine.
    pub async fn check_restart(self, gid: &str) -> Result<RestartCheck, Problem> {
        let api = self.api;
        self.check_transaction(gid).await?;
        if !api.is_migrated() {
            let cure = "Upgrade all nodes, and see `handfast store schema --migrate`.";
            let detail = "the store is not migrated, so it cannot record a restart";
            return Err(Problem::new(&codes::WRONG_STATE, detail).cure(cure));
        }
        if api.runs.loss().is_on_hold() || api.runs.loss().holds_gid(gid) {
            return Err(refusal_after_restore::refusal("this run may have been restarted before"));
        }
        api.check_begun(gid).await?;
        let tries = api.tries_of(gid, &self.aborted_run(gid).await?.0).await?;
        // This second look follows the list, so a listed try that is its restart is known as such.
        let (known, live) = self.aborted_run(gid).await?;
        if known.is_erased() && known.next_try().is_none() {
            let detail = format!("`{gid}` is erased, so its input is gone");
            return Err(Problem::new(&codes::WRONG_STATE, detail).cure("Start a new run."));
        }
        let number = split(gid).1;
        let is_superseded = tries.states.iter().any(|(other, _)| *other > number);
        let shown = api.show(gid, false).await?;
        let is_before_restore = api.runs.loss().is_before(known.run);
        let mut objections = objections(&known, &live, &shown, (is_superseded, is_before_restore));
        if Box::pin(self.has_parent_committed_first(&known, &shown)).await {
            objections.retain(|objection| *objection != Objection::HasParent);
        }
        let colliding_child = Box::pin(api.colliding_child(gid, &known)).await?;
        objections.extend(colliding_child.as_ref().map(|_| Objection::ChildTwice));
        objections.sort_unstable();
        Ok(RestartCheck {
            objections,
            colliding_child: colliding_child
                .map(|child| if self.scope.shows_gid(&child) { child } else { "…".into() }),
            steps_without_undo: steps_without_undo(&shown).map(String::from).collect(),
            refusal: check_undone(gid, &known, &live, &tries).err(),
            cancelled: pending_deliveries(&known).map(|(_, name)| name.into()).collect(),
            next_gid: tries.key.gid(number + 1),
            known,
        })
    }

    /// Whether the parent had committed before this run aborted. It then has not acted on the
    /// abort, and will never start the run anew.
    async fn has_parent_committed_first(self, known: &Known, run: &wire::Transaction) -> bool {
        let parent = known.plan.as_ref().and_then(|plan| plan.terms.parent.as_deref());
        let Some(parent) = parent else { return false };
        self.show(parent, false).await.is_ok_and(|parent| {
            let times = parent.decided_at_ms.zip(run.decided_at_ms);
            parent.outcome == wire::Outcome::Committed
                && times.is_some_and(|(committed_ms, aborted_ms)| committed_ms < aborted_ms)
        })
    }

    async fn aborted_run(self, gid: &str) -> Result<(Known, Live), Problem> {
        let looked = self.api.runs.look(gid).await?;
        let (saved, live) = looked.ok_or_else(|| self.explain(Rejected::NoSuchTransaction))?;
        let has_aborted = |known: &Known| {
            known.next_try().is_some()
                || !known.is_mixed()
                    && !matches!(TryState::of(known), TryState::Undecided | TryState::Committed)
        };
        Ok((saved.known.filter(has_aborted).ok_or_else(|| not_aborted(gid))?, live))
    }

    /// Records the next try of a run, unless it has one. Returns the run as the log has it then.
    pub async fn record_restart(
        self,
        gid: &str,
        next: &NextTry,
        unless_cancelled: bool,
        (reason, by): (&str, &str),
    ) -> Result<Known, Problem> {
        let command = match unless_cancelled {
            true => Command::RestartUnlessCancelled(next.clone().into()),
            false => Command::Restart(next.clone().into()),
        };
        tracing::info!(gid, by, command = command.name(), reason, "a command");
        let end = Instant::now() + CALL_ENDS_WITHIN;
        while let Some(answer) = self.send_command(gid, command.clone(), (reason, by)).await? {
            if answer != Answer::CallUnderWay || Instant::now() >= end {
                view::answered(gid, answer, AckWhen::Decided)?;
                break;
            }
            let (known, _) = self.aborted_run(gid).await?;
            for (at, _) in pending_deliveries(&known) {
                calls::withdraw(&self.api.execution, gid, &known, at);
            }
            sleep(ASKS_EVERY).await;
        }
        let stored = self.api.stored_run(gid).await.ok().flatten();
        stored.filter(|known| known.next_try().is_some()).ok_or_else(|| {
            Problem::new(&codes::UNKNOWN, "it is not known whether the restart was recorded")
                .cure("Repeat the command: it starts at most one try.")
        })
    }

    /// The objection to a restart that is recorded, if a delivery has left since it was checked.
    pub async fn late_objection(self, gid: &str) -> Option<Objection> {
        let (known, live) = self.aborted_run(gid).await.ok()?;
        known.may_have_announced_abort(&live).then_some(Objection::Announced)
    }

    /// As [`ScopedApi::show`], for a gid that another node may run.
    pub async fn show_at_holder(self, gid: &str) -> Result<wire::Transaction, Problem> {
        let call =
            ShowTransaction { gid: gid.into(), scope: self.scope.clone(), with_values: false };
        self.api.role.run_at_holder(gid, call, self.show(gid, false)).await
    }
}

impl Api {
    /// A run as the log has it, whichever node runs it.
    pub async fn stored_run(&self, gid: &str) -> Result<Option<Known>, Rejected> {
        let entries = self.runs.entries(gid).await?;
        if entries.is_empty() {
            return Ok(None);
        }
        known_from(&entries).map(Some).ok_or(Rejected::Damaged)
    }

    /// The newest later try of a gid that a restart has begun. The log may have forgotten the gid.
    pub async fn later_restart(&self, gid: &str) -> Result<Option<NewestTry>, Rejected> {
        let StoredTries { key, states } = self.stored_tries(gid).await?;
        let own = split(gid).1;
        for &(number, _) in states.iter().rev() {
            let gid = key.gid(number);
            if number > own
                && let Some(known) = self.stored_run(&gid).await?
                && restart_of(&known).is_some()
            {
                return Ok(Some(NewestTry { gid, known, lacks_next_try: false }));
            }
        }
        Ok(None)
    }

    /// Follows the restarts of a run to the last one that the log has. That may be the run itself.
    pub async fn newest_try(&self, gid: &str) -> Result<Option<NewestTry>, Rejected> {
        let first = match self.stored_run(gid).await? {
            Some(known) => Some(NewestTry { gid: gid.into(), known, lacks_next_try: false }),
            None => self.later_restart(gid).await?,
        };
        let Some(mut newest) = first else { return Ok(None) };
        while let Some(gid) = newest.known.next_try().map(|next| next.gid.clone()) {
            match self.stored_run(&gid).await? {
                Some(known) if restart_of(&known).is_some_and(|it| it.gid == newest.gid) => {
                    newest = NewestTry { gid, known, lacks_next_try: false };
                }
                // Other work has taken the gid, so this restart never begins.
                Some(_) => break,
                None => return Ok(Some(NewestTry { lacks_next_try: true, ..newest })),
            }
        }
        Ok(Some(newest))
    }

    /// At the holder of an aborted run: refuses its abort if its work goes on in a later try.
    pub(crate) async fn check_not_restarted(&self, gid: &str) -> Result<(), Rejected> {
        let known = self.runs.look(gid).await?.and_then(|(saved, _)| saved.known);
        let Some(next) = known.as_ref().and_then(Known::next_try) else { return Ok(()) };
        // Memory may be ahead of the log.
        if self.stored_run(&next.gid).await?.is_none() {
            return Err(abort_refusal(gid, &next.gid, NOT_BEGUN));
        }
        self.check_newest_aborted(gid, &[]).await
    }

    /// Refuses the abort of a restarted run, unless its newest try has aborted or is in `aborted`.
    pub(crate) async fn check_newest_aborted(
        &self,
        gid: &str,
        aborted: &[String],
    ) -> Result<(), Rejected> {
        let Some(newest) = self.newest_try(gid).await? else { return Ok(()) };
        if let Some(next) = newest.known.next_try().filter(|_| newest.lacks_next_try) {
            return Err(abort_refusal(gid, &next.gid, NOT_BEGUN));
        }
        match newest.known.decision {
            Some(Decision::Abort(_)) => Ok(()),
            Some(Decision::Commit) => Err(abort_refusal(gid, &newest.gid, "has committed")),
            None if aborted.contains(&newest.gid) => Ok(()),
            None => Err(abort_refusal(gid, &newest.gid, "is running: abort that try")),
        }
    }

    /// The checks of a start that no repeat would pass. They precede the record of a restart,
    /// which cannot be taken back.
    pub async fn check_before_begin(&self, mut begin: Begin) -> Result<(), Problem> {
        // Another share may hold the gid, so no check may look for it here.
        begin.is_new = true;
        checks::check_times(&begin, self.runs.now_ms())?;
        self.resources.check_functions(&begin.branches)?;
        checks::check_bodies(&begin, |name: &str| self.resources.find(name).ok()?.content_type())?;
        if begin.branches.iter().any(|branch| publishes(&branch.planned.work)) {
            self.execution.check_messages(&begin).await?;
        }
        Ok(())
    }

    async fn tries_of(&self, gid: &str, known: &Known) -> Result<StoredTries, Rejected> {
        let Some(restart) = restart_of(known) else { return self.stored_tries(gid).await };
        let key = BusinessKey::new(&restart.first_gid);
        let read = move |reader: &dyn LogReader| {
            let lines = later_tries(reader, &key)?;
            StoredTries::of_lines(reader, key, lines)
        };
        self.runs.read_unless_store_is_down(read).await
    }
}

/// Refuses while this try or an earlier one could still touch the work of the next.
fn check_undone(gid: &str, known: &Known, live: &Live, tries: &StoredTries) -> Result<(), Problem> {
    let number = split(gid).1;
    // The log may lack the end of its own undos, which the record of the restart will sync.
    let earlier = Vec::from_iter(tries.states.iter().copied().filter(|it| it.0 < number));
    let (blocker, state) = match (known.check_restart(live), judge(number + 1, &earlier)) {
        (Err(RestartRefusal::NotAborted), _) => return Err(not_aborted(gid)),
        (Err(RestartRefusal::Undoing), _) => (gid.into(), TryState::Undoing),
        (Err(RestartRefusal::Stuck), _) => (gid.into(), TryState::Stuck),
        (_, TryVerdict::Blocked(other, state)) => (tries.key.gid(other), state),
        _ if number >= BLOCK_TRIES_MAX => return Err(tries_used_up(&tries.key)),
        // A call under way may only wait in a queue, from which the command takes it.
        _ => return Ok(()),
    };
    Err(refusal(&blocker, state).cure(match state {
        TryState::Committed => "The work is done. Do not run it again.",
        TryState::Stuck => "Finish it with `handfast tx retry` or `tx resolve`, and restart again.",
        _ => "Repeat the command when that try has ended.",
    }))
}

fn abort_refusal(gid: &str, newest: &str, state: &str) -> Rejected {
    Rejected::WrongState(format!("`{gid}` was restarted as `{newest}`, which {state}"))
}

fn not_aborted(gid: &str) -> Problem {
    let detail = format!("`{gid}` has not aborted, or is mixed, so it cannot be restarted");
    Problem::new(&codes::WRONG_STATE, detail)
        .cure(format!("See `handfast tx show {gid}`. A stuck run continues with `tx retry`."))
}

fn pending_deliveries(known: &Known) -> impl Iterator<Item = (Index, &str)> {
    let branches = (0..).zip(&known.branches).map(|(at, branch)| (at, branch.name.as_str()));
    branches.filter(|&(at, _)| {
        !known.finished && known.kind(at) == Kind::Deliver && known.is_pending(at)
    })
}
