//! A cluster gives out no session leases while it has a node that does not know them.
//!
//! The SDKs take leases by themselves. Such a node would refuse their commits, and as the owner it
//! would roll back what a database has decided. After the first lease, the store keeps it out.

use std::{
    sync::{Arc, Once},
    time::Duration,
};

use handfast_log::LogError;
use handfast_postgres::Store;
use tokio::{sync::Mutex, time::Instant};

use super::{life::call, state::State};
use crate::http::{Problem, codes};

/// The first version with leases.
const FIRST_VERSION: [u32; 2] = [0, 4];
/// For how long the store's answer is used for all requests.
const ANSWER_LASTS: Duration = Duration::from_secs(1);

/// When the store last listed no older node.
#[derive(Default)]
pub(super) struct VersionCheck(Mutex<Option<Instant>>);

impl VersionCheck {
    pub(super) async fn refuse_older_nodes(&self, state: &Arc<State>) -> Result<(), Problem> {
        let mut passed_at = self.0.lock().await;
        if passed_at.is_some_and(|at| at.elapsed() < ANSWER_LASTS) {
            return Ok(());
        }
        let no_lease = |why: String| Problem::new(&codes::NO_SESSION_LEASE, why);
        let members = state.living_members().await.map_err(no_lease)?;
        if let Some(old) = members.iter().find(|member| is_before_leases(&member.version)) {
            return Err(no_lease(format!("node `{}` has version {}", old.name, old.version)));
        }
        if passed_at.is_none() {
            let store = state.store.get().expect("an owner has connected");
            let added = call(store, Store::add_version_triggers).await;
            added.inspect_err(warn_once).map_err(|error| no_lease(error.to_string()))?;
        }
        *passed_at = Some(Instant::now());
        Ok(())
    }
}

/// The SDKs go on without a lease, so no operator would see the refusal.
fn warn_once(error: &LogError) {
    static WARNING: Once = Once::new();
    if matches!(error, LogError::Unusable { .. }) {
        WARNING.call_once(|| tracing::warn!(%error, "the cluster gives out no session leases"));
    }
}

fn is_before_leases(version: &str) -> bool {
    version.split('.').take(2).map(|part| part.parse().unwrap_or(0)).lt(FIRST_VERSION)
}
