//! One connection of ours: how it begins, ends a block, and becomes clean again.

mod commands;

use std::{
    fmt,
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use futures_util::{
    FutureExt,
    future::{BoxFuture, join, ready},
};
use handfast_core::vote::{
    Cause::{Passing, Request},
    Proof,
};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio_postgres::{Client, Error, SimpleQueryMessage, Statement};

use self::commands::{prepare_ours, set_up_pipelines, settle};
use super::{
    application::{Procedures, ServerFacts},
    connect::Connection,
    errors::Fault,
    marker::{self, Table},
    pipeline::Pipelines,
    pool::Shared,
    role::Role,
    stateless::Watches,
    statements::Statements,
    work::PROBE,
};
use crate::{
    Branch,
    refusal::{self, refusal},
};

/// The server's identity: cluster, timeline and start. A transaction id means
/// something only together with the first two, and so does a mark that is missing.
const SYSTEM: &str = "SELECT system_identifier::text FROM pg_control_system()";
const SERVER: &str = "SELECT CASE WHEN pg_is_in_recovery() THEN NULL ELSE {timeline} END, \
                      {started}, extract(epoch FROM pg_postmaster_start_time())::bigint, \
                      current_setting('synchronous_commit'), \
                      current_setting('transaction_timeout', true) IS NOT NULL";
/// When the server was started, to the microsecond.
pub(super) const STARTED: &str = "to_char(pg_postmaster_start_time() AT TIME ZONE 'UTC', \
                                  'YYYY-MM-DD\"T\"HH24:MI:SS.US\"Z\"')";
const TIMELINE: &str = "substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)";
/// The timeline of a server that does not tell it.
const UNKNOWN: &str = "unknown";

/// Fails in a failed block, where PREPARE and COMMIT do not; answers what proves a branch.
const IDENTIFY: &str = "SELECT pg_current_xact_id()::text, current_setting('application_name'), \
                        current_setting('synchronous_commit')";

/// Removes what a caller's statements can leave on a connection, but for what [`settle`] does.
const CLEAN: &str = "CLOSE ALL; UNLISTEN *; RESET SESSION AUTHORIZATION; RESET ROLE; RESET ALL; \
                     DISCARD TEMP; DISCARD SEQUENCES";

/// A connection that is ours.
pub(super) struct Session {
    connection: Connection,
    pub(super) shared: Arc<Shared>,
    /// Counts the sessions that are open.
    _open: Arc<()>,
    /// What is prepared on it for callers.
    pub(super) statements: Statements,
    pub(super) watches: Watches,
    /// The prepared form of [`PROBE`].
    pub(super) probe: Statement,
    /// The prepared query for the server's role.
    pub(super) role_query: Statement,
    /// The query for the votes of session branches, once it was needed.
    pub(super) vote_query: OnceCell<Statement>,
    /// The query for the marks of sessions that their applications commit, once it was needed.
    pub(super) commit_query: OnceCell<Statement>,
    /// What it last read for the statements of a session branch.
    pub(super) facts: Mutex<Option<ServerFacts>>,
    pub(super) procedures: OnceLock<Procedures>,
    /// Whether the database was read-only when the session began. Its blocks are read-only then.
    pub(super) is_read_only: bool,
    pub(super) server: Server,
    pub(super) table: Table,
    /// Whether our own statements are prepared on it, and no statement of a caller has run since
    /// that could replace them.
    pub(super) has_prepared: bool,
    pub(super) takes_pipelines: bool,
    /// How durable a commit is here: `on`, or what the server's administrator has chosen beyond.
    synchronous: String,
    /// Whether the server's role, the marker table or one of our statements is not as it was when
    /// the session began.
    is_outdated: AtomicBool,
    /// Whether the server answered anything in the current work; if not, it may have been dead
    /// before.
    pub(super) answered: bool,
    /// Whether a statement of the current work may have changed settings or the role.
    pub(super) touched: bool,
    /// Whether a PREPARE was sent in the current work, so that the branch may be prepared.
    pub(super) prepare_sent: bool,
}

/// The cleaning of a session, already sent.
pub(super) type Cleaning = BoxFuture<'static, Result<(), Error>>;

/// Does work that may send a request behind a cleaning. The driver holds back all later answers
/// while one that came in several pieces is unread.
pub(super) async fn while_cleaning<T>(
    cleaning: Cleaning,
    mut work: impl Future<Output = Result<T, Fault>> + Unpin,
) -> Result<(T, Cleaning), Fault> {
    if let Some(done) = (&mut work).now_or_never() {
        return Ok((done?, cleaning));
    }
    let (done, cleaned) = join(work, cleaning).await;
    Ok((done?, ready(cleaned).boxed()))
}

/// Which server it is, and since which failover of it.
pub(super) struct Server {
    /// Of the cluster of databases; none if it is hidden from our role.
    system: Option<String>,
    timeline: String,
    /// When it was started.
    started: String,
    /// The same, in seconds since 1970.
    started_s: i64,
    pub(super) has_transaction_timeout: bool,
}

impl Server {
    /// Whether a proof given under the name `other` is about this very server. One that hides its
    /// identity could be any, so it is never the same.
    pub(super) fn is(&self, other: &str) -> bool {
        self.system.is_some() && self.timeline != UNKNOWN && self.to_string() == other
    }

    /// Whether the other name is of the same cluster of databases, maybe before a fail-over.
    pub(super) fn is_kin(&self, other: &str) -> bool {
        let system = other.split('.').next();
        self.system.is_some() && self.system.as_deref() == system
    }

    /// Whether it was started after this second of its clock.
    pub(super) fn started_after(&self, second: i64) -> bool {
        self.started_s >= second
    }

    /// Its name, which also changes with every start.
    pub(super) fn instance(&self) -> String {
        format!("{self} since {}", self.started)
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.system.as_deref().unwrap_or(UNKNOWN), self.timeline)
    }
}

impl Session {
    /// Reads the server's identity, and sets what holds outside of blocks.
    pub(super) async fn open(
        connection: Connection,
        shared: Arc<Shared>,
        open: Arc<()>,
    ) -> Result<Self, Fault> {
        let client = &connection.client;
        client.batch_execute(&format!("{CLEAN}; {}", settle(shared.lock_timeout))).await?;
        let system = match client.query_one_scalar(SYSTEM, &[]).await.map_err(Fault::from) {
            Ok(system) => Some(system),
            // The right to ask was taken from this role.
            Err(fault) if fault.state() == "42501" => None,
            Err(fault) => return Err(fault),
        };
        let server = SERVER.replace("{started}", STARTED);
        let ask = server.replace("{timeline}", TIMELINE);
        let row = match client.query_one(&ask, &[]).await.map_err(Fault::from) {
            // Aurora has no log of its own, and some hide theirs.
            Err(Fault::Refused { .. }) => {
                let ask = server.replace("{timeline}", &format!("'{UNKNOWN}'"));
                client.query_one(&ask, &[]).await?
            }
            row => row?,
        };
        let Some(timeline) = row.try_get(0)? else {
            return Err(Fault::Broken("the server is a standby".into()));
        };
        let (started, started_s): (String, _) = (row.try_get(1)?, row.try_get(2)?);
        let has_transaction_timeout = row.try_get(4)?;
        let (role_query, role) = Role::prepare(client).await?;
        let table = shared.marks.resolve(client, !role.is_read_only).await?;
        *shared.newest_server.lock() = Some(started.clone());
        let has_prepared = prepare_ours(client, &shared, &table).await?;
        let session = Self {
            role_query,
            vote_query: OnceCell::new(),
            commit_query: OnceCell::new(),
            facts: Mutex::default(),
            procedures: OnceLock::new(),
            is_read_only: role.is_read_only,
            server: Server { system, timeline, started, started_s, has_transaction_timeout },
            synchronous: row.try_get(3)?,
            has_prepared,
            takes_pipelines: has_prepared && set_up_pipelines(&connection).await,
            table,
            probe: client.prepare(PROBE).await?,
            statements: Statements::default(),
            watches: Watches::default(),
            connection,
            shared,
            _open: open,
            is_outdated: AtomicBool::new(false),
            answered: false,
            touched: false,
            prepare_sent: false,
        };
        session.note_role(role);
        Ok(session)
    }

    /// Whether it cannot be used again.
    pub(super) fn is_closed(&self) -> bool {
        self.has_moved() || self.client().is_closed() || self.is_outdated.load(Relaxed)
    }

    /// Whether a newer session has reached another server, or another start of this one.
    pub(super) fn has_moved(&self) -> bool {
        self.shared.newest_server.lock().as_ref() != Some(&self.server.started)
    }

    /// Keeps it from being used again.
    pub(super) fn retire(&self) {
        self.is_outdated.store(true, Relaxed);
    }

    pub(super) fn shared_client(&self) -> Arc<Client> {
        self.connection.client.clone()
    }

    pub(super) fn client(&self) -> &Client {
        &self.connection.client
    }

    pub(super) fn pipelines(&self) -> &Pipelines {
        &self.connection.pipelines
    }

    /// Sends what removes everything that a caller's statements left behind: settings, roles,
    /// locks of the session. `failed` says that a failed block may still be open.
    pub(super) fn clean(&self, failed: bool) -> Cleaning {
        let (client, first) =
            (self.connection.client.clone(), if failed { "ROLLBACK; " } else { "" });
        let text = match self.has_prepared {
            true => format!("{first}{CLEAN}; EXECUTE handfast_settle"),
            false => format!("{first}{CLEAN}; {}", settle(self.shared.lock_timeout)),
        };
        let mut cleaning: Cleaning = Box::pin(async move { client.batch_execute(&text).await });
        // The first poll sends. Locks must not stay until the session is used again.
        match (&mut cleaning).now_or_never() {
            Some(done) => Box::pin(ready(done)),
            None => cleaning,
        }
    }

    /// Prepares the open block. An error that is `Refused` rolled it back.
    ///
    /// In a failed block PREPARE TRANSACTION answers success and means ROLLBACK, and the driver
    /// hides the difference. So it is sent behind a command that fails in a failed block, in the
    /// same message, of which the server then skips the rest.
    pub(super) async fn prepare(&self, branch: &Branch) -> Result<(Proof, Cleaning), Fault> {
        let identify = match &self.table {
            Ok(_) if self.has_prepared => {
                &format!("EXECUTE {}({})", self.watches.mark_name(), marker::values(branch))
            }
            Ok(table) => &marker::insert(table, branch, false),
            Err(_) => IDENTIFY,
        };
        let watches = self.watches.further_names().filter(|_| self.has_prepared);
        let watches = watches.fold(String::new(), |all, name| all + "EXECUTE " + &name + "; ");
        let message =
            format!("{}{identify}; {watches}PREPARE TRANSACTION '{}'", self.reset(), branch.id);
        let ended = match self.has_prepared && self.watches.are_chosen() {
            false => self.end(&message).await,
            true => self.end_watched(&message).await,
        };
        let (answers, cleaning) = ended.map_err(|error| self.unmarked(error))?;
        while_cleaning(cleaning, pin!(self.prove_prepared(branch, &answers))).await
    }

    /// The proof of a block that was just prepared. The first row of `answers` is of its mark.
    pub(super) async fn prove_prepared(
        &self,
        branch: &Branch,
        answers: &[SimpleQueryMessage],
    ) -> Result<Proof, Fault> {
        let row = marker::rows(answers).next();
        let row = row.and_then(|row| Some((row.get(0)?, row.get(1)?, row.get(2)?)));
        match row {
            Some((evidence, name, synchronous)) if name == branch.id.to_string() => {
                let confirmed = match synchronous == self.synchronous {
                    true => self.confirm_warned().await,
                    false => Box::pin(self.confirm()).await,
                };
                confirmed.map_err(|fault| Fault::Broken(fault.message()))?;
                Ok(self.proof(evidence))
            }
            // It is prepared all the same. Only if that is certainly undone, the branch is refused.
            _ => match Box::pin(self.end_prepared("ROLLBACK", &branch.id)).await {
                Ok(true) => Err(Fault::renamed()),
                Ok(false) => Err(Fault::Broken("the block that was prepared is gone".into())),
                Err(fault) => Err(Fault::Broken(fault.message())),
            },
        }
    }

    /// Leaves the mark of a branch that is to be held, if it has written anything, and answers its
    /// proof.
    pub(super) async fn mark_held(&self, branch: &Branch) -> Result<Option<Proof>, Fault> {
        let Ok(table) = &self.table else { return Ok(None) };
        let message = format!("{}{}", self.reset(), marker::insert(table, branch, true));
        let answers = self.client().simple_query(&message).await;
        let answers = answers.map_err(|error| self.unmarked(error))?;
        let began_s = marker::rows(&answers).next().and_then(|row| row.get(0));
        Ok(began_s.map(|began_s| self.proof(began_s)))
    }

    /// What an error means where a mark was to be written.
    pub(super) fn unmarked(&self, error: Error) -> Fault {
        let name = self.table.as_deref().unwrap_or_default().rsplit('.').next();
        let (Some(name), Some(said)) = (name, error.as_db_error()) else { return error.into() };
        let name = name.trim_matches('"');
        let state = said.code().code();
        let refusal = match state {
            "23505" if said.table() == Some(name) => {
                refusal(refusal::BRANCH_REUSED, Request, "this branch was committed before")
            }
            "42P01" | "42501" | "42703" if said.message().contains(name) => {
                self.retire();
                let why = format!("the marker table was changed: {}", said.message());
                refusal(refusal::SQL_ERROR, Passing, why)
            }
            // A trigger has removed the prepared statement.
            "26000" => {
                self.retire();
                refusal(refusal::SQL_ERROR, Passing, said.message())
            }
            _ => return error.into(),
        };
        Fault::Refused { state: state.into(), refusal }
    }

    /// Commits the open block; the same trap, the same guard.
    pub(super) async fn commit(&self) -> Result<Cleaning, Fault> {
        self.commit_after("").await
    }

    /// The same behind commands of ours, each with its semicolon.
    pub(super) async fn commit_after(&self, last: &str) -> Result<Cleaning, Fault> {
        let cleaning = self.end(&format!("{last}{}; COMMIT", self.synchronously())).await?.1;
        // It is committed, so no error from here on is a refusal.
        let confirmed = while_cleaning(cleaning, pin!(self.confirm_warned())).await;
        Ok(confirmed.map_err(|fault| Fault::Broken(fault.message()))?.1)
    }

    /// Takes back what a branch may have changed of how durable its end is.
    fn synchronously(&self) -> String {
        format!("SET LOCAL synchronous_commit = {}", self.synchronous)
    }

    /// What goes before a mark: another role may not be allowed to write one, nor could we finish a
    /// branch that is prepared under that role. Before November 2024 the first RESET lost the role
    /// that `ALTER ROLE … SET role` gives a new session, and which finishes the branch.
    pub(super) fn reset(&self) -> String {
        let roles = "RESET SESSION AUTHORIZATION; RESET ROLE";
        match self.touched {
            true => format!("{}; {roles}; ", self.synchronously()),
            false => String::new(),
        }
    }

    /// Waits until all that is committed on this server by now is as durable as a commit of ours.
    ///
    /// A commit that waits for a synchronous standby can be cut short, by the end of its session or
    /// by a cancel. It is seen by everybody then, and a fail-over may lose it.
    pub(super) async fn confirm(&self) -> Result<(), Fault> {
        // The smallest transaction that writes. A commit waits for all that was written before it.
        const WRITE: &str = "SELECT pg_logical_emit_message(true, 'handfast', '')";
        self.connection.warned.store(false, Relaxed);
        let written = self.client().batch_execute(WRITE).await.map_err(Fault::from);
        match (written, &self.table) {
            // The right to call the function was revoked, or the server lacks it.
            (Err(Fault::Refused { .. }), Ok(table)) => {
                let write = marker::empty_write(table, &self.shared.marks.cluster);
                self.client().batch_execute(&write).await?;
            }
            (written, _) => written?,
        }
        match self.connection.warned.load(Relaxed) {
            true => Err(Fault::Broken("the wait for a synchronous standby was cancelled".into())),
            false => Ok(()),
        }
    }

    /// As [`Session::confirm`], if the server warned of a commit since it was last asked.
    pub(super) async fn confirm_warned(&self) -> Result<(), Fault> {
        match self.connection.warned.load(Relaxed) {
            true => Box::pin(self.confirm()).await,
            false => Ok(()),
        }
    }

    /// Sends the end of a block and right behind it the cleaning; waits for the first only.
    pub(super) async fn end(
        &self,
        message: &str,
    ) -> Result<(Vec<SimpleQueryMessage>, Cleaning), Error> {
        let (answers, cleaning) =
            self.with_cleaning(pin!(self.client().simple_query(message))).await;
        Ok((answers?, cleaning))
    }

    /// As [`Session::end`], for any request that its first poll sends.
    pub(super) async fn with_cleaning<T>(
        &self,
        mut ended: impl Future<Output = T> + Unpin,
    ) -> (T, Cleaning) {
        let at_once = (&mut ended).now_or_never();
        let cleaning = self.clean(false);
        let answers = match at_once {
            Some(answers) => answers,
            None => ended.await,
        };
        (answers, cleaning)
    }

    /// As [`Session::end`] for a message with a mark and watches, but cleans only if it must.
    async fn end_watched(
        &self,
        message: &str,
    ) -> Result<(Vec<SimpleQueryMessage>, Cleaning), Error> {
        let answers = self.client().simple_query(message).await;
        let cleaning =
            answers.as_ref().map_or_else(|_| self.clean(false), |it| self.clean_if_needed(it));
        Ok((answers?, cleaning))
    }

    /// `answers` are those to a mark and to the chosen watches.
    pub(super) fn clean_if_needed(&self, answers: &[SimpleQueryMessage]) -> Cleaning {
        // The server's configuration may have lowered it, and the cleaning raises it again.
        let synchronous = marker::rows(answers).next().and_then(|mark| mark.get(2));
        match self.watches.are_unchanged(answers) && synchronous == Some(&self.synchronous) {
            true => ready(Ok(())).boxed(),
            false => self.clean(false),
        }
    }
}

#[cfg(test)]
mod tests;
