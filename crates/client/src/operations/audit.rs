//! The audit trail, and the reasons that commands have in it.

use crate::{
    Error, Handfast,
    connection::link::{Link, escape, query},
    wire::{AuditFilter, AuditPage, AuditResult},
};

impl Handfast {
    /// The same client for an operator, whose commands have this reason in the audit trail. A
    /// reason that a command takes itself comes first. It may be empty, and has at most 1024 bytes.
    pub fn because(&self, reason: &str) -> Self {
        let link = Link { reason: escape(reason).try_into().ok(), ..self.link.clone() };
        Self { link, ..self.clone() }
    }

    /// A page of the commands that operators have given, the newest first.
    ///
    /// # Errors
    /// The filter is wrong, or the node cannot be reached.
    pub async fn audit(&self, filter: &AuditFilter) -> Result<AuditPage, Error> {
        let [since_ms, until_ms, limit] =
            [filter.since_ms, filter.until_ms, filter.limit.map(u64::from)]
                .map(|number| number.map(|number| number.to_string()));
        let query = query([
            ("by", filter.by.as_deref()),
            ("command", filter.command.as_deref()),
            ("target", filter.target.as_deref()),
            ("result", filter.result.map(AuditResult::name)),
            ("since_ms", since_ms.as_deref()),
            ("until_ms", until_ms.as_deref()),
            ("limit", limit.as_deref()),
            ("after", filter.after.as_deref()),
        ]);
        self.link.read(format!("/v1/audit{query}")).await
    }
}
