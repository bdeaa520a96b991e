//! Fences keep the writes of earlier holders of a lock out of a resource.
//!
//! A lock can be lost without its holder's knowledge: the holder pauses, its lease ends, another
//! one works, and then the first one wakes and writes. So each grant of a lock has a fencing token,
//! higher than all before. [`guard`] gives it to the database, in the very transaction that writes:
//!
//! | the token is | the transaction |
//! |---|---|
//! | the first one, the same again, or newer | goes on; others with this lock wait for its end |
//! | older than one that was here before | gets [`FencedOff`]: roll it back |
//!
//! `handfast lock guard` prints what to install. See `docs/reference/fences.md` for more.
//!
//! ```no_run
//! # #[cfg(feature = "barrier-sqlx-postgres")]
//! # async fn pay(pool: sqlx::PgPool, token: u64) -> Result<(), Box<dyn std::error::Error>> {
//! use handfast_client::fence::{self, Fence};
//!
//! let mut tx = pool.begin().await?;
//! fence::guard(&Fence::new("orders/42", token), &mut *tx).await?;
//! sqlx::query("UPDATE orders SET state = 'paid' WHERE id = 42").execute(&mut *tx).await?;
//! tx.commit().await?;
//! # Ok(())
//! # }
//! ```

#[cfg(feature = "barrier-axum")]
mod axum;
#[cfg(feature = "barrier-rusqlite")]
pub mod blocking;
#[cfg(any(
    feature = "barrier-sqlx-mysql",
    feature = "barrier-sqlx-postgres",
    feature = "barrier-sqlx-sqlite",
))]
mod sqlx;
#[cfg(feature = "barrier-tokio-postgres")]
mod tokio_postgres;

use std::{error::Error as StdError, iter::successors};

use crate::barrier::{Dialect, Verdict};
#[cfg(feature = "barrier-axum")]
pub use crate::wire::axum::BadFence;
pub use crate::wire::{
    Fence,
    fence::{TOKEN_MAX, statement},
};

/// The guard for Redis: a Lua script that checks the token and carries out the write in one step.
/// Its first lines say how to call it.
pub const SCRIPT: &str = include_str!("fence/guard.lua");

/// The constraint that an older token violates. All databases name it in their errors.
const CONSTRAINT: &str = "handfast_fenced_off";

/// The statement that creates the table of fences. Run it once, with the right to create tables. If
/// the table exists, it does nothing.
pub fn schema(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Postgres => include_str!("fence/postgres.sql"),
        Dialect::Mysql => include_str!("fence/mysql.sql"),
        Dialect::Sqlite => include_str!("fence/sqlite.sql"),
    }
}

/// The resource has seen a newer token: another holder has worked there since.
///
/// Roll back, and do not repeat the write. Acquire the lock again, read the data, and decide anew.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the lock `{lock}` was lost: the fencing token {token} is older than {}", seen(.newest))]
#[non_exhaustive]
pub struct FencedOff {
    /// The name of the lock.
    pub lock: String,
    /// The token that was given.
    pub token: u64,
    /// The newest token that the resource has seen. Only PostgreSQL tells it.
    pub newest: Option<u64>,
}

fn seen(newest: &Option<u64>) -> String {
    newest.map_or_else(|| "one that was here before".into(), |newest| newest.to_string())
}

/// The barrier records this refusal of a do or try, so that it is final.
impl From<FencedOff> for Verdict {
    fn from(fenced_off: FencedOff) -> Self {
        let detail = fenced_off.to_string();
        let body = serde_json::json!({ "code": "fenced_off", "detail": detail });
        Self::Refused(body.to_string().into())
    }
}

/// Why the guard did not let a transaction pass.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The token is too old.
    #[error(transparent)]
    FencedOff(#[from] FencedOff),
    /// The database reported another error. This includes deadlocks and serialization failures: a
    /// new transaction may succeed.
    #[error("failed to use the table of fences: {0}")]
    Database(#[source] Box<dyn StdError + Send + Sync>),
}

/// A connection on which a transaction is open. It is implemented for exclusive references to the
/// connections of sqlx, and for references to the client of tokio-postgres.
pub trait Connection {
    /// The error of the driver.
    type Error: StdError + Send + Sync + 'static;

    /// Runs [`statement`] with these parameters.
    fn run(self, lock: &str, token: i64) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// All that the database said about an error.
    fn said(error: &Self::Error) -> String {
        let causes =
            successors(Some(error as &(dyn StdError + 'static)), |error| (*error).source());
        causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
    }
}

/// Lets the open transaction go on, unless its database has seen a newer token of the lock.
///
/// Run it before the transaction reads what it will write. It waits while another transaction with
/// the same lock is open, at most as long as the database lets a transaction wait for a lock.
///
/// # Errors
/// [`Error::FencedOff`] if the lock was lost. After any error, roll back.
pub async fn guard<C: Connection>(fence: &Fence, on: C) -> Result<(), Error> {
    let ran = on.run(&fence.lock, number(fence)).await;
    ran.map_err(|error| failed(fence, &C::said(&error), error))
}

/// The table refuses what is no token, so that it cannot keep out all later ones.
fn number(fence: &Fence) -> i64 {
    i64::try_from(fence.token).unwrap_or(i64::MAX)
}

fn failed(fence: &Fence, said: &str, error: impl StdError + Send + Sync + 'static) -> Error {
    if !said.contains(CONSTRAINT) {
        return Error::Database(error.into());
    }
    // PostgreSQL adds the row: `(orders/42, 8812, 8813)`.
    let newest = said.rsplit_once(", ").and_then(|(_, last)| last.split(')').next()?.parse().ok());
    FencedOff { lock: fence.lock.clone(), token: fence.token, newest }.into()
}
