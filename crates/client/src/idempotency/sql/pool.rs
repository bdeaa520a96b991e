//! Pools of sqlx as stores: a request runs in a transaction that commits with its answer.

#[cfg(feature = "barrier-axum")]
mod axum;
mod databases;
mod gate;

use std::{
    ops::{Deref, DerefMut},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use hyper::http::Extensions;
use sqlx::{Pool, Transaction, error::DatabaseError};
use tokio::{
    sync::{Mutex, OwnedMutexGuard},
    time::{Instant, sleep, timeout},
};

use self::gate::{Pass, enter};
use super::record::{Record, Request, time};
use crate::{
    barrier::{Call, Error},
    idempotency::{Begun, Store, StoreError},
    wire::{BeginKey, KeyEnd, StoredResponse},
};

/// If a row is locked for longer than this, a request in another process runs with its key.
const CLAIM: Duration = Duration::from_secs(1);
/// How long to look for the record of a commit whose answer was lost.
const LOOK_UP: Duration = Duration::from_secs(10);
/// The pause after another transaction was in the way.
const PAUSE: Duration = Duration::from_millis(20);
const THERE: &str = "it is there until the run ends";
const IN_USE: &str = "the transaction of the request is still in use when its handler has ended";

/// A transaction that owns its connection.
pub type Local<DB> = Transaction<'static, DB>;
/// A boxed future. It is made where the database is known, because only there the compiler knows
/// that it can be sent to another thread.
pub type Pending<'t, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 't>>;

/// A database whose pools are stores: PostgreSQL, MySQL (and MariaDB) or SQLite.
pub trait Database: sqlx::Database {
    /// Begins a transaction that can write.
    #[doc(hidden)]
    const BEGIN: &'static str;

    #[doc(hidden)]
    fn read<'t>(call: &'t Call, tx: &'t mut Local<Self>, now: u64) -> Pending<'t, Option<Record>>;

    #[doc(hidden)]
    fn write<'t>(
        call: &'t Call,
        tx: &'t mut Local<Self>,
        end: KeyEnd,
        record: &'t Record,
    ) -> Pending<'t, ()>;

    #[doc(hidden)]
    fn mark(tx: &mut Local<Self>) -> Pending<'_, ()>;

    /// Whether another transaction was in the way, so that a new one may succeed.
    #[doc(hidden)]
    fn is_contention(error: &dyn DatabaseError) -> bool;
}

/// A request that runs. It is rolled back if this is dropped before its end.
pub struct Run<DB: Database>(Arc<Inner<DB>>);

crate::debug::by_name!([DB: Database] Run<DB>);

struct Inner<DB: Database> {
    request: Request,
    pool: Pool<DB>,
    work: Arc<Mutex<Option<Work<DB>>>>,
    /// Whether somebody has tried to end it. That is done once: after a failure, nothing of the run
    /// may be committed any more.
    has_ended: AtomicBool,
}

/// What a run has until it ends.
struct Work<DB: Database> {
    // The pass is dropped last.
    tx: Local<DB>,
    pass: Pass,
}

impl<DB: Database> Clone for Run<DB> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

/// The transaction in which a request runs. Use it as a connection: `&mut *tx`.
///
/// It commits together with the answer, before the caller gets it. If the answer is not kept, or
/// the handler fails, everything is rolled back. With the feature `barrier-axum`, it is an
/// extractor.
pub struct Tx<DB: Database>(OwnedMutexGuard<Option<Work<DB>>>);

crate::debug::by_name!([DB: Database] Tx<DB>);

impl<DB: Database> Tx<DB> {
    /// The transaction of a request with these extensions. `None` if the request has no key, if its
    /// transaction is in use already, or if it has ended.
    pub fn of(extensions: &Extensions) -> Option<Self> {
        let run: &Run<DB> = extensions.get()?;
        let work = run.0.work.clone().try_lock_owned().ok()?;
        work.is_some().then_some(Self(work))
    }

    /// Keeps what was changed so far even if the answer is an error that is kept. Without this, the
    /// changes of a refused request are rolled back.
    ///
    /// # Errors
    /// The database reported an error.
    pub async fn keep(&mut self) -> Result<(), Error> {
        DB::mark(&mut self.0.as_mut().expect(THERE).tx).await
    }
}

impl<DB: Database> Deref for Tx<DB> {
    type Target = DB::Connection;

    fn deref(&self) -> &DB::Connection {
        &self.0.as_ref().expect(THERE).tx
    }
}

impl<DB: Database> DerefMut for Tx<DB> {
    fn deref_mut(&mut self) -> &mut DB::Connection {
        &mut self.0.as_mut().expect(THERE).tx
    }
}

impl<DB: Database> Store for Pool<DB> {
    type Run = Run<DB>;
    const ATOMIC: bool = true;

    async fn begin(&self, key: &str, mut begin: BeginKey) -> Result<Begun<Run<DB>>, StoreError> {
        let look = begin.look;
        if look {
            begin = BeginKey { wait_ms: None, ..begin };
        }
        let wait = Duration::from_millis(begin.wait_ms.unwrap_or_default());
        let request = Request::new(key, begin);
        let request = request.map_err(|bad| StoreError::Refused(bad.to_string()))?;
        let started = Instant::now();
        let entered = timeout(wait, enter_row(self, &request.call)).await;
        let Ok(pass) = entered else { return Ok(Begun::Busy) };
        let mut former = None;
        if let Some(call) = &request.former_call {
            // Other callers may share this row, but they only read it.
            let entered = timeout(wait.max(CLAIM), enter_row(self, call)).await;
            let Ok(pass) = entered else { return Ok(Begun::Busy) };
            let locked = lock_row(self, call, pass, started, wait).await?;
            let Some((found, work)) = locked else { return Ok(Begun::Busy) };
            work.roll_back().await?;
            former = found;
        }
        let locked = lock_row(self, &request.call, pass, started, wait).await?;
        let Some((own, work)) = locked else { return Ok(Begun::Busy) };
        match request.meet(own, former) {
            // Only the row's lock shows whether a request runs.
            Begun::Running(()) if look => work.roll_back().await.map(|()| Begun::Absent),
            begun => Ok(begun.map(|()| Run::new(request, self, work))),
        }
    }

    async fn complete(
        &self,
        run: Run<DB>,
        end: KeyEnd,
        response: Option<StoredResponse>,
    ) -> Result<(), StoreError> {
        let refused = |why: &str| StoreError::Refused(why.into());
        if run.0.has_ended.swap(true, Relaxed) {
            return Err(refused("the run has ended already"));
        }
        let work = run.0.work.try_lock().map_err(|_| refused(IN_USE))?.take();
        let Work { mut tx, pass: _pass } = work.ok_or_else(|| refused("the run has ended"))?;
        let response = response.filter(|_| matches!(end, KeyEnd::Done | KeyEnd::Failed));
        let Some(response) = response else {
            // If this fails, the connection is gone, and the database rolls back by itself.
            let _ = tx.rollback().await;
            return Ok(());
        };
        let (call, record) = (&run.0.request.call, run.0.request.record(response));
        let written = DB::write(call, &mut tx, end, &record).await;
        written.map_err(|error| StoreError::Refused(error.to_string()))?;
        match tx.commit().await {
            Ok(()) => Ok(()),
            Err(error) => run.look_up(&record, error).await,
        }
    }
}

impl<DB: Database> Run<DB> {
    fn new(request: Request, pool: &Pool<DB>, work: Work<DB>) -> Self {
        let (pool, work) = (pool.clone(), Arc::new(Mutex::new(Some(work))));
        Self(Arc::new(Inner { request, pool, work, has_ended: AtomicBool::new(false) }))
    }

    /// Whether this record was committed. The claim waits if the lost transaction is still open.
    async fn look_up(&self, record: &Record, lost: sqlx::Error) -> Result<(), StoreError> {
        let Inner { request, pool, .. } = &*self.0;
        let read = async {
            let mut tx = pool.begin_with(DB::BEGIN).await.map_err(away)?;
            DB::read(&request.call, &mut tx, 0).await.map_err(away)
        };
        match timeout(LOOK_UP, read).await {
            Ok(Ok(Some(found))) if found == *record => Ok(()),
            Ok(Ok(Some(_))) => Err(StoreError::Superseded),
            Ok(Ok(None)) => Err(StoreError::Refused(format!("failed to commit: {lost}"))),
            Ok(Err(_)) | Err(_) => Err(away(lost)),
        }
    }
}

impl<DB: Database> Work<DB> {
    async fn roll_back(self) -> Result<(), StoreError> {
        let Self { tx, pass: _pass } = self;
        tx.rollback().await.map_err(away)
    }
}

/// Waits until no other request of this process uses the row.
fn enter_row<DB: Database>(pool: &Pool<DB>, call: &Call) -> impl Future<Output = Pass> + use<DB> {
    // Each pool has options of its own.
    enter((Arc::as_ptr(&pool.connect_options()).addr(), call.branch().into()))
}

/// Locks and reads a row in a new transaction. `None` if another one has it for the whole wait.
async fn lock_row<DB: Database>(
    pool: &Pool<DB>,
    call: &Call,
    mut pass: Pass,
    started: Instant,
    wait: Duration,
) -> Result<Option<(Option<Record>, Work<DB>)>, StoreError> {
    loop {
        let tx = pool.begin_with(DB::BEGIN).await.map_err(away)?;
        // If the wait ends first, the claim goes on, and keeps its pass: there is never more than
        // one connection that waits for the same row.
        let claims = tokio::spawn(claim(call.clone(), Work { tx, pass }));
        let rest = wait.saturating_sub(started.elapsed()).max(CLAIM);
        let Ok(claimed) = timeout(rest, claims).await else { return Ok(None) };
        let (found, work) = claimed.map_err(away)?;
        match found {
            Ok(found) => return Ok(Some((found, work))),
            Err(error) if !is_contention::<DB>(&error) => return Err(away(error)),
            Err(_) if started.elapsed() > wait => return Ok(None),
            Err(_) => pass = work.pass,
        }
        sleep(PAUSE).await;
    }
}

/// Reads the row of a request, also if nobody waits for it any more.
async fn claim<DB: Database>(
    call: Call,
    mut work: Work<DB>,
) -> (Result<Option<Record>, Error>, Work<DB>) {
    let found = DB::read(&call, &mut work.tx, time()).await;
    (found, work)
}

fn is_contention<DB: Database>(error: &Error) -> bool {
    let Error::Database(cause) = error else { return false };
    let cause = cause.downcast_ref::<sqlx::Error>().and_then(sqlx::Error::as_database_error);
    cause.is_some_and(DB::is_contention)
}

fn away(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> StoreError {
    StoreError::Unavailable(error.into())
}
