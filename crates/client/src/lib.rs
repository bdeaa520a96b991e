//! The Rust client of Handfast, and the wire types that it shares with the server.
//!
//! ```no_run
//! use handfast_client::{Handfast, Outcome, params};
//!
//! # async fn transfer() -> Result<(), handfast_client::Error> {
//! let hf = Handfast::connect("http://127.0.0.1:7400").await?.with_literal_strings();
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

mod audit;
mod backoff;
mod backup;
pub mod barrier;
mod block;
mod client;
mod cluster;
mod cut;
pub mod decider;
mod event;
pub mod fence;
mod flow;
mod gid;
mod group;
mod http;
#[cfg(feature = "idempotency")]
pub mod idempotency;
pub mod join;
mod key;
mod link;
pub mod lock;
mod open;
mod operate;
mod outcome;
mod overview;
mod params;
#[cfg(feature = "participant")]
pub mod participant;
#[cfg(any(
    feature = "projection-mysql",
    feature = "projection-postgres",
    feature = "projection-sqlite"
))]
pub mod projection;
#[cfg(any(feature = "idempotency-redis", feature = "locks-redis"))]
mod redis_server;
mod retries;
mod saga;
mod search;
pub mod session;
mod shard;
#[cfg(feature = "signature")]
pub mod signature;
mod sql_file;
mod start;
mod strings;
#[cfg(feature = "testing")]
pub mod testing;
mod transaction;
#[cfg(any(feature = "idempotency-redis", feature = "locks-etcd", feature = "locks-redis"))]
mod undo;
mod waiting;
#[cfg(feature = "worker")]
pub mod worker;

pub use backup::Backup;
pub use block::Ran;
pub use client::Handfast;
pub use cut::Cut;
pub use event::Events;
pub use flow::Flows;
pub use group::{Group, Worker};
pub use handfast_wire as wire;
pub use handfast_wire::template;
pub use http::ServiceError;
pub use link::Builder;
pub use open::{Adding, NotDone, Open};
pub use operate::{BulkCommand, Command};
pub use outcome::{Abort, Error, NoOutput, Outcome, Unknown};
pub use params::{Value, bytes, output};
pub use saga::Sagas;
pub use shard::{Shard, ShardValue};
pub use start::{start_branch, start_branch_with_labels};
pub use strings::{path_segment, template};
pub use transaction::Transaction;
pub use wire::{Call, Message, MessageFormat, Retry};
