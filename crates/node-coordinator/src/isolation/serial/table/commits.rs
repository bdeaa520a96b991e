//! Lets a serializable transaction that holds a database's lock in shared mode wait until the other
//! holders' decided commits are applied there.
//!
//! A statement may have been refused only because such a commit was not visible yet. To abort for
//! that would not be serializable, so the branch waits here, and is then tried again. In a spread
//! cluster, the commits of all nodes are awaited.

use std::time::{Duration, Instant};

use handfast_core::vote::Refusal;
use handfast_node_base::{platform::stored_texts::GidPhrase, problem::codes};
use tokio::time::{sleep_until, timeout_at};

use super::{DatabaseLocks, Gid, LockName};
use crate::model::refusal;

/// The pause between two checks doubles from `PAUSE_MIN` to `PAUSE_MAX`. Most commits take about 1
/// ms.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(100);

impl DatabaseLocks {
    /// Waits until the holders that are decided now have released a lock.
    pub(in crate::isolation::serial) async fn wait_for_commits(
        &self,

        name: &LockName,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        // `None` until all holders were seen once. Those that are decided later do not count.
        let mut awaited = None::<Vec<Gid>>;
        let mut pause = PAUSE_MIN;
        loop {
            let committing = match self.owner() {
                None => Some(self.committing(name)),
                Some(members) => {
                    let asked = self.committing_at_shares(members, name);
                    timeout_at(deadline.into(), asked).await.ok().flatten()
                }
            };
            if let Some(committing) = committing {
                let awaited = awaited.get_or_insert_with(|| committing.clone());
                awaited.retain(|gid| committing.contains(gid));
                if awaited.is_empty() {
                    return Ok(());
                }
            }
            if Instant::now() >= deadline {
                self.metrics.refused(codes::RESOURCE_LOCKED.name);
                return Err(too_late(name, awaited.unwrap_or_default().first()));
            }
            sleep_until(deadline.min(Instant::now() + pause).into()).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    /// The transactions of this node that keep a lock for their commits.
    fn committing(&self, name: &LockName) -> Vec<Gid> {
        let table = self.lock();
        let decided = table.members.iter().filter(|(_, member)| member.unapplied.is_some());
        let holders = decided.filter(|(gid, _)| table.locks.holds(gid, name).is_some());
        holders.map(|(gid, _)| gid.clone()).collect()
    }
}

fn too_late(name: &LockName, holder: Option<&Gid>) -> Refusal {
    let awaited = match holder {
        Some(gid) => GidPhrase::PendingCommit.write(gid, name),
        None => format!("all nodes to list their commits at `{name}`"),
    };
    let why = format!(
        "a statement was refused, perhaps only because an earlier commit is not visible yet, and \
         it has waited for most of its `timeout_ms` for {awaited}"
    );
    refusal(codes::RESOURCE_LOCKED.name, &why)
}
