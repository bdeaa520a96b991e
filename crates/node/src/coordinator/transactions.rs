//! Transactions and resources in the types of the API: each request is checked, and then given to
//! the coordinator.

use std::sync::Arc;

use handfast_core::{id::check_name, transaction::Command};
use handfast_participants::Capabilities;
use handfast_runtime::stop_point;
use handfast_wire::{self as wire, fence::Dialect};

use super::{
    Coordinator,
    api::at_holder::{HolderCommand, ShowTransaction},
    execution::publishing::publishes,
    isolation::sessions::AddedSession,
    model::{
        checks::{self, Rules, Trace},
        growing::Growing,
        requests::{Begin, Rejected},
    },
};
use crate::{
    config::{Config, Speaks},
    context::Permit,
    operator::{self, needed_reason},
    peers::{Incoming, parse_branch},
    problem::{Problem, codes},
    scope::Scope,
    tasks::Tasks,
};

/// Runs and shows transactions, and gives them commands. Cheap to clone.
///
/// A [`wire::Transaction`] that is returned says in its `outcome` what is known. An abort is an
/// outcome, and no error. If it has the state `preparing` and no branches, the node has stopped or
/// lost its store, and the request may not have taken effect: send it again.
#[derive(Clone)]
pub struct Transactions {
    coordinator: Coordinator,
    rules: Arc<Growing<Rules>>,
}

/// A command to one transaction.
#[derive(Clone, Debug)]
pub enum OperatorCommand {
    /// Commits a transaction that is held or open.
    Commit(wire::Because),
    /// Aborts a transaction that is not decided.
    Abort(wire::Because),
    /// Tries the waiting branches again now.
    Retry {
        /// Which, and why.
        wanted: wire::RetryNow,
        /// Sends the call of one branch under a new idempotency key.
        fresh_key: bool,
    },
    /// Gives a branch other calls, and tries it again.
    Edit(Box<wire::Edit>),
    /// Declares how a branch ended.
    Resolve {
        /// Which, how, and why.
        wanted: wire::Resolve,
        /// Also if the branch can still end by itself.
        anyway: bool,
    },
    /// Repeats the work of committed branches that their databases have lost.
    Rerun(wire::Rerun),
}

impl Transactions {
    /// The transactions of a coordinator that was opened with `config`.
    pub fn new(config: &Config, coordinator: Coordinator) -> Self {
        let mut rules = Rules::new(config, coordinator.cluster());
        // The participants that the caller made are not in the configuration.
        for (name, resource) in coordinator.inner.resources.iter() {
            rules.resources.entry(name.clone()).or_insert_with(|| speaks(resource.can));
        }
        Self { coordinator, rules: Arc::new(Growing::new(rules)) }
    }

    /// Lets requests name these resources, too.
    pub(crate) fn allow(&self, resources: &[crate::config::Resource]) {
        self.rules.grow(|rules| rules.add_resources(resources));
    }

    /// Runs a transaction. `trace` is the caller's trace context.
    ///
    /// # Errors
    /// Nothing has happened.
    pub async fn begin(
        &self,
        wanted: wire::BeginTransaction,
        trace: &Trace,
        permit: &dyn Permit,
    ) -> Result<wire::Transaction, Problem> {
        self.check_active().await?;
        if wanted.isolation == Some(wire::TransactionIsolation::Snapshot)
            && let Some(members) = self.coordinator.inner.members()
        {
            let begin = self.checked_begin(wanted.clone(), trace, permit)?;
            return Box::pin(self.read_at_owner(members, wanted, begin)).await;
        }
        if let Some(shares) = self.coordinator.shares() {
            let gid = wanted.gid.clone().unwrap_or_else(|| Scope::ALL.new_gid());
            let wanted = Box::new(wire::BeginTransaction { gid: Some(gid.clone()), ..wanted });
            return Box::pin(
                HolderCommand::Begin { wanted, trace: trace.clone() }.tell(shares, &gid, ""),
            )
            .await;
        }
        let begin = self.checked_begin(wanted, trace, permit)?;
        self.run_under(begin, trace).await
    }

    /// Runs a transaction that is checked, unless its times have passed, its messages cannot be
    /// published, or the node is on hold.
    pub(crate) async fn run_under(
        &self,
        begin: Begin,
        trace: &Trace,
    ) -> Result<wire::Transaction, Problem> {
        if begin.isolation == Some(wire::TransactionIsolation::Snapshot) {
            return Box::pin(self.coordinator.read_snapshot(begin)).await;
        }
        if begin.terms.as_ref().is_some_and(|terms| !terms.rules.is_empty()) {
            Box::pin(self.check_waits(&begin)).await?;
        }
        if begin.branches.iter().any(|branch| publishes(&branch.planned.work)) {
            Box::pin(self.coordinator.check_messages(&begin)).await?;
        }
        if begin.terms.is_some() && self.coordinator.is_half_full() {
            Box::pin(self.coordinator.check_backlogs(&begin)).await?;
        }
        let needs_owner =
            || !begin.locks.names.is_empty() && self.coordinator.inner.may_owner_be_on_hold();
        if self.coordinator.is_on_hold() || needs_owner() {
            // Boxed, because every request holds this future, and few come here.
            Box::pin(self.coordinator.check_hold(&begin)).await?;
        }
        Ok(self.coordinator.begin_under(begin, trace).await?)
    }

    /// Refuses a new transaction whose times have passed, or that finds no room to wait. A repeated
    /// request gets the answer of its transaction.
    async fn check_waits(&self, begin: &Begin) -> Result<(), Problem> {
        let mut rules = begin.terms.iter().flat_map(|terms| &terms.rules).map(|(_, rules)| rules);
        let checked = checks::check_times(begin, self.coordinator.now_ms());
        let checked = checked.and_then(|()| rules.try_for_each(|rules| self.check_room(rules)));
        let Err(refusal) = checked else { return Ok(()) };
        let is_known = !begin.is_new && self.coordinator.look(&begin.gid).await?.is_some();
        if is_known { Ok(()) } else { Err(refusal) }
    }

    /// Refuses a branch that may wait while too many transactions do.
    fn check_room(&self, rules: &handfast_core::rules::Rules) -> Result<(), Problem> {
        let may_wait =
            rules.signal.is_some() || rules.time.is_some() || rules.reply_within_ms.is_some();
        if !may_wait || self.coordinator.inner.runs.has_room_to_wait() {
            return Ok(());
        }
        Err(Problem::new(
            &codes::BUSY,
            "the number of waiting transactions has reached `waiting_max`",
        ))
    }

    /// Checks a request to begin a transaction, and prepares it for its wait.
    pub(crate) fn checked_begin(
        &self,
        wanted: wire::BeginTransaction,
        trace: &Trace,
        permit: &dyn Permit,
    ) -> Result<Begin, Problem> {
        let made = wanted.gid.is_none().then(|| permit.made_gid()).flatten();
        let is_new = made.as_ref().is_some_and(|made| made.is_new);
        let wanted = wire::BeginTransaction { gid: wanted.gid.or(made.map(|it| it.gid)), ..wanted };
        let mut begin = self.rules.begin(wanted, trace, self.coordinator.now_ms())?;
        begin.is_new |= is_new;
        if !begin.locks.names.is_empty()
            || begin.wait_ms > 0 && self.coordinator.inner.needs_locks(&begin)
        {
            // Those who hold the locks need the place to release them.
            permit.wait()?;
        }
        note_gid(&begin.gid);
        Ok(begin)
    }

    /// A page of transactions, the newest first.
    ///
    /// # Errors
    /// The filter is wrong, or the node cannot look now.
    pub async fn list(&self, filter: wire::ListFilter) -> Result<wire::TransactionPage, Problem> {
        self.check_active().await?;
        self.check_limit(filter.limit)?;
        self.coordinator.list(filter).await.map_err(bad_query)
    }

    /// The current state of a transaction, with its timeline.
    ///
    /// # Errors
    /// The gid is not known, or the node cannot look now.
    pub async fn show(&self, gid: &str) -> Result<wire::Transaction, Problem> {
        self.shown(gid, false).await
    }

    /// As [`Transactions::show`], with the input and the calls as they are sent. These may be
    /// personal data, so they are for operators.
    ///
    /// # Errors
    /// The gid is not known, or the node cannot look now.
    pub async fn show_with_values(&self, gid: &str) -> Result<wire::Transaction, Problem> {
        self.shown(gid, true).await
    }

    async fn shown(&self, gid: &str, with_values: bool) -> Result<wire::Transaction, Problem> {
        self.check_about(gid).await?;
        if let Some(shares) = self.coordinator.shares() {
            return ShowTransaction { gid: gid.into(), scope: Scope::ALL, with_values }
                .ask(shares)
                .await;
        }
        let shown = self.coordinator.shown(gid, with_values).await;
        shown.map_err(|rejected| self.coordinator.inner.loss.explain(rejected.into()))
    }

    /// Adds a branch to an open transaction. Returns whether it was added, and the state of the
    /// transaction.
    ///
    /// # Errors
    /// Nothing has happened.
    pub async fn add(
        &self,
        gid: &str,
        mut branch: wire::Branch,
    ) -> Result<(bool, wire::Transaction), Problem> {
        self.check_about(gid).await?;
        let present = self.coordinator.present(gid).await?;
        present.resolve_durations(&mut branch)?;
        let rules = checks::rules_of(&branch);
        let branch = self.rules.add(&present, branch, self.coordinator.now_ms())?;
        if present.branches.iter().all(|there| there.name != branch.name) {
            rules.iter().try_for_each(|rules| self.check_room(rules))?;
            self.coordinator.check_backlog(&branch, rules.as_ref(), &present.plan.terms.input)?;
            if publishes(&branch.planned.work) {
                let values = (&*present.plan.terms.input, &*present.put_out());
                Box::pin(self.coordinator.check_messages_of(&branch, rules.as_ref(), values))
                    .await?;
            }
        }
        Ok(self.coordinator.add_with(gid, branch, rules, self.rules.limits.wait_ms_max).await?)
    }

    /// Adds a branch that the application prepares in its own connection, and returns the
    /// statements for that. If it is added again, they are for the same branch.
    ///
    /// # Errors
    /// The application must not begin the branch. If its database did not answer, the branch may be
    /// added all the same: the transaction can then commit only if the request is repeated.
    pub async fn add_session(
        &self,
        gid: &str,
        wanted: wire::SessionBranch,
    ) -> Result<AddedSession, Problem> {
        self.check_about(gid).await?;
        let (present, name) = (self.coordinator.present(gid).await?, wanted.name.clone());
        let resource = self.coordinator.inner.resources.get(&wanted.resource);
        let takes_sessions = resource.is_some_and(|resource| resource.can.takes_sessions);
        let added = async {
            let branch = self.rules.add_session(&present, wanted, takes_sessions)?;
            self.coordinator.add_session(&present, branch, self.rules.limits.wait_ms_max).await
        };
        added.await.map_err(|problem| problem.branch(&name))
    }

    /// Gives a transaction a command, and returns its state after that. `by` is kept for the audit
    /// trail.
    ///
    /// # Errors
    /// Nothing has happened.
    pub async fn command(
        &self,
        gid: &str,
        command: OperatorCommand,
        by: &str,
    ) -> Result<wire::Transaction, Problem> {
        let (command, reason) = self.checked_command(gid, command).await?;
        let (is_abort, wait_ms) = (command == Command::Abort, self.rules.limits.wait_ms_max);
        let known = self.coordinator.command(gid, command, (&reason, by), wait_ms).await;
        let known =
            known.map_err(|rejected| self.coordinator.inner.loss.explain(rejected.into()))?;
        if is_abort && known.outcome == wire::Outcome::Committed {
            return Err(Problem::new(&codes::WRONG_STATE, "it is committed").with(known));
        }
        Ok(known)
    }

    /// What [`Transactions::command`] would do. Changes nothing.
    ///
    /// # Errors
    /// Why the command would be refused.
    pub async fn dry_run(
        &self,
        gid: &str,
        command: OperatorCommand,
        by: &str,
    ) -> Result<wire::DryRun, Problem> {
        let (command, reason) = self.checked_command(gid, command).await?;
        Ok(self.coordinator.dry_run(gid, command, (&reason, by)).await?)
    }

    /// The machine's command, and its reason.
    async fn checked_command(
        &self,
        gid: &str,
        command: OperatorCommand,
    ) -> Result<(Command, String), Problem> {
        self.check_about(gid).await?;
        Ok(match command {
            OperatorCommand::Commit(why) => (Command::Commit, operator::reason(why.reason)?),
            OperatorCommand::Abort(why) => (Command::Abort, operator::reason(why.reason)?),
            OperatorCommand::Retry { wanted: wire::RetryNow { branch, reason }, fresh_key } => {
                if fresh_key && branch.is_none() {
                    let detail = "`fresh_key` goes with one `branch`";
                    return Err(Problem::new(&codes::WRONG_SHAPE, detail).cure("Name the branch."));
                }
                (Command::Retry { branch, fresh_key }, operator::reason(reason)?)
            }
            OperatorCommand::Edit(edit) => self.checked_edit(gid, *edit).await?,
            OperatorCommand::Resolve { wanted, anyway } => checks::resolve(wanted, anyway)?,
            OperatorCommand::Rerun(wire::Rerun { branch, reason }) => {
                (Command::Rerun { branch }, needed_reason(reason)?)
            }
        })
    }

    /// All resources. They are shown also while the node must not act.
    pub async fn resources(&self) -> Vec<wire::Resource> {
        self.coordinator.resources_of_all().await
    }

    /// Checks a resource for problems that prevent it from taking part, or that could harm it.
    ///
    /// # Errors
    /// There is no such resource, or the node must not act.
    pub async fn check_resource(&self, name: &str) -> Result<Vec<wire::Finding>, Problem> {
        self.check_active().await?;
        Ok(self.coordinator.check(name).await?)
    }

    /// Compares one page of the transactions that ended at a resource with its data.
    ///
    /// # Errors
    /// The request is wrong, or the resource or the log does not answer.
    pub async fn reconcile(
        &self,
        name: &str,
        wanted: &wire::Reconcile,
    ) -> Result<wire::Reconciled, Problem> {
        self.check_active().await?;
        self.coordinator.reconcile(name, wanted).await.map_err(bad_query)
    }

    /// What was decided for the branch of a participant.
    ///
    /// # Errors
    /// The id is wrong, or the decision is not known now.
    pub async fn inquire(&self, branch: &str) -> Result<wire::Inquiry, Problem> {
        self.coordinator.ownership().check_for_open_work().await?;
        self.coordinator.inquire_anywhere(parse_branch(branch)?).await
    }

    /// Takes messages of shards about transactions that they can finish without this node. Returns
    /// how many it took; the others are lost, which the protocols allow.
    ///
    /// # Errors
    /// There are too many, or the node takes none now.
    pub async fn receive(&self, messages: &Incoming) -> Result<usize, Problem> {
        self.coordinator.ownership().check_for_open_work().await?;
        messages.check()?;
        stop_point::reach("messages_taken");
        Ok(self.coordinator.inner.receive(messages).await.map_err(Rejected::from)?)
    }

    pub(crate) fn coordinator(&self) -> &Coordinator {
        &self.coordinator
    }

    pub(crate) fn rules(&self) -> &Rules {
        &self.rules
    }

    pub(crate) fn tasks(&self) -> &Tasks {
        &self.coordinator.inner.tasks
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.coordinator.inner.is_stopping()
    }

    pub(crate) async fn check_active(&self) -> Result<(), Problem> {
        self.coordinator.ownership().check().await
    }

    /// The checks of each request about one transaction.
    pub(crate) async fn check_about(&self, gid: &str) -> Result<(), Problem> {
        self.coordinator.ownership().check_for_open_work().await?;
        check_gid(gid)
    }

    pub(crate) fn check_limit(&self, limit: Option<u32>) -> Result<(), Problem> {
        let max = self.rules.limits.list_limit_max;
        match limit {
            Some(limit) if !(1..=max).contains(&limit) => {
                let detail = format!("`limit` is {limit}; the range is 1 to {max}");
                Err(Problem::new(&codes::BAD_QUERY, detail))
            }
            _ => Ok(()),
        }
    }
}

/// If a gid is not valid, there is no such transaction.
fn check_gid(gid: &str) -> Result<(), Problem> {
    check_name(gid).map_err(|problem| {
        Problem::new(&codes::NO_SUCH_TRANSACTION, format!("no gid is {gid:?}: {problem}"))
    })?;
    note_gid(gid);
    Ok(())
}

/// From here on, every log line of this request contains the gid.
fn note_gid(gid: &str) {
    tracing::Span::current().record("gid", gid);
}

/// The refusal of a query, for which `WrongState` means a wrong filter.
pub(crate) fn bad_query(rejected: Rejected) -> Problem {
    match rejected {
        Rejected::WrongState(why) => Problem::new(&codes::BAD_QUERY, why),
        rejected => rejected.into(),
    }
}

/// What the branches of a participant contain.
pub(crate) fn speaks(can: Capabilities) -> Speaks {
    match can {
        Capabilities { takes_calls: true, .. } => Speaks::Service,
        Capabilities { runs_sql: true, converts_texts: true, .. } => Speaks::Sql(Dialect::Postgres),
        Capabilities { runs_sql: true, .. } => Speaks::Sql(Dialect::Mysql),
        _ => Speaks::Keys,
    }
}
