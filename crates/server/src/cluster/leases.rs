//! A cluster gives out no session leases while it has a node that does not know them.
//!
//! The SDKs take leases by themselves. Such a node would refuse their commits, and as the owner it
//! would roll back what a database has decided.

use std::{sync::Arc, time::Duration};

use tokio::{sync::Mutex, time::Instant};

use super::state::State;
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
        *passed_at = Some(Instant::now());
        Ok(())
    }
}

fn is_before_leases(version: &str) -> bool {
    version.split('.').take(2).map(|part| part.parse().unwrap_or(0)).lt(FIRST_VERSION)
}
