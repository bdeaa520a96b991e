//! Serving until the server is told to stop, or fails. A node, a shard and a proxy all end so.

use std::time::Duration;

use super::{Connections, Listener};
use crate::http::door::App;

/// A listener that accepts no more connections.
pub(crate) struct Stopped<E> {
    connections: Connections,
    /// What ended it, if it was not told to stop.
    pub failure: Option<E>,
}

impl Listener {
    /// Serves until `shutdown`, or until `failure` returns something.
    pub(crate) async fn serve_until<E>(
        self,
        app: App,
        shutdown: impl Future<Output = ()>,
        failure: impl Future<Output = Option<E>>,
    ) -> Stopped<E> {
        let mut failed = None;
        let until = async {
            tokio::select! {
                () = shutdown => tracing::info!("stopping"),
                Some(error) = failure => failed = Some(error),
            }
        };
        let connections = self.serve(app, until).await;
        Stopped { connections, failure: failed }
    }
}

impl<E> Stopped<E> {
    /// Waits up to `grace` for the running requests, and after them for `rest`.
    ///
    /// # Errors
    /// The failure that ended the listener.
    pub(crate) async fn finish(
        self,
        grace: Duration,
        rest: impl Future<Output = ()>,
    ) -> Result<(), E> {
        let ended = async {
            self.connections.shutdown().await;
            rest.await;
        };
        if tokio::time::timeout(grace, ended).await.is_err() {
            tracing::warn!("requests were still running when the grace was over");
        }
        self.failure.map_or(Ok(()), Err)
    }
}
