//! The commands. Each has a file.

pub mod audit;
pub mod backup;
pub mod barrier;
#[cfg(feature = "demos")]
pub mod check;
pub mod check_service;
pub mod cluster;
pub mod config;
mod confirm;
pub mod cut;
#[cfg(feature = "demo")]
pub mod demo;
mod file;
pub mod flow;
pub mod generate;
pub mod group;
pub mod init;
mod job;
pub mod key;
#[cfg(feature = "demos")]
pub mod lab;
pub mod lock;
pub mod loss;
pub mod outbox;
pub mod projection;
pub mod proxy;
mod queues;
pub mod resource;
pub mod saga;
pub mod schema;
pub mod search;
pub mod serve;
pub mod shard;
#[cfg(feature = "demos")]
pub mod sim;
pub mod status;
pub mod store;
pub mod stream;
pub mod subject;
mod suspensions;
pub mod tables;
mod ticker;
pub mod tx;
pub mod workers;

use std::{ffi::OsString, path::Path, time::Duration};

use handfast_client::Handfast;
use handfast_input::Limit;
use handfast_node::config::Config;
use handfast_server::logging;
use tokio::signal::unix::{SignalKind, signal};

use crate::{
    args::Node,
    exit::{Exit, Failure},
};

/// The timeout of a request. A person waits, so the command soon reports that the node is down,
/// instead of retrying for long.
const PATIENCE: Duration = Duration::from_secs(2);
/// The timeout with several addresses: enough to notice a paused node, and for a take-over.
const CLUSTER_PATIENCE: Duration = Duration::from_secs(10);

/// A client for the node that the command line names. A command creates only one, because a token
/// file may be a pipe, which can be read only once.
fn client(node: &Node) -> Result<Handfast, Failure> {
    let timeout = if node.server.contains(',') { CLUSTER_PATIENCE } else { PATIENCE };
    // A file with a transaction is written as the API takes it, with templates in plain strings.
    let mut builder = Handfast::builder(&node.server).timeout(timeout).literal_strings(false);
    let in_file = node.token_file.as_deref().map(token).transpose()?;
    if let Some(token) = in_file.or_else(|| std::env::var("HANDFAST_TOKEN").ok()) {
        builder = builder.token(token);
    }
    if let Some(file) = &node.token_file {
        builder = builder.token_file(file);
    }
    if let Some(file) = &node.ca_file {
        builder = builder.ca_file(file);
    }
    // Even without a text, this tells the audit trail that a person gives the command.
    Ok(builder.build()?.because(""))
}

fn token(file: &Path) -> Result<String, Failure> {
    let bytes = Limit::SETTINGS.read_file(file).map_err(|error| error.to_string());
    let token = bytes.and_then(|bytes| Ok(handfast_saga::text(&bytes)?.trim().into()));
    token.map_err(|why| {
        Failure::new(Exit::Usage, format!("failed to read {}: {why}", file.display()))
    })
}

/// The environment variables that may be settings of a server: those that are valid text, without
/// the command line's own `HANDFAST_CA_FILE`.
fn settings() -> impl Iterator<Item = (String, String)> {
    let text = |(name, value): (OsString, OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    std::env::vars_os().filter_map(text).filter(|(name, _)| name != "HANDFAST_CA_FILE")
}

/// Starts the log lines of a server that has only those of a node's settings that concern them.
fn start_logging() -> Result<(), Failure> {
    let of_log = settings().filter(|(name, _)| name.starts_with("HANDFAST_LOG_"));
    let config = Config::load(None, of_log, &[]);
    logging::start(&config.map_err(|e| Failure::new(Exit::Usage, e.to_string()))?);
    Ok(())
}

/// Waits for SIGTERM or SIGINT. A second signal ends the process at once.
fn stop_signal() -> Result<impl Future<Output = ()>, Failure> {
    let failed = |e| Failure::new(Exit::No, format!("failed to listen for signals: {e}"));
    let mut term = signal(SignalKind::terminate()).map_err(failed)?;
    let mut int = signal(SignalKind::interrupt()).map_err(failed)?;
    Ok(async move {
        tokio::select! { _ = term.recv() => {}, _ = int.recv() => {} }
        tokio::spawn(async move {
            tokio::select! { _ = term.recv() => {}, _ = int.recv() => {} }
            // This loses nothing: all that was answered is on disk, and the next start continues
            // from there.
            std::process::exit(Exit::No as i32);
        });
    })
}
