//! The search for an id from a log.

use crate::{Error, Handfast, connection::link::escape, wire::Searched};

impl Handfast {
    /// Finds what an id from a log belongs to: a gid, branch id, trace id, lock, key, stream and so
    /// on. The result says where the node could not look.
    ///
    /// # Errors
    /// The text is empty or too long, or the node cannot be reached.
    pub async fn search(&self, text: &str) -> Result<Searched, Error> {
        self.link.read(format!("/v1/search?q={}", escape(text))).await
    }
}
