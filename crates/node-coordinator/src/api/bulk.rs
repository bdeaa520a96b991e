//! Gives one operator command, such as retry or abort, to all transactions that a filter selects.
//! After an outage, thousands of transactions may need the same command.
//!
//! One request handles one page of the list, and returns the cursor of the next page. Each
//! transaction gets the command at the node that runs it, and the response says for each whether it
//! took the command, refused it, or has an unknown result.

use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use handfast_core::transaction::Command;
use handfast_node_base::{
    platform::{
        backoff::Backoff,
        operator_commands::{self, needed_reason},
    },
    problem::{Problem, codes},
};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};

use super::{
    at_holder::ForwardedCommand, extend::extension_ms, lists::options::ListOptions,
    scoped::ScopedApi, survey::for_other_nodes,
};
use crate::model::{Rejected, check_outcome, checks, view};

/// The maximum number of transactions that get the command at the same time.
const AT_ONCE: usize = 32;
/// How long an edit waits for a call that is under way. The edit of one ordered delivery lets the
/// next one be called, which fails until it is edited too.
const CALL_ENDS_WITHIN: Duration = Duration::from_secs(2);

/// An operator command to one page of the transactions that a filter selects.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BulkCommand {
    /// Commits those that are held or open.
    Commit(wire::Bulk),
    /// Aborts those that are not decided.
    Abort(wire::Bulk),
    /// Tries their waiting branches again now.
    Retry(wire::Bulk),
    /// Gives a branch of each the same new calls.
    Edit(Box<wire::BulkEdit>),
    /// Declares how their stuck branches ended.
    Resolve(wire::BulkResolve),
    /// Repeats the work of their branches that a database has lost.
    Rerun(wire::Bulk),
    /// Moves their deadlines.
    Extend(wire::BulkExtend),
}

/// The transactions of a bulk command, its checked reason, and whether it is a dry run.
struct BulkTarget {
    filter: wire::ListFilter,
    reason: String,
    dry_run: bool,
}

impl ScopedApi<'_> {
    /// Gives a command to one page of the transactions in scope; `by` is kept for the audit trail.
    ///
    /// # Errors
    /// Nothing has happened.
    pub async fn bulk(self, command: BulkCommand, by: &str) -> Result<wire::BulkDone, Problem> {
        if let BulkCommand::Edit(edit) = &command {
            self.scope.check_text(&[], std::slice::from_ref(&edit.branch))?;
        }
        self.api.role.ownership().check().await?;
        run(self, by, &command).await
    }

    /// One page of the aborting and aborted transactions that a bulk command selects.
    pub async fn list_aborted(
        self,
        filter: wire::ListFilter,
    ) -> Result<wire::TransactionPage, Problem> {
        let options = ListOptions { only_aborted: true, ..self.bulk_options(&filter)? };
        self.list_with(filter, options).await
    }

    /// Checks the filters of a bulk command.
    pub(super) fn bulk_options(self, filter: &wire::ListFilter) -> Result<ListOptions, Problem> {
        self.check_limit(filter.limit)?;
        let wire::ListFilter { state, resource, saga, prefix, error, .. } = filter;
        let texts = [state, resource, saga, prefix, error];
        let has_no_text = texts.into_iter().flatten().all(String::is_empty);
        let has_no_time = filter.since_ms.is_none() && filter.until_ms.is_none();
        if has_no_text && has_no_time && filter.label.is_empty() && filter.waiting != Some(true) {
            let detail = "the filter is empty, and means all of them";
            return Err(Problem::new(&codes::NO_FILTER, detail));
        }
        // In the order of changes, a run that is being retried would jump over the cursor.
        Ok(ListOptions { is_by_gid: true, ..ListOptions::new(filter, self.api.is_migrated())? })
    }
}

impl BulkCommand {
    /// Gives the command to one transaction of this node, which the cluster's owner (leader) has
    /// selected. Returns a dry run's warning.
    pub(crate) async fn give_one(
        self,
        to: ScopedApi<'_>,
        gid: &str,
        by: &str,
    ) -> Result<Option<String>, Problem> {
        to.check_gid(gid).await?;
        let (BulkTarget { reason, dry_run, .. }, bulk) = self.checked()?;
        run_one(to, (&reason, by), gid, &bulk, dry_run).await
    }

    /// The command without its filter's labels and times. The holder does not need them,
    /// because the transaction is selected already.
    fn for_holder(&self) -> Self {
        let mut command = self.clone();
        let filter = match &mut command {
            Self::Commit(bulk) | Self::Abort(bulk) | Self::Retry(bulk) | Self::Rerun(bulk) => {
                &mut bulk.filter
            }
            Self::Edit(bulk) => &mut bulk.filter,
            Self::Resolve(bulk) => &mut bulk.filter,
            Self::Extend(bulk) => &mut bulk.filter,
        };
        *filter = for_other_nodes(filter);
        command
    }

    fn checked(self) -> Result<(BulkTarget, Bulk), Problem> {
        let page =
            |filter, reason, dry_run| BulkTarget { filter, reason, dry_run: dry_run == Some(true) };
        let same = |wire::Bulk { filter, reason, dry_run, .. }, command| {
            Ok((page(filter, operator_commands::reason(reason)?, dry_run), Bulk::Same(command)))
        };
        match self {
            Self::Commit(wanted) => same(wanted, Command::Commit),
            Self::Abort(wanted) => same(wanted, Command::Abort),
            Self::Retry(wanted) => same(wanted, Command::Retry { branch: None, fresh_key: false }),
            Self::Edit(wanted) => {
                let wire::BulkEdit { filter, branch, reason, dry_run, .. } = *wanted;
                let reason = needed_reason(reason)?;
                let edit = wire::Edit { branch, reason: reason.clone() };
                Ok((page(filter, reason, dry_run), Bulk::Edit(edit.into())))
            }
            Self::Resolve(wire::BulkResolve {
                filter, branch, outcome, reason, dry_run, ..
            }) => {
                check_not_retrying(&filter)?;
                let committed = checks::seen(outcome)?;
                let reason = needed_reason(reason)?;
                let at = filter.resource.clone();
                let error = filter.error.clone();
                let resolve = Bulk::ResolveStuck { branch, at, error, committed };
                Ok((page(filter, reason, dry_run), resolve))
            }
            Self::Rerun(wire::Bulk { filter, reason, dry_run, .. }) => {
                check_not_retrying(&filter)?;
                let rerun =
                    Bulk::Rerun { at: filter.resource.clone(), error: filter.error.clone() };
                Ok((page(filter, needed_reason(reason)?, dry_run), rerun))
            }
            Self::Extend(wire::BulkExtend {
                filter,
                by,
                reason,
                outlast_barriers,
                dry_run,
                ..
            }) => {
                let extend = Bulk::Extend { by_ms: extension_ms(&by)?, outlast_barriers };
                Ok((page(filter, operator_commands::reason(reason)?, dry_run), extend))
            }
        }
    }
}

/// Refuses the state `retrying`. That filter selects a transaction for its retrying branch, but the
/// command would go to its other branches.
fn check_not_retrying(filter: &wire::ListFilter) -> Result<(), Problem> {
    if filter.state.as_deref() != Some("retrying") {
        return Ok(());
    }
    let cause = "`state` is `retrying`, but this command is for branches that wait for an operator";
    Err(Problem::new(&codes::BAD_QUERY, cause).cure("Select them with the state `stuck`."))
}

/// A bulk command, before the commands for each transaction are known.
enum Bulk {
    /// The same command for all.
    Same(Command),
    /// Other calls for a branch, if the transaction has it and the calls fit.
    Edit(Box<wire::Edit>),
    /// Declares stuck branches: all of them, the one of this name, or those at one resource or with
    /// one error.
    ResolveStuck {
        branch: Option<String>,
        at: Option<String>,
        error: Option<String>,
        committed: bool,
    },
    /// Runs lost branches again: all of them, or those at one resource or with one error.
    Rerun { at: Option<String>, error: Option<String> },
    /// Moves the deadline.
    Extend { by_ms: u64, outlast_barriers: bool },
}

impl Bulk {
    /// Whether a transaction in this state is already decided as the command wants.
    fn is_done(&self, state: wire::State) -> bool {
        use wire::State::{Aborted, Aborting, Committed, Committing};
        match self {
            Self::Same(Command::Commit) => matches!(state, Committed | Committing),
            Self::Same(Command::Abort) => matches!(state, Aborted | Aborting),
            _ => false,
        }
    }

    /// The commands for one transaction.
    async fn commands(&self, to: ScopedApi<'_>, gid: &str) -> Result<Vec<Command>, Problem> {
        let api = to.api;
        match self {
            Self::Same(command) => Ok(vec![command.clone()]),
            Self::Edit(edit) => Ok(vec![to.checked_edit(gid, wire::Edit::clone(edit)).await?.0]),
            Self::Extend { by_ms, outlast_barriers } => {
                Ok(vec![to.checked_extension(gid, *by_ms, *outlast_barriers).await?])
            }
            Self::Rerun { at, error } => {
                let lost = api.lost(gid, at.as_deref()).await?;
                let lost = api.with_error(gid, lost, error.as_deref()).await?.into_iter();
                Ok(lost.map(|branch| Command::Rerun { branch: Some(branch) }).collect())
            }
            Self::ResolveStuck { branch, at, error, committed } => {
                let stuck = api.stuck(gid, branch.as_deref(), at.as_deref()).await?;
                let stuck = api.with_error(gid, stuck, error.as_deref()).await?;
                let committed = *committed;
                let anyway = false;
                let resolve = |branch| Command::Resolve { branch, committed, anyway };
                let commands = Vec::from_iter(stuck.into_iter().map(resolve));
                for command in &commands {
                    to.check_declared_output(gid, command).await?;
                }
                Ok(commands)
            }
        }
    }
}

/// Lists one page, gives the command to each of its transactions, and collects the results.
async fn run(
    to: ScopedApi<'_>,
    by: &str,
    command: &BulkCommand,
) -> Result<wire::BulkDone, Problem> {
    let (BulkTarget { filter, reason, dry_run }, bulk) = command.clone().checked()?;
    let options = to.bulk_options(&filter)?;
    let mut page = to.list_with(filter, options).await?;
    let mut restarted = Vec::new();
    if matches!(bulk, Bulk::Same(Command::Abort)) {
        let lines = page.transactions.extract_if(.., |line| line.restarted);
        restarted.extend(lines.map(|line| line.gid));
    }
    let bulk = &bulk;
    let why = (reason.as_str(), by);
    let next = page.next;
    let unchecked = page.unchecked;
    let mut done = wire::BulkDone { dry_run, next, unchecked, ..wire::BulkDone::default() };
    // An aborted run of a saga still gets an abort, which keeps it out of bulk restarts.
    let records_cancellation = |line: &wire::TransactionLine| {
        matches!(bulk, Bulk::Same(Command::Abort)) && line.saga.is_some() && !dry_run
    };
    let needs_nothing =
        |line: &wire::TransactionLine| bulk.is_done(line.state) && !records_cancellation(line);
    let (already, lines): (Vec<_>, Vec<_>) = page.transactions.into_iter().partition(needs_nothing);
    done.already = already.into_iter().map(|line| line.gid).collect();
    let results = lines.into_iter().map(|line| async move {
        let forwarded = |()| {
            let command = command.for_holder().into();
            let scope = to.scope.clone();
            ForwardedCommand::Bulk { command, scope }.to(&line.gid, by)
        };
        let here = |()| run_one(to, why, &line.gid, bulk, dry_run);
        let result = to.api.role.run_or_forward((), forwarded, here).await;
        (line.gid, bulk.is_done(line.state), result)
    });
    let mut results = stream::iter(results).buffered(AT_ONCE);
    while let Some((gid, was_done, result)) = results.next().await {
        match result {
            Ok(_) if was_done => done.already.push(gid),
            Ok(warning) => {
                done.warnings.extend(warning.map(|warning| (gid.clone(), warning)));
                done.taken.push(gid);
            }
            Err(problem) if problem.wire().code == codes::UNKNOWN.name => done.unknown.push(gid),
            Err(problem) => drop(done.refused.insert(gid, problem.line())),
        }
    }
    // Restarted runs come last, because the command may have aborted their newest tries too.
    for gid in restarted {
        match to.api.check_newest_aborted(&gid, &done.taken).await {
            Ok(()) => done.already.push(gid),
            Err(rejected) => drop(done.refused.insert(gid, Problem::from(rejected).line())),
        }
    }
    Ok(done)
}

/// Gives one transaction its commands, or in a dry run checks whether it would accept them. Returns
/// the first warning. If one branch refuses, the others still get their commands.
async fn run_one(
    to: ScopedApi<'_>,
    why: (&str, &str),
    gid: &str,
    bulk: &Bulk,
    dry_run: bool,
) -> Result<Option<String>, Problem> {
    let content = to.content_in_scope(gid).await?;
    to.check_rerun(content.filter(|_| matches!(bulk, Bulk::Rerun { .. })))?;
    let (mut refused, mut warning) = (None, None);
    for command in bulk.commands(to, gid).await? {
        let result = match dry_run {
            true => to.api.dry_run(gid, command.clone(), why).await.map(|dry| {
                warning = warning.take().or(dry.warning);
            }),
            false => {
                let known = give_between_calls(to, gid, &command, why).await;
                if known.as_ref().is_ok_and(|known| *known == view::unknown(gid)) {
                    let detail = "the node stopped, lost its store or gave the transaction away";
                    return Err(Problem::new(&codes::UNKNOWN, detail));
                }
                known.and_then(|known| check_outcome(&command, known.outcome))
            }
        };
        if let Err(rejected) = result {
            let problem = Problem::from(rejected);
            refused.get_or_insert(match command.branch() {
                Some(branch) => problem.branch(branch),
                None => problem,
            });
        }
    }
    refused.map_or(Ok(warning), Err)
}

/// Gives a command, and repeats an edit for a while if a call of its branch is under way.
async fn give_between_calls(
    to: ScopedApi<'_>,
    gid: &str,
    command: &Command,
    why: (&str, &str),
) -> Result<wire::Transaction, Rejected> {
    let end = Instant::now() + CALL_ENDS_WITHIN;
    let mut backoff = Backoff::new();
    loop {
        let may_repeat = matches!(command, Command::Edit { .. }) && Instant::now() < end;
        match to.api.command(gid, command.clone(), why, to.rules.limits.wait_ms_max).await {
            Err(Rejected::CallUnderWay) if may_repeat => backoff.wait().await,
            answered => return answered,
        }
    }
}
