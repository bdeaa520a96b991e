//! The transactions that the node begins by itself, for a message or an overdue run of a flow.
//!
//! A gid's outcome never changes. So a run that was undone after a [`next_try::failure`] is
//! followed by another under the next gid: `GID`, `GID:try2`, and so on. Everybody walks these in
//! order, so at most one of them commits.

mod lost_period;

use handfast_node_base::{
    platform::{
        backoff::Backoff,
        retry_gids::{TRIES_MAX, gid_of},
    },
    problem::{Problem, codes},
};
use handfast_node_coordinator::{
    Transactions, message_without_exception,
    next_try::{self, TryStarter},
};
use handfast_wire::{self as wire, BranchState, Outcome, State, When};
use tokio::time::Instant;

pub(crate) use self::lost_period::LostPeriod;

/// What a run means for its cause.
pub(crate) enum Fate {
    /// It may still abort for a passing reason, or is being undone after that.
    Open,
    /// It has committed, cannot abort any more, or [is the last try](next_try::is_last_try).
    Kept,
    /// It has aborted, and that is the saga's answer, or the run is erased.
    Aborted,
    /// It is undone, and another run may succeed.
    Again(RunFailure),
    /// It has aborted, and another run would be wrong.
    Blocked(RunFailure),
}

/// An abort that is not the saga's answer.
pub(crate) struct RunFailure {
    pub why: String,
    /// See [`next_try::is_permanent`].
    pub is_permanent: bool,
}

/// What the caller of [`RetriedRuns::next`] is to do.
pub(crate) enum NextStep {
    /// Begin a run under this gid, and ask again.
    Begin(String),
    /// The last gid is used up, for this reason.
    GiveUp(RunFailure),
    /// The run is not `Open`, unless the walk's time is over. After `Again`, a later walk goes on
    /// with the next gid.
    Settled(Fate),
}

/// A walk over the runs of one cause. It begins at most one.
pub(crate) struct RetriedRuns<'a> {
    transactions: &'a Transactions,
    first_gid: &'a str,
    starter: TryStarter,
    /// The try that is looked at, from 1.
    pub number: usize,
    pub has_begun: bool,
    /// If it is set, the walk waits for an open run only until then, and not for a stuck one.
    pub until: Option<Instant>,
    /// The run as it was when the walk settled.
    pub settled: Option<wire::Transaction>,
    backoff: Backoff,
}

impl<'a> RetriedRuns<'a> {
    pub fn new(transactions: &'a Transactions, first_gid: &'a str, starter: TryStarter) -> Self {
        Self {
            transactions,
            first_gid,
            starter,
            number: 1,
            has_begun: false,
            until: None,
            settled: None,
            backoff: Backoff::new(),
        }
    }

    pub fn gid(&self) -> String {
        gid_of(self.first_gid, self.number)
    }

    /// Goes to the first of these tries that is known. Aborted ones may be forgotten while a later
    /// one waits.
    pub async fn go_to_known(&mut self, numbers: Vec<usize>) -> Result<(), Problem> {
        let gids = numbers.iter().map(|number| gid_of(self.first_gid, *number)).collect();
        let found = self.transactions.coordinator().api().first_known(gids).await?;
        self.number = found.map_or(1, |index| numbers[index]);
        Ok(())
    }

    /// Whether a later try may be known. It is much cheaper than [`Self::go_to_known`].
    pub async fn may_have_later_try(&self) -> Result<bool, Problem> {
        let api = self.transactions.coordinator().api();
        Ok(api.may_have_later_try(self.first_gid).await?)
    }

    pub async fn find(&self) -> Result<Option<wire::Transaction>, Problem> {
        match self.transactions.unscoped().show(&self.gid(), true).await {
            Err(problem) if problem.wire().code == codes::NO_SUCH_TRANSACTION.name => Ok(None),
            run => run.map(Some),
        }
    }

    /// Goes to the next try if that is known, and this run has aborted and is erased, which hides
    /// whether another was to follow. Returns whether it did.
    pub async fn pass_erased(&mut self, run: &wire::Transaction) -> Result<bool, Problem> {
        if !run.erased || run.outcome != Outcome::Aborted || self.number >= TRIES_MAX {
            return Ok(false);
        }
        let next = vec![gid_of(self.first_gid, self.number + 1)];
        let is_known = self.transactions.coordinator().api().first_known(next).await?.is_some();
        self.number += usize::from(is_known);
        Ok(is_known)
    }

    /// Goes to the last try that is known, and returns its fate.
    pub async fn go_to_last(&mut self) -> Result<Option<Fate>, Problem> {
        self.go_to_known((1..=TRIES_MAX).rev().collect()).await?;
        Ok(self.find().await?.map(|run| fate(&run, self.starter)))
    }

    /// Waits until there is something to do. `check` gets each view of a run, and whether this walk
    /// has begun one.
    pub async fn next<E: From<Problem>>(
        &mut self,
        check: impl Fn(&wire::Transaction, bool) -> Result<(), E>,
    ) -> Result<NextStep, E> {
        loop {
            let Some(run) = self.find().await? else {
                if std::mem::replace(&mut self.has_begun, true) {
                    self.backoff.wait().await;
                }
                return Ok(NextStep::Begin(self.gid()));
            };
            check(&run, self.has_begun)?;
            if self.pass_erased(&run).await? {
                continue;
            }
            match fate(&run, self.starter) {
                Fate::Open
                    if self.until.is_none_or(|until| !run.stuck && Instant::now() < until) =>
                {
                    self.backoff.wait().await;
                }
                Fate::Again(why) if self.number == TRIES_MAX => return Ok(NextStep::GiveUp(why)),
                Fate::Again(_) if !self.has_begun => {
                    let api = self.transactions.coordinator().api();
                    match api.is_end_stored(&run.gid).await.map_err(Problem::from)? {
                        true => self.number += 1,
                        false => self.backoff.wait().await,
                    }
                }
                fate => {
                    self.settled = Some(run);
                    return Ok(NextStep::Settled(fate));
                }
            }
        }
    }
}

/// Until its point of no return is done, a refusal of that step can still abort a run. If the step
/// is stuck, it is the operator's matter, and no further try follows.
fn has_passed_no_return(run: &wire::Transaction) -> bool {
    let is_over = |state| matches!(state, BranchState::Done | BranchState::Stuck);
    run.past_no_return && run.branches.iter().any(|it| it.no_return && is_over(it.state))
}

/// Whether its undos are over. A delayed delivery after them may wait for days.
fn is_undone(run: &wire::Transaction) -> bool {
    let is_delayed = |it: &wire::BranchView| it.when == Some(When::Aborted) && it.waiting.is_some();
    run.state == State::Aborted || run.branches.iter().any(is_delayed)
}

pub(crate) fn fate(run: &wire::Transaction, starter: TryStarter) -> Fate {
    match run.outcome {
        Outcome::Committed => return Fate::Kept,
        Outcome::Unknown if next_try::is_last_try(run, starter) || has_passed_no_return(run) => {
            return Fate::Kept;
        }
        Outcome::Unknown => return Fate::Open,
        // Its data must not come back, and nothing shows whether another try would be safe.
        Outcome::Aborted if run.erased => return Fate::Aborted,
        Outcome::Aborted => {}
    }
    let Some(reason) = next_try::failure(run, starter) else { return Fate::Aborted };
    let message = message_without_exception(run, reason);
    let failure = |what: &str| RunFailure {
        why: format!("{} {what}: {}: {message}", run.gid, reason.code),
        is_permanent: next_try::is_permanent(reason),
    };
    match run.state {
        _ if next_try::has_taken_signal(run) => {
            Fate::Blocked(failure("took a signal, and aborted"))
        }
        _ if is_undone(run) && next_try::has_step_without_undo(run) => {
            Fate::Blocked(failure("has a step without `undo`, and aborted"))
        }
        _ if is_undone(run) && starter.gives_up(run) => Fate::Blocked(failure("aborted")),
        State::Aborted => Fate::Again(failure("aborted")),
        State::Aborting if !run.stuck => Fate::Open,
        _ => Fate::Blocked(failure("aborted, and is not undone")),
    }
}
