//! Sends commands (commit, abort, retry, edit, resolve, rerun) and new branches to the state
//! machine of an existing transaction, and waits for its response.
//!
//! The machine alone cannot judge every command: it does not know whether the log has lost records
//! in a restore, or whether a call is queued for a worker. Those checks are made here. The callers
//! are the request handlers of `ScopedApi` and `Coordinator`; bulk commands also use the queries
//! here that select a transaction's stuck or lost branches.

use std::time::{Duration, Instant};

use handfast_core::{
    id::RunId,
    rules::Rules,
    transaction::{
        AckWhen, Activity, Answer, Branch, Command, CommitRequest, Decision, Fate, Index, Input,
        Known, KnownBranch,
    },
};
use handfast_log::Entry;
use handfast_node_base::{platform::backoff::Backoff, problem::codes::CALLER_ABORT};
use handfast_wire as wire;

use super::{Api, signals::index_of};
use crate::{
    model::{Present, Rejected, command_input, first_run_id, view},
    recovery::HeldCommandVerdict,
    runs::{ResponseDetail, TransactionAnswer},
};

/// Most time that a `:commit` waits for the databases. Its caller then learns of the decision.
const APPLIED_WITHIN_MS: u64 = 5_000;
/// How long a `resolve` of an open transaction's undo waits for a running call of that undo.
const UNDO_ENDS_WITHIN: Duration = Duration::from_secs(1);

impl Api {
    /// Sends a command to a transaction; `reason` and `by` are kept for the audit trail. Returns
    /// the machine's answer, or the current state when `wait_ms` is over.
    pub(crate) async fn command(
        &self,
        gid: &str,
        command: Command,
        (reason, by): (&str, &str),
        wait_ms: u64,
    ) -> Result<wire::Transaction, Rejected> {
        if let Command::CommitWith(commit) = command {
            return Box::pin(self.commit(gid, commit, (reason, by), wait_ms)).await;
        }
        self.check_begun(gid).await?;
        // Boxed, because every command holds this future, and few come far.
        match Box::pin(self.recovery.check_lost_period(gid, &command)).await? {
            HeldCommandVerdict::AsUsual => {}
            HeldCommandVerdict::Withhold => return self.show(gid, false).await,
            HeldCommandVerdict::Commit(found) => {
                tracing::info!(gid, by, command = command.name(), reason, "a command");
                self.recovery.commit_lost(gid, found, by).await?;
                return Ok(self.show(gid, false).await.unwrap_or_else(|_| view::unknown(gid)));
            }
        }
        // If the transaction has finished, the machine would refuse the retry, although releasing
        // the transaction was all that the command had to do.
        let retries_all = matches!(command, Command::Retry { branch: None, .. });
        if retries_all && self.runs.release_finished(gid).await? {
            tracing::info!(gid, by, command = command.name(), reason, "a command");
            return Ok(self.show(gid, false).await.unwrap_or_else(|_| view::unknown(gid)));
        }
        if matches!(command, Command::Retry { .. } | Command::Edit { .. }) {
            self.runs.release(gid, command.branch()).await?;
        }
        if let Command::Resolve { branch, committed: false, anyway: false } = &command {
            Box::pin(self.await_undo_of_block(gid, branch)).await?;
        }
        let name = command.name();
        let branch = command.branch();
        tracing::info!(gid, by, command = name, branch, reason, "a command");
        let changes = matches!(
            command,
            Command::Edit { .. } | Command::Resolve { .. } | Command::ResolveWithOutput { .. }
        );
        let changed = branch.filter(|_| changes).map(str::to_owned);
        // The machine refuses to change a step during its call. It does resolve an undo then, whose
        // call no worker may take afterwards.
        Box::pin(self.withdraw_waiting_calls(gid, changed.as_deref())).await;
        if let Command::Edit { branch, .. } = &command
            && let Some(known) = self.runs.known(gid).await?
            && let Some(at) = index_of(&known, branch)
        {
            self.execution.withdraw_waiting_delivery(gid, &known, at);
        }
        let detail = ResponseDetail::WithTimeline;
        let is_abort = command.is_abort();
        let shown = self.send_command(gid, command, (reason, by), detail, wait_ms).await;
        Box::pin(self.withdraw_waiting_calls(gid, changed.as_deref())).await;
        let mut shown = shown?;
        if is_abort && shown.saga.is_some() {
            let had_aborted = shown.reason.as_ref().is_some_and(|it| it.code != CALLER_ABORT.name);
            if had_aborted && !self.runs.has_older_nodes() {
                let command = Command::CancelLate;
                shown = self.send_command(gid, command, (reason, by), detail, wait_ms).await?;
            }
            // This follows the machine's response, so it sees every restart that came before.
            match Box::pin(self.check_not_restarted(gid)).await {
                Ok(()) => {}
                Err(refusal @ Rejected::WrongState(_)) => return Err(refusal),
                Err(_) => return Ok(view::unknown(gid)),
            }
        }
        Ok(shown)
    }

    /// Waits for a running undo of an open transaction (a *block* in the SDKs). The next try of the
    /// work begins once the undos are resolved, and an undo that still runs could remove that try's
    /// work.
    async fn await_undo_of_block(&self, gid: &str, branch: &str) -> Result<(), Rejected> {
        let end = Instant::now() + UNDO_ENDS_WITHIN;
        let mut backoff = Backoff::new();
        loop {
            let Some((saved, live)) = self.runs.look(gid).await? else { return Ok(()) };
            let is_under_way = saved.known.as_ref().is_some_and(|known| {
                let is_called = |at| known.is_called(at) && live.activity(at) == Activity::Applying;
                known.plan.as_ref().is_some_and(|plan| plan.terms.open)
                    && matches!(known.decision, Some(Decision::Abort(_)))
                    && index_of(known, branch).is_some_and(is_called)
            });
            match is_under_way {
                false => return Ok(()),
                true if Instant::now() >= end => return Err(Rejected::CallUnderWay),
                true => backoff.wait().await,
            }
        }
    }

    /// Sends an application's commit. Such commits are frequent, so they get neither a log line nor
    /// a timeline.
    pub(super) async fn commit(
        &self,
        gid: &str,
        commit: Box<CommitRequest>,
        reason_and_caller: (&str, &str),
        wait_ms: u64,
    ) -> Result<wire::Transaction, Rejected> {
        self.check_begun(gid).await?;
        let command = Command::CommitWith(commit);
        let detail = ResponseDetail::WithBranches;
        // Boxed, because every commit holds this future, and few come far.
        let verdict = Box::pin(self.recovery.check_lost_period(gid, &command)).await?;
        if !matches!(verdict, HeldCommandVerdict::AsUsual) {
            return self.show(gid, false).await;
        }
        self.send_command(gid, command, reason_and_caller, detail, wait_ms).await
    }

    /// Gives a checked command to the machine, and waits for its response.
    async fn send_command(
        &self,
        gid: &str,
        command: Command,
        (reason, by): (&str, &str),
        detail: ResponseDetail,
        wait_ms: u64,
    ) -> Result<wire::Transaction, Rejected> {
        let resolves = matches!(command, Command::Resolve { .. });
        let waiting = self.runs.callers().wait(detail);
        let input = command_input(waiting.request, command, reason, by);
        let Some(TransactionAnswer { answer, known }) =
            self.runs.ask_machine(gid, input, waiting, wait_ms).await?
        else {
            return Ok(self.show(gid, false).await.unwrap_or_else(|_| view::unknown(gid)));
        };
        let answered = view::answered(gid, answer, AckWhen::Decided)?;
        if resolves {
            // The command was carried out. If this fails, the transaction only stays listed.
            let _ = self.runs.release_finished(gid).await;
        }
        let Some(known) = known else { return Ok(answered) };
        // The command was carried out, also if its timeline cannot be read now.
        let mut shown = match detail {
            ResponseDetail::WithTimeline => {
                let mut entries = self.runs.recent_entries(gid).await.unwrap_or_default();
                self.execution.hide_credentials_in_records(&known.view, &mut entries);
                known.with_timeline(&entries)
            }
            _ => known.view,
        };
        self.execution.add_outputs(&mut shown).await;
        Ok(shown)
    }

    /// Commits, and answers when the caller can read its writes. If a database takes too long, the
    /// outcome is unknown and the state `committing`, as for a transaction that begins with `ack`.
    pub(super) async fn commit_and_await_writes(
        &self,
        gid: &str,
        commit: &CommitRequest,
        reason_and_caller: (&str, &str),
        wait_ms: u64,
    ) -> Result<wire::Transaction, Rejected> {
        use wire::BranchState::{Finished, ReadOnly, Resolved, Skipped};
        let asked = Instant::now();
        let each_ms = APPLIED_WITHIN_MS.min(wait_ms);
        let send = || self.commit(gid, commit.clone().into(), reason_and_caller, each_ms);
        let mut known = send().await?;
        // Steps or votes have used the time. The commit is under way, so errors are not reported.
        for waited_ms in (each_ms..wait_ms).step_by(APPLIED_WITHIN_MS as usize) {
            let has_timed_out = asked.elapsed() >= Duration::from_millis(waited_ms);
            if known.outcome != wire::Outcome::Unknown || !has_timed_out {
                break;
            }
            known = send().await.unwrap_or(known);
        }
        let is_pending = |branch: &wire::BranchView| {
            branch.kind == wire::BranchKind::Prepare
                && !matches!(branch.state, Finished | ReadOnly | Resolved | Skipped)
        };
        if known.state == wire::State::Committing && known.branches.iter().any(is_pending) {
            known.outcome = wire::Outcome::Unknown;
        }
        Ok(known)
    }

    /// Refuses a command to a transaction that waits for its turn. "No such transaction" would be
    /// wrong: it may still commit.
    pub(super) async fn check_begun(&self, gid: &str) -> Result<(), Rejected> {
        if self.isolation.admission().is_before_begin(gid) && self.runs.look(gid).await?.is_none() {
            let why = "the transaction waits for its turn, and takes commands once it has begun";
            return Err(Rejected::Overloaded(why.into()));
        }
        Ok(())
    }

    /// The current state of a transaction with a plan.
    pub(crate) async fn present(&self, gid: &str) -> Result<Present, Rejected> {
        let (saved, _) = self.runs.look(gid).await?.ok_or(Rejected::NoSuchTransaction)?;
        let no_plan =
            || Rejected::WrongState("its branches are all plain ones that prepare".into());
        let known = saved.known.ok_or_else(no_plan)?;
        let plan = known.plan.clone().ok_or_else(no_plan)?;
        let branches = (0..).zip(&known.branches).map(|(at, branch)| KnownBranch {
            proof: known.output(at).cloned().unwrap_or_default(),
            ..branch.clone()
        });
        let branches = branches.collect();
        let is_decided = known.decision.is_some();
        Ok(Present { gid: gid.into(), branches, plan, is_decided })
    }

    /// The names of the stuck branches: only the one called `named`, and only those at the resource
    /// `at`, if these are given. A branch that ended against the decision must be looked at by
    /// itself, so it is included only by its name.
    pub(crate) async fn stuck(
        &self,
        gid: &str,
        named: Option<&str>,
        at: Option<&str>,
    ) -> Result<Vec<String>, Rejected> {
        let (saved, live) = self.runs.look(gid).await?.ok_or(Rejected::NoSuchTransaction)?;
        if saved.known.as_ref().is_some_and(Known::is_left_to_protocol) {
            return Err(Rejected::WrongState(
                "it is not decided, and must be handled individually".into(),
            ));
        }
        let known = saved.known.filter(|known| !known.finished);
        let branches = known.map(|known| known.branches).unwrap_or_default().into_iter();
        // Includes branches that are being retried now.
        let waits = |place: Index, branch: &KnownBranch| match branch.fate {
            Fate::Stuck(_) => live.activity(place) != Activity::Finished,
            Fate::Heuristic(_) => named.is_some(),
            Fate::Open | Fate::Applied | Fate::Resolved { .. } | Fate::Rerun(_) => false,
        };
        let is_meant = |branch: &KnownBranch| {
            named.is_none_or(|named| branch.name == named)
                && at.is_none_or(|at| branch.resource == at)
        };
        let stuck = (0..).zip(branches).filter(|(place, one)| is_meant(one) && waits(*place, one));
        let stuck: Vec<_> = stuck.map(|(_, branch)| branch.name).collect();
        if stuck.is_empty() {
            let what = named.map_or("no branch of it".into(), |named| format!("no branch {named}"));
            let place = at.map(|at| format!(" at {at}")).unwrap_or_default();
            return Err(Rejected::WrongState(format!("{what} is stuck{place}")));
        }
        Ok(stuck)
    }

    /// The names of the branches that may be lost, at one resource if it is given: those that ended
    /// against the decision, and stuck ones of databases. Sessions are left out, because they
    /// cannot run again.
    pub(crate) async fn lost(&self, gid: &str, at: Option<&str>) -> Result<Vec<String>, Rejected> {
        let (saved, _) = self.runs.look(gid).await?.ok_or(Rejected::NoSuchTransaction)?;
        let lost = saved.known.into_iter().flat_map(|known| {
            let is_lost = |(at, branch): &(Index, &KnownBranch)| {
                let is_against = matches!(branch.fate, Fate::Heuristic(_));
                is_against && !known.is_session(*at) || known.lost_work(*at).is_some()
            };
            let lost = (0..).zip(&known.branches).filter(is_lost).map(|(_, branch)| branch.clone());
            lost.collect::<Vec<_>>()
        });
        let here = lost.filter(|branch| at.is_none_or(|at| branch.resource == at));
        let lost: Vec<_> = here.map(|branch| branch.name).collect();
        match lost.is_empty() {
            true => Err(Rejected::WrongState(
                "no branch of it can run again there; correct a lost session by hand".into(),
            )),
            false => Ok(lost),
        }
    }

    /// Adds a branch to an open transaction. Returns whether it was added, and the transaction.
    pub(crate) async fn add(
        &self,
        gid: &str,
        branch: Branch,
        rules: Option<Rules>,
        wait_ms: u64,
    ) -> Result<(bool, wire::Transaction), Rejected> {
        let name = branch.name.clone();
        self.resources.check_known(std::slice::from_ref(&branch))?;
        // The new branch could get the id of one that was added in the lost period.
        if self.runs.held(gid).await?.is_some() {
            let why = "the node's log has lost its end since this transaction began, so it takes \
                       no more branches: abort it, and see `handfast loss status`";
            return Err(Rejected::WrongState(why.into()));
        }
        let waiting = self.runs.callers().wait(ResponseDetail::WithBranches);
        let request = waiting.request;
        let input = match rules {
            None => Input::Add { request, branch },
            Some(rules) => Input::AddWith { request, branch, rules: rules.into() },
        };
        match self.runs.ask_machine(gid, input, waiting, wait_ms).await? {
            None => {
                let known = self.execution.known_view(gid).await;
                Ok((false, known.unwrap_or_else(|| view::unknown(gid))))
            }
            Some(TransactionAnswer { answer: Answer::OtherContent, .. }) => {
                Err(Rejected::OtherBranch(name))
            }
            Some(told) => {
                let is_taken = matches!(told.answer, Answer::Added | Answer::Done(_));
                let answered = view::answered(gid, told.answer, AckWhen::Decided)?;
                Ok((is_taken, told.known.map_or(answered, |known| known.view)))
            }
        }
    }

    /// If an earlier run decided this abort, adds when that was, and that the gid keeps this
    /// answer.
    pub(super) async fn date_abort(&self, aborted: &mut wire::Transaction, run: RunId) {
        let known =
            self.runs.look(&aborted.gid).await.ok().flatten().and_then(|(saved, _)| saved.known);
        // After a collision a transaction has a later run id, but it is still the same request.
        if known.is_none_or(|known| first_run_id(known.run) == first_run_id(run)) {
            return;
        }
        let Ok(entries) = self.runs.entries(&aborted.gid).await else { return };
        let is_decision = |entry: &&Entry| entry.body.starts_with(r#"{"kind":"decided""#);
        let Some(decided) = entries.iter().find(is_decision) else { return };
        aborted.decided_at_ms = Some(decided.at_ms);
        if let Some(reason) = &mut aborted.reason {
            let ago_s = self.runs.now_ms().saturating_sub(decided.at_ms) / 1000;
            reason.cure = Some(format!(
                "This was decided {ago_s} s ago, and the gid keeps this answer. Fix the cause, \
                 then send the same request under a new gid, or run the block with `retry`."
            ));
        }
    }
}
