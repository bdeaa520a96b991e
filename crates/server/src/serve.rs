//! Serves the API of a node on its port.

mod copied;

use std::{future::ready, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use handfast_log::LogError;
use handfast_node::{Config, Node, StartError};
use handfast_storage::{Directory, Storage as _};
use tokio::sync::oneshot;

use crate::{
    api,
    boxed::{self, Shutdown},
    http::{
        door::App,
        listen::{ListenError, Listener},
        room,
    },
    reload::Reloader,
};

/// Why a node did not start, or ended with an error.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// It cannot listen.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// It did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// Its log failed while it ran. The outcome of unanswered requests is known only after the next
    /// start.
    #[error("the log failed: {0}")]
    Log(LogError),
}

/// Why a node that was open already was not served, or ended with an error.
#[derive(Debug, thiserror::Error)]
pub enum ServeNodeError {
    /// It cannot listen. The node is still open.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The node has [failed](Node::failed), and is closed.
    #[error("the log failed: {0}")]
    Failed(Arc<LogError>),
}

/// Runs a node over its data directory until `shutdown`. Then it accepts no more requests, waits
/// for running ones as long as configured, and closes the node. Unfinished transactions continue at
/// the next start.
///
/// This is for a process that does nothing else: it calls [`prepare_process`].
///
/// # Errors
/// The node did not start, and nothing has happened; or its log failed.
pub async fn serve(config: Config, shutdown: impl Future<Output = ()>) -> Result<(), ServeError> {
    serve_reloading(Reloader::fixed(config), shutdown).await
}

/// As [`serve`], with a configuration that is reloaded when its files change.
///
/// # Errors
/// As for [`serve`].
pub async fn serve_reloading(
    reloader: Reloader,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    boxed::serve_until(shutdown, |stop| boxed_directory(reloader, Mode::Production, stop)).await
}

/// As [`serve_reloading`], but a changed definition replaces its version. The caller checks that
/// the address and the directory are for development.
///
/// # Errors
/// As for [`serve`].
pub async fn serve_for_development(
    reloader: Reloader,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    boxed::serve_until(shutdown, |stop| boxed_directory(reloader, Mode::Development, stop)).await
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Production,
    Development,
}

fn boxed_directory(
    reloader: Reloader,
    mode: Mode,
    shutdown: Shutdown,
) -> BoxFuture<'static, Result<(), ServeError>> {
    Box::pin(serve_directory(reloader, mode, shutdown))
}

async fn serve_directory(
    reloader: Reloader,
    mode: Mode,
    mut shutdown: Shutdown,
) -> Result<(), ServeError> {
    prepare_process();
    let config = reloader.config();
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    if !copied::hold(&config, &mut shutdown).await? {
        return Ok(());
    }
    // First, so that a node that cannot listen changes nothing.
    let mut listener = Listener::bind(&config).await?;
    reloader.adopt(&mut listener);
    let storage = Directory::open(&config.data_dir, config.cluster.clone());
    let storage = Arc::new(storage.map_err(StartError::from)?);
    crate::about::log_start(Some(storage.cluster()), &storage.location());
    let (report, failure) = oneshot::channel();
    let node = Node::start(&config, storage, Vec::new(), |error| drop(report.send(error)))?;
    let failure = async { failure.await.ok() };
    if mode == Mode::Development {
        node.sagas().allow_replacing();
        tracing::warn!("this node is for development only: a changed saga replaces its version");
    }
    reloader.attach(&node, &config);
    let app = api::reloading_router(&node, &reloader);
    let ended = reloader.watching(run(listener, app, &node, &config, shutdown, failure)).await;
    reloader.detach();
    ended.map_err(ServeError::Log)
}

/// Changes what the whole process shares: raises its limit of open files, and installs a provider
/// for TLS unless it has one. A program that serves a node itself may call it first.
pub fn prepare_process() {
    #[allow(deprecated, reason = "ring lacks only post-quantum algorithms")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    room::raise_open_files();
}

/// Serves an open node at the configured address until `shutdown`, or until the node fails. Then it
/// waits for running requests as long as configured, and closes the node.
///
/// # Errors
/// It cannot listen, or the node has failed.
pub async fn serve_node(
    node: Node,
    config: &Config,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServeNodeError> {
    serve_on(Listener::bind(config).await?, node, config, shutdown).await
}

/// As [`serve_node`], on a listener that the caller has bound, so that it knows the port.
///
/// # Errors
/// The node has failed.
pub async fn serve_on(
    listener: Listener,
    node: Node,
    config: &Config,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServeNodeError> {
    boxed::serve_until(shutdown, |shutdown| boxed_node(listener, node, config, shutdown)).await
}

fn boxed_node(
    listener: Listener,
    node: Node,
    config: &Config,
    shutdown: Shutdown,
) -> BoxFuture<'_, Result<(), ServeNodeError>> {
    Box::pin(async move {
        let failure = async { Some(node.failed().await) };
        let app = api::router(&node, config);
        run(listener, app, &node, config, shutdown, failure).await.map_err(ServeNodeError::Failed)
    })
}

async fn run<E>(
    listener: Listener,
    app: App,
    node: &Node,
    config: &Config,
    shutdown: Shutdown,
    failure: impl Future<Output = Option<E>>,
) -> Result<(), E> {
    let url = format!("{}://{}", listener.scheme(), listener.address());
    crate::console::announce(&url);
    tracing::info!(%url, "listening");
    let stopped = listener.serve_until(app, shutdown, failure).await;
    let grace = Duration::from_millis(config.stop_grace_ms);
    // Together, because some requests end only when the node closes.
    tokio::join!(stopped.finish(grace, ready(())), node.close(grace)).0
}
