//! Read models: tables in your database that are computed from events, with each event once.
//!
//! A projection's position is stored in the same local transaction as its rows. Each version of a
//! projection has tables of its own, and readers use views. A new version is built beside the old
//! one, and gets the views when it has caught up.
//!
//! ```no_run
//! use handfast_client::{
//!     Handfast,
//!     projection::{Failure, Projection},
//!     wire::{EventFilter, StoredEvent},
//! };
//! use sqlx::{PgConnection, PgPool, Postgres};
//!
//! struct Paid;
//!
//! impl Projection for Paid {
//!     type Database = Postgres;
//!     const NAME: &str = "paid";
//!     const VERSION: u32 = 1;
//!     const TABLES: &[&str] = &["paid"];
//!
//!     fn filter(&self) -> EventFilter {
//!         EventFilter { types: vec!["OrderPaid".into()], ..EventFilter::default() }
//!     }
//!
//!     async fn create(&self, db: &mut PgConnection) -> Result<(), Failure> {
//!         sqlx::query(Self::sql("CREATE TABLE {paid} (stream text)")).execute(db).await?;
//!         Ok(())
//!     }
//!
//!     async fn apply(&self, db: &mut PgConnection, all: &[StoredEvent]) -> Result<(), Failure> {
//!         let streams: Vec<&str> = all.iter().map(|event| &*event.stream).collect();
//!         let insert = Self::sql("INSERT INTO {paid} SELECT unnest($1::text[])");
//!         sqlx::query(insert).bind(streams).execute(db).await?;
//!         Ok(())
//!     }
//! }
//!
//! # async fn run(hf: Handfast, pool: PgPool) -> Result<(), Failure> {
//! hf.projector(Paid, pool).run().await?;
//! # Ok(())
//! # }
//! ```

mod database;
mod projector;
mod versions;

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt as _;
use sqlx::AssertSqlSafe;

pub use self::{database::Database, projector::Projector};
use crate::{
    causes::panic_message,
    wire::{EventFilter, StoredEvent},
};

/// Any error of a projection's own code.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;
/// The connection of a projection's database.
pub type Connection<P> = <<P as Projection>::Database as sqlx::Database>::Connection;

/// How tables are computed from events.
pub trait Projection: Send + Sync {
    /// `sqlx::Postgres`, `sqlx::MySql` or `sqlx::Sqlite`.
    type Database: Database;
    /// Its name: up to 48 of the characters `a-z`, `0-9` and `_`, beginning with a letter.
    const NAME: &'static str;
    /// Raise it to build the tables anew, from the first event.
    const VERSION: u32;
    /// The names under which readers find its tables, in the order in which they are created. They
    /// follow the rules of [`NAME`](Self::NAME).
    const TABLES: &'static [&'static str];

    /// The events that it needs, and the versions of their schemas. Default: all.
    fn filter(&self) -> EventFilter {
        EventFilter::default()
    }

    /// Creates the tables of this version. Use [`sql`](Self::sql) for their names.
    fn create(&self, db: &mut Connection<Self>)
    -> impl Future<Output = Result<(), Failure>> + Send;

    /// Applies up to 1000 events, in their order, within a transaction that it must not end. Return
    /// every error of the database: the transaction is rolled back, and the events come again.
    fn apply(
        &self,
        db: &mut Connection<Self>,
        events: &[StoredEvent],
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// A statement in which each `{table}` is replaced by the table's name in this version.
    fn sql(text: &'static str) -> AssertSqlSafe<String> {
        AssertSqlSafe(Self::TABLES.iter().fold(text.into(), |text: String, table| {
            text.replace(&format!("{{{table}}}"), &versions::table(table, Self::VERSION))
        }))
    }
}

/// Runs a projection's own code. After a panic, its transaction is rolled back as after an error.
async fn catching_panics<T>(work: impl Future<Output = T>) -> Result<T, Failure> {
    let ended = AssertUnwindSafe(work).catch_unwind().await;
    ended.map_err(|payload| format!("panic: {}", panic_message(&*payload)).into())
}

/// Why a projection does not get on.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// It is declared in a way that cannot work, or its tables have events that the node lacks.
    #[error("{0}")]
    Setup(String),
    /// A later version has taken over. This one has nothing to do any more.
    #[error("version {0} of the projection has replaced this one")]
    Replaced(u32),
    /// Events could not be read.
    #[error(transparent)]
    Node(#[from] crate::Error),
    /// The database failed.
    #[error(transparent)]
    Database(#[from] sqlx::Error),
    /// [`Projection::create`] failed.
    #[error("its tables were not created: {0}")]
    Create(Failure),
    /// An event could not be applied. All events before it are.
    #[error("the event at position {position} was not applied: {cause}")]
    Apply {
        /// Its position.
        position: u64,
        /// The error of [`Projection::apply`].
        cause: Failure,
    },
}
