//! The handlers of the main requests about a transaction: begin, show, commit,
//! operator commands and their dry runs. It also lists and checks resources.
//!
//! Each handler takes the types of the wire, checks them and the token's scope, passes the checked
//! request to `Api` or to the node that runs the transaction, and removes names outside the scope
//! from the response. The HTTP server and the public handle `Transactions` both call these
//! handlers, so both make the same checks.

use handfast_core::{
    rules::Rules,
    transaction::{AckWhen, Command},
    work::Work,
};
use handfast_node_base::{
    platform::{
        cluster::node_calls::To,
        context::Permit,
        operator_commands::{self, needed_reason},
        scope::Hide,
    },
    problem::{Problem, codes},
};
use handfast_wire as wire;

use super::{
    at_holder::{ForwardedCommand, ShowTransaction},
    details::check_labels,
    extend::extension_ms,
    leases::caller_abort,
    scoped::ScopedApi,
};
use crate::{
    model::{
        Begin, Rejected, checks::trace::Trace, is_keyless, is_wanted,
        start_deliveries::is_outbox_call, view,
    },
    resources::worker_findings::findings_of_workers,
};

/// A command to one transaction.
#[derive(Clone, Debug)]
pub enum OperatorCommand {
    /// Commits a transaction that is held or open.
    Commit(wire::Because),
    /// Aborts a transaction that is not decided.
    Abort(wire::Because),
    /// An application's commit, for a dry run. To carry it out, use [`ScopedApi::commit`].
    CommitWith(wire::CommitTransaction),
    /// As `Abort`, with all that a caller can say.
    AbortWith(wire::AbortTransaction),
    /// Tries the waiting branches again now.
    Retry {
        /// The branch, if only one is meant, and the operator's reason.
        wanted: wire::RetryNow,
        /// Sends the call of one branch under a new idempotency key.
        fresh_key: bool,
    },
    /// Gives a branch other calls, and tries it again.
    Edit(Box<wire::Edit>),
    /// Declares how a branch ended.
    Resolve {
        /// The branch, its outcome, and the operator's reason.
        wanted: wire::Resolve,
        /// Also if the branch can still end by itself.
        anyway: bool,
    },
    /// Repeats the work of committed branches that their databases have lost.
    Rerun(wire::Rerun),
    /// Moves the time until which a branch waits.
    Reschedule(wire::Reschedule),
    /// Moves the deadline.
    Extend(wire::Extend),
}

impl ScopedApi<'_> {
    /// Runs a transaction. A gid that the node makes begins with the first prefix.
    pub async fn begin(
        self,
        mut wanted: wire::BeginTransaction,
        trace: &Trace,
        permit: &dyn Permit,
    ) -> Result<wire::Transaction, Problem> {
        let begun = async {
            self.scope.check_request(&wanted)?;
            check_labels(&mut wanted)?;
            self.api.role.ownership().check().await?;
            // Boxed, because every request holds this future.
            let is_new =
                !self.scope.is_all() && Box::pin(self.fill_gid(&mut wanted, permit)).await?;
            if wanted.isolation == Some(wire::TransactionIsolation::Snapshot) {
                return Box::pin(self.read_snapshot(wanted, trace, permit)).await;
            }
            let forwarded = |mut wanted: wire::BeginTransaction| {
                let gid = wanted.gid.get_or_insert_with(|| self.scope.new_gid()).clone();
                let command = ForwardedCommand::Begin {
                    labels: std::mem::take(&mut wanted.labels),
                    written: wanted.written.take().map(|it| it.into_text()),
                    wanted: wanted.into(),
                    trace: trace.clone(),
                    scope: self.scope.clone(),
                };
                command.to(&gid, "")
            };
            let here = |wanted: wire::BeginTransaction| async move {
                if wanted.owner.is_some() || wanted.joinable || !wanted.sessions.is_empty() {
                    return Box::pin(self.open((wanted, is_new), trace, permit)).await;
                }
                let gid = wanted.gid.clone();
                let mut begin = match self.plan_transaction(wanted, trace, permit) {
                    Ok(begin) => begin,
                    Err(refusal) => {
                        let explained = self.api.explain_refused_values(gid.as_deref(), refusal);
                        return Err(Box::pin(explained).await);
                    }
                };
                begin.is_new |= is_new;
                self.pin_started_versions(&mut begin, 0).await?;
                self.api.check_and_begin(begin, trace).await
            };
            self.api.role.run_or_forward(wanted, forwarded, here).await
        };
        self.scope.hidden(begun.await)
    }

    /// Checks a request to begin a transaction, and prepares it for its wait. Its labels must be
    /// checked already.
    pub fn plan_transaction(
        self,
        mut wanted: wire::BeginTransaction,
        trace: &Trace,
        permit: &dyn Permit,
    ) -> Result<Begin, Problem> {
        let made = wanted.gid.is_none().then(|| permit.made_gid()).flatten();
        let is_new = made.as_ref().is_some_and(|made| made.is_new);
        wanted.gid = wanted.gid.or(made.map(|it| it.gid));
        let labels = std::mem::take(&mut wanted.labels);
        let mut begin = self.rules.check_request(wanted, trace, self.api.runs.now_ms())?;
        begin.is_new |= is_new;
        if !begin.locks.names.is_empty()
            || begin.wait_ms > 0 && self.api.isolation.needs_locks(&begin)
        {
            // Free this request's slot while it waits, so that lock holders can still send their
            // release.
            permit.wait()?;
        }
        note_gid(&begin.gid);
        self.api.add_labels(&mut begin, labels)?;
        Ok(begin)
    }

    /// The current state of a transaction; for an operator `with_values`.
    pub async fn show(self, gid: &str, with_values: bool) -> Result<wire::Transaction, Problem> {
        self.check_gid(gid).await?;
        let forwarded = |()| {
            let show = ShowTransaction { gid: gid.into(), scope: self.scope.clone(), with_values };
            (To::holder_of(gid), show)
        };
        let here = |()| async move {
            if self.ask_lease(gid, None).await? {
                return Ok(view::unknown(gid));
            }
            self.content_in_scope(gid).await?;
            self.api.await_own_commits(gid).await;
            self.scope.hidden(self.api.show(gid, with_values).await.map_err(|it| self.explain(it)))
        };
        match self.api.role.run_or_forward((), forwarded, here).await {
            Err(refusal) => Box::pin(self.forgotten_try(gid, refusal)).await,
            shown => shown,
        }
    }

    /// Frees the request's slot if the request may have to wait for a database's lock, so that the
    /// lock's holder can still get its own requests through.
    pub async fn make_room(self, gid: &str, permit: &dyn Permit) -> Result<(), Problem> {
        self.content_in_scope(gid).await?;
        if !self.api.isolation.database_locks().is_held_by_others_only(gid) {
            return Ok(());
        }
        match self.api.present(gid).await {
            Ok(present) if present.plan.terms.serializable && !present.is_decided => permit.wait(),
            // The request itself reports what is wrong.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Commits a transaction that is held or open.
    pub async fn commit(
        self,
        gid: &str,
        mut wanted: wire::CommitTransaction,
        by: &str,
    ) -> Result<wire::Transaction, Problem> {
        let own = std::mem::take(&mut wanted.own_commits);
        let leased = wanted.leased.take();
        let Some(work) = leased else { return self.commit_known(gid, wanted, &own, by).await };
        if !wanted.joined.is_empty() || work.is_decide_sent && !own.is_empty() {
            let detail = "`leased` takes no `joined`, and with `is_decide_sent` no `own_commits`";
            return Err(Problem::new(&codes::WRONG_SHAPE, detail));
        }
        let ended = self.scope.hidden(self.end_leased(gid, (*work, &own), None).await)?;
        if ended.outcome == wire::Outcome::Committed && own.is_empty() {
            return Box::pin(self.commit_known(gid, wanted, &own, by)).await;
        }
        self.api.until_cuts_pass(&ended).await;
        Ok(ended)
    }

    /// Commits a transaction that has a state machine. `own` names the sessions that the caller
    /// commits itself.
    async fn commit_known(
        self,
        gid: &str,
        mut wanted: wire::CommitTransaction,
        own: &[String],
        by: &str,
    ) -> Result<wire::Transaction, Problem> {
        self.check_transaction(gid).await?;
        let committed = async {
            self.note_own_commits(gid, own)?;
            if !own.is_empty() {
                wanted.ack = Some(wire::AckWhen::Decided);
            }
            let (command, reason) = self.checked_commit(gid, wanted)?;
            let api = self.api;
            let wait_ms = self.rules.limits.wait_ms_max;
            let known = match command {
                Command::CommitWith(commit) if commit.ack == AckWhen::PreparedApplied => {
                    api.commit_and_await_writes(gid, &commit, (&reason, by), wait_ms).await
                }
                Command::CommitWith(commit) => {
                    api.commit(gid, commit, (&reason, by), wait_ms).await
                }
                // A commit without options is what an operator sends, so it is logged.
                command => api.command(gid, command, (&reason, by), wait_ms).await,
            };
            let known = known.map_err(|rejected| self.explain(rejected))?;
            if !own.is_empty() {
                api.until_cuts_pass(&known).await;
            }
            Ok(known)
        };
        self.scope.hidden(committed.await)
    }

    /// Gives a transaction a command.
    pub async fn command(
        self,
        gid: &str,
        command: OperatorCommand,
        by: &str,
    ) -> Result<wire::Transaction, Problem> {
        if let OperatorCommand::CommitWith(wanted) = command {
            return Box::pin(self.commit(gid, wanted, by)).await;
        }
        if let Some(ended) = Box::pin(self.abort_leased(gid, &command, by)).await? {
            return Ok(ended);
        }
        let abort_reason = match &command {
            OperatorCommand::Abort(why) => Some(why.reason.clone()),
            OperatorCommand::AbortWith(wanted) => Some(wanted.reason.clone()),
            _ => None,
        };
        let given = async {
            self.check_command(gid, &command).await?;
            let (command, reason) = self.checked_command(gid, command).await?;
            let wait_ms = self.rules.limits.wait_ms_max;
            let known = self.api.command(gid, command, (&reason, by), wait_ms).await;
            known.map_err(|rejected| self.explain(rejected))
        };
        let given = given.await;
        self.scope.hidden(match abort_reason {
            Some(reason) => Box::pin(self.finish_abort(gid, given, (reason, by))).await,
            None => given,
        })
    }

    /// Aborts a transaction under a leased gid that has no record. `None` if the command is
    /// another, or its machine must answer it.
    async fn abort_leased(
        self,
        gid: &str,
        command: &OperatorCommand,
        by: &str,
    ) -> Result<Option<wire::Transaction>, Problem> {
        let (reason, is_retryable, work) = match command {
            OperatorCommand::Abort(why) => (&why.reason, false, None),
            OperatorCommand::AbortWith(it) => (&it.reason, it.retryable, it.leased.clone()),
            _ => return Ok(None),
        };
        let why = caller_abort(&operator_commands::reason(reason.clone())?, by, is_retryable);
        let Some(work) = work else {
            self.check_gid(gid).await?;
            return Ok(self.ask_lease(gid, Some(why)).await?.then(|| view::unknown(gid)));
        };
        let ended = self.scope.hidden(self.end_leased(gid, (*work, &[]), Some(why)).await)?;
        Ok((ended.outcome != wire::Outcome::Committed).then_some(ended))
    }

    /// What a command would do.
    pub async fn dry_run(
        self,
        gid: &str,
        command: OperatorCommand,
        by: &str,
    ) -> Result<wire::DryRun, Problem> {
        self.check_command(gid, &command).await?;
        let foreseen = async {
            let (command, reason) = self.checked_command(gid, command).await?;
            if command.is_abort() {
                Box::pin(self.api.check_not_restarted(gid)).await?;
            }
            Ok(self.api.dry_run(gid, command, (&reason, by)).await?)
        };
        self.scope.hidden(foreseen.await)
    }

    /// The token's resources.
    pub async fn resources(self) -> Vec<wire::Resource> {
        let recovery = &self.api.recovery;
        let mut resources = recovery.with_shares(recovery.resource_views().await).await;
        resources.retain(|resource| self.scope.has_resource(&resource.name));
        resources.iter_mut().for_each(|resource| resource.hide(self.scope));
        resources
    }

    /// Checks a resource.
    pub async fn check_resource(self, name: &str) -> Result<Vec<wire::Finding>, Problem> {
        self.scope.check_resource("name", name)?;
        self.api.role.ownership().check().await?;
        let mut findings = self.api.recovery.check_resource(name).await?;
        if self.api.resources.get(name).is_some_and(|it| it.workers.is_some()) {
            findings.extend(findings_of_workers(name, &self.workers().await?));
        }
        Ok(findings)
    }

    /// Checks an operator's command. Returns the machine's command, and the operator's reason.
    async fn checked_command(
        self,
        gid: &str,
        command: OperatorCommand,
    ) -> Result<(Command, String), Problem> {
        Ok(match command {
            OperatorCommand::Commit(why) => {
                (Command::Commit, operator_commands::reason(why.reason)?)
            }
            OperatorCommand::Abort(why) => (Command::Abort, operator_commands::reason(why.reason)?),
            OperatorCommand::CommitWith(wanted) => self.checked_commit(gid, wanted)?,
            OperatorCommand::AbortWith(wanted) => {
                let command =
                    if wanted.retryable { Command::AbortRetryable } else { Command::Abort };
                (command, operator_commands::reason(wanted.reason)?)
            }
            OperatorCommand::Retry { wanted: wire::RetryNow { branch, reason }, fresh_key } => {
                if fresh_key && branch.is_none() {
                    let detail = "`fresh_key` goes with one `branch`";
                    return Err(Problem::new(&codes::WRONG_SHAPE, detail).cure("Name the branch."));
                }
                (Command::Retry { branch, fresh_key }, operator_commands::reason(reason)?)
            }
            OperatorCommand::Edit(edit) => self.checked_edit(gid, *edit).await?,
            OperatorCommand::Resolve { wanted, anyway } => {
                self.checked_resolve(gid, wanted, anyway).await?
            }
            OperatorCommand::Extend(wire::Extend { by, reason, outlast_barriers, .. }) => {
                let command = self.checked_extension(gid, extension_ms(&by)?, outlast_barriers);
                (command.await?, operator_commands::reason(reason)?)
            }
            OperatorCommand::Rerun(wire::Rerun { branch, reason }) => {
                (Command::Rerun { branch }, needed_reason(reason)?)
            }
            OperatorCommand::Reschedule(wanted) => self.checked_reschedule(gid, wanted).await?,
        })
    }

    fn checked_commit(
        self,
        gid: &str,
        mut wanted: wire::CommitTransaction,
    ) -> Result<(Command, String), Problem> {
        let reason = operator_commands::reason(std::mem::take(&mut wanted.reason))?;
        Ok((self.rules.commit(gid, wanted)?, reason))
    }

    /// The command for an edit, and its reason. New messages are checked as those of a request.
    pub(super) async fn checked_edit(
        self,
        gid: &str,
        edit: wire::Edit,
    ) -> Result<(Command, String), Problem> {
        let api = self.api;
        let resource = edit.branch.resource.clone();
        let present = api.present(gid).await?;
        let (mut command, reason) = self.rules.edit(&present, edit, api.runs.now_ms())?;
        Box::pin(self.fix_edited_start(&present, &mut command)).await?;
        if matches!(&command, Command::Edit { work, .. } if is_outbox_call(work)) {
            // The request is carried out with the rights of its table, not of the operator.
            self.scope.check_all("an edit of an outbox row")?;
        }
        if let Command::Edit { branch, work: Work::Calls(calls), .. } = &command {
            let mut calls = calls.clone();
            let values = (&*present.plan.terms.input, &*present.known_outputs());
            if is_wanted(calls.take_rules(&Rules::default()).as_ref(), values) == Some(false) {
                return Ok((command, reason));
            }
            let mut before = present.branches.iter().zip(&present.plan.branches);
            let is_keyless = calls.order_key.is_none()
                && before.any(|(known, planned)| known.name == *branch && is_keyless(planned));
            let work = Work::Calls(calls);
            let checked = api.execution.check_work(&resource, &work, is_keyless, values);
            Box::pin(checked).await.map_err(|problem| problem.branch(branch))?;
        }
        Ok((command, reason))
    }

    pub(super) fn check_limit(self, limit: Option<u32>) -> Result<(), Problem> {
        let max = self.rules.limits.list_limit_max;
        match limit {
            Some(limit) if !(1..=max).contains(&limit) => {
                let detail = format!("`limit` is {limit}; the range is 1 to {max}");
                Err(Problem::new(&codes::BAD_QUERY, detail))
            }
            _ => Ok(()),
        }
    }

    /// Turns a refusal into an error, which mentions a data loss if that may be the cause.
    pub(super) fn explain(self, rejected: Rejected) -> Problem {
        self.api.runs.loss().explain(rejected.into())
    }
}

/// From here on, every log line of this request contains the gid.
pub(super) fn note_gid(gid: &str) {
    tracing::Span::current().record("gid", gid);
}
