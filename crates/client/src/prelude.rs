//! The names that most programs need: `use handfast_client::prelude::*;`.
//!
//! A name that a program defines or imports itself hides the one from here.

#[cfg(feature = "idempotency")]
pub use crate::idempotency::{Idempotency, Rule};
#[cfg(feature = "barrier-axum")]
pub use crate::join::JoinLayer;
#[cfg(feature = "participant")]
pub use crate::participant::{Emit, Incoming};
#[cfg(any(
    feature = "projection-mysql",
    feature = "projection-postgres",
    feature = "projection-sqlite"
))]
pub use crate::projection::Projection;
#[cfg(feature = "barrier-axum")]
pub use crate::signature::{SignatureLayer, Verifier};
#[cfg(feature = "testing")]
pub use crate::testing::{Services, unwind};
#[cfg(feature = "worker")]
pub use crate::worker::{Context, Failure, Output, Refusal, RetryLater, Saga};
pub use crate::{
    BlockError, Call, Error, Handfast, Message, Open, Outcome, Ran, Retry,
    join::Callee,
    outside_transaction, params, path_segment, shutdown_signal, start_branch, template,
    wire::{
        AppendEvents, Branch, Compensation, EventFilter, Expect, FlowRunFilter, FlowState,
        GroupSettings, Isolation, ListFilter, NewEvent, OnExhausted, ReleaseLocks, RunSaga,
        StoredEvent, TakenEvent,
    },
};

/// Any error that can be sent to another thread.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
