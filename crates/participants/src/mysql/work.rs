//! A branch's first phase on one session.
//!
//! Round trips: one message takes the name lock, sets the limits and starts the branch; then one
//! for each statement; then one message leaves the mark, ends the branch and prepares it.

use std::time::Duration;

use handfast_core::{
    vote::{
        Cause::{Passing, Request},
        Proof, Refusal,
    },
    work::{Isolation, Rows, Sql, Statement},
};
use mysql_async::{Error, Row};

use super::{
    Mysql,
    connect::{IS_READ_ONLY, Server, WARNINGS_KEPT, Warnings},
    errors, fetch,
    marker::Form,
    numbers,
    proof::Origin,
    sessions::{Session, Stopped},
    statements, xa,
};
use crate::{
    Branch, Prepared,
    branches::reused,
    refusal::{self, refusal},
    sql::{Ending, RESULT_BYTES_MAX, Way, excerpt, level},
};

/// The longest limit that the servers take, in seconds: a year.
const LIMIT_MAX_S: u32 = 31_536_000;
/// How many rows this session has written and how many reads it has done, by whatever way:
/// triggers and functions too.
const DONE: &str = "SHOW SESSION STATUS WHERE Variable_name IN \
                    ('Handler_write', 'Handler_update', 'Handler_delete', 'Com_select')";

/// The warning that a table that does not roll back was changed.
const NOT_UNDONE: u16 = 1196;
/// The message for a branch that was rolled back with that warning.
pub(super) const STAYS: &str = "what it wrote to a table that does not roll back is still there";

/// The work of one branch.
pub(super) struct Task<'a> {
    pub(super) db: &'a Mysql,
    pub(super) branch: &'a Branch,
    pub(super) sql: &'a Sql,
    /// Most time of one statement.
    pub(super) statement_timeout: Duration,
    pub(super) way: Way<'a>,
}

/// Why a session did not get as far as it should.
pub(super) enum Fault {
    /// Refused. The session is in order; the branch, if it was started, is still open on it.
    Refused(Refusal),
    /// Another session works or worked on this branch.
    Reused,
    /// The connection failed; whether the last message took effect is not known.
    Dead(Refusal),
}

impl Fault {
    /// The reason for the caller.
    pub(super) fn refusal(self) -> Refusal {
        match self {
            Self::Reused => reused(),
            Self::Refused(why) | Self::Dead(why) => why,
        }
    }
}

/// Where nothing can have been prepared.
impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        let why = errors::refused(&error);
        if error.is_fatal() { Self::Dead(why) } else { Self::Refused(why) }
    }
}

impl From<Stopped> for Fault {
    fn from(stopped: Stopped) -> Self {
        stopped.error.into()
    }
}

/// Where the session is closed.
impl From<Fault> for Prepared {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Reused => Self::lost(reused()),
            Fault::Refused(why) | Fault::Dead(why) => Self::no(why),
        }
    }
}

/// A branch that was started.
pub(super) struct Begun {
    /// The session's counters at the start, if the branch seems to only read.
    done: Option<u64>,
    /// Tells later how the branch ended.
    pub(super) proof: Proof,
    /// Whether the server is read-only.
    pub(super) read_only: bool,
}

impl Begun {
    /// Whether its statements look as if they only read.
    pub(super) fn seems_to_read(&self) -> bool {
        self.done.is_some()
    }
}

impl Mysql {
    /// Makes sure that there is a marker table that can prove anything, and that a branch would not
    /// harm replicas.
    pub(super) async fn look_at_server(&self, session: &mut Session) -> Result<(), Fault> {
        let (marker, engines) = (&self.marker, &self.engines);
        if marker.form() == Form::Unknown {
            marker.ensure(session).await?;
            engines.read(session).await?;
            if engines.has(&marker.name) {
                marker.forget();
                let why = format!("the marker table {} does not roll back", marker.name);
                return Err(Fault::Refused(refusal(refusal::SQL_ERROR, Passing, why)));
            }
        }
        if session.server.logs_statements {
            let message = "the server's binary log holds statements, not rows, and those of a \
                           branch stop its replicas: SET GLOBAL binlog_format = ROW";
            return Err(Fault::Refused(refusal(refusal::SQL_NOT_ALLOWED, Passing, message)));
        }
        Ok(())
    }
}

impl<'a> Task<'a> {
    pub(super) fn new(
        db: &'a Mysql,
        branch: &'a Branch,
        sql: &'a Sql,
        within: Duration,
        way: Way<'a>,
    ) -> Self {
        let timeout = sql.statement_timeout_ms.map(Duration::from_millis);
        let statement_timeout = timeout.unwrap_or(db.statement_timeout).min(within);
        Self { db, branch, sql, statement_timeout, way }
    }

    /// Starts the branch. Nothing can be prepared by this, whatever happens. If it is held, a mark
    /// that was committed before it goes with its proof; where none is known, it is made.
    pub(super) async fn begin(&self, session: &mut Session) -> Result<Begun, Fault> {
        self.db.look_at_server(session).await?;
        session.works_on(Some(&self.branch.id));
        if !self.branch.is_trial() {
            self.db.marker.note_use(session).await?;
        }
        let locks = match self.sql.isolation {
            Some(level) => level == Isolation::Serializable,
            None => session.server.serializable,
        };
        let statements = &self.sql.statements;
        let is_marked = self.branch.is_trial() || self.way.is_step();
        let reads_only = !locks && !is_marked && statements.iter().all(statements::only_reads);
        session.has_temporary_tables = statements.iter().any(statements::makes_temporary_table);
        session.own_selects = 0;
        session.is_tainted |= !statements.iter().all(statements::is_tidy);
        let known = self.db.witness.get(&session.identity).filter(|_| self.way.is_held());
        let made = self.way.is_held() && known.is_none() && !reads_only;
        let made = made.then(|| format!("{}w", self.branch.id));
        let sets = match session
            .batch(&self.start_text(session.server, reads_only, made.as_deref()))
            .await
        {
            Ok(sets) if !xa::got_lock(&sets) => return Err(self.taken()),
            Ok(sets) => sets,
            Err(stopped) => {
                return Err(match errors::number(&stopped.error) {
                    xa::DUPID => self.taken(),
                    // Nothing but the witness needs a table here.
                    errors::NO_SUCH_TABLE => {
                        Fault::Refused(self.db.marker.is_changed(&stopped.error))
                    }
                    _ => stopped.into(),
                });
            }
        };
        let read_only = xa::cell(&sets, 2) == Some(1);
        if let Some(made) = made.as_ref().filter(|_| !read_only) {
            self.db.witness.set(made, &session.identity);
        }
        let origin = Origin {
            // Without a time it began long ago: that proves least.
            began_s: xa::cell(&sets, 1).unwrap_or(0),
            server: Some(session.identity.as_ref().clone()),
            witness: known.or(made),
            table: Some(self.db.marker.table.clone()),
        };
        Ok(Begun { done: reads_only.then(|| done(&sets)), proof: origin.proof(), read_only })
    }

    /// Another session has the branch. Tries of a step take turns, and this one has waited in vain.
    fn taken(&self) -> Fault {
        let why = "another session works on this step";
        match self.way.is_step() {
            true => Fault::Refused(refusal(refusal::LOCK_TIMEOUT, Passing, why)),
            false => Fault::Reused,
        }
    }

    /// Runs the statements. Answers their rows.
    pub(super) async fn run(&self, session: &mut Session) -> Result<Vec<Rows>, Fault> {
        let mut rows = Vec::new();
        let mut room = RESULT_BYTES_MAX;
        if let Ending::Step(mark) = self.way.ending {
            session.batch(mark).await?;
        }
        for statement in &self.sql.statements {
            statements::check(statement).map_err(Fault::Refused)?;
            self.check_tables(session, statement).await?;
            let ran = fetch::run(session, statement, &mut room, self.way.output);
            rows.extend(fetch::in_time(statement, self.statement_timeout, ran).await?);
        }
        // Whatever the texts show, it may have written to a table that does not roll back.
        if !self.db.engines.is_empty() {
            // Nothing is undone by this; but the server warns as if it were.
            let look = "SAVEPOINT handfast; ROLLBACK TO SAVEPOINT handfast; SHOW WARNINGS";
            let sets = session.batch(look).await?;
            if session.warns_that_something_stays(&sets) {
                let message = "it wrote to a table that does not roll back";
                return Err(Fault::Refused(refusal(refusal::SQL_NOT_ALLOWED, Request, message)));
            }
        }
        Ok(rows)
    }

    /// Refuses a statement that writes to a table which does not roll back.
    async fn check_tables(
        &self,
        session: &mut Session,
        statement: &Statement,
    ) -> Result<(), Fault> {
        let (engines, backslash) = (&self.db.engines, session.server.backslash);
        let database = self.db.sessions.address.database();
        let written = || engines.written_by(&statement.text, database, backslash);
        if written().is_none() {
            return Ok(());
        }
        // The table's engine may have been changed since.
        engines.read(session).await?;
        let Some(table) = written() else { return Ok(()) };
        let message = format!(
            "table {table} does not roll back, so no branch may write to it; \
             ALTER TABLE … ENGINE = InnoDB; in: {}",
            excerpt(&statement.text)
        );
        Err(Fault::Refused(refusal(refusal::SQL_NOT_ALLOWED, Request, message)))
    }

    /// Whether the branch wrote or locked anything, or may have. A function that reads counts as
    /// one that locks.
    pub(super) async fn has_effects(
        &self,
        session: &mut Session,
        begun: &Begun,
    ) -> Result<bool, Fault> {
        let Some(before) = begun.done else { return Ok(true) };
        let after = done(&session.batch(DONE).await?);
        Ok(after != before + self.sql.statements.len() as u64 + session.own_selects)
    }

    /// Whether the session has locks of its own for the branch, and so must be kept until the end.
    pub(super) fn keeps_session(&self, server: Server) -> bool {
        let named = || self.sql.statements.iter().any(statements::takes_named_lock);
        self.way.is_held() || !server.detaches || named()
    }

    /// Leaves the mark and prepares the branch, or ends it for a later one-phase commit.
    pub(super) async fn end_work(&self, session: &mut Session) -> Result<(), Stopped> {
        let (xid, insert) = (xa::xid(&self.branch.id), self.db.marker.insert(self.branch));
        // A caller may have set the session's time, and the mark bears it.
        let text = format!("{}, timestamp = DEFAULT", no_limit(session.server));
        let mut text = format!("{text}; {insert}; XA END {xid}");
        if self.way.prepares() {
            text += &format!("; XA PREPARE {xid}");
            if !self.keeps_session(session.server) {
                text += &format!("; {}", xa::UNLOCK);
            }
        }
        session.batch(&text).await.map(drop)
    }

    /// Rolls back and makes the session free; if it cannot, closing it does the same. Answers
    /// whether something stays that does not roll back.
    pub(super) async fn undo(&self, mut session: Session) -> bool {
        let xid = xa::xid(&self.branch.id);
        // XA END fails where a deadlock has ended the branch; the rollback is needed all the same.
        let end = format!("{}; XA END {xid}", no_limit(session.server));
        if session.batch(&end).await.is_err_and(|stopped| stopped.error.is_fatal()) {
            return false;
        }
        let text = format!("XA ROLLBACK {xid}; SHOW WARNINGS; {}", xa::UNLOCK);
        let Ok(sets) = session.batch(&text).await else { return false };
        session.works_on(None);
        let stays = session.warns_that_something_stays(&sets);
        session.give_back();
        stays
    }

    /// Rolls back, and adds to the reason if something stays.
    pub(super) async fn refuse(&self, session: Session, why: Refusal) -> Refusal {
        match self.undo(session).await {
            true => {
                // Another try of a step would write there again.
                let cause =
                    if self.way.is_step() && why.cause == Passing { Request } else { why.cause };
                refusal(&why.code, cause, format!("{STAYS}; {}", why.message))
            }
            false => why,
        }
    }

    fn start_text(&self, server: Server, reads_only: bool, witness: Option<&str>) -> String {
        let lock_s = lock_s(self.sql, self.db.lock_timeout);
        let mut text = format!(
            "{}, UNIX_TIMESTAMP(), {IS_READ_ONLY}{}; SET {}, {}; ",
            xa::lock(&self.branch.id, if self.way.is_step() { lock_s } else { 0 }),
            self.db.owners.lock(),
            limits(server, self.sql, self.statement_timeout, self.db.lock_timeout),
            exactness(server, self.sql),
        );
        if let Some(witness) = witness {
            text += &format!("{}; ", self.db.marker.insert_witness(witness));
        }
        if let Some(isolation) = self.isolation(server) {
            text += &format!("SET TRANSACTION {}; ", level(isolation));
        }
        text += &format!("XA START {}", xa::xid(&self.branch.id));
        if reads_only {
            text += &format!("; {DONE}");
        }
        text
    }

    /// The level of the branch. Below the highest, MariaDB gives up shared locks at the prepare.
    fn isolation(&self, server: Server) -> Option<Isolation> {
        let shares = || self.sql.statements.iter().any(statements::locks_shared);
        match server.mariadb && self.way.prepares() && shares() {
            true => Some(Isolation::Serializable),
            false => self.sql.isolation,
        }
    }
}

/// Most seconds of a wait for a lock.
fn lock_s(sql: &Sql, lock_timeout: Duration) -> u32 {
    let lock_timeout = sql.lock_timeout_ms.map_or(lock_timeout, Duration::from_millis);
    lock_timeout.as_secs_f64().ceil().clamp(1.0, LIMIT_MAX_S.into()) as u32
}

/// The settings that bound statements and their waits for locks.
pub(super) fn limits(
    server: Server,
    sql: &Sql,
    statement_timeout: Duration,
    lock_timeout: Duration,
) -> String {
    let lock_s = lock_s(sql, lock_timeout);
    let statement_ms = statement_timeout.as_millis().clamp(1, u128::from(LIMIT_MAX_S) * 1000);
    let limit = if server.mariadb {
        format!("max_statement_time = {}.{:03}", statement_ms / 1000, statement_ms % 1000)
    } else {
        format!("max_execution_time = {}", statement_ms.min(u32::MAX.into()))
    };
    format!("innodb_lock_wait_timeout = {lock_s}, lock_wait_timeout = {lock_s}, {limit}")
}

/// The settings by which values are exact, or their change is seen.
pub(super) fn exactness(server: Server, sql: &Sql) -> String {
    let statements = &sql.statements;
    let needs_notes = !server.mariadb && statements.iter().any(numbers::has_broken_number);
    let mut settings = format!("sql_notes = {}", u8::from(needs_notes));
    if server.warnings == Warnings::KeptIfSet {
        settings += &format!(", max_error_count = {WARNINGS_KEPT}");
    }
    let divides = |statement| numbers::divides_text(statement, server.backslash);
    if !server.mariadb && statements.iter().any(divides) {
        settings += &format!(", div_precision_increment = {}", numbers::DECIMALS_MAX);
    }
    settings
}

/// Removes the time limit of statements: what follows must not be interrupted.
pub(super) fn no_limit(server: Server) -> &'static str {
    if server.mariadb { "SET max_statement_time = 0" } else { "SET max_execution_time = 0" }
}

impl Session {
    /// Whether the server warned that something cannot be rolled back.
    pub(super) fn warns_that_something_stays(&self, sets: &[Vec<Row>]) -> bool {
        let code = |row: &Row| row.get_opt::<u16, usize>(1)?.ok();
        let is_warning = |row: &Row| row.len() == 3 && code(row) == Some(NOT_UNDONE);
        !self.has_temporary_tables && sets.iter().flatten().any(is_warning)
    }
}

/// The sum over the rows of [`DONE`], which is the last result.
fn done(sets: &[Vec<Row>]) -> u64 {
    let rows = sets.last().map(Vec::as_slice).unwrap_or_default();
    rows.iter().filter_map(|row| row.get_opt::<u64, usize>(1)?.ok()).sum()
}
