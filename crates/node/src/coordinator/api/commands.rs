//! Commands on existing transactions, and the queries that select their branches.

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::{RequestId, RunId},
    rules::Rules,
    transaction::{
        AckWhen, Activity, Answer, Branch, Command, Fate, Index, Input, Known, KnownBranch,
    },
};
use handfast_log::Entry;
use handfast_runtime::{Addressed, Waiting};
use handfast_wire as wire;

use crate::coordinator::{
    Coordinator,
    model::{
        requests::{Present, Rejected},
        view,
    },
    recovery::lost::Handling,
    runs::callers::{CallerResult, MachineResponse, ResponseDetail, first_run_id},
};

impl Coordinator {
    /// Sends a command to a transaction; `reason` and `by` are kept for the audit trail. Returns
    /// the machine's answer, or the current state when `wait_ms` is over.
    ///
    /// # Errors
    /// Nothing has happened.
    pub async fn command(
        &self,
        gid: &str,
        command: Command,
        (reason, by): (&str, &str),
        wait_ms: u64,
    ) -> Result<wire::Transaction, Rejected> {
        self.check_begun(gid).await?;
        // Boxed, because every command holds this future, and few come far.
        match Box::pin(self.check_lost_period(gid, &command)).await? {
            Handling::AsUsual => {}
            Handling::Withhold => return self.transaction(gid).await,
            Handling::Commit(found) => {
                tracing::info!(gid, by, command = command.name(), reason, "a command");
                self.commit_lost(gid, found, by).await?;
                return Ok(self.transaction(gid).await.unwrap_or_else(|_| view::unknown(gid)));
            }
        }
        if matches!(command, Command::Retry { .. } | Command::Edit { .. }) {
            self.inner.release(gid, command.branch()).await?;
        }
        let (name, branch) = (command.name(), command.branch());
        tracing::info!(gid, by, command = name, branch, reason, "a command");
        let resolves = matches!(command, Command::Resolve { .. });
        let waiting = self.inner.callers.wait(ResponseDetail::Everything);
        let input = input(waiting.request, command, reason, by);
        let Some(MachineResponse { answer, known }) =
            self.ask_machine(gid, input, waiting, wait_ms).await?
        else {
            return Ok(self.transaction(gid).await.unwrap_or_else(|_| view::unknown(gid)));
        };
        let answered = view::answered(gid, answer, AckWhen::Decided)?;
        if resolves {
            // The command was carried out. If this fails, the transaction only stays listed.
            let _ = self.inner.release_finished(gid).await;
        }
        let Some(known) = known else { return Ok(answered) };
        // The command was carried out, also if its timeline cannot be read now.
        let name = gid.to_owned();
        let entries = self.read(move |reader| reader.stream(&name)).await.unwrap_or_default();
        let mut shown = known.with_timeline(&entries);
        self.inner.add_outputs(&mut shown).await;
        Ok(shown)
    }

    /// Refuses a command to a transaction that waits for its turn. "No such transaction" would be
    /// wrong: it may still commit.
    pub(crate) async fn check_begun(&self, gid: &str) -> Result<(), Rejected> {
        if self.inner.admission.is_before_begin(gid) && self.look(gid).await?.is_none() {
            let why = "the transaction waits for its turn, and takes commands once it has begun";
            return Err(Rejected::Overloaded(why.into()));
        }
        Ok(())
    }

    /// The current state of a transaction with a plan.
    ///
    /// # Errors
    /// There is no such transaction, or it has no plan.
    pub async fn present(&self, gid: &str) -> Result<Present, Rejected> {
        let (saved, _) = self.look(gid).await?.ok_or(Rejected::NoSuchTransaction)?;
        let no_plan =
            || Rejected::WrongState("its branches are all plain ones that prepare".into());
        let known = saved.known.ok_or_else(no_plan)?;
        let plan = known.plan.clone().ok_or_else(no_plan)?;
        let branches = (0..).zip(&known.branches).map(|(at, branch)| KnownBranch {
            proof: known.output(at).cloned().unwrap_or_default(),
            ..branch.clone()
        });
        let (branches, is_decided) = (branches.collect(), known.decision.is_some());
        Ok(Present { gid: gid.into(), branches, plan, is_decided })
    }

    /// The names of the stuck branches: only the one called `named`, and only those at the resource
    /// `at`, if these are given. A branch that ended against the decision must be looked at by
    /// itself, so it is included only by its name.
    ///
    /// # Errors
    /// No branch matches. Or the transaction has a commit protocol and is not decided yet: a
    /// command about one branch would then decide it.
    pub async fn stuck(
        &self,
        gid: &str,
        named: Option<&str>,
        at: Option<&str>,
    ) -> Result<Vec<String>, Rejected> {
        let (saved, live) = self.look(gid).await?.ok_or(Rejected::NoSuchTransaction)?;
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
    ///
    /// # Errors
    /// No branch matches.
    pub async fn lost(&self, gid: &str, at: Option<&str>) -> Result<Vec<String>, Rejected> {
        let (saved, _) = self.look(gid).await?.ok_or(Rejected::NoSuchTransaction)?;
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
            true => Err(Rejected::WrongState("no branch of it is lost there".into())),
            false => Ok(lost),
        }
    }

    /// Adds a branch to an open transaction. Returns whether it was added, and the current state of
    /// the transaction. A step that runs before the caller's `:commit` counts only when it is done.
    ///
    /// # Errors
    /// Nothing has happened.
    pub async fn add(
        &self,
        gid: &str,
        branch: Branch,
        wait_ms: u64,
    ) -> Result<(bool, wire::Transaction), Rejected> {
        self.add_with(gid, branch, None, wait_ms).await
    }

    /// As [`Coordinator::add`], for a branch that may have rules.
    ///
    /// # Errors
    /// Nothing has happened.
    pub async fn add_with(
        &self,
        gid: &str,
        branch: Branch,
        rules: Option<Rules>,
        wait_ms: u64,
    ) -> Result<(bool, wire::Transaction), Rejected> {
        let name = branch.name.clone();
        self.check_resources([&branch])?;
        let waiting = self.inner.callers.wait(ResponseDetail::Outcome);
        let request = waiting.request;
        let input = match rules {
            None => Input::Add { request, branch },
            Some(rules) => Input::AddWith { request, branch, rules: rules.into() },
        };
        match self.ask_machine(gid, input, waiting, wait_ms).await? {
            None => {
                let known = self.known_view(gid).await;
                Ok((false, known.unwrap_or_else(|| view::unknown(gid))))
            }
            Some(MachineResponse { answer: Answer::OtherContent, .. }) => {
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
    pub(crate) async fn date_abort(&self, aborted: &mut wire::Transaction, run: RunId) {
        let known = self.look(&aborted.gid).await.ok().flatten().and_then(|(saved, _)| saved.known);
        // After a collision a transaction has a later run id, but it is still the same request.
        if known.is_none_or(|known| first_run_id(known.run) == first_run_id(run)) {
            return;
        }
        let gid = aborted.gid.clone();
        let Ok(entries) = self.read(move |reader| reader.stream(&gid)).await else { return };
        let is_decision = |entry: &&Entry| entry.body.starts_with(r#"{"kind":"decided""#);
        let Some(decided) = entries.iter().find(is_decision) else { return };
        aborted.decided_at_ms = Some(decided.at_ms);
        if let Some(reason) = &mut aborted.reason {
            let ago_s = self.now_ms().saturating_sub(decided.at_ms) / 1000;
            reason.cure = Some(format!(
                "This was decided {ago_s} s ago, and the gid keeps this answer. Fix the cause, \
                 then send the same request under a new gid."
            ));
        }
    }

    /// The machine's answer. `None` if the wait ended first, or the partition did: it is then not
    /// known whether the machine took the input.
    pub(crate) async fn ask_machine(
        &self,
        gid: &str,
        input: Input,
        waiting: Waiting<ResponseDetail, CallerResult>,
        wait_ms: u64,
    ) -> Result<Option<MachineResponse>, Rejected> {
        let sent = Addressed { stream: Arc::from(gid), input, fresh: false };
        self.inner.driver.try_send(sent)?;
        match tokio::time::timeout(Duration::from_millis(wait_ms), waiting).await {
            Ok(Some(told)) => told.map(Some),
            Ok(None) | Err(_) => Ok(None),
        }
    }
}

/// The machine's input for a command, with its reason as the log keeps it.
pub(crate) fn input(request: RequestId, command: Command, reason: &str, by: &str) -> Input {
    let signed = match reason.trim() {
        "" => format!("no reason given (by {by})"),
        reason => format!("{reason} (by {by})"),
    };
    let reason = match command {
        Command::Retry { fresh_key: true, .. } => format!("a fresh key: {signed}"),
        _ => signed,
    };
    Input::Command { request, command, reason }
}

/// Returns an error if the outcome is not what the command wants.
pub(crate) fn check_outcome(command: &Command, outcome: wire::Outcome) -> Result<(), Rejected> {
    match (command, outcome) {
        (Command::Commit, wire::Outcome::Aborted) => {
            Err(Rejected::WrongState("it is aborted".into()))
        }
        (Command::Abort, wire::Outcome::Committed) => {
            Err(Rejected::WrongState("it is committed".into()))
        }
        _ => Ok(()),
    }
}
