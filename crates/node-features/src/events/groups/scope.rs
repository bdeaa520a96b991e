//! Restricts an API token with name prefixes to its own consumer groups: those whose name and whose
//! streams are both in the token's scope.
//!
//! Otherwise a token could read other teams' events through a group. A group whose name is in
//! scope, but whose streams are not, is reported as not existing. The requests in `requests.rs`
//! call these checks.

use std::sync::Arc;

use handfast_core::group::{Answer, Ask, Consumers};
use handfast_node_base::{
    platform::{
        partition_host::{NotAsked, Partition},
        scope::Scope,
    },
    problem::Problem,
};
use handfast_wire as wire;

use super::{Groups, view};

impl Groups {
    /// The groups that are in a token's scope.
    pub fn within(&self, scope: &Scope) -> Self {
        Self(Arc::clone(&self.0), scope.clone())
    }

    /// Limits a new group to the token's streams. A group has one prefix, so a token with several
    /// must choose.
    pub(super) fn narrow(&self, settings: &mut wire::GroupSettings) -> Result<(), Problem> {
        if let [only] = &*self.1.within(&settings.prefix) {
            settings.prefix.clone_from(only);
        }
        self.1.check_name("prefix", &settings.prefix)
    }

    /// Checks that a group reads only the token's streams.
    pub(super) async fn check_streams(&self, name: &Arc<str>) -> Result<(), Problem> {
        if self.1.prefixes().is_none() {
            return Ok(());
        }
        let asked = Arc::clone(name);
        let scope = self.1.clone();
        let is_own = move |partition: &mut Partition<Consumers>| {
            let group = partition.machine(&asked).and_then(|(saved, _)| saved.group.as_ref());
            group.is_some_and(|group| scope.has_name(&group.settings.prefix))
        };
        match self.0.machines.visit(is_own).await.map_err(NotAsked::from)? {
            true => Ok(()),
            false => Err(view::refused(name, Answer::NoSuchGroup)),
        }
    }

    /// Releases the lease and fails, if it has events outside the token's scope. The group may have
    /// been replaced since it was checked.
    pub(super) async fn check_taken(
        &self,
        name: &Arc<str>,
        lease: u64,
        events: &[wire::TakenEvent],
    ) -> Result<(), Problem> {
        if events.iter().all(|taken| self.1.has_name(&taken.event.stream)) {
            return Ok(());
        }
        self.ask(name, Ask::Done { lease, events: Some(Vec::new()), is_last: true }).await?;
        Err(view::refused(name, Answer::NoSuchGroup))
    }
}
