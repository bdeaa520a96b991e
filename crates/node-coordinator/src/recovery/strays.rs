//! Detects strays: transactions that another program has prepared under ids of this cluster. The
//! search for orphans calls this to set them aside before it judges the prepared branches.
//!
//! A branch of a run that this node has not begun yet may be that of a second node, and then this
//! one must stop. But any user of a database can prepare under any id. So the node stops only if
//! the participant knows that a node prepared it. Otherwise it is reported, and left alone until
//! the node gives out its id or restarts.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use handfast_core::id::BranchId;
use handfast_participants::{Finding, InDoubt, Level, Preparer, Unreachable};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::{Recovery, ended::OrphanSearchRuns};
use crate::resources::Resource;

/// Most time for a resource to tell who prepared a branch.
const WITHIN: Duration = Duration::from_secs(5);

const CURE: &str = "find who prepared it. If another node of this cluster gave out its id, or \
    this node's data is an old copy, see \"A lost log\" in docs/how-to/recover.md before any \
    restart, which may roll it back. Otherwise end it with ROLLBACK PREPARED or XA ROLLBACK";

/// The strays that the last search found, by resource.
#[derive(Default)]
pub(crate) struct Strays(Mutex<BTreeMap<String, BTreeSet<BranchId>>>);

impl Strays {
    /// Removes the strays from the prepared branches in `found`. The branches of a second node stay
    /// in.
    pub(crate) async fn take_out(
        &self,
        recovery: &Recovery,
        (resource, search_runs): (&Resource, &OrphanSearchRuns),
        found: &mut InDoubt,
    ) {
        let name = &resource.name;
        let before = self.0.lock().get(name).cloned().unwrap_or_default();
        let mut strays = Vec::new();
        for (id, age_ms) in std::mem::take(&mut found.own) {
            if recovery.runs.table().gid(id.run).is_some() {
                found.own.push((id, age_ms));
            } else if before.contains(&id) {
                strays.push(id);
            } else if !search_runs.is_ahead(id.run) {
                found.own.push((id, age_ms));
            } else {
                match preparer(resource, id.clone()).await {
                    Ok(Preparer::Node) => found.own.push((id, age_ms)),
                    Ok(Preparer::Other { who, .. }) => {
                        warn(name, &id, &who);
                        strays.push(id);
                    }
                    Ok(_) => {}
                    // The next search asks again; the orphans need not wait for that.
                    Err(why) => {
                        tracing::warn!(resource = name, %id, %why, "its preparer is not known");
                    }
                }
            }
        }
        self.0.lock().insert(name.clone(), strays.into_iter().collect());
    }

    /// Makes a stray of an orphan that the node has no right to finish. Returns whether it is one.
    pub(crate) async fn give_up(&self, resource: &Resource, id: &BranchId) -> bool {
        let told = preparer(resource, id.clone()).await;
        let Ok(Preparer::Other { who, can_finish: false }) = told else { return false };
        warn(&resource.name, id, &who);
        self.0.lock().entry(resource.name.clone()).or_default().insert(id.clone());
        true
    }

    /// The warning about the strays of a resource.
    pub(crate) fn finding(&self, resource: &str) -> Option<Finding> {
        let all = self.0.lock();
        let strays = all.get(resource)?;
        let (count, first) = (strays.len(), strays.first()?);
        Some(warning(format!(
            "others have prepared transactions under ids of this cluster, which keep their \
             locks: {count}, such as {first}"
        )))
    }
}

pub(crate) fn warning(message: String) -> Finding {
    Finding { level: Level::Warning, code: "stray_branches", message, cure: CURE.into() }
}

async fn preparer(resource: &Resource, id: BranchId) -> Result<Preparer, Unreachable> {
    let told = timeout(WITHIN, resource.preparer(id)).await;
    told.unwrap_or_else(|_| Err(Unreachable(format!("no answer within {WITHIN:?}"))))
}

fn warn(resource: &str, branch: &BranchId, who: &str) {
    tracing::warn!(resource, %branch, who, "a stray prepared transaction is left alone: {CURE}");
}
