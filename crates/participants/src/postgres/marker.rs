//! The marker table in PostgreSQL. [`crate::marks`] says what marks prove.
//!
//! A server that was restored from a backup keeps its identity and hands out the same transaction
//! ids again, but it has lost the witness of each branch that it lost.

use std::{
    sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
    time::Instant,
};

use handfast_core::{
    id::{BranchId, Cluster},
    vote::Proof,
};
use parking_lot::Mutex;
use tokio_postgres::{Client, SimpleQueryMessage, SimpleQueryRow};

use super::{
    errors::Fault,
    session::{Server, Session},
};
use crate::{
    Branch, Start,
    marks::{self, KEPT_HOURS, PROVES_HOURS, PRUNE_TIMEOUT, Starts, WITNESS_LASTS},
};

/// How many pages of the table one step of the pruning looks at.
const PRUNED_PAGES: i64 = 1024;

/// The marks of one resource.
pub(super) struct Marks {
    /// As in the settings: a name, or a schema and a name.
    table: String,
    pub(super) cluster: Cluster,
    pub(super) starts: Starts,
    /// Whether this start is noted in the table.
    is_start_noted: AtomicBool,
    /// The mark that was last seen to be committed.
    witness: Mutex<Option<Witness>>,
    /// The last one of the time before the server was started anew. It may be younger than the one
    /// that a proof names.
    earlier: Mutex<Option<Witness>>,
    /// The page of the table at which the next removal of old marks goes on.
    page: AtomicI64,
}

#[derive(Clone)]
struct Witness {
    branch: String,
    /// When its transaction began, in seconds of the server's clock since 1970.
    began_s: i64,
    /// The server that had it, with its start.
    server: String,
    seen: Instant,
}

/// The table as one session uses it: its full name, quoted, or why it cannot be used. The name is
/// resolved before any statement of a caller runs, so that no search path or role redirects it.
pub(super) type Table = Result<String, String>;

impl Marks {
    /// Checks the name of the table.
    pub(super) fn new(table: &str, cluster: Cluster, start: Start) -> Result<Self, String> {
        let parts: Vec<&str> = table.split('.').collect();
        if parts.len() > 2 || !parts.into_iter().all(|part| marks::is_table_name(part, 63)) {
            return Err(format!(
                "marker_table `{table}` must be a name, or schema.name, each of 1 to 63 letters, \
                 digits, `_` and `$`"
            ));
        }
        Ok(Self {
            table: table.into(),
            cluster,
            starts: Starts::new(start),
            is_start_noted: AtomicBool::new(false),
            witness: Mutex::default(),
            earlier: Mutex::default(),
            page: AtomicI64::new(0),
        })
    }

    /// The name, quoted part by part.
    pub(super) fn quoted(&self) -> String {
        format!("\"{}\"", self.table.replace('.', "\".\""))
    }

    /// Finds the table, or makes it, and notes since when our cluster uses it. Called on a session
    /// that no caller has used. A database that takes no writes is only searched.
    pub(super) async fn resolve(
        &self,
        client: &Client,
        takes_writes: bool,
    ) -> Result<Table, Fault> {
        let table = match self.find(client).await? {
            Some(found) => found,
            None if !takes_writes => Err(format!("the table {} does not exist", self.table)),
            None => {
                let make = format!("BEGIN READ WRITE; {}; COMMIT", self.definition());
                let why = match client.batch_execute(&make).await.map_err(Fault::from) {
                    Ok(()) => "is gone".into(),
                    Err(why @ Fault::Broken(_)) => return Err(why),
                    Err(why) => {
                        client.batch_execute("ROLLBACK").await?;
                        format!("cannot be made: {}", why.message())
                    }
                };
                // Another session may have made it at the same time.
                let missing = || Err(format!("the table {} {why}", self.table));
                self.find(client).await?.unwrap_or_else(missing)
            }
        };
        if takes_writes && let Ok(name) = &table {
            // A table that was made by hand may lack the key.
            let birth = marks::birth(&self.cluster);
            let row = format!(
                "INSERT INTO {name} (branch, gid) SELECT '{birth}', '' \
                 WHERE NOT EXISTS (SELECT FROM {name} WHERE branch = '{birth}') \
                 ON CONFLICT DO NOTHING"
            );
            // Without it a missing mark proves nothing, which is safe; the next session tries
            // again.
            note(client, &row).await?;
        }
        Ok(table)
    }

    /// The commands with which an administrator lets this user leave marks.
    pub(super) fn cure(&self, user: &str) -> String {
        let (make, table, user) = (self.definition(), self.quoted(), user.replace('"', "\"\""));
        format!("{make}; GRANT SELECT, INSERT, DELETE ON {table} TO \"{user}\"")
    }

    /// The statement that makes the table.
    fn definition(&self) -> String {
        format!(
            "CREATE TABLE IF NOT EXISTS {} (branch text PRIMARY KEY, gid text NOT NULL, \
             at timestamptz NOT NULL DEFAULT now())",
            self.quoted()
        )
    }

    async fn find(&self, client: &Client) -> Result<Option<Table>, Fault> {
        // A crash empties unlogged tables.
        let look = format!(
            "SELECT format('%I.%I', n.nspname, c.relname), \
             c.relkind = 'r' AND c.relpersistence = 'p', \
             has_schema_privilege(n.oid, 'usage') AND has_table_privilege(c.oid, 'insert') \
             AND has_table_privilege(c.oid, 'select') \
             AND has_table_privilege(c.oid, 'delete'), \
             (SELECT count(*) FROM pg_attribute a WHERE a.attrelid = c.oid AND NOT attisdropped \
             AND (attname, atttypid) IN (('branch', 'text'::regtype), ('gid', 'text'::regtype), \
             ('at', 'timestamptz'::regtype))) = 3 \
             FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
             WHERE c.oid = to_regclass('{}')",
            self.quoted()
        );
        let answers = client.simple_query(&look).await?;
        let Some(row) = rows(&answers).next() else { return Ok(None) };
        let is = |at| row.get(at) == Some("t");
        let name = row.get(0).unwrap_or_default();
        Ok(Some(match (is(1) && is(3), is(2)) {
            (false, _) => Err(format!(
                "{name} is not a logged table with the columns branch and gid, text, and at, \
                 timestamptz; name another one in marker_table"
            )),
            (true, false) => Err(format!("the table {name} may not be read and written")),
            (true, true) => Ok(name.into()),
        }))
    }

    /// The youngest mark that was known to be committed before this start of the server, unless it
    /// is old enough to be removed.
    pub(super) fn earlier(&self, server: &Server) -> Option<String> {
        let instance = server.instance();
        let known = self.witness.lock().clone().filter(|known| known.server != instance);
        let known = known.or_else(|| self.earlier.lock().clone())?;
        let hours = i64::try_from(known.seen.elapsed().as_secs() / 3600).unwrap_or(i64::MAX);
        (hours < PROVES_HOURS).then_some(known.branch)
    }
}

impl Session {
    /// Notes that this start of the node works here. One that must not act does not come so far.
    pub(super) async fn note_start(&self) -> Result<(), Fault> {
        let marks = &self.shared.marks;
        let Ok(table) = &self.table else { return Ok(()) };
        if !marks.is_start_noted.load(Relaxed) && self.takes_writes().await? {
            let (key, start) = (start_key(&marks.cluster), marks.starts.own);
            let row = format!(
                "DELETE FROM {table} WHERE branch = '{key}'; INSERT INTO {table} (branch, gid) \
                 VALUES ('{key}', '{start}') ON CONFLICT DO NOTHING"
            );
            marks.is_start_noted.store(note(self.client(), &row).await?, Relaxed);
        }
        Ok(())
    }

    /// The start that has worked here last, if our log does not know it.
    pub(super) async fn later_start(&self) -> Result<Option<u32>, Fault> {
        let marks = &self.shared.marks;
        let Ok(table) = &self.table else { return Ok(None) };
        let key = start_key(&marks.cluster);
        let look = format!("SELECT gid FROM {table} WHERE branch = '{key}'");
        let answers = self.client().simple_query(&look).await?;
        let last = marks.starts.last();
        let starts = rows(&answers).filter_map(|row| last.unknown(row.get(0)?)).max();
        Ok(starts.max(last.before(&self.epochs().await?)))
    }

    /// Makes sure that a branch which begins now, and is to be held, finds a witness: a mark that
    /// is known to be committed on this server, and young enough.
    pub(super) async fn refresh_witness(&self) -> Result<(), Fault> {
        let marks = &self.shared.marks;
        let Ok(table) = &self.table else { return Ok(()) };
        let server = self.server.instance();
        let known = marks.witness.lock().clone();
        let is_young = |one: &Witness| one.server == server && one.seen.elapsed() < WITNESS_LASTS;
        if known.as_ref().is_some_and(is_young) || !self.takes_writes().await? {
            return Ok(());
        }
        let text = format!(
            "BEGIN READ WRITE; INSERT INTO {table} (branch, gid) \
             VALUES ('{}{}__' || gen_random_uuid(), '') \
             RETURNING branch, extract(epoch FROM at)::bigint; COMMIT",
            BranchId::PREFIX,
            marks.cluster
        );
        let answers = self.client().simple_query(&text).await;
        let answers = answers.map_err(|error| self.unmarked(error))?;
        let known = marks.witness.lock().clone().filter(|known| known.server != server);
        if known.is_some() {
            *marks.earlier.lock() = known;
        }
        let row = rows(&answers).next();
        *marks.witness.lock() = row.and_then(|row| {
            let (branch, began_s) = (row.get(0)?.into(), row.get(1)?.parse().ok()?);
            Some(Witness { branch, began_s, server, seen: Instant::now() })
        });
        Ok(())
    }

    /// Notes that a branch is committed here.
    pub(super) fn note_commit(&self, branch: &BranchId, proof: &Proof) {
        let Some(Evidence::Mark { began_s, .. }) = Evidence::read(proof) else { return };
        let server = self.server.instance();
        // One that began long ago is soon removed.
        if let Some(known) = &mut *self.shared.marks.witness.lock()
            && known.began_s <= began_s
            && known.server == server
        {
            *known = Witness { branch: branch.to_string(), began_s, server, seen: Instant::now() };
        }
    }

    /// The proof of a branch: by the start of the transaction that left its mark, or, where there
    /// are no marks, by the id of the transaction.
    pub(super) fn proof(&self, evidence: &str) -> Proof {
        let server = &self.server;
        let Ok(table) = &self.table else { return Proof(format!("{UNMARKED}{server}:{evidence}")) };
        // An old one may be removed before the branch is judged.
        let known = self.shared.marks.witness.lock().clone();
        let young = known.filter(|known| known.seen.elapsed().as_secs() < 3600);
        let witness = young.map(|known| known.branch).unwrap_or_default();
        Proof(format!("{MARKED}{server}:{evidence}:{witness}:{table}"))
    }

    /// Removes our old marks, for a short time; the next call goes on where this one stops. The
    /// pages are read in order, so that no index on the time has to be kept up by every branch.
    pub(super) async fn prune_marks(&self) -> Result<(), Fault> {
        let marks = &self.shared.marks;
        let Ok(table) = &self.table else { return Ok(()) };
        let start = Instant::now();
        while start.elapsed() < PRUNE_TIMEOUT {
            let from = marks.page.load(Relaxed);
            let to = from + PRUNED_PAGES;
            let text = format!(
                "BEGIN READ WRITE; DELETE FROM {table} WHERE ctid = ANY (ARRAY(\
                 SELECT ctid FROM {table} WHERE ctid >= '({from},0)' AND ctid < '({to},0)' \
                 AND at < now() - interval '{KEPT_HOURS} hours' \
                 AND starts_with(branch, '{}{}_'))); COMMIT; \
                 SELECT pg_relation_size('{table}') / current_setting('block_size')::int > {to}",
                BranchId::PREFIX,
                marks.cluster
            );
            let answers = self.client().simple_query(&text).await?;
            let has_more = rows(&answers).next().and_then(|row| row.get(0)) == Some("t");
            marks.page.store(if has_more { to } else { 0 }, Relaxed);
            if !has_more {
                break;
            }
        }
        Ok(())
    }
}

/// Writes rows that become durable with the first mark; before that they are not needed, and no
/// standby is waited for. Answers whether they are written.
pub(super) async fn note(client: &Client, rows: &str) -> Result<bool, Fault> {
    let text = format!("BEGIN READ WRITE; SET LOCAL synchronous_commit = off; {rows}; COMMIT");
    match client.batch_execute(&text).await.map_err(Fault::from) {
        Err(why @ Fault::Broken(_)) => Err(why),
        Err(_) => Ok(client.batch_execute("ROLLBACK").await.map(|()| false)?),
        Ok(()) => Ok(true),
    }
}

/// A transaction that writes to the server's log, and leaves the table as it was. It has no BEGIN,
/// so an error leaves no failed block behind.
pub(super) fn empty_write(table: &str, cluster: &Cluster) -> String {
    let name = format!("'confirm_{cluster}_' || pg_backend_pid()");
    format!(
        "SET TRANSACTION READ WRITE; INSERT INTO {table} (branch, gid) VALUES ({name}, ''); \
         DELETE FROM {table} WHERE branch = {name}"
    )
}

/// The name of the row that tells which start of the node has worked here last.
fn start_key(cluster: &Cluster) -> String {
    format!("start_{cluster}")
}

/// Writes the mark of a branch; answers when its transaction began, what its block is called, and
/// how durable its end will be. Where `if_written`, only if the branch has written something.
pub(super) fn insert(table: &str, branch: &Branch, if_written: bool) -> String {
    let values = values(branch);
    // To plan a SELECT costs the server half as much again.
    let row = match if_written {
        false => format!("VALUES ({values})"),
        true => {
            format!("SELECT {values} WHERE pg_catalog.pg_current_xact_id_if_assigned() IS NOT NULL")
        }
    };
    insert_row(table, &row)
}

/// The branch and the gid of a mark, as SQL.
pub(super) fn values(branch: &Branch) -> String {
    format!("'{}', '{}'", branch.id, gid(branch))
}

/// A gid needs no quoting; one that does is not ours to judge here.
pub(super) fn gid(branch: &Branch) -> String {
    branch.gid.replace(['\'', '\\'], "")
}

/// As [`insert`], with `VALUES` or a `SELECT` for the branch and the gid.
pub(super) fn insert_row(table: &str, row: &str) -> String {
    format!(
        "INSERT INTO {table} (branch, gid) {row} \
         RETURNING pg_catalog.date_part('epoch', at)::pg_catalog.int8, \
         pg_catalog.current_setting('application_name'), \
         pg_catalog.current_setting('synchronous_commit')"
    )
}

/// The rows of an answer to a simple query.
pub(super) fn rows(answers: &[SimpleQueryMessage]) -> impl Iterator<Item = &SimpleQueryRow> {
    answers.iter().filter_map(|answer| match answer {
        SimpleQueryMessage::Row(row) => Some(row),
        _ => None,
    })
}

const MARKED: &str = "pm:";
/// Stands before the proof of a session branch, which is prepared under another role.
pub(super) const OF_SESSION: &str = "session:";
const UNMARKED: &str = "pg:";

/// The content of a proof.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Evidence<'a> {
    /// The branch left a mark. Earlier proofs do not name the table.
    Mark { server: &'a str, began_s: i64, witness: &'a str, table: Option<&'a str> },
    /// It could leave none; this is the id of its transaction.
    Xid { server: &'a str, xid: &'a str },
}

impl<'a> Evidence<'a> {
    /// Reads a proof; `None` if it is not ours.
    pub(super) fn read(proof: &'a Proof) -> Option<Self> {
        let text = proof.0.strip_prefix(OF_SESSION).unwrap_or(&proof.0);
        if let Some(rest) = text.strip_prefix(MARKED) {
            let mut parts = rest.splitn(4, ':');
            let (server, began_s, witness) = (parts.next()?, parts.next()?, parts.next()?);
            let (began_s, table) = (began_s.parse().ok()?, parts.next());
            return Some(Self::Mark { server, began_s, witness, table });
        }
        let (server, xid) = proof.0.strip_prefix(UNMARKED)?.split_once(':')?;
        let is_xid = (1..=20).contains(&xid.len()) && xid.bytes().all(|b| b.is_ascii_digit());
        is_xid.then_some(Self::Xid { server, xid })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proofs_of_both_kinds_are_read() {
        let read = |text: &str| format!("{:?}", Evidence::read(&Proof(text.into())));
        let table = [
            ("pg:72.00000001:731", "Some(Xid { server: \"72.00000001\", xid: \"731\" })"),
            (
                "pm:72.00000001:99:hf1_a_1_1_0",
                "Some(Mark { server: \"72.00000001\", began_s: 99, witness: \"hf1_a_1_1_0\", \
                 table: None })",
            ),
            (
                "pm:72.00000001:99::public.\"a:b\"",
                "Some(Mark { server: \"72.00000001\", began_s: 99, witness: \"\", \
                 table: Some(\"public.\\\"a:b\\\"\") })",
            ),
            ("pg:72:x", "None"),
            ("pg:72:1:2", "None"),
            ("pm:72:99", "None"),
            ("my:99", "None"),
            ("", "None"),
        ];
        for (text, meaning) in table {
            assert_eq!(read(text), meaning, "{text}");
        }
    }

    #[test]
    fn names_of_tables_are_checked() {
        let cluster = || Cluster::new("a").expect("a name");
        for good in ["handfast_marker", "billing.marks", "A$1"] {
            assert!(Marks::new(good, cluster(), Start::default()).is_ok(), "{good}");
        }
        for bad in ["", ".", "a.", "a.b.c", "a\"b", "a b", "a;b", &"a".repeat(64)] {
            assert!(Marks::new(bad, cluster(), Start::default()).is_err(), "{bad}");
        }
    }
}
