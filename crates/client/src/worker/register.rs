//! What a worker checks and stores before it takes calls, and what it finishes before it stops.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use hyper::{Method, header::HeaderValue};
use serde::Deserialize;

use super::{WorkerError, declaration::Declaration, polls::Poller, protocol::WorkerOrders};
use crate::{
    Error, Handfast, Value,
    connection::{
        backoff::Backoff,
        link::{escape, json},
    },
    wire::{ListFilter, SagaDefinition, SagaLine, TransactionPage, header},
};

/// Ends the error for a stored version with other content. Raising the version does not help if
/// the change has reached an old version through code that it shares with the new one.
const KEEP_OLD_VERSION: &str = ". Make the change in a new version, and keep this one as it is \
    stored: an old version keeps its own unchanged copy of the input type, and an old parent keeps \
    starting the old version of its child, while a new version of the parent starts the new one";

/// Checks the sagas against the node, installs the barrier, and stores the missing definitions and
/// the changed limits. It stores nothing unless all checks pass.
pub(super) async fn register(worker: &Poller) -> Result<(), WorkerError> {
    let mut hf = worker.client.clone();
    // With this header, a version that was stored without an edition matches, and keeps its keys.
    hf.link.headers.insert(header::KEYS, HeaderValue::from_static("node"));
    let hf = &hf;
    let definitions: Result<Vec<_>, _> = worker.sagas.iter().map(|it| it.definition()).collect();
    let definitions = definitions?;

    // It takes nothing, and shows whether this token may work at this resource.
    let mut poll = worker.calls.next_poll();
    poll.take = 0;
    let sent_at = Instant::now();
    let call = worker.send(&hf.link, &mut poll, hf.link.timeout).await;
    let orders: WorkerOrders = hf.link.parsed(call)?;

    let stored = hf.sagas().list().await?;
    let mut missing = Vec::new();
    let mut with_other_limits = Vec::new();
    for definition in &definitions {
        match compare(hf, &stored, definition).await? {
            StoredState::Same => {}
            StoredState::OtherLimits => with_other_limits.push(definition),
            StoredState::Missing => missing.push(definition),
        }
    }
    warn_of_other_versions(hf, &stored, &definitions).await;
    for saga in &worker.sagas {
        install_barriers(saga).await?;
    }
    for definition in missing {
        for finding in hf.sagas().apply(definition).await?.findings {
            let (saga, branch, code) = (&definition.name, finding.branch, finding.code);
            tracing::warn!(saga, branch, code, better = finding.better, "{}", finding.message);
        }
    }
    for definition in with_other_limits {
        store_limits(hf, definition).await?;
    }
    // The worker is ready now, though its next request may wait for seconds.
    worker.calls.note_renewal(sent_at, &orders);
    Ok(())
}

/// How the node's copy of a version relates to the worker's.
enum StoredState {
    Same,
    /// Only the limits of steps differ, which are no part of the version.
    OtherLimits,
    /// The node lacks it, or would replace it.
    Missing,
}

/// Fails if the version is stored with other content, unless the node would replace it.
async fn compare(
    hf: &Handfast,
    stored: &[SagaLine],
    own: &SagaDefinition,
) -> Result<StoredState, Error> {
    if !stored.iter().any(|line| line.name == own.name && line.versions.contains(&own.version)) {
        return Ok(StoredState::Missing);
    }
    // Only the node knows which spellings mean the same.
    let (link, path) = (&hf.link, format!("/v1/sagas/{}:compare", escape(&own.name)));
    let call = link.call(Method::POST, path, Some(json(own)), link.timeout).await;
    let error = match link.parsed::<Value>(call) {
        Ok(saga) if limits_in(&saga["definition"]) == limits_in(&serde_json::json!(own)) => {
            return Ok(StoredState::Same);
        }
        Ok(_) => return Ok(StoredState::OtherLimits),
        Err(error) => error,
    };
    match error {
        Error::BadRequest(mut problem) if problem.code == "saga_version_taken" => {
            if is_for_development(hf).await {
                return Ok(StoredState::Missing);
            }
            problem.detail += KEEP_OLD_VERSION;
            Err(Error::BadRequest(problem))
        }
        error => Err(error),
    }
}

/// The limits of a definition's steps. It takes JSON, so that the fields of a later node are no
/// error.
fn limits_in(definition: &Value) -> BTreeMap<&String, &Value> {
    let steps = definition["defaults"]["steps"].as_object().into_iter().flatten();
    steps.filter_map(|(step, options)| Some((step, options.get("limit")?))).collect()
}

/// A token that may not store sagas gets only a warning, because it may still run a stored version.
async fn store_limits(hf: &Handfast, definition: &SagaDefinition) -> Result<(), Error> {
    match hf.sagas().apply(definition).await {
        Err(error) if error.problem().is_some_and(|problem| problem.status == 403) => {
            tracing::warn!(
                saga = definition.name,
                %error,
                "the node keeps other limits of steps: apply the saga with the role `operate`"
            );
            Ok(())
        }
        applied => applied.map(drop),
    }
}

async fn is_for_development(hf: &Handfast) -> bool {
    #[derive(Deserialize)]
    struct Login {
        dev: bool,
    }
    hf.link.read::<Login>("/v1/login".into()).await.is_ok_and(|login| login.dev)
}

/// It only warns, because other workers may have those versions.
async fn warn_of_other_versions(hf: &Handfast, stored: &[SagaLine], own: &[SagaDefinition]) {
    for line in stored.iter().filter(|line| own.iter().any(|saga| saga.name == line.name)) {
        for version in &line.versions {
            if own.iter().any(|saga| saga.name == line.name && saga.version == *version) {
                continue;
            }
            let saga = format!("{}@{version}", line.name);
            let page = runs_of(hf, saga.clone(), "open", 1).await.ok();
            if let Some(run) = page.as_ref().and_then(|page| page.transactions.first()) {
                tracing::warn!(saga, gid = run.gid, "open runs need a worker of another version");
            }
        }
    }
}

async fn install_barriers(saga: &Declaration) -> Result<(), WorkerError> {
    for declared in &saga.branches {
        let functions = declared.functions.as_ref();
        let Some(table) = functions.and_then(|it| it.barrier_table.as_ref()) else { continue };
        table.install().await.map_err(|failure| WorkerError::Barrier {
            step: format!("{}/{}", saga.label(), declared.branch.name),
            why: failure.to_string(),
        })?;
    }
    Ok(())
}

/// Waits for the undos and deliveries of the runs that are decided now, because a caller learns the
/// outcome before them. Without the node it returns at once, since no call would come either.
pub(super) async fn await_decided_runs(worker: &Poller) {
    let hf = worker.client.with_timeout(Duration::ZERO);
    let Ok(mut left) = unfinished_runs(&hf, worker).await else { return };
    let mut backoff = Backoff::polling();
    while !left.is_empty() && backoff.wait().await {
        let Ok(now) = unfinished_runs(&hf, worker).await else { return };
        left.retain(|gid| now.contains(gid));
    }
}

/// The decided runs that are neither stuck nor wait for a time.
async fn unfinished_runs(hf: &Handfast, worker: &Poller) -> Result<Vec<String>, Error> {
    let mut gids = Vec::new();
    for saga in &worker.sagas {
        let runs = runs_of(hf, saga.label(), "in-doubt", 500).await?.transactions;
        gids.extend(runs.into_iter().filter(|run| !run.stuck).map(|run| run.gid));
    }
    Ok(gids)
}

async fn runs_of(
    hf: &Handfast,
    saga: String,
    state: &str,
    limit: u32,
) -> Result<TransactionPage, Error> {
    let (saga, state, limit) = (Some(saga), Some(state.into()), Some(limit));
    hf.list(&ListFilter { saga, state, limit, ..ListFilter::default() }).await
}
