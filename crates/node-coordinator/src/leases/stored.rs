//! Stores all session leases in one document, and reads it at a start. Without its leases, a
//! restarted node would roll back branches that a database has decided to commit. The document is
//! rewritten when a lease is given out or ends, and the changes that come during one write share
//! the next write.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use handfast_log::{Documents, LogError};
use handfast_node_base::problem::Problem;
use handfast_storage::Collection;
use serde::{Deserialize, Serialize};

use super::{Leases, lease::StoredLease};
use crate::model::Rejected;

const FORMAT: u32 = 1;

pub(super) struct StoredLeases {
    documents: Arc<dyn Documents>,
    changes: AtomicU64,
    /// How many of the changes the document has. It is locked during a write.
    written: tokio::sync::Mutex<u64>,
}

#[derive(Serialize, Deserialize)]
struct Document<L> {
    format: u32,
    leases: Vec<L>,
}

impl StoredLeases {
    pub(super) fn new(documents: Arc<dyn Documents>) -> Self {
        Self { documents, changes: AtomicU64::new(0), written: tokio::sync::Mutex::new(0) }
    }

    /// Reads all leases. An unreadable document is an error that stops the start.
    pub(super) fn read(&self) -> Result<Vec<StoredLease>, LogError> {
        let Some(text) = self.documents.get(Collection::SESSION_LEASES)? else {
            return Ok(Vec::new());
        };
        parse(&text).map_err(|cause| LogError::Unusable {
            location: format!("the document `{}`", Collection::SESSION_LEASES),
            cause,
            cure: "Start the program that wrote it. If it is damaged, stop the applications, end \
                   the prepared branches as docs/reference/session-leases.md says, and delete it."
                .into(),
        })
    }
}

fn parse(text: &[u8]) -> Result<Vec<StoredLease>, String> {
    match serde_json::from_slice(text).map_err(|why| why.to_string())? {
        Document { format: FORMAT, leases } => Ok(leases),
        Document { format, .. } => Err(format!("it has format {format}, and not {FORMAT}")),
    }
}

impl Leases {
    /// Returns when the document has all changes up to this call.
    pub(super) async fn store(self: &Arc<Self>) -> Result<(), Problem> {
        let leases = Arc::clone(self);
        // This runs in a task: if a caller left during its write, that write could overtake a later
        // one.
        let stored = self.role.in_task(async move {
            let stored = leases.stored.as_ref()?;
            let change = stored.changes.fetch_add(1, Ordering::SeqCst) + 1;
            let mut written = stored.written.lock().await;
            if *written >= change {
                return Some(Ok(()));
            }
            let changes = stored.changes.load(Ordering::SeqCst);
            let all = leases.all();
            let documents = Arc::clone(&stored.documents);
            let put = leases.role.tasks().blocking(move || {
                let leases: Vec<&StoredLease> = all.iter().map(|lease| &***lease).collect();
                let text = serde_json::to_vec(&Document { format: FORMAT, leases });
                documents.put(Collection::SESSION_LEASES, &text.expect("all keys are texts"))
            });
            Some(put.await?.inspect(|()| *written = changes))
        });
        let stored = stored.await.flatten().ok_or(Rejected::Stopping)?;
        stored.map_err(|why| {
            tracing::warn!(%why, "the leases of sessions were not stored");
            super::taking::no_lease("the node could not store it".into())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_is_read_whole() {
        let sample = concat!(
            r#"{"format":1,"leases":[{"id":{"epoch":3,"count":7},"#,
            r#""gid_prefix":"01a2b3c4-d5e6-8f45-9abc-def01234","secret_hash":"00ff","#,
            r#""taken_at_ms":1798700000000,"deadline_ms":60000,"resources":[{"name":"ledger","#,
            r#""proof":"my:1798700000","clock_ms":1798700000002,"decides":true}]}]}"#
        );
        let leases = parse(sample.as_bytes()).unwrap();
        assert_eq!(serde_json::to_string(&Document { format: 1, leases }).unwrap(), sample);
        assert!(parse(br#"{"format":2,"leases":[]}"#).unwrap_err().contains("format 2"));
    }
}
