//! The API for snapshots of streams. A snapshot is the state that a program has computed from a
//! stream up to some version.
//!
//! The program loads it instead of reading the stream from its start. Snapshots are only a cache,
//! and may be gone at any moment. `documents` stores them.

mod documents;

use handfast_node_base::problem::{Problem, codes};
use handfast_wire as wire;

pub(super) use self::documents::Snapshots;
use super::Events;

impl Events {
    /// The snapshot of a stream, if the events that it was computed from are still there.
    ///
    /// # Errors
    /// The stream has none.
    pub async fn read_snapshot(&self, stream: String) -> Result<wire::Snapshot, Problem> {
        self.scope().check_name("stream", &stream)?;
        self.check_active().await?;
        let found = self.blocking(move |events, store| events.snapshots().read(store, &stream));
        found.await?.ok_or_else(|| Problem::new(&codes::NO_SUCH_SNAPSHOT, "the stream has none"))
    }

    /// Replaces the snapshot of a stream.
    ///
    /// # Errors
    /// It does not fit the stream, or could not be stored.
    pub async fn keep_snapshot(
        &self,
        stream: String,
        snapshot: wire::Snapshot,
    ) -> Result<(), Problem> {
        self.scope().check_name("stream", &stream)?;
        snapshot.subjects.iter().try_for_each(|name| self.scope().check_name("subjects", name))?;
        self.check_active().await?;
        self.write(move |events, store| events.snapshots().keep(store, &stream, &snapshot)).await?
    }

    /// Removes the snapshot of a stream, if it has one.
    ///
    /// # Errors
    /// It could not be removed.
    pub async fn remove_snapshot(&self, stream: String) -> Result<(), Problem> {
        self.scope().check_name("stream", &stream)?;
        self.check_active().await?;
        let removed = self.write(move |events, _| events.snapshots().remove(&stream));
        removed.await?.map_err(documents::unwritten)
    }
}
