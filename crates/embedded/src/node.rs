//! A node in this process, and the way of a client's requests to it.

use std::{fmt, future::ready, panic::resume_unwind, sync::Arc, time::Duration};

use axum::{
    Router,
    body::{Body, Bytes},
    http::Request,
    response::Response,
};
use futures_util::FutureExt as _;
use handfast_client::{Builder, Handfast, ServiceError};
use handfast_log::LogError;
use handfast_node::Config;
use handfast_server::{http::listen::Listener, in_process_router, serve_on};
use tokio::{runtime::Handle, task::spawn_blocking};
use tokio_util::{
    sync::CancellationToken,
    task::{AbortOnDropHandle, TaskTracker},
};
use tower::ServiceExt as _;

use crate::{Error, Settings};

/// A node in this process. Cheap to clone.
///
/// It ends when it is [closed](Self::close), when it [fails](Self::failed), or when the last of its
/// clones and clients is dropped.
#[derive(Clone)]
pub struct Node {
    shared: Arc<Shared>,
    client: Handfast,
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("has_ended", &self.shared.has_ended()).finish_non_exhaustive()
    }
}

/// What handles and clients keep alive. The node's tasks must not hold it.
struct Shared {
    node: handfast_node::Node,
    config: Config,
    router: Router,
    runtime: Handle,
    closing: CancellationToken,
    listeners: TaskTracker,
}

impl Node {
    /// Opens a node, and continues what is unfinished in its storage. It does not wait for the
    /// resources, which may be down.
    ///
    /// # Errors
    /// Settings are wrong, or the storage cannot be used: for example, another node has it open.
    pub async fn open(settings: Settings) -> Result<Self, Error> {
        if let Some(year) = settings.edition {
            // Only a client knows the edition, and an unknown one must not start the node.
            let closed = |_| ready(Err::<Response, _>(ServiceError::Closed));
            Handfast::in_process(closed).edition(year).build().map_err(Error::Client)?;
        }
        let (config, storage, participants) = match spawn_blocking(|| settings.open()).await {
            Ok(opened) => opened?,
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            // The runtime is shutting down.
            Err(_) => return Err(Error::Closed),
        };
        for warning in &config.warnings {
            tracing::warn!("{warning}");
        }
        let node = handfast_node::Node::open_with(&config, storage, participants).await?;
        let shared = Arc::new(Shared {
            router: in_process_router(&node, &config).into(),
            node,
            config,
            runtime: Handle::current(),
            closing: CancellationToken::new(),
            listeners: TaskTracker::new(),
        });
        let builder = Arc::clone(&shared).client_builder();
        let client = builder.build().expect("it has no address, token or file that could be wrong");
        Ok(Self { shared, client })
    }

    /// A client of this node. It needs no token, and may do everything.
    ///
    /// Once the node has ended, its calls fail with [`handfast_client::Error::Unreachable`].
    pub fn client(&self) -> Handfast {
        self.client.clone()
    }

    /// Starts a client of this node with other options.
    pub fn client_builder(&self) -> Builder {
        Arc::clone(&self.shared).client_builder()
    }

    /// Serves the API until the node ends, as the settings `listen`, `tls` and `auth` say. Returns
    /// its address, such as `http://127.0.0.1:7400`, with the real port if `listen` has port 0.
    ///
    /// # Errors
    /// The address or the certificate cannot be used, or the node has ended.
    pub async fn serve(&self) -> Result<String, Error> {
        let Shared { node, config, closing, listeners, .. } = &*self.shared;
        if self.shared.has_ended() {
            return Err(Error::Closed);
        }
        let listener = Listener::bind(config).await?;
        let url = format!("{}://{}", listener.scheme(), listener.address());
        let (node, config, closing) = (node.clone(), config.clone(), closing.clone());
        // Its only error is the failure of the node, which `failed` reports.
        listeners
            .spawn(async move { serve_on(listener, node, &config, closing.cancelled()).await });
        Ok(url)
    }

    /// Waits until the storage has failed or a task of the node has panicked. The node then closes,
    /// and the program goes on. To continue, [`close`](Self::close) it and open it again: only then
    /// is the outcome of unanswered calls known.
    ///
    /// It never returns for a node that does not fail.
    pub async fn failed(&self) -> Arc<LogError> {
        self.shared.node.failed().await
    }

    /// Refuses new calls, waits up to `stop_grace_ms` for those that run, and closes the port and
    /// the storage. Both are free when this returns. What is unfinished continues at the next
    /// opening. May be repeated; the node goes on closing if this future is dropped.
    pub async fn close(&self) {
        let Shared { node, config, closing, listeners, .. } = &*self.shared;
        closing.cancel();
        listeners.close();
        node.close(Duration::from_millis(config.stop_grace_ms)).await;
        listeners.wait().await;
    }
}

impl Shared {
    fn client_builder(self: Arc<Self>) -> Builder {
        let builder = Handfast::in_process(move |request| Arc::clone(&self).answer(request));
        // This node is never down. A worker that did not wait for its recovery would return before
        // it has stored its sagas.
        builder.start_without_node(false)
    }

    fn has_ended(&self) -> bool {
        self.closing.is_cancelled() || self.node.failed().now_or_never().is_some()
    }

    /// The request is a task, as that of a connection is: it goes on while its caller is not
    /// polled, and ends when its caller is dropped.
    async fn answer(self: Arc<Self>, request: Request<Bytes>) -> Result<Response, ServiceError> {
        if self.has_ended() {
            return Err(ServiceError::Closed);
        }
        let answer = self.router.clone().oneshot(request.map(Body::from));
        match AbortOnDropHandle::new(self.runtime.spawn(answer)).await {
            Ok(Ok(response)) => Ok(response),
            Err(error) => Err(ServiceError::Lost(error.to_string())),
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        // Listeners hold the node. Without them, dropping it closes it.
        self.closing.cancel();
    }
}
