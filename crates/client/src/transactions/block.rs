//! A block of the caller's code in an open transaction, which runs at most once for each gid.

use hyper::header::HeaderValue;
use tokio::runtime::Handle;
use uuid::Uuid;

use super::{newest_try::Tries, start::in_block};
use crate::{
    Abort, Error, Handfast, NotDone, Open, Outcome, Unknown,
    client::REUSED,
    connection::http::Call,
    session::{
        kept::Keeper,
        lease::{self, Start},
    },
    wire::{self, BeginTransaction},
};

/// With this header, a node that has leases for the client responds with [`TAKE_LEASE`].
const LEASE_HEADER: &str = "handfast-lease";
const TAKE_LEASE: &str = "take_lease";

const EARLIER_ANSWER: &str = "This is the gid's earlier answer, and the block did not run. To try \
                              again, use `run_with_retries`, or a new gid.";

/// The result of [`Transaction::run_with`](crate::Transaction::run_with).
#[derive(Debug)]
#[must_use = "a transaction may be aborted or unknown"]
#[non_exhaustive]
pub struct Ran<T, E> {
    /// The outcome of the transaction. Only this tells whether the block's work counts.
    pub outcome: Outcome,
    /// What the block returned. `None` if it did not run: another run has the gid, or the
    /// transaction did not open.
    pub returned: Option<Result<T, E>>,
}

impl<T, E> Ran<T, E> {
    /// The block's value, if the block has returned one and its transaction has committed.
    ///
    /// # Errors
    /// Any other end. Only [`BlockError::Failed`] and [`BlockError::Aborted`] mean that nothing
    /// happens.
    pub fn into_result(self) -> Result<T, BlockError<E>> {
        match (self.outcome, self.returned) {
            (Outcome::Committed(_), Some(Ok(value))) => Ok(value),
            (Outcome::Committed(it), _) => Err(BlockError::AlreadyCommitted(it.into())),
            (Outcome::Aborted(_), Some(Err(error))) => Err(BlockError::Failed(error)),
            (Outcome::Aborted(abort), _) => Err(BlockError::Aborted(abort.into())),
            (Outcome::Unknown(unknown), _) => Err(BlockError::Unknown(unknown.into())),
        }
    }
}

/// Why a block with the error type `E` has no committed value.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BlockError<E> {
    /// The block has returned this error, and the transaction has aborted.
    #[error("{0}")]
    Failed(E),
    /// The transaction has aborted, though the block has not failed.
    #[error("the transaction has aborted: {}", .0.message)]
    Aborted(Box<Abort>),
    /// The transaction may still commit. Ask again with its gid.
    #[error("the outcome of `{}` is unknown: {}", .0.gid, .0.why)]
    Unknown(Box<Unknown>),
    /// The transaction has committed without a value from this call, usually because an earlier
    /// call with this gid has run the block. Do not repeat its work under another gid.
    #[error("`{}` has already committed, so this call of its block has no value", .0.gid)]
    AlreadyCommitted(Box<wire::Transaction>),
}

/// The result of the request that opens the transaction of a block.
pub(crate) enum Opening {
    Open(Open),
    /// This run has the gid, but the transaction is already decided, or not known to be open.
    Skipped(Outcome),
    /// Another run has the gid, and this is its outcome.
    Taken(Outcome),
}

/// Opens a block whose gid nobody has seen, so that a leased gid can take its place.
pub(crate) async fn open_unnamed(
    handfast: &Handfast,
    begin: BeginTransaction,
) -> Result<Opening, Error> {
    let mut start = lease::start(&handfast.link, &begin).await?;
    if matches!(start, Start::AsNodeSays) {
        let mut accepting = handfast.clone();
        accepting.link.headers.insert(LEASE_HEADER, HeaderValue::from_static("accept"));
        let owned = with_owner(begin.clone());
        let (gid, call) = accepting.send_begin(&owned, true).await?;
        let problem = call.last.as_ref().ok().and_then(|answer| answer.problem());
        if problem.is_none_or(|problem| problem.code != TAKE_LEASE) {
            return read_opening(handfast, &owned, &gid, call).await;
        }
        handfast.link.transport.leases.note_offer();
        start = lease::start(&handfast.link, &begin).await?;
    }
    if let Start::Leased(lease, number) = start {
        return Ok(Opening::of(Open::under_lease(handfast, &begin, lease, number)));
    }
    // A lost attempt may have opened the first gid, for another owner.
    Ok(open(handfast, BeginTransaction { gid: None, ..begin }, true).await?.1)
}

/// Returns the gid too, which may have got a prefix.
pub(crate) async fn open(
    handfast: &Handfast,
    begin: BeginTransaction,
    is_made: bool,
) -> Result<(String, Opening), Error> {
    if begin.ask.is_some() {
        let why = "a block decides by itself, so it takes no `ask`: use `prepare` for a message";
        return Err(Error::Setup(why.into()));
    }
    let begin = with_owner(begin);
    let (gid, call) = handfast.send_begin(&begin, is_made).await?;
    let opening = read_opening(handfast, &begin, &gid, call).await?;
    Ok((gid, opening))
}

fn with_owner(begin: BeginTransaction) -> BeginTransaction {
    let owner = Some(Uuid::new_v4().simple().to_string());
    BeginTransaction { open: true, joinable: true, owner, ..begin }
}

async fn read_opening(
    handfast: &Handfast,
    begin: &BeginTransaction,
    gid: &str,
    call: Call,
) -> Result<Opening, Error> {
    let problem = call.last.as_ref().ok().and_then(|answer| answer.problem());
    // With `differs`, another kind of work has the gid, whose outcome says nothing about a block.
    if problem.is_some_and(|problem| problem.code == REUSED && problem.differs.is_empty()) {
        let outcome = handfast.wait_following(gid, handfast.link.timeout, Tries::Restarts).await;
        let mut outcome = or_unknown(handfast, gid, outcome);
        if let Outcome::Aborted(abort) = &mut outcome {
            let first_cure = abort.cure.take().map(|cure| format!(" {cure}")).unwrap_or_default();
            abort.cure = Some(format!("{EARLIER_ANSWER}{first_cure}"));
        }
        return Ok(Opening::Taken(outcome));
    }
    Ok(match Open::of(handfast.clone(), begin, handfast.outcome_of(gid, call)?) {
        Ok(open) => Opening::of(open),
        Err(NotDone::Aborted(abort)) => Opening::Skipped(Outcome::Aborted(*abort)),
        Err(NotDone::Committed(transaction)) => Opening::Skipped(Outcome::Committed(*transaction)),
        Err(NotDone::Unknown(unknown)) => Opening::Skipped(Outcome::Unknown(*unknown)),
        Err(NotDone::Error(error)) => return Err(error),
    })
}

impl Opening {
    fn of(mut open: Open) -> Self {
        open.keeper = Some(Keeper::default().into());
        Self::Open(open)
    }

    /// `on_error` sees the block's error before the abort is sent.
    pub async fn run<T, E>(
        self,
        block: impl AsyncFnOnce(&Open) -> Result<T, E>,
        on_error: fn(&Open, &E),
    ) -> Ran<T, E> {
        let open = match self {
            Self::Open(open) => open,
            Self::Skipped(outcome) | Self::Taken(outcome) => {
                return Ran { outcome, returned: None };
            }
        };
        let abandoned = AbortOnDrop::new(&open);
        let returned = tokio::select! {
            biased;
            returned = in_block(Box::pin(block(&open))) => {
                returned.inspect_err(|e| on_error(&open, e))
            }
            never = open.watch_pools() => match never {},
        };
        let outcome = match returned.is_ok() {
            true => open.commit().await,
            // Not the error's text: it may hold what does not belong in the node's log.
            false => open.abort("the caller's block failed").await,
        };
        abandoned.disarm();
        Ran { outcome: or_unknown(&open.handfast, open.gid(), outcome), returned: Some(returned) }
    }
}

/// An error would say that nothing can happen, which is wrong once the transaction is open.
pub(crate) fn or_unknown(
    handfast: &Handfast,
    gid: &str,
    outcome: Result<Outcome, Error>,
) -> Outcome {
    outcome.unwrap_or_else(|error| Outcome::Unknown(handfast.unknown(gid, error.to_string())))
}

/// Frees the rows and locks of a run that was dropped or has panicked, before the deadline does.
pub(crate) struct AbortOnDrop(Option<Open>);

impl AbortOnDrop {
    pub fn new(open: &Open) -> Self {
        Self(Some(open.clone()))
    }

    pub fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        if let (Some(open), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn(async move { open.give_up("the caller's block was dropped").await });
        }
    }
}
