//! The contract between the layer and the store of the keys.

use std::future::Future;

use crate::wire::{BeginKey, KeyEnd, KeyReplay, StoredResponse};

/// Keeps the keys of requests, and the answers to them.
///
/// Of all requests with the same caller and key, one runs at a time. Its answer is kept, and given
/// to all others. Each service has a store of its own, or a part of one: keys of different services
/// never meet.
///
/// Systems that grant leases implement [`KeySystem`](super::system::KeySystem) instead, and get
/// this trait from it.
pub trait Store: Clone + Send + Sync + 'static {
    /// A run of a request. Handlers get a clone of it as an extension of the request.
    type Run: Clone + Send + Sync + 'static;

    /// Whether the work of a run commits together with its answer, in [`complete`](Self::complete).
    ///
    /// It decides what callers are told if `complete` fails. If it is `false`, the work is done all
    /// the same.
    const ATOMIC: bool = false;

    /// Begins a run, if there was none before whose answer is known.
    ///
    /// [`BeginKey::wait_ms`] is how long to wait while the same request runs already.
    ///
    /// Parts that both fingerprints have are compared. A part that only one of them has counts as
    /// different at a node and in the proxy; the other stores ignore it.
    ///
    /// If the key is new for its caller but stored under [`BeginKey::former_caller`], the request
    /// belongs to that key. Anybody may have stored the key of an empty former caller, so there the
    /// same request is [`Begun::Unknown`], and a different one is new.
    ///
    /// With [`BeginKey::look`], a store must not begin a run or change the key. It returns
    /// [`Begun::Done`], [`Begun::Busy`], [`Begun::Unknown`] or [`Begun::Absent`].
    ///
    /// The layer awaits the result even if its caller hangs up. Dropping the future early leaves at
    /// most a run that ends with its lease.
    fn begin(
        &self,
        key: &str,
        begin: BeginKey,
    ) -> impl Future<Output = Result<Begun<Self::Run>, StoreError>> + Send;

    /// Ends a run. When this returns without an error, the end is durable.
    ///
    /// | the end | the next request with this key |
    /// |---|---|
    /// | `Done`, `Failed` | gets `response` |
    /// | `Retry` | runs; if the store allows it, also with other content |
    /// | `Unknown` | runs or gets [`Begun::Unknown`], as its [`BeginKey::if_unknown`] says |
    fn complete(
        &self,
        run: Self::Run,
        end: KeyEnd,
        response: Option<StoredResponse>,
    ) -> impl Future<Output = Result<(), StoreError>> + Send;
}

/// What became of [`Store::begin`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Begun<R> {
    /// The request runs now, and must be ended with [`Store::complete`].
    Running(R),
    /// It was done before.
    Done(KeyReplay),
    /// An earlier request with this key is still running, and the wait is over.
    Busy,
    /// The key was used for another request. These parts differ.
    Differs(Vec<String>),
    /// An earlier run ended, and nobody knows what became of it.
    Unknown,
    /// Only for [`BeginKey::look`]: the key is new, or its request may be tried again.
    Absent,
}

impl<R> Begun<R> {
    /// Replaces the run.
    pub fn map<T>(self, run: impl FnOnce(R) -> T) -> Begun<T> {
        match self {
            Self::Running(begun) => Begun::Running(run(begun)),
            Self::Done(replay) => Begun::Done(replay),
            Self::Busy => Begun::Busy,
            Self::Differs(parts) => Begun::Differs(parts),
            Self::Unknown => Begun::Unknown,
            Self::Absent => Begun::Absent,
        }
    }
}

/// Why a store did not do what it was asked for.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The store is away, or does not take requests. To a request that was to end a run, it is not
    /// known whether the store has recorded the end.
    #[error("the store of the idempotency keys is not available: {0}")]
    Unavailable(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The run's lease ended, and another run has taken its place, or an operator has released the
    /// key. Nothing of this run was recorded.
    #[error("another run has replaced this one")]
    Superseded,
    /// The store cannot take this: for example, an answer that is too large for it. Nothing was
    /// recorded.
    #[error("{0}")]
    Refused(String),
}
