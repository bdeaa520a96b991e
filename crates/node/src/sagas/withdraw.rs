//! Withdraws one version of a saga, so that starts by name get another.

use std::sync::Arc;

use handfast_node_base::{
    platform::partition_host::NotAsked,
    problem::{Problem, codes},
};
use handfast_wire as wire;

use super::{Definitions, StoredVersion, messages, store::line_of};

impl Definitions {
    /// Withdraws a version, and returns it. `by` is the operator.
    ///
    /// # Errors
    /// It is not withdrawn. After `not_written` or `bug_here`, it may be.
    pub async fn withdraw(
        &self,
        name: &str,
        version: u32,
        by: &str,
    ) -> Result<wire::SagaLine, Problem> {
        let line = self.dry_withdraw(name, version).await?;
        let this = self.clone();
        let saga = name.to_owned();
        let withdraw = move || {
            // Changes take turns, so this check keeps two withdrawals from leaving no version.
            let stored = this.withdrawable(&saga, version)?;
            this.sagas.withdraw(&stored).map_err(|why| this.not_kept(&saga, why))
        };
        let done = self.aside(withdraw, "whether it is withdrawn is not known");
        let done = self.ownership().unless_down(done).await.ok_or(NotAsked::Unknown)?;
        done??;
        tracing::warn!(saga = name, version, by, "an operator withdrew a version of a saga");
        if let Some(last) = self.sagas.version(name, None) {
            messages::name_destinations(self.transactions.coordinator(), &last.saga.definition);
        }
        self.until_seen().await;
        Ok(line)
    }

    /// The version that [`Definitions::withdraw`] would withdraw.
    ///
    /// # Errors
    /// There is no such version or no other one, or the node must not act.
    pub async fn dry_withdraw(&self, name: &str, version: u32) -> Result<wire::SagaLine, Problem> {
        self.ownership().check_confirmed().await?;
        Ok(line_of(&[self.withdrawable(name, version)?]).expect("it has a version"))
    }

    /// The versions of a saga that the caller may see, also those that are withdrawn.
    pub fn stored_versions(&self, name: &str) -> Vec<u32> {
        let all = self.sagas.versions(name).into_iter().map(|kept| kept.saga.definition.version);
        all.filter(|version| self.find(name, Some(*version)).is_ok()).collect()
    }

    fn withdrawable(&self, name: &str, version: u32) -> Result<Arc<StoredVersion>, Problem> {
        let stored = self.find(name, Some(version))?;
        // A node of an earlier release would take the withdrawal's document for damage.
        if !self.transactions.coordinator().api().is_migrated() {
            let detail = "the store is not migrated, so it cannot record a withdrawal";
            let cure = "Upgrade all nodes, and see `handfast store schema --migrate`.";
            return Err(Problem::new(&codes::WRONG_STATE, detail).cure(cure));
        }
        if self.sagas.line(name).is_some_and(|line| line.versions == [version]) {
            let detail = format!("`{name}@{version}` is the only version that starts by name");
            let cure = "Apply another one first, or delete the saga with `handfast saga rm NAME`.";
            return Err(Problem::new(&codes::WRONG_STATE, detail).cure(cure));
        }
        Ok(stored)
    }
}
