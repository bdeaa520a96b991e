//! The migration of a store that an older program has made, while nodes run on it.
//!
//! "The migration" in `docs/internals/cluster.md` has the rules and their reasons.

use std::{thread, time::Duration};

use super::store::MAY_ALTER;
use crate::{
    args::arg,
    database::{ANSWER_WITHIN, Database},
    link::{Link, Wait},
    schema::{LogLayout, MIGRATION_FILES},
    trouble::Trouble,
};

/// How often a node checks whether another node or an administrator has migrated the store.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The checks between two attempts. They must succeed in a row, because just after an outage every
/// older node looks dead.
const CHECKS_PER_ATTEMPT: u32 = 10;

/// One node's attempts to migrate the store.
pub(super) struct Migration {
    database: Database,
    link: Link,
    /// The last obstacle that was logged.
    reported: Option<Trouble>,
}

impl Migration {
    pub(super) fn new(database: &Database) -> Self {
        Self { database: database.clone(), link: database.link(), reported: None }
    }

    /// Whether the store is known to have all that a new one has.
    pub(super) fn is_done(&self) -> bool {
        self.database.layout() == LogLayout::NameSearch
    }

    /// Migrates the store if that is possible now.
    pub(super) fn attempt(&mut self) {
        let Err(trouble) = self.migrate() else { return };
        if self.reported.as_ref() != Some(&trouble) {
            let consequence = match self.database.layout() {
                LogLayout::Plain => "it keeps no labels, failures or restarts",
                LogLayout::Labels => "it writes more WAL than it needs to",
                _ => "its appends take more processor time than they need to",
            };
            tracing::warn!(
                store = self.database.location(),
                cause = trouble.describe(),
                "the store is not migrated yet, so {consequence}"
            );
            self.reported = Some(trouble);
        }
    }

    /// Blocks until the store is migrated, or this node is no member any more.
    pub(super) fn repeat_while(mut self, is_member: impl Fn() -> bool) {
        let mut checks = 0;
        while !self.is_done() {
            thread::sleep(CHECK_EVERY);
            if !is_member() {
                return;
            }
            checks = if self.check().is_ok() { checks + 1 } else { 0 };
            if checks == CHECKS_PER_ATTEMPT {
                checks = 0;
                self.attempt();
            }
        }
    }

    /// Whether the store is migrated. The lock is a write, so a migration counts only once the
    /// standby has it.
    fn check(&mut self) -> Result<bool, Trouble> {
        let sql =
            format!("SELECT {}, {{s}}.durable($1) FROM {{s}}.meta FOR KEY SHARE", LogLayout::SQL);
        let args = [arg(&self.database.settings().accept_unreplicated)];
        self.link.follow_primary();
        let wait = Wait::up_to(ANSWER_WITHIN);
        let unconfirmed = LogLayout::ask(|sql| self.link.query(sql, &[], wait))?;
        if unconfirmed > self.database.layout() {
            for row in self.link.query(&sql, &args, wait)? {
                self.database.raise_layout(LogLayout::of(&row, 0));
            }
        }
        Ok(self.is_done())
    }

    fn migrate(&mut self) -> Result<(), Trouble> {
        if self.is_done() || self.check()? {
            return Ok(());
        }
        let wait = Wait::up_to(ANSWER_WITHIN);
        if self.link.query(MAY_ALTER, &[], wait)?.is_empty() {
            return Err(Trouble::refused(
                "the nodes' role does not own its schema",
                "Let the schema's owner run what `handfast store schema --migrate` prints.",
            ));
        }
        let accept = self.database.settings().accept_unreplicated;
        let script = format!("SELECT {{s}}.durable({accept});\n{}", MIGRATION_FILES.join("\n"));
        self.link.script(&script, wait)?;
        self.database.raise_layout(LogLayout::NameSearch);
        tracing::info!(store = self.database.location(), "the store is migrated");
        Ok(())
    }
}
