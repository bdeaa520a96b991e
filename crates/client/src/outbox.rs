//! The outbox table: starts, signals, cancellations and deliveries that take effect if and only if
//! the program's own transaction commits.
//!
//! Each is one `INSERT`, and needs no node. The node reads the committed rows of every resource
//! with `outbox = true`. `docs/reference/outbox.md` has the rules.
//!
//! ```no_run
//! # #[cfg(feature = "barrier-sqlx-postgres")]
//! # async fn book(
//! #     hf: handfast_client::Handfast,
//! #     pool: sqlx::PgPool,
//! # ) -> Result<(), Box<dyn std::error::Error>> {
//! let input = serde_json::json!({ "seat": "A1" });
//! let mut tx = pool.begin().await?;
//! sqlx::query("INSERT INTO booking VALUES (7)").execute(&mut *tx).await?;
//! let run = hf.with_commit(&mut tx).start_saga("booking", "booking-7", &input).await?;
//! tx.commit().await?;
//! let outcome = run.wait(std::time::Duration::from_secs(5)).await?;
//! # Ok(())
//! # }
//! ```

mod check;
mod connection;
mod deliver;
mod run;
pub(crate) mod start;

use std::error::Error as StdError;

use serde::Serialize;

use self::connection::Driver;
pub use self::{
    connection::Connection,
    deliver::Delivering,
    run::Run,
    start::{SagaRef, Starting},
};
pub use crate::wire::outbox::{MYSQL_SCHEMA, POSTGRES_SCHEMA, Request};
use crate::{
    Handfast,
    wire::{
        limits::REASON_BYTES_MAX,
        outbox::{Cancel, Signal},
    },
};

/// Why a request is not in the table, or the table was not read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The request is wrong. No statement has failed, so the transaction can go on.
    #[error("the request for the outbox table is invalid: {0}")]
    Invalid(String),
    /// The connection has no transaction, so the request would commit alone. Nothing is written.
    #[error("`with_commit` needs a transaction: begin one, and write the order in it too")]
    NoTransaction,
    /// The database has no table `handfast_outbox`.
    #[error("the outbox table is missing: create it with the SQL of `handfast outbox schema`: {0}")]
    MissingTable(#[source] Box<dyn StdError + Send + Sync>),
    /// The database reported another error.
    #[error("failed to use the outbox table: {0}")]
    Database(#[source] Box<dyn StdError + Send + Sync>),
}

/// Writes requests into the outbox table, in the program's transaction. Nothing in them is a
/// template.
#[must_use = "it writes nothing by itself"]
pub struct WithCommit<'c> {
    handfast: Handfast,
    db: Box<dyn Driver + 'c>,
}

crate::debug::by_name!([] WithCommit<'_>);

impl Handfast {
    /// Requests that take effect if and only if the transaction of `db` commits. This neither
    /// begins nor ends a transaction, and sends nothing to the node.
    pub fn with_commit<'c>(&self, db: impl Connection + 'c) -> WithCommit<'c> {
        WithCommit { handfast: self.clone(), db: Box::new(db) }
    }
}

impl WithCommit<'_> {
    /// Sends a signal, whose `data` becomes the output of its wait; `&()` is no data.
    ///
    /// # Errors
    /// The signal is not in the table.
    pub async fn signal(
        &mut self,
        gid: &str,
        name: &str,
        data: &impl Serialize,
    ) -> Result<(), Error> {
        let mut signal = Signal { gid: gid.into(), name: name.into(), ..Default::default() };
        signal.data = check::json_of("the signal's data", data)?;
        insert(&mut *self.db, Request::Signal(signal)).await
    }

    /// Cancels a run, unless that is too late. Its history shows `reason`, which may be empty. A
    /// long one is shortened.
    ///
    /// # Errors
    /// The cancellation is not in the table.
    pub async fn cancel(&mut self, gid: &str, reason: &str) -> Result<(), Error> {
        let mut cancel = Cancel { gid: gid.into(), ..Default::default() };
        let reason = &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)];
        cancel.reason = (!reason.is_empty()).then(|| reason.into());
        insert(&mut *self.db, Request::Cancel(cancel)).await
    }
}

/// For tests without a node: the requests that are in the table, in the order of their rows. They
/// include the uncommitted ones of the transaction of `db`.
///
/// # Errors
/// The table could not be read, or a row holds no request.
pub async fn requests(mut db: impl Connection) -> Result<Vec<Request>, Error> {
    let rows = db.select().await?;
    rows.iter().map(|text| Request::parse(text).map_err(Error::Invalid)).collect()
}

async fn insert(db: &mut (dyn Driver + '_), request: Request) -> Result<(), Error> {
    db.insert(check::text_of(&request).map_err(Error::Invalid)?).await
}
