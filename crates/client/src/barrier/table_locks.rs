//! The barrier's statements for PostgreSQL, extended to refuse a late `LOCK TABLE` in the work.
//!
//! Above read committed, the claim takes the snapshot, so the work would not see what the last
//! holder of such a lock has committed. There the savepoint is followed by [`WATCH`], and the
//! work's end looks for new locks. At read committed, no round trip is added.

use std::sync::LazyLock;

use super::sql::POSTGRES;
use crate::session::table_locks::{IS_TABLE_LOCK, refuse_late_lock};

/// The SQLSTATE with which [`CHECK`] fails.
pub(super) const CONFLICT: &str = "40001";
/// The SQLSTATE of any statement after a failed one.
pub(super) const AFTER_FAILURE: &str = "25P02";
/// Whether a statement of this transaction can have failed by a conflict. A serialization failure
/// needs a level above read committed, and a deadlock is found only after `deadlock_timeout`.
pub(super) const MAY_HAVE_CONFLICTED: &str = "SELECT \
    current_setting('transaction_isolation') IN ('repeatable read', 'serializable') \
    OR clock_timestamp() - now() >= current_setting('deadlock_timeout')::interval";
/// Lists the tables that were locked before the work. It is empty unless the work is watched.
const EARLY: &str = "coalesce(current_setting('handfast.early_locks', true), '')";

/// Sets the savepoint, and returns the isolation level.
pub(super) static MARK: LazyLock<String> =
    LazyLock::new(|| format!("{}; SHOW transaction_isolation", POSTGRES.mark));

/// Notes the locks that precede the work, unless an earlier savepoint has done so.
pub(super) static WATCH: LazyLock<String> = LazyLock::new(|| {
    format!(
        "SELECT set_config('handfast.early_locks', \
        concat('tables ', string_agg(relation::text, ' '), ' '), true) \
        FROM pg_locks WHERE {IS_TABLE_LOCK} HAVING {EARLY} = ''"
    )
});

/// Writes the row. Its second column says whether [`CHECK`] must follow.
pub(super) static WRITE: LazyLock<String> =
    LazyLock::new(|| format!("{}, {EARLY} <> ''", POSTGRES.write_if_claimed("$7")));

pub(super) static CHECK: LazyLock<String> = LazyLock::new(|| {
    let is_late = format!("{EARLY} <> '' AND strpos({EARLY}, concat(' ', relation, ' ')) = 0");
    refuse_late_lock(&is_late, "send the LOCK statement before the barrier")
});

/// A refusal rests on what the work has read too, and the rollback frees the locks. If this fails,
/// as also after a failed statement of the work, the rollback must be sent again by itself.
pub(super) static CHECK_AND_TAKE_BACK: LazyLock<String> =
    LazyLock::new(|| format!("{}; {}", CHECK.as_str(), POSTGRES.take_back));
