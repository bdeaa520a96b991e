//! The state of a cluster, and the hand-over.

use std::time::Duration;

use hyper::Method;

use crate::{Error, Handfast, http::Ask, wire::ClusterStatus};

/// The owner first lets running transactions finish.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(60);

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

    /// Tells the owner to hand over to a standby, and returns the cluster once it has a new owner.
    ///
    /// # Errors
    /// There is no standby, or the node did not confirm the hand-over. If it is sent again, the
    /// next owner hands over too, so the client does not repeat it after a lost answer.
    pub async fn hand_over(&self) -> Result<ClusterStatus, Error> {
        let path = "/v1/cluster:handover".into();
        let ask = Ask::new(Method::POST, path, None, HAND_OVER_WITHIN, self.link.timeout).once();
        self.link.parsed(self.link.transport.call(&ask).await)
    }
}
