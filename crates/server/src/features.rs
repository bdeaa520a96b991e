//! A node over a data directory together with its API, as the first release offered them.
//!
//! New programs open a [`handfast_node::Node`], and pass it to [`router`](crate::router).

use std::{sync::Arc, time::Duration};

use handfast_log::LogError;
use handfast_node::{
    Node,
    config::Config,
    coordinator::{Coordinator, StartError},
};
use handfast_storage::Directory;

#[cfg(feature = "openapi")]
pub use crate::api::document;
pub use crate::api::{DOCUMENT, listed, listed_for_scopes};
use crate::{
    api,
    http::door::{App, Door},
};

/// Paths that say nothing about transactions. They are served even if the node must not act.
const ALWAYS_SERVED: [&str; 4] = ["/v1/resources", "/metrics", "/openapi.json", "/docs/errors.md"];

/// A running node over its data directory.
#[derive(Clone)]
pub struct Services {
    /// The transactions, with the resources that take part in them.
    pub node: Coordinator,
    whole: Node,
}

impl Services {
    /// Opens the data directory and continues what is in it. Must run inside tokio. `on_broken` is
    /// called if a log fails. The node must then be stopped, since the content of the log is not
    /// known any more.
    ///
    /// # Errors
    /// The node did not start; nothing has happened.
    pub fn start(
        config: &Config,
        on_broken: impl Fn(LogError) + Clone + Send + 'static,
    ) -> Result<Self, StartError> {
        let storage = Directory::open(&config.data_dir, config.cluster.clone())?;
        let whole = Node::start(config, Arc::new(storage), Vec::new(), on_broken)?;
        Ok(Self { node: whole.coordinator().clone(), whole })
    }

    /// The whole API of the node.
    pub fn router(&self, config: &Config) -> App {
        api::router(&self.whole, config)
    }

    /// Refuses new requests, waits up to `grace` for the callers that wait, and closes the logs.
    /// What is unfinished continues at the next start.
    pub async fn stop(&self, grace: Duration) {
        self.whole.close(grace).await;
    }
}

impl Door {
    /// Refuses requests while this node must not act. This is for a program's own routes: those of
    /// the node need no such door, since the node checks it itself.
    pub fn of(self, node: Coordinator) -> Self {
        self.with_condition(move |path| {
            let (node, is_always_served) = (node.clone(), ALWAYS_SERVED.contains(&path));
            Box::pin(async move {
                if is_always_served { Ok(()) } else { node.ownership().check().await }
            })
        })
    }
}
