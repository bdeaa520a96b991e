//! Whether everything is well.

use serde::de::DeserializeOwned;

use crate::{Error, Handfast, wire::Overview};

impl Handfast {
    /// The state of the node at a glance: counts, what needs a person, and the resources. Of the
    /// last hour it has the samples after `after_ms`, so all of them for 0.
    ///
    /// # Errors
    /// No node answered, or it cannot look now.
    pub async fn overview(&self, after_ms: u64) -> Result<Overview, Error> {
        self.link.read(format!("/v1/overview?after_ms={after_ms}")).await
    }

    /// A GET for the command line, which also has the types of the node.
    #[doc(hidden)]
    pub async fn read_json<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        self.link.read(path.into()).await
    }
}
