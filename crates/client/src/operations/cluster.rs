//! The state of a cluster, the hand-over, and reloads.

use std::time::Duration;

use hyper::Method;

use crate::{Error, Handfast, connection::http::Ask, wire::ClusterStatus};

/// The owner first lets running transactions finish.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(60);
/// The node waits for the first answers of new resources.
const RELOAD_WITHIN: Duration = Duration::from_secs(20);

impl Handfast {
    /// The nodes, the owner and the store, as the node that answers sees them. It also answers
    /// while the store is down.
    ///
    /// # Errors
    /// No node answered.
    pub async fn cluster(&self) -> Result<ClusterStatus, Error> {
        self.link.read("/v1/cluster".into()).await
    }

    /// The name and role of this client's token. Any node answers by itself.
    ///
    /// # Errors
    /// No node answered, or it does not know the token.
    pub async fn identity(&self) -> Result<crate::wire::Identity, Error> {
        self.link.read("/v1/login".into()).await
    }

    /// Makes the node that answers read its configuration again. Other nodes are not told.
    ///
    /// # Errors
    /// No node answered, or the configuration is wrong (`config_refused`): the running one stays.
    pub async fn reload_config(&self) -> Result<crate::wire::Reloaded, Error> {
        let path = "/v1/config:reload".into();
        let ask = Ask::new(Method::POST, path, None, RELOAD_WITHIN, self.link.timeout);
        self.link.parsed(self.link.transport.call(&ask).await)
    }

    /// Spreads transactions and idempotency keys over all nodes, and returns the cluster once they
    /// have their shares. This cannot be undone. A cluster that is spread stays as it is.
    ///
    /// # Errors
    /// A living node is too old for it, or the node did not confirm it.
    pub async fn spread(&self) -> Result<ClusterStatus, Error> {
        let path = "/v1/cluster:spread".into();
        let ask = Ask::new(Method::POST, path, None, HAND_OVER_WITHIN, self.link.timeout);
        let ask = ask.because(self.link.reason.clone());
        self.link.parsed(self.link.transport.call(&ask).await)
    }

    /// Tells the owner to hand over to a standby, and returns the cluster once it has a new owner.
    ///
    /// # Errors
    /// There is no standby, or the node did not confirm the hand-over. If it is sent again, the
    /// next owner hands over too, so the client does not repeat it after a lost answer.
    pub async fn hand_over(&self) -> Result<ClusterStatus, Error> {
        let path = "/v1/cluster:handover".into();
        let ask = Ask::new(Method::POST, path, None, HAND_OVER_WITHIN, self.link.timeout).once();
        let ask = ask.because(self.link.reason.clone());
        self.link.parsed(self.link.transport.call(&ask).await)
    }
}
