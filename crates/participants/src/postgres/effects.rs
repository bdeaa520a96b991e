//! What a branch does besides changing rows: locks, foreign tables, functions with side effects.

use std::collections::{HashMap, HashSet};

use futures_util::future::join;
use handfast_core::{vote::Cause::Request, work::Sql};

use super::{
    errors::Fault,
    marker,
    session::Session,
    text,
    work::{Probed, texts},
};
use crate::refusal;

/// What a function may do besides reading, from the least to the most.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effects {
    #[default]
    None,
    /// It is built in and volatile, as `nextval` is, and changes no setting or table's definition.
    BuiltIn,
    Any,
}

impl Session {
    /// Whether a branch that wrote nothing holds locks that others notice, so that it must be
    /// prepared like one that wrote. Refuses one that wrote to a foreign table: that has no part in
    /// the transaction's id, nor in its end.
    ///
    /// To look at locks takes the server milliseconds, so plain reads are spared it.
    pub(super) async fn find_locks(
        &mut self,
        sql: &Sql,
        probed: &Probed,
        held: bool,
    ) -> Result<bool, Fault> {
        const LOCKS: &str = "SELECT coalesce(bool_or(locktype = 'advisory' OR mode NOT IN \
            ('AccessShareLock', 'RowShareLock', 'RowExclusiveLock')), false), \
            coalesce(bool_or(mode = 'RowExclusiveLock' \
            AND relation IN (SELECT ftrelid FROM pg_foreign_table)), false) \
            FROM pg_locks WHERE pid = pg_backend_pid() AND locktype IN ('relation', 'advisory')";
        let acts = texts(sql).any(|one| !text::only_reads(one) || self.statements.has_effects(one));
        // A held branch or a step commits without waiting for others: its locks guard nothing.
        let matters = if held { probed.foreign } else { probed.xid.is_none() };
        if !acts || !matters {
            return Ok(false);
        }
        // Locks of the session end with the branch's work, whatever becomes of it.
        let unlock = self.batch(Some("SELECT pg_advisory_unlock_all()"));
        let (unlocked, row) = join(unlock, self.client().query_one(LOCKS, &[])).await;
        unlocked?;
        let row = row?;
        if row.try_get(1)? {
            let why = "it writes to a foreign table, which does not take part in the transaction; \
                       give the database behind it a resource of its own";
            return Err(Fault::ours(refusal::SQL_NOT_ALLOWED, Request, why));
        }
        Ok(texts(sql).any(text::locks_table) || row.try_get(0)?)
    }

    /// The functions named in these texts that may do more than read.
    pub(super) async fn acting(&self, texts: &[&str]) -> Result<HashMap<String, Effects>, Fault> {
        let names: HashSet<String> = texts.iter().flat_map(|text| text::calls(text)).collect();
        if names.is_empty() {
            return Ok(HashMap::new());
        }
        let quoted = names.iter().map(|name| format!("'{}'", name.replace(['\'', '\\'], "")));
        let look = format!(
            "SELECT proname, bool_and(pronamespace = 'pg_catalog'::regnamespace) \
             AND proname <> 'set_config' FROM pg_proc WHERE proname IN ({}) \
             AND (provolatile = 'v' OR pronamespace <> 'pg_catalog'::regnamespace) GROUP BY 1",
            quoted.collect::<Vec<_>>().join(", ")
        );
        let answers = self.client().simple_query(&look).await?;
        let effects = |is_built_in| if is_built_in { Effects::BuiltIn } else { Effects::Any };
        let found = marker::rows(&answers)
            .filter_map(|row| Some((row.get(0)?.to_owned(), effects(row.get(1) == Some("t")))));
        Ok(found.collect())
    }
}
