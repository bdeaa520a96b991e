//! The marker table in MariaDB and MySQL. [`crate::marks`] says what it is for.
//!
//! The first released table has the columns `branch` and `at`, and a user may have made it by hand.
//! Marks in it name no transaction; where the right to do so exists, `gid` is added.

use std::{
    collections::HashSet,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Instant,
};

use handfast_core::{
    id::{BranchId, Cluster, check_name},
    vote::{Cause::Passing, Refusal},
};
use mysql_async::{Error, Row};
use parking_lot::Mutex;

use super::{
    connect::IS_READ_ONLY,
    errors,
    proof::Missing,
    sessions::{Session, Stopped},
    xa,
};
use crate::{
    Branch, Settings,
    marks::{self, KEPT_HOURS, PRUNE_TIMEOUT, Starts},
    refusal::{self, refusal},
};

/// How many old marks are removed by one statement, and how many branches are looked for by one.
const AT_ONCE: usize = 1000;
/// How long adding a column waits for those who use the table, in seconds: new branches wait
/// behind it.
const ALTER_WAIT_S: u32 = 1;
/// Begins a value of the column `gid` that is none.
pub(super) const NO_GID: char = '!';
const GID: &str = "gid VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NULL";

/// The marker table of one resource.
pub(super) struct Marker {
    /// Its name, quoted, with that of its database.
    pub(super) name: String,
    /// Its name as in the settings, without the database: a restored one may be called otherwise.
    pub(super) table: String,
    pub(super) cluster: Cluster,
    pub(super) start: Starts,
    form: Mutex<Form>,
    /// Whether the cluster's birth, and this start, are noted there.
    is_noted: AtomicBool,
    /// Whether the row of this start was missing once. If not, a copy of the log may have run under
    /// the same number.
    is_start_new: AtomicBool,
}

/// The columns of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// Not looked at yet, or found to have changed.
    Unknown,
    /// `branch` and `at`.
    Plain,
    /// `gid` too.
    Gid,
}

/// What the table shows of a branch that has no session any more.
#[derive(Clone, Copy)]
pub(super) enum Look {
    /// It was committed.
    Committed,
    /// Its transaction is still there.
    Undecided,
    /// It was rolled back, or never came so far, or is long past, or this server lacks it.
    Missing(Missing),
    /// There is no table, so it is not known how the branch ended.
    NoTable,
}

impl Marker {
    /// Checks the name of the table. It is in the database of the resource.
    pub(super) fn new(database: &str, settings: &Settings) -> Result<Self, String> {
        let table = settings.marker_table.clone();
        if !marks::is_table_name(&table, 64) {
            return Err(format!(
                "marker_table `{table}` must be 1 to 64 of letters, digits, `_` and `$`"
            ));
        }
        Ok(Self {
            name: format!("`{}`.`{table}`", database.replace('`', "``")),
            table,
            cluster: settings.cluster.clone(),
            start: Starts::new(settings.start),
            form: Mutex::new(Form::Unknown),
            is_noted: AtomicBool::new(false),
            is_start_new: AtomicBool::new(false),
        })
    }

    /// The columns, as far as they are known.
    pub(super) fn form(&self) -> Form {
        *self.form.lock()
    }

    /// Looks at the table again before the next branch: it is not as it was.
    pub(super) fn forget(&self) {
        *self.form.lock() = Form::Unknown;
        self.is_noted.store(false, Relaxed);
    }

    /// The same, after an error that shows it, which refuses a branch.
    pub(super) fn is_changed(&self, error: &Error) -> Refusal {
        self.forget();
        refusal(refusal::SQL_ERROR, Passing, errors::in_words(error))
    }

    /// Notes since when the cluster uses the table, unless that is known, and by which start of the
    /// node. Must not be called within a transaction.
    pub(super) async fn note_use(&self, session: &mut Session) -> Result<(), Stopped> {
        if self.is_noted.load(Relaxed) || !session.takes_writes().await? {
            return Ok(());
        }
        if let Err(stopped) = self.starts(session).await
            && stopped.error.is_fatal()
        {
            return Err(stopped);
        }
        // A table of the first released form may be full of marks: it is as old as the oldest.
        let (table, birth) = (&self.name, marks::birth(&self.cluster));
        let start = format!("start_{}_{}", self.cluster, self.start.own);
        // One transaction replaces the other starts. Otherwise two nodes that work side by side
        // could delete each other's rows, which looks like the work of an unknown start.
        let text = format!(
            "INSERT IGNORE INTO {table} (branch, at) SELECT '{birth}', at FROM {table} \
             WHERE {} ORDER BY at LIMIT 1; \
             INSERT IGNORE INTO {table} (branch) VALUES ('{birth}'); \
             SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION; \
             DELETE FROM {table} WHERE {} AND branch <> '{start}'; \
             INSERT IGNORE INTO {table} (branch) VALUES ('{start}'); \
             COMMIT AND NO CHAIN NO RELEASE",
            self.is_ours(),
            self.is_start()
        );
        match batch(session, &text).await {
            Err(stopped) if stopped.error.is_fatal() => Err(stopped),
            // Without it a missing mark proves nothing, which is safe; the next branch tries again.
            noted => {
                self.is_noted.store(noted.is_ok(), Relaxed);
                Ok(())
            }
        }
    }

    /// The start that has worked here last, if our log does not know it.
    pub(super) async fn later_start(&self, session: &mut Session) -> Result<Option<u32>, Stopped> {
        let starts = self.starts(session).await?;
        let unknown = starts.iter().filter_map(|start| self.start.last().unknown(start)).max();
        Ok(unknown.max(self.start.last().before(&self.epochs(session).await?)))
    }

    /// Whether a start may have worked here of which our log knows nothing. It would have deleted
    /// the rows of the others, which an application cannot do.
    pub(super) async fn may_be_used_by_another(
        &self,
        session: &mut Session,
    ) -> Result<bool, Stopped> {
        let (starts, ours) = (self.starts(session).await?, self.start.own.to_string());
        let is_known = |start: &String| match *start == ours {
            true => self.is_start_new.load(Relaxed),
            false => self.start.last().unknown(start).is_none(),
        };
        let was_used = !starts.is_empty() || self.is_noted.load(Relaxed);
        Ok(was_used && !starts.iter().any(is_known))
    }

    /// The starts that have a row: one, or several that began at the same moment.
    async fn starts(&self, session: &mut Session) -> Result<Vec<String>, Stopped> {
        let prefix = format!("start_{}_", self.cluster);
        let names = self.select(session, &self.is_start()).await?.unwrap_or_default();
        let starts = names.iter().filter_map(|name| name.strip_prefix(&prefix));
        let starts: Vec<String> = starts.map(Into::into).collect();
        self.is_start_new.fetch_or(!starts.contains(&self.start.own.to_string()), Relaxed);
        Ok(starts)
    }

    /// Selects since when the table has all marks of the cluster, in seconds since 1970. Until its
    /// birth is noted, the oldest mark tells.
    fn since(&self) -> String {
        let (table, birth) = (&self.name, marks::birth(&self.cluster));
        format!(
            "COALESCE((SELECT MIN(UNIX_TIMESTAMP(at)) FROM {table} WHERE branch = '{birth}'), \
             (SELECT UNIX_TIMESTAMP(at) FROM {table} WHERE {} ORDER BY at LIMIT 1))",
            self.is_ours()
        )
    }

    /// Makes the table, or its column `gid`, if it is missing. Without the right to add the column
    /// the table is used as it is. Must not be called within a transaction.
    pub(super) async fn ensure(&self, session: &mut Session) -> Result<(), Stopped> {
        // Asked first: where the table is there, no right to make one is needed.
        let mut form = self.probe(session).await?;
        if form == Form::Unknown {
            let make = format!(
                "CREATE TABLE IF NOT EXISTS {} (\
                 branch VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY, \
                 at TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP, {GID}, KEY (at), KEY (gid)) \
                 ENGINE = InnoDB",
                self.name
            );
            session.batch(&make).await?;
            form = Form::Gid;
        } else if form == Form::Plain {
            let add = format!("SET lock_wait_timeout = {ALTER_WAIT_S}; {}", self.addition());
            form = match session.batch(&add).await {
                // No right to, or the table is in use, or another session has added it.
                Err(stopped) if errors::number(&stopped.error) > 0 => self.probe(session).await?,
                added => added.map(|_| Form::Gid)?,
            };
        }
        *self.form.lock() = form;
        Ok(())
    }

    /// The statement that adds the column `gid`.
    pub(super) fn addition(&self) -> String {
        format!("ALTER TABLE {} ADD COLUMN {GID}, ADD KEY (gid)", self.name)
    }

    /// The columns; [`Form::Unknown`] if there is no table.
    async fn probe(&self, session: &mut Session) -> Result<Form, Stopped> {
        match session.batch(&format!("SELECT gid FROM {} LIMIT 0", self.name)).await {
            Ok(_) => Ok(Form::Gid),
            Err(stopped) => match errors::number(&stopped.error) {
                errors::NO_SUCH_TABLE => Ok(Form::Unknown),
                errors::NO_SUCH_COLUMN => Ok(Form::Plain),
                _ => Err(stopped),
            },
        }
    }

    /// Leaves a branch's mark. Fails, and with it everything that is sent behind it, if the
    /// session has lost the name lock: a caller's statement may have released it.
    pub(super) fn insert(&self, Branch { id, gid }: &Branch) -> String {
        let (table, value) =
            (&self.name, format!("IF(IS_USED_LOCK('{id}') <=> CONNECTION_ID(), '{id}', NULL)"));
        match self.form() {
            Form::Gid if check_name(gid).is_ok() => {
                format!("INSERT INTO {table} (branch, gid) VALUES ({value}, '{gid}')")
            }
            _ => format!("INSERT INTO {table} (branch) VALUES ({value})"),
        }
    }

    /// Leaves a mark that stands for no branch, as a witness of the data's age. To be run outside
    /// of any transaction.
    pub(super) fn insert_witness(&self, witness: &str) -> String {
        let row = format!("SELECT '{witness}' FROM DUAL WHERE NOT {IS_READ_ONLY}");
        format!("INSERT IGNORE INTO {} (branch) {row}", self.name)
    }

    /// Leaves a mark and takes it back, in a branch of this session that is never prepared.
    pub(super) fn trial(&self, session: &Session) -> String {
        let table = &self.name;
        let name = format!("'handfast-check-{}'", session.id());
        format!(
            "XA START {name}; INSERT INTO {table} (branch) VALUES ({name}); \
             DELETE FROM {table} WHERE branch = {name}; XA END {name}; XA ROLLBACK {name}"
        )
    }

    /// Looks for a branch's mark, and for its witness.
    pub(super) async fn look(
        &self,
        session: &mut Session,
        branch: &BranchId,
        witness: Option<&str>,
    ) -> Result<Look, Stopped> {
        // A row that is inserted and not committed is found by its lock. The level is
        // named: above it a missing row would be locked, below it an uncommitted one be seen.
        let (table, witness) = (&self.name, witness.unwrap_or_default());
        let look = format!(
            "SELECT 1 FROM {table} WHERE branch = '{branch}' FOR UPDATE NOWAIT; \
             SELECT UNIX_TIMESTAMP(), {}, \
             EXISTS (SELECT 1 FROM {table} WHERE branch = '{witness}')",
            self.since()
        );
        match batch(session, &look).await {
            Ok(mut sets) => {
                // The time is asked last: a mark that was removed is never taken for younger.
                let last = [sets.pop().unwrap_or_default()];
                Ok(match sets.iter().all(Vec::is_empty) {
                    true => Look::Missing(missing(&last)),
                    false => Look::Committed,
                })
            }
            Err(stopped) => match errors::number(&stopped.error) {
                errors::LOCK_TIMEOUT | errors::LOCK_NOWAIT => Ok(Look::Undecided),
                errors::NO_SUCH_TABLE => Ok(Look::NoTable),
                _ => Err(stopped),
            },
        }
    }

    /// Which of these branches have a committed mark, and what is to be known of the others; `None`
    /// if there is no table.
    pub(super) async fn present(
        &self,
        session: &mut Session,
        branches: impl Iterator<Item = &BranchId>,
    ) -> Result<Option<(HashSet<BranchId>, Missing)>, Stopped> {
        let names: Vec<_> = branches.map(|branch| format!("'{branch}'")).collect();
        let (mut present, mut others) = (HashSet::new(), missing(&[]));
        for names in names.chunks(AT_ONCE) {
            let which = format!("branch IN ({})", names.join(","));
            let Some(found) = self.select(session, &which).await? else { return Ok(None) };
            present.extend(found.iter().filter_map(|name| BranchId::parse(name)));
            let told = format!("SELECT UNIX_TIMESTAMP(), {}", self.since());
            others = missing(&session.batch(&told).await?);
        }
        Ok(Some((present, others)))
    }

    /// The cluster's branches with a committed mark of this transaction; none if marks do not tell.
    pub(super) async fn of(
        &self,
        session: &mut Session,
        gid: &str,
    ) -> Result<Vec<BranchId>, Stopped> {
        let gids = crate::TryGids { first: gid.into(), prefixes: Vec::new() };
        Ok(self.of_tries(session, &gids).await?.into_iter().map(|(branch, _)| branch).collect())
    }

    /// As [`Self::of`], for all tries of a key, each branch with its gid.
    pub(super) async fn of_tries(
        &self,
        session: &mut Session,
        crate::TryGids { first, prefixes }: &crate::TryGids,
    ) -> Result<Vec<(BranchId, String)>, Stopped> {
        if prefixes.iter().chain([first]).any(|name| check_name(name).is_err()) {
            return Ok(Vec::new());
        }
        let mut which = format!("{} AND (gid = '{first}'", self.is_ours());
        for prefix in prefixes {
            which += &format!(" OR gid BETWEEN '{prefix}0' AND '{prefix}9999'");
        }
        match self.with_gids(session, &format!("{which}) LIMIT {AT_ONCE}")).await {
            Err(stopped) if errors::number(&stopped.error) == errors::NO_SUCH_COLUMN => {
                Ok(Vec::new())
            }
            found => found,
        }
    }

    /// The marks of our cluster from a time on, each with its gid.
    pub(super) async fn marks_since(
        &self,
        session: &mut Session,
        since_ms: u64,
        limit: usize,
    ) -> Result<Vec<(BranchId, String)>, Stopped> {
        let (ours, since_s) = (self.is_ours(), since_ms / 1_000);
        let which = format!(
            "at >= FROM_UNIXTIME({since_s}) AND {ours} AND LEFT(gid, 1) <> '{NO_GID}' \
             ORDER BY at LIMIT {limit}"
        );
        self.with_gids(session, &which).await
    }

    /// Some committed marks, each with its gid.
    async fn with_gids(
        &self,
        session: &mut Session,
        which: &str,
    ) -> Result<Vec<(BranchId, String)>, Stopped> {
        let read = format!("SELECT branch, gid FROM {} WHERE {which}", self.name);
        let mark = |row: Row| {
            let text = |at| row.get_opt::<String, usize>(at)?.ok();
            BranchId::parse(&text(0)?).zip(text(1))
        };
        match batch(session, &read).await {
            Ok(sets) => Ok(sets.into_iter().flatten().filter_map(mark).collect()),
            Err(stopped) if errors::number(&stopped.error) == errors::NO_SUCH_TABLE => {
                Ok(Vec::new())
            }
            Err(stopped) => Err(stopped),
        }
    }

    /// The names of some committed rows; `None` if there is no table.
    pub(super) async fn select(
        &self,
        session: &mut Session,
        which: &str,
    ) -> Result<Option<Vec<String>>, Stopped> {
        let read = format!("SELECT branch FROM {} WHERE {which}", self.name);
        let name = |row: Row| row.get_opt::<String, usize>(0)?.ok();
        match batch(session, &read).await {
            Ok(sets) => Ok(Some(sets.into_iter().flatten().filter_map(name).collect())),
            Err(stopped) if errors::number(&stopped.error) == errors::NO_SUCH_TABLE => Ok(None),
            Err(stopped) => Err(stopped),
        }
    }

    /// Removes the cluster's old marks, for a short time at most.
    pub(super) async fn prune(&self, session: &mut Session) -> Result<(), Stopped> {
        let start = Instant::now();
        let prune = format!(
            "DELETE FROM {} WHERE at < NOW() - INTERVAL {KEPT_HOURS} HOUR \
             AND {} ORDER BY at LIMIT {AT_ONCE}; \
             SELECT ROW_COUNT()",
            self.name,
            self.is_ours()
        );
        session.batch("SET innodb_lock_wait_timeout = 1").await?;
        loop {
            let sets = batch(session, &prune).await?;
            let last: Vec<_> = sets.into_iter().rev().take(1).collect();
            let has_more = xa::cell::<usize>(&last, 0) == Some(AT_ONCE);
            if !has_more || start.elapsed() > PRUNE_TIMEOUT {
                return Ok(());
            }
        }
    }

    /// The condition for the rows of the cluster's starts, in every collation and `sql_mode`.
    fn is_start(&self) -> String {
        format!("branch LIKE 'start|_{}|_%' ESCAPE '|'", self.cluster)
    }

    /// The condition for marks of the cluster.
    fn is_ours(&self) -> String {
        // A name ends before its `_`, and no name has one.
        let ours = format!("{}{}_", BranchId::PREFIX, self.cluster);
        format!("LEFT(branch, {}) = '{ours}'", ours.len())
    }
}

/// Sends a message whose first transaction is read committed: below repeatable read no gaps are
/// locked, so that other sessions can insert marks.
///
/// A statement that fails before it reads a table, for there is none, leaves the level to the next
/// transaction of the session. That may be a branch, so the level is taken back.
pub(super) async fn batch(session: &mut Session, text: &str) -> Result<Vec<Vec<Row>>, Stopped> {
    batch_at(session, "READ COMMITTED", text).await
}

/// The same at any level.
pub(super) async fn batch_at(
    session: &mut Session,
    level: &str,
    text: &str,
) -> Result<Vec<Vec<Row>>, Stopped> {
    let text = format!("SET TRANSACTION ISOLATION LEVEL {level}; {text}");
    let sets = session.batch(&text).await;
    if sets.as_ref().is_err_and(|stopped| !stopped.error.is_fatal()) {
        // Whatever the server's `completion_type` is.
        session.batch("ROLLBACK AND NO CHAIN NO RELEASE").await?;
    }
    sets
}

/// Reads the server's time, since when the table has all marks, and whether the witness is there.
/// Without a time no missing mark proves anything.
fn missing(sets: &[Vec<Row>]) -> Missing {
    let witness = xa::cell(sets, 2) == Some(1);
    Missing { now_s: xa::cell(sets, 0).unwrap_or(i64::MAX), born_s: xa::cell(sets, 1), witness }
}
