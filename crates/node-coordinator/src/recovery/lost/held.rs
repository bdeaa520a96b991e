//! Checks an operator's command for a held transaction: one that was unfinished when the log lost
//! its newest records. The transaction may have committed in the lost period, so its resources are
//! asked before a command can abort or continue it. `api` calls this for commands, and the report
//! of a loss lists the same evidence.
//!
//! A committed branch proves that the run was decided to commit. Such a run must never abort, and
//! the operator's `retry` commits the rest of it.
//!
//! A run that was open may have got branches that the log lacks, and may have committed without
//! leaving a mark. So it never continues: a commit could leave out a branch, and the abort at its
//! deadline could undo a commit. Without evidence, only an operator's declaration ends it.

use std::{collections::BTreeMap, sync::Arc};

use handfast_core::{
    id::{BranchId, RunId},
    machine::Output,
    plan::Kind,
    transaction::{Command, Decision, Fate, Index, Known, Live, Record, Saved, Transaction, Voted},
    vote::Ack,
};
use handfast_log::{Entry, ListQuery};
use handfast_node_base::platform::partition_host::Partition;
use handfast_runtime::Staged;
use handfast_wire as wire;

use super::{
    at,
    ending::{end, prepared_branches_of},
    find_marks_at, lost_branch, preparing_resources,
};
use crate::{
    model::{Rejected, known_from, marked_run},
    recovery::Recovery,
    resources::Resource,
    runs::LISTED_MAX,
};

/// Most held transactions whose marks one report of a loss looks up.
const ASKED_MAX: usize = 100;
/// Most pages of open transactions that one report reads to find the held ones.
const PAGES_MAX: usize = 20;
/// Workers keep the rows of their barriers for this many days after they have blanked them, which
/// is after their run's end. `handfast barrier prune` wants the same age.
const BARRIER_ROWS_KEPT_DAYS: u64 = 14;
const DAY_MS: u64 = 86_400_000;
/// The warning about a run that was open at the loss. No resource can tell what the log lacks of
/// it.
const UNLISTED: &str = "it was open at the loss, so it may have steps and deliveries that the log \
                        lacks: after an abort undo those steps by hand, and after a commit send \
                        those deliveries by hand";
/// The warning about an application's transaction block whose later tries write to no SQL database,
/// and so leave no mark.
const UNMARKED_TRY: &str = "a later try of it may have committed without a mark, and its undos \
                            would revert that work: ask its services first, and if so, abort it \
                            and resolve its steps as undone instead of a retry";

/// How a command for a held transaction is carried out.
pub(crate) enum HeldCommandVerdict {
    AsUsual,
    /// It is not carried out, and its caller is told that the outcome is unknown.
    Withhold,
    Commit(LostCommit),
}

/// The evidence that a run has committed.
pub(crate) struct LostCommit {
    run: RunId,
    /// A committed branch, and where or who says so.
    evidence: String,
    /// Whether the log may lack some of its branches.
    was_open: bool,
    /// The branches in the log that have committed.
    committed: Vec<Index>,
    /// Prepared branches that the log lacks.
    added: Vec<(Arc<Resource>, BranchId)>,
}

impl HeldCommandVerdict {
    /// The warning that a dry run of the command shows.
    pub(crate) fn warning(&self) -> Option<String> {
        match self {
            Self::AsUsual => None,
            Self::Withhold => Some("It changes nothing: see `handfast loss status`.".into()),
            Self::Commit(LostCommit { evidence, was_open, .. }) => {
                let but = if *was_open { format!(" But {UNLISTED}.") } else { String::new() };
                Some(format!("It COMMITS the transaction, since {evidence} has committed.{but}"))
            }
        }
    }
}

impl LostCommit {
    /// The step that makes the machine record the commit again. `by` is the operator.
    pub(crate) fn step(
        &self,
        by: &str,
    ) -> impl FnOnce(&Saved, &mut Live, &mut Output<Transaction>) + use<> {
        let run = self.run;
        let committed = self.committed.clone();
        let reason = format!("{} has committed in the lost period (by {by})", self.evidence);
        move |saved, live, out| {
            if saved.known.as_ref().is_some_and(|known| known.run == run) {
                Transaction::recover_commit(saved, live, (&committed, &reason), out);
            }
        }
    }
}

impl Recovery {
    /// Asks the resources of a held transaction before a command decides it or lets it continue.
    ///
    /// # Errors
    /// The command could leave its branches with different ends.
    pub(crate) async fn check_lost_period(
        &self,
        gid: &str,
        command: &Command,
    ) -> Result<HeldCommandVerdict, Rejected> {
        self.check_later_tries(gid, command).await?;
        self.check_barriers_remember(gid, command).await?;
        let Some(known) = self.held_undecided(gid, command).await? else {
            return Ok(HeldCommandVerdict::AsUsual);
        };
        let was_open = known.takes_branches();
        if command.is_commit() {
            let is_clear = !was_open
                && RunEvidence::of(self, &known).await.is_ok_and(|it| it.committed.is_empty());
            return Ok(if is_clear {
                HeldCommandVerdict::AsUsual
            } else {
                HeldCommandVerdict::Withhold
            });
        }
        let RunEvidence { mut committed, added } = RunEvidence::of(self, &known).await?;
        let was_aborted = known.decision.is_some() && self.was_decided_before_loss(gid).await?;
        // An operator has seen such a branch, and has undone it or lets it stand against the abort.
        committed.retain(|(_, id)| match fate(&known, id) {
            Some(Fate::Resolved { committed, .. }) => *committed && !was_aborted,
            _ => true,
        });
        let declared = declared_committed(&known, command);
        let evidence = match (committed.first(), declared) {
            (Some((resource, first)), _) => at(first, &resource.name),
            (None, Some(name)) => format!("`{name}`, by the operator's declaration,"),
            (None, None) if was_open && !command.is_abort() => return Err(cannot_continue(&known)),
            (None, None) => return Ok(HeldCommandVerdict::AsUsual),
        };
        let aborted = was_aborted.then_some("its abort was recorded before the loss");
        if let Some(why) = aborted.or_else(|| known.why_commit_is_not_recovered()) {
            return Err(Rejected::WrongState(format!(
                "{evidence} has committed, but {why}: end its prepared branches with `handfast \
                 loss end`, then `:resolve` each branch"
            )));
        }
        if declared.is_none() && !matches!(command, Command::Retry { fresh_key: false, .. }) {
            return Err(Rejected::WrongState(format!(
                "{evidence} has committed in the lost period: first commit the rest with a plain \
                 `:retry`"
            )));
        }
        committed.retain(|(_, id)| fate(&known, id).is_some());
        let committed = committed.iter().map(|(_, id)| id.index).collect();
        let found = LostCommit { run: known.run, evidence, was_open, committed, added };
        Ok(HeldCommandVerdict::Commit(found))
    }

    /// Refuses a plain retry if the run may have ended so long ago that its rows in the barriers
    /// are deleted. Its calls would then take effect twice. An operator who names a branch has
    /// checked that.
    async fn check_barriers_remember(&self, gid: &str, command: &Command) -> Result<(), Rejected> {
        if !matches!(command, Command::Retry { branch: None, .. }) {
            return Ok(());
        }
        let Some(known) = self.runs.held(gid).await? else { return Ok(()) };
        let may_call =
            |at: Index| known.is_called(at) && (known.decision.is_none() || known.is_pending(at));
        if known.finished || !(0..).take(known.branches.len()).any(may_call) {
            return Ok(());
        }
        let oldest_ms = self.runs.now_ms().saturating_sub(BARRIER_ROWS_KEPT_DAYS * DAY_MS);
        if self.was_unfinished_at(gid, oldest_ms).await? {
            return Ok(());
        }
        Err(Rejected::WrongState(format!(
            "the lost period began more than {BARRIER_ROWS_KEPT_DAYS} days ago, so the barriers \
             may have forgotten its calls, and a retry could run them twice. Check its \
             participants, and `tx resolve` what is done. Then name a branch, as in `tx retry \
             {gid} BRANCH`, to confirm that you have checked"
        )))
    }

    /// Whether the log shows that a held run had not ended before this time: it has a record that
    /// is as new, and from before the loss. That of any run will do, since this one may have waited
    /// for weeks.
    async fn was_unfinished_at(&self, gid: &str, at_ms: u64) -> Result<bool, Rejected> {
        let loss = self.runs.loss().position();
        let entries = self.runs.entries(gid).await?;
        if entries.iter().any(|entry| Some(entry.position) <= loss && entry.at_ms >= at_ms) {
            return Ok(true);
        }
        let query = ListQuery { before: loss, limit: 1, ..ListQuery::default() };
        let last = self.runs.read(move |reader| reader.list(&query)).await?;
        Ok(last.lines.first().is_some_and(|line| line.changed_at_ms >= at_ms))
    }

    /// The transaction, if it is held, may have committed without the log's knowledge, and the
    /// command would decide it or let it continue.
    async fn held_undecided(
        &self,
        gid: &str,
        command: &Command,
    ) -> Result<Option<Known>, Rejected> {
        let decides = command.is_commit() || command.is_abort();
        let continues = matches!(command, Command::Retry { .. } | Command::Edit { .. });
        Ok(self.runs.held(gid).await?.filter(|known| {
            let is_there = |name| known.branches.iter().any(|branch| branch.name == name);
            // Without a plan, the log has the decision, or the participants tell it.
            known.plan.is_some()
                && !known.finished
                && known.decision != Some(Decision::Commit)
                && ((decides || continues) && command.branch().is_none_or(is_there)
                    || declared_committed(known, command).is_some())
        }))
    }

    /// Whether callers and participants may have been told the recorded decision. One from after
    /// the loss was held back.
    async fn was_decided_before_loss(&self, gid: &str) -> Result<bool, Rejected> {
        let entries = self.runs.entries(gid).await?;
        let loss = self.runs.loss().position();
        let decides =
            |entry: &Entry| matches!(serde_json::from_str(&entry.body), Ok(Record::Decided { .. }));
        Ok(entries.iter().any(|entry| Some(entry.position) <= loss && decides(entry)))
    }

    /// Commits the rest of a held transaction, and lets it continue. `by` is the operator.
    ///
    /// # Errors
    /// It is still held, and the command can be repeated.
    pub(crate) async fn commit_lost(
        self: &Arc<Self>,
        gid: &str,
        found: LostCommit,
        by: &str,
    ) -> Result<(), Rejected> {
        let _one = self.runs.loss().ending.lock().await;
        tracing::warn!(gid, evidence = found.evidence, by, "a lost commit is recorded again");
        if found.was_open {
            tracing::warn!(gid, "{UNLISTED}");
        }
        // These come first: once the run is over, they would be rolled back as orphans.
        for (resource, id) in &found.added {
            let ack = end(resource, id.clone(), true).await;
            if ack != Ack::Finished {
                return Err(Rejected::NoAnswer(format!("{}: {ack}", at(id, &resource.name))));
            }
        }
        let recovery = Arc::clone(self);
        let gid = Arc::<str>::from(gid);
        let step = found.step(by);
        let commit = move |partition: &mut Partition<Transaction>| {
            let Some(staged) = partition.stage_step(&gid, step)? else {
                return Ok((false, Staged::default()));
            };
            let known = partition.machine(&gid).and_then(|(saved, _)| saved.known.as_ref());
            let commits = known.is_some_and(|known| known.decision == Some(Decision::Commit));
            if commits {
                // In this order: after a crash, a run that is neither held nor decided could abort.
                partition.flush(recovery.runs.now_ms())?;
                recovery.runs.loss().recovered(partition, &gid)?;
                recovery.isolation.database_locks().restore(partition, &gid, None);
            }
            Ok((commits, staged))
        };
        match self.runs.driver().change(commit).await? {
            true => Ok(()),
            false => Err(Rejected::Overloaded("it has changed or moved meanwhile".into())),
        }
    }
}

/// The branches of a run that its resources show as committed or prepared.
struct RunEvidence {
    committed: Vec<(Arc<Resource>, BranchId)>,
    /// Prepared branches that the log lacks.
    added: Vec<(Arc<Resource>, BranchId)>,
}

impl RunEvidence {
    /// Asks the resources at which the run may have prepared: all, if it was open.
    async fn of(recovery: &Recovery, known: &Known) -> Result<Self, Rejected> {
        let was_open = known.plan.as_ref().is_some_and(|plan| plan.terms.open);
        let prepares_at = |name: &str| {
            let mut branches = (0..).zip(&known.branches);
            branches.any(|(at, branch)| branch.resource == name && known.kind(at) == Kind::Prepare)
        };
        let (mut added, mut silent) = match was_open {
            true => prepared_branches_of(recovery, known.run).await,
            false => Default::default(),
        };
        added.retain(|(_, id)| fate(known, id).is_none());
        let asked =
            preparing_resources(recovery).filter(|it| was_open || prepares_at(&it.name)).collect();
        let (committed, untold) = find_marks_at(recovery, asked, &[known.run]).await;
        silent.extend(untold);
        match silent.first() {
            None => Ok(Self { committed, added }),
            Some(why) => Err(Rejected::NoAnswer(format!(
                "the transaction may have committed in the lost period, and {why}"
            ))),
        }
    }
}

/// The fate of a branch; `None` if the log lacks it.
fn fate<'a>(known: &'a Known, id: &BranchId) -> Option<&'a Fate> {
    let branch = known.branches.get(usize::from(id.index));
    branch.filter(|_| known.kind(id.index) == Kind::Prepare).map(|branch| &branch.fate)
}

/// The branch by which an operator declares that an open run has committed; the log may lack it.
/// The declaration about a step without a result is only about that step.
fn declared_committed<'a>(known: &Known, command: &'a Command) -> Option<&'a str> {
    let Command::Resolve { branch, committed: true, anyway: true } = command else { return None };
    let is_pending_step = (0..).zip(&known.branches).any(|(at, it)| {
        it.name == *branch && known.kind(at) == Kind::Step && it.vote != Voted::Yes
    });
    (known.takes_branches() && !is_pending_step).then_some(branch)
}

fn cannot_continue(known: &Known) -> Rejected {
    let source = match known.plan.as_ref().is_some_and(|plan| plan.terms.ask.is_some()) {
        true => "its caller's local transaction has committed",
        false => "it has committed, at its caller and its participants",
    };
    Rejected::WrongState(format!(
        "the transaction cannot continue: {UNLISTED}. Find out whether {source}. If not, `:abort` \
         it, then `:retry`. If so, `:resolve` one of its branches as `committed` with `anyway`, \
         which commits all of them"
    ))
}

/// The warnings about those of these held transactions whose lost work no resource can show.
pub(super) async fn warnings(
    recovery: &Recovery,
    gids: Vec<String>,
) -> Result<Vec<String>, Rejected> {
    let loss = recovery.runs.loss().position();
    let warnings = recovery.runs.read(move |reader| {
        let mut warnings = Vec::new();
        for gid in &gids {
            let mut entries = reader.stream(gid).unwrap_or_default();
            entries.retain(|entry| Some(entry.position) <= loss);
            let Some(known) = known_from(&entries) else { continue };
            if known.takes_branches() {
                warnings.push(format!("`{gid}`: {UNLISTED}"));
            }
            if is_block_with_undos(&known) {
                warnings.push(format!("`{gid}`: {UNMARKED_TRY}"));
            }
        }
        Ok(warnings)
    });
    warnings.await
}

/// Whether it is a caller's block, and may still call an undo.
fn is_block_with_undos(known: &Known) -> bool {
    let Some(plan) = known.plan.as_ref().filter(|it| it.terms.is_joinable()) else { return false };
    let may_be_undone =
        |at: Index| plan.has_undo(at) && (known.decision.is_none() || known.is_pending(at));
    known.decision != Some(Decision::Commit) && (0..).take(known.branches.len()).any(may_be_undone)
}

/// The committed branches of held transactions whose commit the log lacks.
pub(super) async fn committed(
    recovery: &Recovery,
    incomplete: &mut Vec<String>,
) -> Result<Vec<(RunId, wire::LostBranch)>, Rejected> {
    let mut gids = BTreeMap::new();
    let mut query = ListQuery { open_only: true, limit: LISTED_MAX, ..ListQuery::default() };
    let mut has_more = recovery.runs.loss().holds_any();
    for _ in 0..PAGES_MAX {
        if !has_more || gids.len() > ASKED_MAX {
            break;
        }
        let asked = query.clone();
        let page = recovery.runs.read(move |reader| reader.list(&asked)).await?;
        for line in page.lines.into_iter().filter(|line| !line.state.starts_with("committing")) {
            let is_named = |it: &Arc<Resource>| line.label.split(' ').any(|word| word == it.name);
            let run =
                marked_run(&line.label).filter(|run| recovery.runs.loss().holds(&line.name, *run));
            gids.extend(
                run.filter(|_| preparing_resources(recovery).any(is_named))
                    .map(|run| (run, line.name)),
            );
        }
        (query.before, has_more) = (page.next, page.next.is_some());
    }
    if has_more || gids.len() > ASKED_MAX {
        incomplete.push("more held transactions may have committed: `tx retry` checks each".into());
    }
    let runs: Vec<_> = gids.keys().take(ASKED_MAX).copied().collect();
    let (found, silent) =
        find_marks_at(recovery, preparing_resources(recovery).collect(), &runs).await;
    incomplete.extend(silent);
    let branch = |(resource, id): (Arc<Resource>, BranchId)| {
        let listed = lost_branch(&resource.name, &id, gids.get(&id.run).cloned());
        (id.run, wire::LostBranch { committed: true, ..listed })
    };
    Ok(found.into_iter().map(branch).collect())
}
