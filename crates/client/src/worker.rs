//! Sagas whose steps are `async` functions, and the workers that run them.
//!
//! ```no_run
//! use handfast_client::{
//!     Handfast,
//!     worker::{Context, Failure, Saga},
//! };
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Order {
//!     amount: u64,
//! }
//!
//! async fn charge(cx: Context<Order>) -> Result<String, Failure> {
//!     match cx.input.amount {
//!         0..=100 => Ok(format!("receipt-{}", cx.key())),
//!         _ => Err(Failure::refusal("card declined")),
//!     }
//! }
//!
//! async fn refund(cx: Context<Order>, _receipt: Option<String>) -> Result<(), Failure> {
//!     println!("refund whatever has the key {}", cx.key());
//!     Ok(())
//! }
//!
//! # async fn example(hf: Handfast) -> Result<(), Box<dyn std::error::Error>> {
//! let mut order = Saga::<Order>::new("order", 1);
//! let receipt = order.external("charge", charge).undo(refund).output();
//!
//! let worker = hf.worker().saga(&order).start().await?;
//! let outcome = order.run(&hf, "order-42", &Order { amount: 30 }).await?;
//! if outcome.is_committed() {
//!     println!("{}", receipt.of(&outcome)?);
//! }
//! worker.stop().await?;
//! # Ok(())
//! # }
//! ```
//!
//! A [`Saga`] becomes an ordinary definition, which the node stores and carries out. No code is
//! replayed, so the functions need not be deterministic. `docs/reference/sagas-in-code.md` and
//! `docs/reference/workers.md` have the rules.

mod attempt;
mod context;
mod database;
mod declaration;
mod failure;
mod fallible;
mod generated_defaults;
mod handle;
mod held;
mod next_step;
mod old_rows;
#[cfg(any(
    feature = "barrier-sqlx-mysql",
    feature = "barrier-sqlx-postgres",
    feature = "barrier-tokio-postgres"
))]
mod outbox;
mod polls;
mod protocol;
mod refusal;
mod register;
mod retry_later;
mod saga;
#[cfg(feature = "schemars")]
mod schema;
mod start;
mod step;
mod values;

#[cfg(feature = "barrier-tokio-postgres")]
pub use self::database::tokio_postgres::PostgresPool;
pub use self::{
    context::{AbortReason, Cancellation, Context},
    database::{Connection, Database, SendFunction},
    failure::Failure,
    fallible::FallibleFunction,
    handle::{Worker, WorkerBuilder, WorkerError},
    next_step::{NextStep, Outputs},
    refusal::Refusal,
    retry_later::RetryLater,
    saga::Saga,
    start::Block,
    step::{Step, kind},
    values::{Data, Output},
};
