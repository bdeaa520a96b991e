//! A snapshot in PostgreSQL: one read-only block at `REPEATABLE READ`, which is always rolled back.
//!
//! Each branch runs behind a savepoint, so that its settings end with it. Its rows count only if
//! the block is still what it was: before version 16, a function can reset the block's mode.

use std::{sync::Arc, time::Duration};

use handfast_core::{
    vote::{
        Cause::{Passing, Request},
        Refusal,
    },
    work::{Rows, Sql, Work},
};
use tokio::runtime::Handle;

use super::{
    errors::{Fault, READ_ONLY},
    marker::rows,
    pool::{Lease, Pool},
    session::Session,
    statements::Statements,
    text,
    work::texts,
};
use crate::{
    Pending, Reader, Shared,
    reader::{self, in_time},
    refusal::{self, refusal},
};

const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";

/// The block's snapshot and mode, and whether it has written, as one text.
const STATE: &str = "SELECT concat_ws(' ', pg_current_snapshot(), \
    current_setting('transaction_isolation'), current_setting('transaction_read_only'), \
    pg_current_xact_id_if_assigned())";

/// A table that was read and is not in the snapshot, and whether it is foreign. Otherwise it was
/// made, emptied or written anew since, and looks empty to older snapshots.
const OUTSIDE: &str = "SELECT l.relation::regclass, c.relkind = 'f' \
    FROM pg_locks l LEFT JOIN pg_class c ON c.oid = l.relation \
    WHERE l.pid = pg_backend_pid() AND l.locktype = 'relation' \
    AND (c.oid IS NULL OR c.relkind = 'f' OR (c.relkind IN ('r', 'm') \
    AND c.relfilenode NOT IN (0, pg_relation_filenode(c.oid)))) LIMIT 1";

/// A shared snapshot lasts as long as its block, in which nothing happens any more.
const EXPORT: &str = "SELECT pg_export_snapshot(), \
    set_config('idle_in_transaction_session_timeout', '0', true), \
    CASE WHEN current_setting('transaction_timeout', true) IS NOT NULL \
    THEN set_config('transaction_timeout', '0', true) END";

/// A reader whose session has just answered.
pub(super) async fn reader(pool: &Arc<Pool>, within: Duration) -> Result<Box<dyn Reader>, Refusal> {
    let alive = async {
        loop {
            let lease = pool.read().await.map_err(Fault::refusal)?;
            match lease.session.takes_writes().await {
                // A new connection may lead to the new primary.
                Ok(false) | Err(_) if lease.reused => pool.forget_idle(),
                answered => return answered.map(|_| lease).map_err(Fault::refusal),
            }
        }
    };
    let lease = Some(in_time(within, reader::NONE_FREE, alive).await?);
    Ok(Box::new(Snapshot { pool: pool.clone(), lease, state: None, is_busy: false }))
}

struct Snapshot {
    pool: Arc<Pool>,
    /// None after an error.
    lease: Option<Lease>,
    /// What [`STATE`] answered when the block began.
    state: Option<String>,
    /// Whether the server may still be at work for it.
    is_busy: bool,
}

impl Reader for Snapshot {
    fn open<'a>(&'a mut self, _: &'a [Work], within: Duration) -> Pending<'a, Result<(), Refusal>> {
        Box::pin(async move {
            let session = self.session(false)?;
            let begin = format!("{BEGIN}; {STATE}");
            let begun = async { first_value(session, &begin).await.map_err(Fault::refusal) };
            self.state = Some(in_time(within, reader::NOT_OPENED, begun).await?);
            self.is_busy = false;
            Ok(())
        })
    }

    fn read<'a>(
        &'a mut self,
        _: usize,
        work: &'a Work,
        within: Duration,
    ) -> Pending<'a, Result<Vec<Rows>, Refusal>> {
        Box::pin(async move {
            let sql = reader::statements(work)?;
            texts(sql).try_for_each(text::check_read).map_err(Fault::refusal)?;
            let state = self.state.clone().unwrap_or_default();
            let session = self.session(true)?;
            let read = async { Ok(read(session, sql, &state).await) };
            let read = in_time(within, reader::NOT_READ, read).await?;
            // Rows that are too many are still on their way.
            self.is_busy = read.as_ref().is_err_and(|fault| fault.is(refusal::RESULT_TOO_LARGE));
            read.map_err(|fault| {
                self.end();
                match fault.state() {
                    READ_ONLY => reader::only_reads(&fault.message()),
                    _ => fault.explain_parameters(sql).refusal(),
                }
            })
        })
    }

    fn share(&mut self) -> Pending<'_, Result<Shared, Refusal>> {
        Box::pin(async move {
            let within = self.pool.connector.timeout;
            let session = self.session(true)?;
            let export = async { first_value(session, EXPORT).await.map_err(Fault::refusal) };
            let name = in_time(within, "the snapshot was not shared", export).await?;
            self.is_busy = false;
            let join = format!("SET TRANSACTION SNAPSHOT '{}'", name.replace('\'', "''"));
            Ok(Shared { snapshot: Some(name), begin: vec![BEGIN.into(), join], position: None })
        })
    }
}

impl Snapshot {
    /// The session, which counts as busy from now on.
    fn session(&mut self, must_be_open: bool) -> Result<&mut Session, Refusal> {
        let is_ready = !self.is_busy && self.state.is_some() == must_be_open;
        let lease = self.lease.as_mut().filter(|_| is_ready).ok_or_else(reader::out_of_order)?;
        // Commits go to the newest server, so only that has them all.
        if !must_be_open && lease.session.has_moved() {
            return Err(refusal(refusal::UNREACHABLE, Passing, reader::MOVED));
        }
        self.is_busy = true;
        Ok(&mut lease.session)
    }

    fn end(&mut self) {
        let Some(lease) = self.lease.take() else { return };
        if !self.is_busy {
            let cleaning = self.state.is_some().then(|| lease.session.clean(true));
            self.pool.give_back(lease, cleaning);
        } else if Handle::try_current().is_ok() {
            // The server notices a closed connection only when the statement has ended.
            let pool = self.pool.clone();
            self.pool.background.spawn(async move {
                pool.connector.cancel(lease.session.client()).await;
                drop(lease);
            });
        }
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        self.end();
    }
}

/// Runs one branch in the open block, which must keep this state.
async fn read(session: &mut Session, sql: &Sql, state: &str) -> Result<Vec<Rows>, Fault> {
    let limits = text::limits(sql, session.shared.statement_timeout_ms);
    let reused = texts(sql).any(|one| session.statements.knows(one));
    let mut read = session.run_reads(&format!("SAVEPOINT hf_read{limits}"), sql).await;
    // The schema may have changed since a statement was prepared here.
    if reused && read.as_ref().is_err_and(Fault::may_be_outdated) {
        session.statements = Statements::default();
        session.client().clear_type_cache();
        read = session.run_reads(&format!("ROLLBACK TO hf_read{limits}"), sql).await;
    }
    let read = read?;
    let look = format!(
        "SET LOCAL statement_timeout = 0; SET LOCAL search_path = pg_catalog; {STATE}; {OUTSIDE}; \
         ROLLBACK TO hf_read; RELEASE hf_read"
    );
    let answers = session.client().simple_query(&look).await?;
    let mut found = rows(&answers);
    if found.next().and_then(|row| row.get(0)) != Some(state) {
        let why = "a statement or function changed the mode of the snapshot's transaction";
        return Err(Fault::ours(refusal::SQL_NOT_ALLOWED, Request, why));
    }
    let Some(outside) = found.next() else { return Ok(read) };
    let table = outside.get(0).unwrap_or_default();
    Err(if outside.get(1) == Some("t") {
        let why = format!(
            "the foreign table {table} is not part of the snapshot; give the database behind it a \
             resource of its own"
        );
        Fault::ours(refusal::SQL_NOT_ALLOWED, Request, why)
    } else {
        let why = format!("{table} was made, emptied or rewritten after the snapshot; read again");
        Fault::ours(refusal::SERIALIZATION, Passing, why)
    })
}

async fn first_value(session: &Session, text: &str) -> Result<String, Fault> {
    let answers = session.client().simple_query(text).await?;
    let value = rows(&answers).next().and_then(|row| row.get(0)).map(str::to_owned);
    value.ok_or_else(|| Fault::Broken("the server answered no row".into()))
}
