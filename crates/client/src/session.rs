//! Session branches: the application works in its own database connection, as part of a
//! transaction.
//!
//! ```no_run
//! # use handfast_client::{Error, Handfast};
//! # #[cfg(feature = "barrier-sqlx-postgres")]
//! # async fn pay(hf: Handfast, pool: sqlx::PgPool) -> Result<(), Error> {
//! type Failure = Box<dyn std::error::Error + Send + Sync>;
//!
//! let ran = hf.transaction("order-42").run_with(async |tx| -> Result<(), Failure> {
//!     let mut ledger = tx.join("pay", "ledger", &pool).await?;
//!     sqlx::query("UPDATE account SET v = v - 100 WHERE id = 7").execute(&mut *ledger).await?;
//!     Ok(ledger.prepare().await?)
//! });
//! println!("{:?}", ran.await?.outcome);
//! # Ok(())
//! # }
//! ```

mod driver;
pub(crate) mod kept;
pub(crate) mod lease;
pub(crate) mod leased;
#[cfg(feature = "barrier-sqlx-mysql")]
mod mysql;
#[cfg(feature = "barrier-sqlx-postgres")]
mod postgres;
#[cfg(any(feature = "barrier-sqlx-postgres", feature = "barrier-tokio-postgres"))]
mod read_only;
mod savepoint;
pub(crate) mod table_locks;
#[cfg(feature = "barrier-tokio-postgres")]
mod tokio_postgres;

use std::{
    error::Error as StdError,
    ops::{Deref, DerefMut},
    sync::Arc,
    time::Instant,
};

pub use self::savepoint::Connection;
use self::{
    driver::{Borrowed, Local, Source},
    kept::Kept,
    leased::Path,
};
use crate::{Cut, NotDone, Open, wire::Session};

/// What a session branch takes its connection from: `&sqlx::PgPool`, `&sqlx::MySqlPool` or
/// `&mut tokio_postgres::Client`. With another driver, use [`Open::session`].
pub trait Database: Source {}

impl<S: Source> Database for S {}

/// Why a session branch was not begun or prepared.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The node has not handed out the branch.
    #[error(transparent)]
    NotDone(#[from] NotDone),
    /// The connection is not to the kind of database that the resource is.
    #[error("`{resource}` is a {dialect} database: join it with a connection to that database")]
    OtherDialect {
        /// The name of the resource.
        resource: String,
        /// Its dialect.
        dialect: String,
    },
    /// The database or its driver reported an error.
    #[error("failed to begin or prepare in the application's connection: {0}")]
    Database(#[source] Box<dyn StdError + Send + Sync>),
}

impl Error {
    /// Whether the same work may succeed under a new gid, as after a serialization failure or a
    /// deadlock.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::NotDone(NotDone::Aborted(abort)) => abort.retryable,
            Self::Database(error) => is_conflict(&**error),
            _ => false,
        }
    }
}

/// The SQLSTATEs of a serialization failure, and of a deadlock in PostgreSQL and in XA.
const CONFLICTS: [&str; 3] = ["40001", "40P01", "XA102"];

/// Whether the error or one of its sources is a serialization failure or a deadlock.
pub(crate) fn is_conflict(error: &(dyn StdError + 'static)) -> bool {
    sql_states(error).any(|state| CONFLICTS.contains(&&*state))
}

/// Whether the work is at fault, by a conflict or a constraint, and not the database.
fn is_refusal(error: &Error) -> bool {
    is_conflict(error) || sql_states(error).any(|state| state.starts_with("23"))
}

fn sql_states(error: &(dyn StdError + 'static)) -> impl Iterator<Item = String> {
    std::iter::successors(Some(error), |e| (*e).source()).filter_map(sql_state)
}

/// It looks at the sources of the drivers' errors, since a transparent wrapper shows only those.
#[allow(unused_variables, reason = "only the drivers have errors")]
fn sql_state(error: &(dyn StdError + 'static)) -> Option<String> {
    #[cfg(any(feature = "barrier-sqlx-mysql", feature = "barrier-sqlx-postgres"))]
    if let Some(error) = error.downcast_ref::<Box<dyn sqlx::error::DatabaseError>>() {
        // MariaDB's serialization failure has no state of its own.
        #[cfg(feature = "barrier-sqlx-mysql")]
        if let Some(error) = error.try_downcast_ref::<sqlx::mysql::MySqlDatabaseError>()
            && error.number() == 1020
        {
            return Some("40001".into());
        }
        return Some(error.code()?.into());
    }
    #[cfg(feature = "barrier-tokio-postgres")]
    if let Some(error) = error.downcast_ref::<::tokio_postgres::error::DbError>() {
        return Some(error.code().code().into());
    }
    None
}

/// A connection that works in a session branch. It dereferences to the connection of sqlx, or to
/// the transaction of tokio-postgres.
///
/// End it with [`prepare`](Self::prepare). If it is dropped before, its work is rolled back, and
/// the whole transaction can only abort.
#[must_use = "the work is rolled back unless `prepare` is called"]
pub struct Joined<L> {
    open: Open,
    local: Borrowed<L>,
    name: String,
    session: Session,
    /// The statements with which the session can decide its transaction, if any.
    decide: Vec<String>,
}

crate::debug::by_name!([L] Joined<L>);

impl Open {
    /// Adds a session branch at the database `resource`, and begins it on a connection to that
    /// database. The work must not commit or roll back; for what may fail, use a
    /// [`savepoint`](Self::savepoint).
    ///
    /// Use it in [`run_with`](crate::Transaction::run_with), which keeps a second run under the
    /// same gid out. For `LOCK TABLE`, use [`join_with_lock`](Self::join_with_lock).
    ///
    /// # Errors
    /// No work can be done. Abort the transaction.
    pub async fn join<D: Database>(
        &self,
        branch: &str,
        resource: &str,
        database: D,
    ) -> Result<Joined<D::Local>, Error> {
        // In boxes: the compiler limits how deeply a program's futures are nested.
        match &self.leased {
            Some(leased) => Box::pin(self.join_leased(leased, (branch, resource), database)).await,
            None => Box::pin(self.join_at_node(branch, resource, database, None)).await,
        }
    }

    /// As [`join`](Self::join), but first sends `lock`: PostgreSQL's `LOCK TABLE`, after any
    /// `SET LOCAL`. At repeatable read and serializable, the join takes the snapshot, so a later
    /// lock would not show what others have committed meanwhile.
    ///
    /// # Errors
    /// No work can be done. Abort the transaction.
    pub async fn join_with_lock<D: Database>(
        &self,
        branch: &str,
        resource: &str,
        database: D,
        lock: &str,
    ) -> Result<Joined<D::Local>, Error> {
        Box::pin(self.join_at_node(branch, resource, database, Some(lock))).await
    }

    async fn join_at_node<D: Database>(
        &self,
        branch: &str,
        resource: &str,
        database: D,
        lock: Option<&str>,
    ) -> Result<Joined<D::Local>, Error> {
        let mut session = self.session(branch, resource).await?;
        self.progress.lock().unprepared_sessions += 1;
        if session.database != D::DIALECT {
            let (resource, dialect) = (resource.into(), session.database);
            return Err(Error::OtherDialect { resource, dialect });
        }
        if let Some(lock) = lock {
            if D::DIALECT != "postgres" {
                let why = "`join_with_lock` is for PostgreSQL: use `join`, and `FOR UPDATE`";
                return Err(NotDone::from(crate::Error::Setup(why.into())).into());
            }
            session.begin = table_locks::begin_after(lock, &session);
        }
        let local = start(database, &session.begin).await.inspect_err(|e| self.note_error(e))?;
        self.handfast.link.transport.leases.note_available(resource);
        Ok(self.joined_with(local, branch, (session, Vec::new()), lock.is_some()))
    }

    fn joined_with<L>(
        &self,
        local: Borrowed<L>,
        branch: &str,
        (mut session, mut decide): (Session, Vec<String>),
        has_lock: bool,
    ) -> Joined<L> {
        if local.has_snapshot && !has_lock {
            for end in [&mut session.prepare, &mut decide].into_iter().filter(|it| !it.is_empty()) {
                end.insert(0, table_locks::refuse_late_lock("true", table_locks::CURE));
            }
        }
        Joined { open: self.clone(), local, name: branch.into(), session, decide }
    }
}

async fn start<D: Database>(database: D, sql: &[String]) -> Result<Borrowed<D::Local>, Error> {
    let mut local = database.connect().await?;
    D::Local::begin(&mut local, sql).await?;
    Ok(local)
}

impl<L: Local> Joined<L> {
    /// Prepares the work, so that Handfast can commit it. Its rows stay locked until the decision.
    ///
    /// The connection is then free for other work. While its pool has others, a block may keep it,
    /// to commit on it. Otherwise one to MariaDB is closed, and one to MySQL may be.
    ///
    /// # Errors
    /// The work may not be prepared. Abort the transaction. If the error
    /// [is retryable](Error::is_retryable), so is that abort. At a database with `may_decide`,
    /// such an error can come later, as the reason of an abort.
    pub async fn prepare(self) -> Result<(), Error> {
        let Self { open, mut local, name, session, mut decide } = self;
        let database_decides = open.path() == Path::Database;
        let may_commit = database_decides || !kept::is_committed_by_node(&session);
        let keeper = open.keeper.as_ref().filter(|_| may_commit && !session.commit.is_empty());
        let keeping = keeper.zip(local.pool.take());
        if keeping.is_none() || !database_decides {
            decide.clear();
        }
        let _preparing = open.keeper.as_ref().map(|keeper| Arc::clone(&keeper.preparing));
        let (is_prepared, branch) = (decide.is_empty(), name.clone());
        if is_prepared {
            L::prepare(&mut local, &session).await.inspect_err(|e| open.note_error(e))?;
        }
        if let Some((keeper, (boxed, is_exhausted))) = keeping {
            let (connection, since) = (boxed(local), Instant::now());
            let kept = Kept { name, session, decide, connection, is_exhausted, since };
            if let Some(late) = keeper.keep(kept) {
                late.leave().await;
            }
        } else {
            L::leave(local, &session).await;
        }
        let mut progress = open.progress.lock();
        progress.unprepared_sessions -= 1;
        if is_prepared {
            progress.unprepared_leased.remove(&branch);
        }
        Ok(())
    }
}

impl<L: Local> Deref for Joined<L> {
    type Target = L::Connection;

    fn deref(&self) -> &L::Connection {
        self.local.connection()
    }
}

impl<L: Local> DerefMut for Joined<L> {
    fn deref_mut(&mut self) -> &mut L::Connection {
        self.local.connection_mut()
    }
}

/// A connection that reads a [`Cut`], and cannot write. It dereferences as [`Joined`] does.
/// Dropping it ends its transaction.
#[must_use = "the connection leaves the cut when this is dropped"]
pub struct Reading<L>(Borrowed<L>);

crate::debug::by_name!([L] Reading<L>);

impl Cut {
    /// Begins a transaction in the cut, on a connection to the database `resource`.
    ///
    /// # Errors
    /// The cut has no such database, or has expired, or the connection is to another database.
    pub async fn join<D: Database>(
        &self,
        resource: &str,
        database: D,
    ) -> Result<Reading<D::Local>, Error> {
        let Some(at) = self.at(resource).filter(|at| !at.begin.is_empty()) else {
            let why = format!("`{resource}` is no database of the cut: name it in `snapshot`");
            return Err(NotDone::from(crate::Error::Setup(why)).into());
        };
        if D::DIALECT != "postgres" {
            let (resource, dialect) = (resource.into(), "postgres".into());
            return Err(Error::OtherDialect { resource, dialect });
        }
        // The drivers send their own `BEGIN`.
        let inside = |sql: &String| match sql.strip_prefix("BEGIN ") {
            Some(modes) => format!("SET TRANSACTION {modes}"),
            None => sql.clone(),
        };
        let begin: Vec<_> = at.begin.iter().map(inside).collect();
        start(database, &begin).await.map(Reading)
    }
}

impl<L: Local> Deref for Reading<L> {
    type Target = L::Connection;

    fn deref(&self) -> &L::Connection {
        self.0.connection()
    }
}

impl<L: Local> DerefMut for Reading<L> {
    fn deref_mut(&mut self) -> &mut L::Connection {
        self.0.connection_mut()
    }
}

#[allow(dead_code, reason = "only the drivers use it")]
fn failed(error: impl StdError + Send + Sync + 'static) -> Error {
    Error::Database(error.into())
}
