//! The Rust client of Handfast, and the wire types that it shares with the server.
//!
//! This crate is for users. Its public names keep working in every later release.
//!
//! ```no_run
//! use handfast_client::{Handfast, Outcome, params};
//!
//! # async fn transfer() -> Result<(), handfast_client::Error> {
//! let hf = Handfast::builder("http://127.0.0.1:7400").build()?;
//! let outcome = hf
//!     .transaction("order-42")
//!     .sql("debit", "checking", "UPDATE account SET balance = balance - $1 WHERE id = $2",
//!          params![100, "alice"])
//!     .expect_rows(1)
//!     .sql("credit", "savings", "UPDATE account SET balance = balance + ? WHERE id = ?",
//!          params![100, "alice"])
//!     .expect_rows(1)
//!     .run()
//!     .await?;
//! match outcome {
//!     Outcome::Committed(_) => println!("moved"),
//!     Outcome::Aborted(abort) if abort.retryable => println!("try again: {}", abort.message),
//!     Outcome::Aborted(abort) => println!("nothing moved: {}", abort.message),
//!     Outcome::Unknown(unknown) => println!("ask later: {}", unknown.ask_at),
//! }
//! # Ok(())
//! # }
//! ```
//!
//! An [`Error`] means that the transaction did not start, so nothing of it can happen. If something
//! may have happened, the result is an [`Outcome`]. An unknown result is [`Outcome::Unknown`],
//! never an error.

#![warn(missing_debug_implementations)]

pub mod barrier;
mod causes;
mod client;
mod connection;
mod debug;
pub mod decider;
mod edition;
mod events;
pub mod fence;
#[cfg(feature = "idempotency")]
pub mod idempotency;
pub mod join;
mod key;
pub mod lock;
mod operations;
#[cfg(any(
    feature = "barrier-sqlx-mysql",
    feature = "barrier-sqlx-postgres",
    feature = "barrier-tokio-postgres"
))]
pub mod outbox;
#[cfg(feature = "participant")]
pub mod participant;
pub mod prelude;
#[cfg(any(
    feature = "projection-mysql",
    feature = "projection-postgres",
    feature = "projection-sqlite"
))]
pub mod projection;
#[cfg(any(feature = "idempotency-redis", feature = "locks-redis"))]
mod redis_server;
pub mod session;
mod shard;
mod shutdown;
#[cfg(feature = "signature")]
pub mod signature;
mod sql_file;
#[doc(hidden)]
pub mod tables;
#[cfg(feature = "testing")]
pub mod testing;
mod transactions;
#[cfg(any(feature = "idempotency-redis", feature = "locks-etcd", feature = "locks-redis"))]
mod undo;
#[cfg(feature = "worker")]
pub mod worker;

pub use client::Handfast;
pub use connection::http::ServiceError;
pub use connection::link::Builder;
pub use events::event::Events;
pub use events::flow::Flows;
pub use events::group::{Group, Worker};
pub use handfast_wire as wire;
pub use handfast_wire::template;
pub use operations::backup::Backup;
pub use operations::erase::Erasure;
pub use operations::operate::Command;
pub use shard::{Shard, ShardValue};
pub use shutdown::shutdown_signal;
pub use transactions::block::{BlockError, Ran};
pub use transactions::cut::Cut;
pub use transactions::open::{Adding, NotDone, Open};
pub use transactions::outcome::{Abort, Error, NoOutput, Outcome, Unknown};
pub use transactions::params::{Value, bytes, output};
pub use transactions::saga::Sagas;
pub use transactions::start::{outside_transaction, start_branch};
pub use transactions::strings::{path_segment, template};
pub use transactions::transaction::Transaction;
pub use wire::{Call, Message, MessageFormat, Retry};
