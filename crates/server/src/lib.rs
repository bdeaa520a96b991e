//! A Handfast node: the runtime around the core, its API and its configuration.

pub mod events;
pub mod features;
mod groups;
pub mod keys;
pub mod locks;
mod peers;
mod projections;
mod resources;
pub mod sagas;
mod schemas;
mod snapshots;
mod subjects;
mod system;
pub mod transactions;

pub mod node;
pub mod proxy;
pub mod shard;

pub mod config;
pub mod http;
pub mod logging;

mod machines;
mod nearest;
mod pruning;
mod template;

use std::{future::Future, time::Duration};

use handfast_log::{LogError, Sqlite};
pub use handfast_runtime::stop_point;
use tokio::sync::mpsc;

use crate::{
    config::Config,
    features::Services,
    http::{
        listen::{ListenError, Listener},
        room,
    },
    node::StartError,
};

/// The machines of one kind, and the log of the process that runs them.
type Partition<M> = handfast_runtime::Partition<M, Sqlite>;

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

/// Runs a node until `shutdown`. Then it accepts no more requests, waits for running ones as long
/// as configured, and closes its log. Unfinished transactions continue at the next start.
///
/// # Errors
/// The node did not start, and nothing has happened; or its log failed.
pub async fn serve(config: Config, shutdown: impl Future<Output = ()>) -> Result<(), ServeError> {
    // TLS uses one provider here. A program that embeds the node may already have installed one.
    let _ = rustls::crypto::ring::default_provider().install_default();
    room::raise_open_files();
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    let listener = Listener::bind(&config).await?;
    let (broken, mut log_failed) = mpsc::unbounded_channel();
    let services = Services::start(&config, move |error| drop(broken.send(error)))?;
    let app = services.router(&config);
    tracing::info!(url = %format!("{}://{}", listener.scheme(), listener.address()), "listening");
    let mut failed = None;
    let until = async {
        tokio::select! {
            () = shutdown => tracing::info!("stopping"),
            Some(error) = log_failed.recv() => failed = Some(error),
        }
    };
    let running = listener.serve(app, until).await;
    let grace = Duration::from_millis(config.stop_grace_ms);
    let (finished, ()) =
        tokio::join!(tokio::time::timeout(grace, running.shutdown()), services.stop(grace));
    if finished.is_err() {
        tracing::warn!("requests were still running when the grace was over");
    }
    match failed {
        Some(error) => Err(ServeError::Log(error)),
        None => Ok(()),
    }
}
