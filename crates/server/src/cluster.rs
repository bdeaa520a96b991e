//! Serves a node of a cluster. Its port stays open while its role changes.
//!
//! `life` watches the store, takes over and hands over, and `share` keeps the node's share of a
//! spread cluster. They tell `state` who does what. `relay` gets each request there, and `calls`
//! each call of a node. docs/internals/cluster.md has the reasons.

mod calls;
mod commands;
mod contact;
mod exposition;
mod holders;
mod leases;
mod life;
mod logins;
mod peer;
mod relay;
mod repeat;
mod routes;
mod share;
mod state;
mod status;
mod subject;
mod target_block;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use handfast_log::LogError;
use handfast_node::{
    Config, StartError,
    config::{ClusterConfig, Hidden, StoreConfig},
};
use handfast_participants::{Secret, http::host_name, tls};
use handfast_postgres::{Member, Store, StoreSettings};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

use self::{life::Life, state::State};
use crate::{
    boxed::{self, Shutdown},
    http::{
        listen::{ListenError, Listener, Patience},
        room::Room,
    },
    prepare_process,
    reload::{Reloader, check_resources},
};

/// How long a leaving node keeps its connections after it has closed its port. Those in use end
/// after an answer that says so. Closing them at once could cut off a request on its way.
const LINGER: Duration = Duration::from_millis(300);

/// Why a node of a cluster did not start, or ended with an error.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// A setting cannot be used. Nothing has happened.
    #[error("`{key}`: {problem}")]
    Setting {
        /// The setting.
        key: &'static str,
        /// What is wrong with it.
        problem: String,
    },
    /// It cannot listen.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The store cannot be used, and waiting would not help.
    #[error(transparent)]
    Store(#[from] LogError),
    /// The settings of a resource are wrong; or it took over, could not start, and has left the
    /// work to another node.
    #[error(transparent)]
    Start(#[from] StartError),
    /// It failed as the owner. The outcome of unanswered requests is known to the next owner.
    #[error("the node failed: {0}")]
    Failed(Arc<LogError>),
}

/// The settings with which a store is opened.
pub fn store_settings(config: &StoreConfig) -> StoreSettings {
    let secret = |key: &Hidden| Secret::Text(key.expose().into());
    let mut settings = StoreSettings::new(config.url.expose());
    settings.secret.clone_from(&config.secret);
    settings.ca_file.clone_from(&config.ca_file);
    settings.tls = Some(config.tls);
    settings.schema.clone_from(&config.schema);
    settings.cluster.clone_from(&config.cluster);
    settings.accept_unreplicated = config.accept_unreplicated;
    settings.has_replicated_storage = config.has_replicated_storage;
    settings.takeover_after = config.takeover_after;
    settings.subjects_key = config.subjects_key.as_ref().map(secret);
    settings.old_subjects_key = config.old_subjects_key.as_ref().map(secret);
    settings
}

/// Runs a node of a cluster until `shutdown`: as a standby, and as the owner when it is its turn. A
/// store that is down is waited for. At the end it hands over, and forwards requests until its
/// connections have ended.
///
/// This is for a process that does nothing else: it calls [`prepare_process`].
///
/// # Errors
/// The node did not start, or cannot go on.
pub async fn serve(
    config: Config,
    cluster: ClusterConfig,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ClusterError> {
    serve_reloading(Reloader::fixed(config), cluster, shutdown).await
}

/// As [`serve`], with a configuration that is reloaded when its files change, in every role.
///
/// # Errors
/// The node did not start, or cannot go on.
pub async fn serve_reloading(
    reloader: Reloader,
    cluster: ClusterConfig,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ClusterError> {
    boxed::serve_until(shutdown, |shutdown| boxed_member(None, reloader, cluster, shutdown)).await
}

/// Binds the configured address, after it has prepared the process.
async fn bind(reloader: &Reloader) -> Result<Listener, ClusterError> {
    prepare_process();
    let config = reloader.config();
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    let room = Room::in_cluster(&config);
    room.warn(config.limits.connections_max);
    let listener = Listener::take(config.listen, room, Patience::default(), config.tls.as_ref());
    let mut listener = listener.await?;
    reloader.adopt(&mut listener);
    Ok(listener)
}

/// As [`serve`], on a listener that the caller has bound, so that it knows the port.
///
/// # Errors
/// The node did not start, or cannot go on.
pub async fn serve_on(
    listener: Listener,
    config: Config,
    cluster: ClusterConfig,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ClusterError> {
    let (listener, reloader) = (Some(listener), Reloader::fixed(config));
    boxed::serve_until(shutdown, |stop| boxed_member(listener, reloader, cluster, stop)).await
}

fn boxed_member(
    listener: Option<Listener>,
    reloader: Reloader,
    cluster: ClusterConfig,
    shutdown: Shutdown,
) -> BoxFuture<'static, Result<(), ClusterError>> {
    Box::pin(async move {
        let listener = match listener {
            Some(listener) => listener,
            None => bind(&reloader).await?,
        };
        reloader.watching(serve_with(listener, reloader.clone(), cluster, shutdown)).await
    })
}

async fn serve_with(
    listener: Listener,
    reloader: Reloader,
    cluster: ClusterConfig,
    shutdown: Shutdown,
) -> Result<(), ClusterError> {
    let config = reloader.config();
    let settings = store_settings(&cluster.store);
    let tls = tls::trusting(cluster.ca_file.as_deref())
        .map_err(|problem| ClusterError::Setting { key: "tls.ca_file", problem })?;
    check_resources(&config).map_err(StartError::Resource)?;
    crate::about::log_start(config.cluster.as_ref(), &Store::check_settings(&settings)?);
    let me = member(&cluster, &listener)?;
    let url = format!("{}://{}", listener.scheme(), listener.address());
    crate::console::announce(&url);
    tracing::info!(%url, advertise = me.address, node = me.name, "listening");
    let state = Arc::new(State::new(me, reloader, &settings, tls));
    let life = Life::new(Arc::clone(&state));
    let signal = async {
        shutdown.await;
        tracing::info!("stopping");
        state.stop();
        std::future::pending().await
    };
    tokio::select! {
        ended = run(listener, &state, &life, settings) => ended,
        never = signal => never,
        never = logins::follow(&state) => match never {},
    }
}

async fn run(
    listener: Listener,
    state: &State,
    life: &Life,
    settings: StoreSettings,
) -> Result<(), ClusterError> {
    let (open, closed) = oneshot::channel::<()>();
    let living = async {
        let ended = life.run(settings).await;
        drop(open);
        ended
    };
    let serving = listener.serve(life.app(), async { drop(closed.await) });
    let (ended, connections) = tokio::join!(living, serving);
    state.end_connections();
    let drained = async {
        if state.is_forwarding() {
            sleep(LINGER).await;
        }
        if timeout(state.grace(), connections.shutdown()).await.is_err() {
            tracing::warn!("requests were still running when the grace was over");
        }
    };
    life.following(drained).await;
    state.close();
    ended
}

/// What other nodes are told about this one.
fn member(cluster: &ClusterConfig, listener: &Listener) -> Result<Member, ClusterError> {
    let address = match &cluster.advertise {
        Some(address) => address.clone(),
        None => format!("{}://{}", listener.scheme(), place(listener.address(), &host_name())?),
    };
    let place = address.split_once("://").map_or(&*address, |(_, place)| place);
    let name = cluster.node_name.clone().unwrap_or_else(|| place.into());
    Ok(Member { name, address, version: env!("CARGO_PKG_VERSION").into() })
}

/// The host and port at which other machines reach a bound address.
pub(crate) fn place(bound: SocketAddr, host: &str) -> Result<String, ClusterError> {
    if !bound.ip().is_unspecified() {
        return Ok(bound.to_string());
    }
    if host.is_empty() || host.split('.').next() == Some("localhost") {
        let problem = format!(
            "required, because the node listens on {} and its machine has no name of its own: \
             give the address at which other nodes reach it",
            bound.ip()
        );
        return Err(ClusterError::Setting { key: "advertise", problem });
    }
    Ok(format!("{host}:{}", bound.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_on_all_addresses_is_reached_by_the_name_of_its_machine() {
        let at = |bound: &str, host| place(bound.parse().unwrap(), host).ok();
        assert_eq!(at("[::1]:7400", "db1").as_deref(), Some("[::1]:7400"));
        assert_eq!(at("0.0.0.0:7400", "db1").as_deref(), Some("db1:7400"));
        assert_eq!((at("[::]:7400", ""), at("0.0.0.0:1", "localhost.localdomain")), (None, None));
    }
}
