//! Connections, at most so many at once, reused only when provably clean.
//!
//! Work and finishing (commit, abort, scan) draw on separate permits: branches that wait for the
//! database to prepare must never keep the commands out that would set it free.
//! Readers have their own, too: a long report takes no connection from branches.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::AtomicBool},
    time::{Duration, Instant},
};

use futures_util::{FutureExt, future::ready};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, OnceCell, OwnedSemaphorePermit},
    time::timeout,
};

use super::{
    application::{LastTry, Preparers},
    connect::{Connector, refuse_shared_sessions, session_role},
    errors::{FULL, Fault},
    marker::Marks,
    role::TookWrites,
    session::{Cleaning, Session},
};
use crate::{Settings, background::TaskGroup, reader::readers_max, sharing::Permits};

/// Fewest connections: one for work, one for finishing.
const CONNECTIONS_MIN: usize = 2;
/// How long the server is believed to take no more sessions than when it last refused one.
const SCARCE: Duration = Duration::from_secs(10);
/// Most time between two looks at whether there is room.
const RETRY: Duration = Duration::from_millis(100);

/// The connections to one database.
pub(super) struct Pool {
    pub(super) connector: Connector,
    pub(super) shared: Arc<Shared>,
    pub(super) background: TaskGroup,
    /// In the order of their return.
    idle: Mutex<VecDeque<Idle>>,
    work: Permits,
    finish: Permits,
    read: Permits,
    pub(super) readers_max: usize,
    scarcity: Arc<Scarcity>,
    /// Notified when a session becomes idle.
    returned: Notify,
    /// Set once it is known that no pooler shares our sessions.
    unshared: OnceCell<()>,
    /// One clone for each session that is open.
    open: Arc<()>,
}

/// What all sessions of one resource share.
pub(super) struct Shared {
    /// Most time of a wait for a lock, where the branch says nothing.
    pub(super) lock_timeout: Duration,
    /// Most time of a statement in a block, where the branch says nothing, in ms.
    pub(super) statement_timeout_ms: u64,
    pub(super) marks: Marks,
    /// The role under which applications prepare session branches; else they keep their own.
    pub(super) session_role: Option<String>,
    pub(super) preparers: Mutex<Preparers>,
    pub(super) procedures_tried: LastTry,
    /// Whether the server had standbys and could prepare when it was last asked.
    pub(super) needs_two_phases: AtomicBool,
    /// None unless the server took writes when it was last asked.
    pub(super) took_writes: Mutex<Option<TookWrites>>,
    /// When the server of the newest session was started. Sessions on other servers are not used
    /// again, and the claim follows it.
    pub(super) newest_server: Mutex<Option<String>>,
}

/// An idle session, maybe still being cleaned.
type Idle = (Box<Session>, Option<Cleaning>);

/// A session with its permit. Dropping it closes the connection.
pub(super) struct Lease {
    /// Boxed, because each future that holds the lease would copy it.
    pub(super) session: Box<Session>,
    /// Whether it had been used before, so that the server may have closed it since.
    pub(super) reused: bool,
    permit: OwnedSemaphorePermit,
    /// None if it finishes branches, or reads a snapshot.
    working: Option<Working>,
}

/// Bounds how many sessions work where the server takes fewer than we may have.
#[derive(Default)]
struct Scarcity {
    state: Mutex<Sessions>,
    /// Notified when one of them ends its work.
    freed: Notify,
}

#[derive(Default)]
struct Sessions {
    /// How many work on branches.
    working: usize,
    /// How many there were when the server refused one more, and when that was.
    refused: Option<(usize, Instant)>,
}

/// A session that works on a branch, as [`Scarcity`] counts it.
struct Working(Arc<Scarcity>);

impl Pool {
    /// A pool without connections yet.
    pub(super) fn new(settings: &Settings) -> Result<Arc<Self>, String> {
        let all = settings.connections_max.max(CONNECTIONS_MIN);
        Ok(Arc::new(Self {
            shared: Arc::new(Shared {
                lock_timeout: settings.lock_timeout,
                statement_timeout_ms: settings.statement_timeout.as_millis() as u64,
                marks: Marks::new(
                    &settings.marker_table,
                    settings.cluster.clone(),
                    settings.start,
                )?,
                session_role: session_role(&settings.url)?,
                preparers: Mutex::default(),
                procedures_tried: LastTry::default(),
                needs_two_phases: AtomicBool::new(false),
                took_writes: Mutex::default(),
                newest_server: Mutex::default(),
            }),
            connector: Connector::new(settings)?,
            background: TaskGroup::default(),
            idle: Mutex::default(),
            work: Permits::new(all - reserve(all)),
            finish: Permits::new(reserve(all)),
            read: Permits::new(readers_max(all)),
            readers_max: readers_max(all),
            scarcity: Arc::default(),
            returned: Notify::new(),
            unshared: OnceCell::new(),
            open: Arc::new(()),
        }))
    }

    /// How many sessions can work on branches at once.
    pub(super) fn capacity(&self) -> usize {
        self.scarcity.state.lock().room().min(self.work.most())
    }

    /// See [`crate::Sharing::limit_connections`].
    pub(super) fn limit(&self, most: usize) {
        let all = most.max(CONNECTIONS_MIN);
        self.work.limit(all - reserve(all));
        self.finish.limit(reserve(all));
        let mut idle = self.idle.lock();
        let surplus = (Arc::strong_count(&self.open) - 1).saturating_sub(all).min(idle.len());
        idle.drain(..surplus);
    }

    /// A session to work on a branch; waits for a permit as long as the caller does.
    pub(super) async fn work(&self) -> Result<Lease, Fault> {
        loop {
            let permit = self.work.acquire().await;
            let working = Scarcity::admit(&self.scarcity).await;
            match self.lease(permit, Some(working)).await {
                Err(fault) if fault.state() == FULL => self.returned().await,
                leased => return leased,
            }
        }
    }

    /// A session to finish a branch: with a reserved permit, or any that becomes free first.
    pub(super) async fn finish(&self) -> Result<Lease, Fault> {
        loop {
            let permit = tokio::select! {
                biased;
                permit = self.finish.acquire() => permit,
                permit = self.work.acquire() => permit,
            };
            match self.lease(permit, None).await {
                Err(fault) if fault.state() == FULL => self.returned().await,
                leased => return leased,
            }
        }
    }

    /// A session to read a snapshot.
    pub(super) async fn read(&self) -> Result<Lease, Fault> {
        self.lease(self.read.acquire().await, None).await
    }

    /// Returns when a session may have become idle, or the server may take another one. The permit
    /// is given up meanwhile: there are fewer sessions than we thought.
    async fn returned(&self) {
        let _ = timeout(RETRY, self.returned.notified()).await;
    }

    /// Takes back a session. One that ran a caller's statements comes with its cleaning under way,
    /// which the next user waits for; by then it is usually done.
    pub(super) fn give_back(&self, lease: Lease, cleaning: Option<Cleaning>) {
        let Lease { session, permit, working, .. } = lease;
        let mut idle = self.idle.lock();
        if !self.connector.is_closed() {
            idle.push_back((session, cleaning));
        }
        drop((idle, permit, working));
        self.returned.notify_one();
    }

    /// Closes all idle sessions, so that the next one is connected anew.
    pub(super) fn forget_idle(&self) {
        let idle = std::mem::take(&mut *self.idle.lock());
        drop(idle);
    }

    /// Ends the tasks and the idle sessions. One that is in use is closed when it comes back.
    pub(super) async fn close(&self) {
        self.background.finish().await;
        self.connector.close();
        self.background.close().await;
        self.forget_idle();
    }

    async fn lease(
        &self,
        permit: OwnedSemaphorePermit,
        working: Option<Working>,
    ) -> Result<Lease, Fault> {
        while let Some((session, cleaning)) = self.pop() {
            let clean = match cleaning {
                Some(cleaning) => cleaning.await.is_ok(),
                None => true,
            };
            if clean && !session.is_closed() {
                return Ok(Lease { session, reused: true, permit, working });
            }
        }
        // Boxed, because its state is large: every call's future would carry and copy it.
        let session = Box::new(Box::pin(self.connect()).await?);
        Ok(Lease { session, reused: false, permit, working })
    }

    async fn connect(&self) -> Result<Session, Fault> {
        let others = Arc::strong_count(&self.open) - 1;
        let connected = self.connector.connect().await;
        let connection = connected.inspect_err(|fault| {
            if fault.state() == FULL {
                self.scarcity.state.lock().refused = Some((others, Instant::now()));
            }
        })?;
        let check = || refuse_shared_sessions(&self.connector, &connection.client);
        self.unshared.get_or_try_init(check).await?;
        Session::open(connection, self.shared.clone(), self.open.clone()).await
    }

    /// The last used that is clean already: its memory is warm, on both sides. Else the one that
    /// has been cleaned for longest.
    fn pop(&self) -> Option<Idle> {
        let mut idle = self.idle.lock();
        let clean = idle.iter_mut().rposition(|(_, cleaning)| match cleaning {
            None => true,
            Some(under_way) => match under_way.now_or_never() {
                None => false,
                Some(Ok(())) => {
                    *cleaning = None;
                    true
                }
                Some(failed) => {
                    *cleaning = Some(Box::pin(ready(failed)));
                    true
                }
            },
        });
        idle.remove(clean.unwrap_or(0))
    }
}

impl Sessions {
    /// How many may work. After the server has refused a session, work leaves some of those that
    /// are open to finishing, as if there were no more permits.
    fn room(&self) -> usize {
        let scarce = self.refused.filter(|(_, since)| since.elapsed() < SCARCE);
        scarce.map_or(usize::MAX, |(open, _)| open.saturating_sub(reserve(open)).max(1))
    }
}

impl Scarcity {
    /// Waits until one more session may work.
    async fn admit(self: &Arc<Self>) -> Working {
        loop {
            let freed = self.freed.notified();
            {
                let mut state = self.state.lock();
                if state.working < state.room() {
                    state.working += 1;
                    return Working(self.clone());
                }
            }
            // After a while the server is asked again, even if no session ended its work.
            let _ = timeout(RETRY, freed).await;
        }
    }
}

impl Drop for Working {
    fn drop(&mut self) {
        self.0.state.lock().working -= 1;
        self.0.freed.notify_one();
    }
}

/// How many of so many connections are for finishing only.
fn reserve(all: usize) -> usize {
    (all / 4).max(1)
}
