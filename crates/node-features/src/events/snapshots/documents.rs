//! Stores the snapshot of each stream as one document, and returns it only while the stream still
//! has the events that it was computed from.
//!
//! A document is a line that lists its subjects (the persons whose data it holds), and then the
//! encrypted snapshot. The key is derived from the subjects' keys, so forgetting one subject makes
//! the snapshot unreadable. A damaged document cannot be decrypted either, so none needs to be
//! durable.

use std::{ops::ControlFlow, sync::Arc};

use handfast_events::{NodeStore, store::From};
use handfast_log::{Documents, LogError};
use handfast_node_base::problem::{Problem, codes};
use handfast_storage::{Collection, Storage};
use handfast_wire::Snapshot;
use sha2::{Digest as _, Sha256};

use crate::events::subjects::Subjects;

const SUBJECTS_MAX: usize = 1_000;

/// The snapshots of a node. Its calls block.
pub(crate) struct Snapshots {
    documents: Arc<dyn Documents>,
    subjects: Arc<Subjects>,
}

impl Snapshots {
    pub(crate) fn new(storage: &dyn Storage, subjects: Arc<Subjects>) -> Self {
        Self { documents: storage.documents(Collection::Snapshots), subjects }
    }

    pub(super) fn read(&self, store: &dyn NodeStore, stream: &str) -> Option<Snapshot> {
        let document = self.documents.get(&name(stream)).ok()??;
        let mut parts = document.splitn(2, |byte| *byte == b'\n');
        let key = self.subjects.key_of_all(&serde_json::from_slice(parts.next()?).ok()?)?;
        let snapshot = serde_json::from_slice(&key.open(parts.next()?)?).ok()?;
        fits(store, stream, &snapshot).then_some(snapshot)
    }

    pub(super) fn keep(
        &self,
        store: &dyn NodeStore,
        stream: &str,
        snapshot: &Snapshot,
    ) -> Result<(), Problem> {
        let refused = |why: &str| Err(Problem::new(&codes::BAD_EVENTS, why));
        if snapshot.subjects.len() > SUBJECTS_MAX {
            return refused(&format!("`subjects` has more than {SUBJECTS_MAX} entries"));
        }
        if !fits(store, stream, snapshot) {
            return refused("`first`, `version`, `position` and `at_ms` are not as in the stream");
        }
        let Some(key) = self.subjects.key_of_all(&snapshot.subjects) else {
            return refused("one of the `subjects` has no key, or was forgotten before");
        };
        let mut bytes = serde_json::to_vec(&snapshot.subjects).expect("they are texts");
        bytes.push(b'\n');
        bytes.extend(key.seal(&serde_json::to_vec(snapshot).expect("its keys are texts")));
        self.documents.put(&name(stream), &bytes).map_err(unwritten)?;
        // The stream may have been deleted meanwhile.
        if fits(store, stream, snapshot) { Ok(()) } else { self.remove(stream).map_err(unwritten) }
    }

    pub(crate) fn remove(&self, stream: &str) -> Result<(), LogError> {
        self.documents.remove(&name(stream))
    }
}

/// The name of a stream's document.
fn name(stream: &str) -> String {
    Sha256::digest(stream).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Whether the stream has the events of a snapshot. It may have been cut, or restored from a copy.
fn fits(store: &dyn NodeStore, stream: &str, snapshot: &Snapshot) -> bool {
    let mut last = None;
    let stream = store.read_stream(stream, From::Up(snapshot.version), 1, &mut |event| {
        last = Some((event.version, event.position, event.at_ms));
        ControlFlow::Break(())
    });
    stream.is_ok_and(|stream| stream.first == snapshot.first)
        && last == Some((snapshot.version, snapshot.position, snapshot.at_ms))
}

pub(super) fn unwritten(error: LogError) -> Problem {
    Problem::new(&codes::EVENTS_NOT_WRITTEN, format!("the snapshot: {error}"))
}
