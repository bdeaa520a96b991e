//! Sessions: plain connections, never more than allowed, the clean ones used again.
//!
//! A session on which a caller's statements ran is reset before its next use: see
//! [`Connected::reset`]. The driver's own pool must not be used, since it would do that to sessions
//! that hold a branch.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use handfast_core::{id::BranchId, vote::Refusal};
use mysql_async::{Conn, Error, Row, prelude::Queryable};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit},
    time::{Instant, timeout},
};

use super::{
    connect::{Address, Connected, IS_READ_ONLY, Identity, Server},
    errors::{self, FULL},
    xa,
};
use crate::{Capacity, Settings, background::TaskGroup, reader::readers_max, sharing::Permits};

/// An idle session older than this is not trusted any more: something between may have cut it.
const IDLE_MAX: Duration = Duration::from_secs(300);
/// Most connections that are kept for finishing branches while work takes all the others.
const RESERVED_MAX: usize = 4;
/// How often a connection is tried again that the server did not give, if none of ours is free
/// before.
const TRY_AGAIN: Duration = Duration::from_millis(250);
/// Most time to end a session that was dropped in the middle of its work.
pub(super) const EVICT_TIMEOUT: Duration = Duration::from_secs(10);

/// The connections to one server.
pub(super) struct Sessions {
    pub(super) address: Address,
    pub(super) background: TaskGroup,
    idle: Mutex<Vec<Idle>>,
    work: Permits,
    reserved: Permits,
    read: Permits,
    pub(super) readers_max: usize,
    /// Most of them at once, without those of readers.
    pub(super) connections_max: usize,
    /// The properties of the server at the last connect.
    server: Mutex<Option<Server>>,
    /// The server of the newest connection. Sessions on other servers are not used again, and the
    /// claim follows it.
    pub(super) newest_server: Mutex<Option<Arc<Identity>>>,
    /// How many sessions are in use.
    used: AtomicUsize,
    /// How many wait for a session to finish a branch, although they have a permit: the server
    /// gives no more. Work comes after them.
    finishers: AtomicUsize,
    /// Why the server gives no more connections, while one is waited for.
    pub(super) full: Mutex<Option<String>>,
    freed: Notify,
}

struct Idle {
    connected: Connected,
    since: Instant,
    /// A caller's statements ran on it.
    worked: bool,
}

/// One connection, in use.
pub(super) struct Session {
    pub(super) server: Server,
    /// Which server it is, and since when it runs.
    pub(super) identity: Arc<Identity>,
    /// Was used before: it may have been cut since without our noticing.
    pub(super) reused: bool,
    /// Must not be used again: its caller's statements may have left something behind.
    pub(super) is_tainted: bool,
    /// The branch makes temporary tables, whatever their engine: they go with the session.
    pub(super) has_temporary_tables: bool,
    /// A caller's statements ran on it.
    pub(super) worked: bool,
    /// How many queries of our own ran between the statements of the branch.
    pub(super) own_selects: u64,
    conn: Conn,
    // Declared after the connection: that is closed before its permit is given to another.
    kill: KillOnDrop,
    permit: OwnedSemaphorePermit,
}

/// Ends the server's side of a session that is dropped in the middle of a branch's work: the
/// server would notice only after the statement, which may be waiting for a lock.
struct KillOnDrop {
    sessions: Arc<Sessions>,
    /// The server's number of it.
    session: u32,
    in_flight: bool,
    branch: Option<BranchId>,
}

/// A message of several statements that did not run to its end.
pub(super) struct Stopped {
    /// How many statements before it ran.
    pub(super) done: usize,
    /// Why it failed.
    pub(super) error: Error,
}

impl Sessions {
    /// Checks the settings; does not connect.
    pub(super) fn new(settings: &Settings) -> Result<Arc<Self>, String> {
        let connections_max = settings.connections_max.max(2);
        let reserved = reserve(connections_max);
        Ok(Arc::new(Self {
            address: Address::new(settings)?,
            background: TaskGroup::default(),
            idle: Mutex::default(),
            work: Permits::new(connections_max - reserved),
            reserved: Permits::new(reserved),
            read: Permits::new(readers_max(connections_max)),
            readers_max: readers_max(connections_max),
            connections_max,
            server: Mutex::default(),
            newest_server: Mutex::default(),
            used: AtomicUsize::new(0),
            finishers: AtomicUsize::new(0),
            full: Mutex::default(),
            freed: Notify::new(),
        }))
    }

    /// A session for the work of a branch. Waits for a permit.
    pub(super) async fn work(self: &Arc<Self>) -> Result<Session, Refusal> {
        let permit = self.work.acquire().await;
        self.session(permit, false).await
    }

    /// A session to read a snapshot. It takes no permit from branches.
    pub(super) async fn read(self: &Arc<Self>) -> Result<Session, Refusal> {
        let permit = self.read.acquire().await;
        self.session(permit, false).await
    }

    /// A session for finishing, looking and ending others: work cannot take all of them.
    pub(super) async fn finish(self: &Arc<Self>) -> Result<Session, Refusal> {
        let permit = tokio::select! {
            permit = self.reserved.acquire() => permit,
            permit = self.work.acquire() => permit,
        };
        self.session(permit, true).await
    }

    /// As [`Sessions::finish`], but certain to be alive.
    pub(super) async fn alive(self: &Arc<Self>) -> Result<Session, Refusal> {
        loop {
            let mut session = self.finish().await?;
            if !session.reused || session.batch("DO 0").await.is_ok() {
                return Ok(session);
            }
            self.forget_idle();
        }
    }

    /// As [`Sessions::finish`], but newly connected.
    pub(super) async fn fresh(self: &Arc<Self>) -> Result<Session, Refusal> {
        let permit = self.reserved.acquire().await;
        // It takes the place of an idle one among those that are allowed.
        drop(self.idle.lock().pop());
        let connected = self.connect().await?;
        Ok(self.begin(connected, permit, false))
    }

    /// Closes all idle sessions: one of them turned out to be dead.
    pub(super) fn forget_idle(&self) {
        let dead = std::mem::take(&mut *self.idle.lock());
        drop(dead);
    }

    /// Ends the tasks and the idle sessions. One that is in use is closed when it comes back.
    pub(super) async fn close(&self) {
        self.background.finish().await;
        self.address.close();
        self.background.close().await;
        self.forget_idle();
    }

    /// The sessions for work, as far as the server is known.
    pub(super) fn capacity(&self) -> Capacity {
        let server = *self.server.lock();
        let given = server.map_or(usize::MAX, |server| server.connections);
        let keeps_connections = server.is_some_and(|server| !server.detaches);
        Capacity { branches: self.work.most().min(given).max(1), keeps_connections }
    }

    /// See [`crate::Sharing::limit_connections`].
    pub(super) fn limit(&self, most: usize) {
        let all = most.clamp(2, self.connections_max);
        self.work.limit(all - reserve(all));
        self.reserved.limit(reserve(all));
        let mut idle = self.idle.lock();
        let surplus = (idle.len() + self.used.load(Relaxed)).saturating_sub(all).min(idle.len());
        idle.drain(..surplus);
    }

    /// An idle session, a new one, or, where the server gives no more, the next that is free.
    async fn session(
        self: &Arc<Self>,
        permit: OwnedSemaphorePermit,
        finishes: bool,
    ) -> Result<Session, Refusal> {
        let (mut start, mut waiting) = (Instant::now(), None);
        loop {
            // Made before it is looked, so that nothing is missed.
            let freed = self.freed.notified();
            if (finishes || self.finishers.load(Relaxed) == 0)
                && let Some(connected) = self.reuse().await
            {
                return Ok(self.begin(connected, permit, true));
            }
            let connected = self.connect().await;
            // One of ours will be free again.
            if self.used.load(Relaxed) > 0 || !self.idle.lock().is_empty() {
                start = Instant::now();
            }
            match connected {
                Ok(connected) => return Ok(self.begin(connected, permit, false)),
                Err(why) if why.code != FULL => return Err(why),
                // Others have them all, and may keep them.
                Err(why) if start.elapsed() > self.address.connect_timeout => return Err(why),
                Err(why) => *self.full.lock() = Some(why.message),
            }
            if finishes && waiting.is_none() {
                waiting = Some(Waiting::new(&self.finishers));
            }
            drop(timeout(TRY_AGAIN, freed).await);
        }
    }

    /// An idle session, as clean as a new one.
    async fn reuse(&self) -> Option<Connected> {
        let idle = self.idle.lock().pop().filter(|idle| idle.since.elapsed() < IDLE_MAX);
        let Idle { mut connected, worked, .. } = idle?;
        let is_here = self.newest_server.lock().as_ref() == Some(&connected.identity);
        let reset = async { is_here && (!worked || connected.reset().await.is_ok()) };
        if matches!(timeout(self.address.connect_timeout, reset).await, Ok(true)) {
            return Some(connected);
        }
        self.forget_idle();
        None
    }

    async fn connect(&self) -> Result<Connected, Refusal> {
        let connected = self.address.connected().await?;
        *self.server.lock() = Some(connected.server);
        *self.newest_server.lock() = Some(connected.identity.clone());
        *self.full.lock() = None;
        Ok(connected)
    }

    fn begin(
        self: &Arc<Self>,
        Connected { conn, server, identity }: Connected,
        permit: OwnedSemaphorePermit,
        reused: bool,
    ) -> Session {
        self.used.fetch_add(1, Relaxed);
        let session = conn.id();
        let kill = KillOnDrop { sessions: self.clone(), session, in_flight: false, branch: None };
        let (is_tainted, has_temporary_tables, worked) = (false, false, false);
        Session {
            server,
            identity,
            reused,
            is_tainted,
            has_temporary_tables,
            own_selects: 0,
            worked,
            conn,
            kill,
            permit,
        }
    }
}

/// How many of so many connections are for finishing only.
fn reserve(all: usize) -> usize {
    (all / 4).clamp(1, RESERVED_MAX)
}

/// Counts one that waits, for as long as it does.
struct Waiting<'a>(&'a AtomicUsize);

impl<'a> Waiting<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Relaxed);
        Self(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl Session {
    /// The server's number of it.
    pub(super) fn id(&self) -> u32 {
        self.conn.id()
    }

    /// Names the branch that it works on from now, or none.
    pub(super) fn works_on(&mut self, branch: Option<&BranchId>) {
        self.worked |= branch.is_some();
        self.kill.branch = branch.cloned();
    }

    /// Sends several statements as one message. The server stops at the first that fails.
    pub(super) async fn batch(&mut self, text: &str) -> Result<Vec<Vec<Row>>, Stopped> {
        self.kill.in_flight = true;
        let (mut done, mut sets) = (0, Vec::new());
        let ended: Result<(), Error> = async {
            let mut result = self.conn.query_iter(text).await?;
            while !result.is_empty() {
                sets.push(result.collect().await?);
                done += 1;
            }
            // The driver returns the error of a later statement only when more is asked for.
            result.drop_result().await
        }
        .await;
        self.kill.in_flight = matches!(&ended, Err(error) if error.is_fatal());
        match ended {
            Ok(()) => Ok(sets),
            Err(error) => {
                if errors::is_read_only(&error) {
                    self.leave_server();
                }
                Err(Stopped { done, error })
            }
        }
    }

    /// Whether the server takes writes. If not, the session leaves it.
    pub(super) async fn takes_writes(&mut self) -> Result<bool, Stopped> {
        let read_only =
            xa::cell(&self.batch(&format!("SELECT {IS_READ_ONLY}")).await?, 0) == Some(1);
        if read_only {
            self.leave_server();
        }
        Ok(!read_only)
    }

    /// Keeps this session and the idle ones from being used again, because their server is
    /// read-only. After a switch-over, a new connection leads to the new primary.
    pub(super) fn leave_server(&mut self) {
        self.is_tainted = true;
        self.kill.sessions.forget_idle();
    }

    /// The driver's connection. Call [`Session::answered`] after the last answer: a session that is
    /// dropped before is ended at the server too.
    pub(super) fn ask(&mut self) -> &mut Conn {
        self.kill.in_flight = true;
        self.worked = true;
        &mut self.conn
    }

    /// Nothing runs on it at the server now.
    pub(super) fn answered(&mut self) {
        self.kill.in_flight = false;
    }

    /// Gives it back for the next, if it can be used again. It must hold no branch and no lock.
    pub(super) fn give_back(self) {
        let Self { conn, kill, server, identity, permit, is_tainted, worked, .. } = self;
        if !is_tainted && !kill.in_flight && !conn.is_disconnected() {
            let connected = Connected { conn, server, identity };
            let mut idle = kill.sessions.idle.lock();
            if !kill.sessions.address.is_closed() {
                idle.push(Idle { connected, since: Instant::now(), worked });
            }
        }
        // Only now that the session is idle, so that it is reused instead of a new connection.
        drop((kill, permit));
    }
}

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        self.sessions.used.fetch_sub(1, Relaxed);
        self.sessions.freed.notify_waiters();
        let Some(branch) = self.branch.take().filter(|_| self.in_flight) else { return };
        // Without a runtime the process is ending, and the server will see that itself.
        // After closing, no session is left to end it with.
        if tokio::runtime::Handle::try_current().is_err() || self.sessions.address.is_closed() {
            return;
        }
        let (sessions, dropped) = (self.sessions.clone(), self.session);
        self.sessions.background.spawn(timeout(EVICT_TIMEOUT, async move {
            let Ok(mut session) = sessions.finish().await else { return };
            match evict(&mut session, &branch, dropped.into()).await {
                Ok(()) => session.give_back(),
                Err(stopped) => {
                    tracing::debug!(%branch, error = %stopped.error, "its session was not ended");
                }
            }
        }));
    }
}

/// Ends a session while it holds the name lock of its branch: so it is certainly the one meant,
/// and not one that got its number after a restart of the server.
async fn evict(session: &mut Session, branch: &BranchId, dropped: u64) -> Result<(), Stopped> {
    if xa::owner(session, branch).await? == Some(dropped) {
        xa::kill(session, dropped).await?;
    }
    Ok(())
}
