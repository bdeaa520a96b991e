//! Calls that are answered with 202, and whose work runs afterwards.

use super::{Call, Claim, Error, Ref, Settled, Transaction, claim};

/// The result of [`accept`]. Commit the transaction in every case, then answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Accepted {
    /// The job is stored. Its work is not done, and an undo still bars it.
    Later,
    /// The call needs no work, and has this result.
    Settled(Settled),
}

impl Accepted {
    /// The HTTP status of this result for Handfast: 202, or [`Settled::status`].
    pub fn status(&self) -> u16 {
        match self {
            Self::Later => 202,
            Self::Settled(settled) => settled.status(),
        }
    }
}

/// Accepts the do or undo of a step with `reply_within_ms`: unless the call has a result already,
/// `store` saves a job with the [`Call`], and changes nothing else.
///
/// The job does the work with [`run`](super::run), commits, and calls
/// [`Handfast::reply_to`](crate::Handfast::reply_to). So the work is done once, and not after its
/// undo. A repeated call may store the job again; [`Call::key`] is then the same.
///
/// # Errors
/// As [`run`](super::run).
pub async fn accept<T, E, W>(call: &Call, tx: &mut T, store: W) -> Result<Accepted, E>
where
    T: Transaction,
    E: From<Error>,
    W: AsyncFnOnce(Ref<'_, T>) -> Result<(), E>,
{
    if let Claim::Settled(settled) = claim(call, tx).await? {
        return Ok(Accepted::Settled(settled));
    }
    let stored = store(tx.connection()).await;
    if stored.is_err() {
        // The first error says more than one of this rollback.
        let _ = tx.take_back().await;
    }
    stored.map(|()| Accepted::Later)
}
