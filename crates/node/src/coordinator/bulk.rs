//! Bulk commands. They go to all transactions that a filter selects, one page at a time.

use axum::{
    Extension,
    extract::{Request, State},
    response::{IntoResponse, Response},
};
use futures_util::{StreamExt, stream};
use handfast_wire as wire;
use handfast_runtime::now_ms;

use super::{check_limit, checks};
use crate::{
    features::Api,
    http::{
        Problem,
        asked::{Asked, How},
        auth::Caller,
        body::{self, Json},
        codes,
    },
    node::{Command, Rejected, check_outcome},
};

/// The maximum number of transactions that get the command at the same time.
const AT_ONCE: usize = 32;

/// Which transactions accepted the command, and which did not.
#[cfg_attr(feature = "openapi", derive(utoipa::IntoResponses), response(status = 200))]
pub(super) struct Told(wire::BulkDone);

impl IntoResponse for Told {
    fn into_response(self) -> Response {
        Json(self.0).into_response()
    }
}

/// Commits the transactions of one page that are held or open.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions:commit", operation_id = "commit_many", tag = "transactions",
    params(How),
    request_body = wire::Bulk, responses(Told)
))]
pub(super) async fn commit(
    State(api): State<Api>,
    Extension(by): Extension<Caller>,
    Asked(how): Asked<How>,
    request: Request,
) -> Result<Told, Problem> {
    let (page, reason) = page(&how, request).await?;
    run(&api, &by, (page, reason), Bulk::Same(Command::Commit)).await
}

/// Aborts the transactions of one page that are not decided.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions:abort", operation_id = "abort_many", tag = "transactions",
    params(How),
    request_body = wire::Bulk, responses(Told)
))]
pub(super) async fn abort(
    State(api): State<Api>,
    Extension(by): Extension<Caller>,
    Asked(how): Asked<How>,
    request: Request,
) -> Result<Told, Problem> {
    let (page, reason) = page(&how, request).await?;
    run(&api, &by, (page, reason), Bulk::Same(Command::Abort)).await
}

/// Tries the waiting branches of one page of transactions again now.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions:retry", operation_id = "retry_many", tag = "transactions",
    params(How),
    request_body = wire::Bulk, responses(Told)
))]
pub(super) async fn retry(
    State(api): State<Api>,
    Extension(by): Extension<Caller>,
    Asked(how): Asked<How>,
    request: Request,
) -> Result<Told, Problem> {
    let (page, reason) = page(&how, request).await?;
    let retry = Command::Retry { branch: None, fresh_key: false };
    run(&api, &by, (page, reason), Bulk::Same(retry)).await
}

/// Gives a branch the same new calls in each transaction of one page, and tries it again.
///
/// If the calls do not fit a transaction, nothing happens there.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions:edit", operation_id = "edit_many", tag = "transactions",
    params(How),
    request_body = wire::BulkEdit, responses(Told)
))]
pub(super) async fn edit(
    State(api): State<Api>,
    Extension(by): Extension<Caller>,
    Asked(how): Asked<How>,
    request: Request,
) -> Result<Told, Problem> {
    let wire::BulkEdit { filter, branch, reason, dry_run } = body::json(request).await?;
    let reason = checks::needed_reason(reason)?;
    let edit = wire::Edit { branch, reason: reason.clone() };
    let page = Page { filter, dry_run: is_dry(&how, dry_run)? };
    run(&api, &by, (page, reason), Bulk::Edit(edit.into())).await
}

/// Declares how branches ended that need an operator, in each transaction of one page.
///
/// If `branch` is given, only the branch of this name is declared, if it is stuck or ended against
/// the decision. Otherwise every stuck branch is declared. With `resource` in the filter, only
/// branches at that resource are declared. A transaction that shards have yet to decide together
/// with the node must be resolved on its own.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions:resolve", operation_id = "resolve_many", tag = "transactions",
    params(How),
    request_body = wire::BulkResolve, responses(Told)
))]
pub(super) async fn resolve(
    State(api): State<Api>,
    Extension(by): Extension<Caller>,
    Asked(how): Asked<How>,
    request: Request,
) -> Result<Told, Problem> {
    let wire::BulkResolve { filter, branch, outcome, reason, dry_run } =
        body::json(request).await?;
    let (committed, reason) = (checks::seen(outcome)?, checks::needed_reason(reason)?);
    let resolve = Bulk::ResolveStuck { branch, at: filter.resource.clone(), committed };
    let page = Page { filter, dry_run: is_dry(&how, dry_run)? };
    run(&api, &by, (page, reason), resolve).await
}

/// Repeats the work of branches that their databases have lost, in each transaction of one page.
///
/// With `resource` in the filter, only branches at that resource are run. The command needs a
/// reason.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions:rerun", operation_id = "rerun_many", tag = "transactions",
    params(How),
    request_body = wire::Bulk, responses(Told)
))]
pub(super) async fn rerun(
    State(api): State<Api>,
    Extension(by): Extension<Caller>,
    Asked(how): Asked<How>,
    request: Request,
) -> Result<Told, Problem> {
    let (page, reason) = page(&how, request).await?;
    let reason = checks::needed_reason(reason)?;
    let rerun = Bulk::Rerun { at: page.filter.resource.clone() };
    run(&api, &by, (page, reason), rerun).await
}

/// The transactions of a bulk command, and whether it is a dry run.
struct Page {
    filter: wire::ListFilter,
    dry_run: bool,
}

/// Reads a bulk command that contains only a filter and a reason.
async fn page(how: &How, request: Request) -> Result<(Page, String), Problem> {
    let wire::Bulk { filter, reason, dry_run } = body::json(request).await?;
    Ok((Page { filter, dry_run: is_dry(how, dry_run)? }, checks::reason(reason)?))
}

/// Whether this is a dry run. The other parameters are only for commands to one transaction.
fn is_dry(how: &How, body: Option<bool>) -> Result<bool, Problem> {
    how.is_anyway("bulk command")?;
    how.is_fresh("bulk command")?;
    how.is_dry(body)
}

/// A bulk command, before the commands for each transaction are known.
enum Bulk {
    /// The same command for all.
    Same(Command),
    /// Other calls for a branch, if the transaction has it and the calls fit.
    Edit(Box<wire::Edit>),
    /// Declares stuck branches: all of them, the one of this name, or those at one resource.
    ResolveStuck { branch: Option<String>, at: Option<String>, committed: bool },
    /// Runs lost branches again: all of them, or those at one resource.
    Rerun { at: Option<String> },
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
    async fn commands(&self, api: &Api, gid: &str) -> Result<Vec<Command>, Problem> {
        match self {
            Self::Same(command) => Ok(vec![command.clone()]),
            Self::Edit(edit) => {
                let present = api.node.present(gid).await?;
                let edit = wire::Edit::clone(edit);
                Ok(vec![api.rules.edit(&present, edit, now_ms())?.0])
            }
            Self::Rerun { at } => {
                let lost = api.node.lost(gid, at.as_deref()).await?.into_iter();
                Ok(lost.map(|branch| Command::Rerun { branch: Some(branch) }).collect())
            }
            Self::ResolveStuck { branch, at, committed } => {
                let stuck = api.node.stuck(gid, branch.as_deref(), at.as_deref()).await?;
                let (committed, anyway) = (*committed, false);
                let resolve = |branch| Command::Resolve { branch, committed, anyway };
                Ok(stuck.into_iter().map(resolve).collect())
            }
        }
    }
}

async fn run(
    api: &Api,
    by: &Caller,
    (page, reason): (Page, String),
    bulk: Bulk,
) -> Result<Told, Problem> {
    let Page { filter, dry_run } = page;
    check_limit(&api.rules, filter.limit)?;
    let wire::ListFilter { state, resource, saga, prefix, .. } = &filter;
    if [state, resource, saga, prefix].into_iter().flatten().all(String::is_empty) {
        return Err(Problem::new(&codes::NO_FILTER, "the filter is empty, and means all of them"));
    }
    let page = api.node.list(filter).await.map_err(|rejected| match rejected {
        Rejected::WrongState(why) => Problem::new(&codes::BAD_QUERY, why),
        rejected => rejected.into(),
    })?;
    let (bulk, why) = (&bulk, (reason.as_str(), by.0.as_str()));
    let mut done = wire::BulkDone { dry_run, next: page.next, ..wire::BulkDone::default() };
    let is_done = |line: &wire::TransactionLine| bulk.is_done(line.state);
    let (already, lines): (Vec<_>, Vec<_>) = page.transactions.into_iter().partition(is_done);
    done.already = already.into_iter().map(|line| line.gid).collect();
    let results = lines.into_iter().map(|line| async move {
        let result = run_one(api, why, &line.gid, bulk, dry_run).await;
        (line.gid, result)
    });
    let mut results = stream::iter(results).buffered(AT_ONCE);
    while let Some((gid, result)) = results.next().await {
        match result {
            Ok(warning) => {
                done.warnings.extend(warning.map(|warning| (gid.clone(), warning)));
                done.taken.push(gid);
            }
            Err(problem) => drop(done.refused.insert(gid, problem.line())),
        }
    }
    Ok(Told(done))
}

/// Gives one transaction its commands, or in a dry run checks whether it would accept them. Returns
/// the first warning. If one branch refuses, the others still get their commands.
async fn run_one(
    api: &Api,
    why: (&str, &str),
    gid: &str,
    bulk: &Bulk,
    dry_run: bool,
) -> Result<Option<String>, Problem> {
    let (mut refused, mut warning) = (None, None);
    for command in bulk.commands(api, gid).await? {
        let result = match dry_run {
            true => api.node.dry_run(gid, command.clone(), why).await.map(|dry| {
                warning = warning.take().or(dry.warning);
            }),
            false => {
                let wait_ms = api.rules.limits.wait_ms_max;
                let known = api.node.command(gid, command.clone(), why, wait_ms).await;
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
