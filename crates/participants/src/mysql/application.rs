//! [Session branches](crate::session) in MariaDB and MySQL: the node's side.
//!
//! The application takes the branch's [name lock](super::xa), as our own sessions do. On MariaDB
//! that is not enough: a pool that resets the connection frees the lock but not the transaction,
//! and until that connection closes, `XA COMMIT` answers success, does nothing, and hides the
//! transaction until the server restarts. So the application also inserts a row with the number of
//! its connection, and nothing is sent while the server lists that.

mod leasing;
mod script;

use std::{collections::HashMap, sync::Arc, time::Duration};

use handfast_core::{
    id::{BranchId, check_name},
    vote::{Ack, Cause::Passing, Proof, Refusal, Vote},
};
use mysql_async::Row;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use self::script::Script;
use super::{
    Mysql,
    connect::{Identity, Server},
    errors,
    finish::{End, HANDING_OVER, settle},
    marker::{Marker, batch, batch_at},
    proof::Origin,
    sessions::{Session, Stopped},
    waits::pair,
    work::Fault,
    xa,
};
use crate::{
    Branch, Finding, Prepared, Preparer, SessionSql,
    refusal::{self, refusal},
    session::{
        HELD, SESSION_MAX, await_own_rollback, gate, not_prepared, nothing_prepared,
        report_working, unmarked, unusable,
    },
};

/// Most time for a connection to leave the server after it was closed or killed.
const CLOSING: Duration = Duration::from_secs(2);
/// The same for a node's connection that has already given up its name lock.
const NODE_CLOSING: Duration = Duration::from_millis(500);
/// Wait between two looks at whether it has left.
const CLOSING_PAUSE: Duration = Duration::from_millis(2);

/// The server's clock, in ms since 1970.
const CLOCK_MS: &str = "CAST(@@timestamp * 1000 AS UNSIGNED)";

/// The session belongs to another user, whom ours may not kill.
const KILL_DENIED: u16 = 1095;

/// The session branches that may be at work, each with its deadline. The server lists no name
/// locks, so it must be asked for each.
#[derive(Default)]
pub(super) struct Working(Mutex<HashMap<BranchId, Instant>>);

impl Working {
    /// Those that are not late.
    pub(super) fn all(&self) -> Vec<BranchId> {
        let (mut working, now) = (self.0.lock(), Instant::now());
        working.retain(|_, deadline| *deadline > now);
        working.keys().cloned().collect()
    }

    fn add(&self, branch: &BranchId, within: Duration) {
        let (mut working, now) = (self.0.lock(), Instant::now());
        if working.len() == working.capacity() {
            working.retain(|_, deadline| *deadline > now);
        }
        working.insert(branch.clone(), now + within);
    }

    fn remove(&self, branch: &BranchId) {
        self.0.lock().remove(branch);
    }
}

/// What the statements need to know about the server.
struct ServerFacts {
    server: Server,
    identity: Arc<Identity>,
    /// What [`script::place`] answers the node.
    place: String,
    clock_ms: u64,
}

/// What a transaction that has not ended has written to the marker table for a branch.
struct Begun {
    /// By the server's clock, in seconds since 1970.
    began_s: i64,
    has_gate: bool,
    /// The application's connection, if it is of this run of the server.
    connection: Option<u64>,
}

impl Mysql {
    /// See [`crate::Participant::session`].
    pub(super) async fn session_sql(
        &self,
        branch: &Branch,
        within: Duration,
    ) -> Result<SessionSql, Refusal> {
        let within = within.min(SESSION_MAX);
        let ServerFacts { server, place, clock_ms, .. } = self.facts().await?;
        let deadline_ms = (u128::from(clock_ms) + within.as_millis()).to_string();
        let (id, gid) = (branch.id.to_string(), &*branch.gid);
        let gid = check_name(gid).is_ok().then_some(gid);
        self.working.add(&branch.id, within);
        Ok(Script { id: &id, gid, marker: &self.marker, server, place: &place, deadline_ms }.sql())
    }

    async fn facts(&self) -> Result<ServerFacts, Refusal> {
        let facts = async {
            let mut session = self.sessions.alive().await?;
            if session.reused && !session.takes_writes().await.unwrap_or(false) {
                // A new connection may lead to the new primary.
                drop(session);
                session = self.sessions.alive().await?;
            }
            let (read, server) = (self.read_facts(&mut session).await, session.server);
            let identity = Arc::clone(&session.identity);
            session.give_back();
            let (place, clock_ms) = read.map_err(Fault::refusal)?;
            Ok(ServerFacts { server, identity, place, clock_ms })
        };
        in_time(self.finish_timeout, facts).await
    }

    async fn read_facts(&self, session: &mut Session) -> Result<(String, u64), Fault> {
        if !session.takes_writes().await? {
            return Err(Fault::Refused(refusal::read_only("read_only")));
        }
        self.look_at_server(session).await?;
        self.marker.note_use(session).await?;
        let look = format!("SELECT {}, {CLOCK_MS}", script::place(session.server));
        let sets = session.batch(&look).await?;
        let place = xa::cell(&sets, 0).unwrap_or_default();
        Ok((place, xa::cell(&sets, 1).unwrap_or_default()))
    }

    /// See [`crate::Participant::session_vote`]. With `is_kept`, the application keeps its
    /// connection to commit the branch.
    pub(super) async fn vote_of_session(
        &self,
        branch: &BranchId,
        within: Duration,
        is_kept: bool,
    ) -> Prepared {
        if !is_kept {
            self.working.remove(branch);
        }
        let closing = (!is_kept).then(|| CLOSING.min(within / 2));
        let vote = async {
            let mut session = self.sessions.alive().await?;
            let vote = self.find_vote(&mut session, branch, closing).await;
            session.give_back();
            vote.map_err(|stopped| errors::refused(&stopped.error))
        };
        in_time(within, vote).await.unwrap_or_else(Prepared::lost)
    }

    /// The server has one transaction at most under an id, and `begin` writes the mark in that.
    async fn find_vote(
        &self,
        session: &mut Session,
        branch: &BranchId,
        closing: Option<Duration>,
    ) -> Result<Prepared, Stopped> {
        if !is_prepared(session, branch).await? {
            return Ok(nothing_prepared());
        }
        let begun = begun(session, &self.marker, branch).await?;
        let Some(begun) = begun.filter(|begun| begun.has_gate) else { return Ok(unmarked()) };
        // Under a lease, a connection is named also where it is detached from its branch.
        let is_detached = session.server.detaches && branch.run.is_leased();
        if let Some((connection, closing)) = begun.connection.zip(closing)
            && !is_detached
            && !has_left(session, connection, closing).await?
        {
            return Ok(not_prepared(
                "the connection that prepared it is still open, so nobody else can commit it: \
                 close it before the commit, and do not give it back to a pool",
            ));
        }
        let origin = Origin {
            began_s: begun.began_s,
            server: Some(session.identity.as_ref().clone()),
            witness: None,
            table: Some(self.marker.table.clone()),
        };
        Ok(Prepared { vote: Vote::Yes(origin.proof()), rows: Vec::new() })
    }

    /// See [`crate::Participant::abort_session`].
    pub(super) async fn bar(&self, branch: &BranchId, proof: &Proof) -> Ack {
        self.working.remove(branch);
        // The abort itself meets an error of this look again, and reports it.
        let has_branch = async |session: &mut Session| {
            Ok(xa::owner(session, branch).await.is_ok_and(|owner| owner.is_some()))
        };
        if let Err(why) = await_own_rollback(|| self.ask(has_branch)).await {
            return Ack::Unknown(why.0);
        }
        let bar = async |session: &mut Session| {
            let barred = bar(session, &self.marker, branch, proof).await;
            session.is_tainted |= session.batch(xa::UNLOCK).await.is_err();
            Ok(barred.unwrap_or_else(|stopped| match errors::number(&stopped.error) {
                KILL_DENIED => HELD,
                _ => errors::not_finished(&stopped.error),
            }))
        };
        self.ask(bar).await.unwrap_or_else(|why| Ack::Unknown(why.0))
    }
}

async fn in_time<T>(
    within: Duration,
    answer: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    let late = |_| refusal(refusal::TIMEOUT, Passing, format!("no answer within {within:?}"));
    timeout(within, answer).await.map_err(late)?
}

/// Rolls back and inserts the gate, both under the name lock.
async fn bar(
    session: &mut Session,
    marker: &Marker,
    branch: &BranchId,
    proof: &Proof,
) -> Result<Ack, Stopped> {
    let command = Some(End::RollBack.command(branch));
    let ack = settle(session, marker, (branch, proof), End::RollBack, command).await?;
    // Without a table or writes, no application can leave its mark either.
    if ack != Ack::Finished || !session.takes_writes().await? {
        return Ok(ack);
    }
    match insert_gate(session, marker, branch).await {
        Err(stopped) if errors::number(&stopped.error) != errors::NO_SUCH_TABLE => Err(stopped),
        _ => Ok(ack),
    }
}

async fn insert_gate(
    session: &mut Session,
    marker: &Marker,
    branch: &BranchId,
) -> Result<(), Stopped> {
    session.batch("SET innodb_lock_wait_timeout = 1").await?;
    let insert = format!("INSERT IGNORE INTO {} (branch) VALUES ('{}')", marker.name, gate(branch));
    batch(session, &insert).await.map(drop)
}

/// See [`crate::Participant::preparer`]. The server does not tell who has prepared. A node writes
/// a mark without a gate, and before that it replaces the row of the last start.
pub(super) async fn preparer(
    session: &mut Session,
    marker: &Marker,
    branch: &BranchId,
) -> Result<Preparer, Stopped> {
    Ok(match begun(session, marker, branch).await? {
        _ if !is_prepared(session, branch).await? => Preparer::Gone,
        Some(Begun { has_gate: false, .. }) if marker.may_be_used_by_another(session).await? => {
            Preparer::Node
        }
        _ => Preparer::Other { who: "a user of the database".into(), can_finish: true },
    })
}

/// Makes sure that no other connection has the branch any more; false if an application's does.
pub(super) async fn part(
    session: &mut Session,
    marker: &Marker,
    branch: &BranchId,
) -> Result<bool, Stopped> {
    let Some(begun) = begun(session, marker, branch).await? else { return Ok(true) };
    let Some(connection) = begun.connection else {
        let_closing_connections_leave(session).await?;
        return Ok(true);
    };
    if !has_left(session, connection, HANDING_OVER).await? {
        xa::kill(session, connection).await?;
    }
    let has_left = has_left(session, connection, CLOSING).await?;
    sleep(HANDING_OVER).await;
    Ok(has_left)
}

/// A node's branch does not name its connection, and a busy server can take long from the release
/// of the name lock to the hand-over. So this waits for every closing connection of the nodes'
/// user. One that stays is rolling other work back, because the branch's own has little left to do.
async fn let_closing_connections_leave(session: &mut Session) -> Result<(), Stopped> {
    let look = "SELECT id FROM information_schema.processlist \
                WHERE command IN ('Killed', 'Busy') AND user = SUBSTRING_INDEX(USER(), '@', 1)";
    let sets = session.batch(look).await?;
    let closing: Vec<u64> = sets.iter().flatten().filter_map(|row| row.get_opt(0)?.ok()).collect();
    let end = Instant::now() + NODE_CLOSING;
    for connection in &closing {
        has_left(session, *connection, end.saturating_duration_since(Instant::now())).await?;
    }
    if !closing.is_empty() {
        sleep(HANDING_OVER).await;
    }
    Ok(())
}

/// Without the right `PROCESS`, the connections of other users seem to have left.
async fn has_left(session: &mut Session, other: u64, within: Duration) -> Result<bool, Stopped> {
    let look = format!("SELECT 1 FROM information_schema.processlist WHERE id = {other}");
    let since = Instant::now();
    while !session.batch(&look).await?.iter().all(Vec::is_empty) {
        if since.elapsed() >= within {
            return Ok(false);
        }
        sleep(CLOSING_PAUSE.max(since.elapsed() / 4)).await;
    }
    Ok(true)
}

async fn is_prepared(session: &mut Session, branch: &BranchId) -> Result<bool, Stopped> {
    Ok(xa::prepared(session).await?.iter().flatten().any(|listed| listed == branch))
}

/// `None` if there is no mark, or a committed one.
async fn begun(
    session: &mut Session,
    marker: &Marker,
    branch: &BranchId,
) -> Result<Option<Begun>, Stopped> {
    let (name, by) = (branch.to_string(), script::by(branch));
    // Only a table with this column has leases.
    let gid = if branch.run.is_leased() { "gid" } else { "NULL" };
    let look = format!(
        "SELECT branch, UNIX_TIMESTAMP(at), {gid} FROM {} WHERE branch IN ('{name}', '{}') \
         OR branch LIKE '{}%' ESCAPE '|'",
        marker.name,
        gate(branch),
        by.replace('_', "|_")
    );
    let sets: Vec<Vec<Row>> = match batch_at(session, "READ UNCOMMITTED", &look).await {
        Err(stopped) if errors::number(&stopped.error) == errors::NO_SUCH_TABLE => Vec::new(),
        sets => sets?,
    };
    let rows: HashMap<String, i64> = sets.iter().flatten().filter_map(pair).collect();
    let Some(&began_s) = rows.get(&name) else { return Ok(None) };
    let committed = marker.select(session, &format!("branch = '{name}'")).await?;
    let of_gate = |row: &Row| Some(script::read_gate(&row.get_opt::<String, _>(2)?.ok()?)?.1);
    let connection = rows.keys().find_map(|row| row.strip_prefix(&by)?.parse().ok());
    let connection = connection.or_else(|| sets.iter().flatten().find_map(of_gate));
    Ok(committed.is_some_and(|marks| marks.is_empty()).then(|| Begun {
        began_s,
        has_gate: rows.contains_key(&gate(branch)),
        // A restart gives the numbers out again.
        connection: connection.filter(|_| began_s >= session.identity.started_s),
    }))
}

/// Whether applications can prepare branches where the node can.
pub(super) async fn check(session: &mut Session, found: &mut Vec<Finding>) -> Result<(), Stopped> {
    let grants = session.batch("SHOW GRANTS").await?;
    let grants = grants.iter().flatten().filter_map(|row| row.get_opt::<String, usize>(0)?.ok());
    let global: String =
        grants.filter_map(|one| Some(one.split_once(" ON *.*")?.0.to_owned())).collect();
    let has = |rights: &[&str]| rights.iter().any(|right| global.contains(right));
    if session.server.mariadb && !has(&["ALL PRIVILEGES", "PROCESS"]) {
        let why = "this user cannot see whether the connections of others are closed, so a commit \
                   may need a restart of the server";
        found.push(unusable(why, "GRANT PROCESS ON *.* TO our user"));
    } else if has(&["ALL PRIVILEGES", "SUPER", "CONNECTION ADMIN", "CONNECTION_ADMIN"]) {
        report_working(found, "all users");
    } else {
        let who = "all users, but an abort cannot end their connections without CONNECTION ADMIN";
        report_working(found, who);
    }
    Ok(())
}
