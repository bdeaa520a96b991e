//! The route of backups, for a node and for a proxy.
//!
//! A task reads the backup a chunk at a time, and waits until the connection takes it. While it
//! runs the logs grow, so there are only few at once, and one whose reader stalls is given up.

use std::{io, sync::Arc, time::Duration};

use axum::{
    Extension,
    body::{Body, Bytes},
    extract::State,
    http::{Method, header},
    response::{IntoResponse, Response},
};
use futures_util::stream;
use handfast_backup::{Cut, Kind};
use handfast_client::wire;
use handfast_node::context::Context;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    task::{spawn_blocking, yield_now},
    time::timeout,
};

use crate::{
    api::Api,
    http::{
        Problem,
        auth::{Caller, Role::Operate},
        codes,
        door::Routes,
        listen::Endless,
        query_params::QueryParams,
    },
};

/// Most backups at once.
const RUNNING_MAX: usize = 2;
/// How long a reader may take for one chunk.
const IDLE_MAX: Duration = Duration::from_secs(60);

pub(crate) fn routes() -> Routes<Api> {
    // Every feature of a node has the same context.
    routes_of(|node: &Api| node.keys().context())
}

/// The route for any state that has a storage.
pub(crate) fn routes_of<S: Clone + Send + Sync + 'static>(
    context: fn(&S) -> &Context,
) -> Routes<S> {
    let places = Arc::new(Semaphore::new(RUNNING_MAX));
    let handler = move |State(state): State<S>, Extension(Caller(by)), QueryParams(wanted)| {
        backup(context(&state).clone(), Arc::clone(&places), wanted, by)
    };
    Routes::default().on(Method::GET, "/v1/backup", Operate, handler)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(backup))]
pub(crate) struct Document;

/// One consistent backup of all that the node stores, while it goes on.
///
/// The body is the file for `handfast restore`, with secrets and the keys of subjects. If the node
/// fails meanwhile, or the reader takes nothing for a minute, the body breaks off. At most two
/// backups run at once.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/backup", operation_id = "backup", tag = "node",
    params(wire::BackupQuery),
    responses((status = 200, description = "The backup, as it is read.",
        content_type = "application/vnd.handfast.backup"))
))]
async fn backup(
    context: Context,
    places: Arc<Semaphore>,
    wanted: wire::BackupQuery,
    by: String,
) -> Result<Response, Problem> {
    context.ownership.check().await?;
    let place = places.try_acquire_owned().map_err(|_| {
        Problem::new(&codes::BUSY, format!("{RUNNING_MAX} backups are running already"))
    })?;
    let (storage, kind) =
        (context.storage, if wanted.only_keys { Kind::Keys } else { Kind::Backup });
    let opened = context.tasks.blocking(move || (Cut::open(&*storage, kind), place)).await;
    let (cut, place) =
        opened.ok_or_else(|| Problem::new(&codes::STOPPING, "the node is stopping"))?;
    let cut = cut.map_err(|error| Problem::new(&codes::BACKUP_FAILED, error.to_string()))?;
    tracing::info!(backup = cut.header().id, by, "a backup begins");
    let (chunks, body) = mpsc::channel(1);
    context.tasks.spawn(send(cut, chunks, place));
    let headers =
        [(header::CONTENT_TYPE, wire::BACKUP_MEDIA_TYPE), (header::CACHE_CONTROL, "no-store")];
    Ok((headers, Extension(Endless), body_of(body)).into_response())
}

/// Sends all chunks, and then `None` if the backup is complete.
async fn send(mut cut: Cut, chunks: mpsc::Sender<Option<Bytes>>, place: OwnedSemaphorePermit) {
    let (backup, mut failure) = (cut.header().id.clone(), None);
    let (cut, why) = loop {
        let Ok((chunk, rest)) = spawn_blocking(move || (cut.next_chunk(), cut)).await else {
            return;
        };
        cut = rest;
        let chunk = match chunk {
            Ok(None) => break (cut, failure),
            Ok(chunk) => chunk.map(Bytes::from),
            // The next chunk tells the reader.
            Err(error) => {
                failure = Some(error.to_string());
                continue;
            }
        };
        match timeout(IDLE_MAX, chunks.send(chunk)).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => break (cut, failure.or(Some("its reader has gone".into()))),
            Err(_) => break (cut, failure.or(Some("its reader has stalled".into()))),
        }
    };
    // Dropping an export may wipe a file.
    let _ = spawn_blocking(move || drop((cut, place))).await;
    match why {
        None if matches!(timeout(IDLE_MAX, chunks.send(None)).await, Ok(Ok(()))) => {
            tracing::info!(backup, "a backup was sent");
        }
        why => {
            let why = why.as_deref().unwrap_or("its reader did not take the end");
            tracing::warn!(backup, why, "a backup is not complete");
        }
    }
}

/// A body that ends cleanly only after `None`, so that any HTTP client sees a failure.
fn body_of(chunks: mpsc::Receiver<Option<Bytes>>) -> Body {
    Body::from_stream(stream::unfold(chunks, async |mut chunks| {
        let Some(chunk) = chunks.recv().await else {
            // The connection first writes what it has, which may say why.
            yield_now().await;
            return Some((Err(io::Error::other("the backup is not complete")), chunks));
        };
        Some((Ok(chunk?), chunks))
    }))
}
