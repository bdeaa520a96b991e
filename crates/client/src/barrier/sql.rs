//! The barrier's statements in each dialect. The files say what they do, and why.

use std::sync::LazyLock;

use crate::sql_file::part;

/// The statements that every dialect has.
pub(crate) struct Statements {
    pub claim: &'static str,
    pub mark: &'static str,
    pub take_back: &'static str,
    pub write: &'static str,
    pub prune: &'static str,
    #[allow(dead_code, reason = "only the drivers of workers use it")]
    pub keys_after: &'static str,
    #[allow(dead_code, reason = "only the drivers of workers use it")]
    pub blank: &'static str,
    #[allow(dead_code, reason = "only the drivers of workers use it")]
    pub remove: &'static str,
}

pub(crate) const POSTGRES: Statements = statements(include_str!("statements/postgres.sql"));
pub(crate) const MYSQL: Statements = statements(include_str!("statements/mysql.sql"));
pub(crate) const SQLITE: Statements = statements(include_str!("statements/sqlite.sql"));
/// In MySQL, the claim returns no row.
pub(crate) const MYSQL_READ: &str = part(include_str!("statements/mysql.sql"), "read");

pub(super) static MYSQL_WRITE: LazyLock<String> = LazyLock::new(|| MYSQL.write_if_claimed("?"));
pub(super) static SQLITE_WRITE: LazyLock<String> = LazyLock::new(|| SQLITE.write_if_claimed("?"));

impl Statements {
    /// `write` with one more parameter: the claim's `seen_ms`, or null for any. After a rollback, a
    /// row that existed before the claim would otherwise record work that has not committed.
    pub(super) fn write_if_claimed(&self, parameter: &str) -> String {
        let (update, returning) =
            self.write.split_at(self.write.find(" RETURNING").unwrap_or(self.write.len()));
        format!("{update} AND seen_ms = coalesce({parameter}, seen_ms){returning}")
    }
}

const fn statements(file: &'static str) -> Statements {
    Statements {
        claim: part(file, "claim"),
        mark: part(file, "mark"),
        take_back: part(file, "take_back"),
        write: part(file, "write"),
        prune: part(file, "prune"),
        keys_after: part(file, "keys_after"),
        blank: part(file, "blank"),
        remove: part(file, "remove"),
    }
}
