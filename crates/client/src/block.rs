//! A block of the caller's code in an open transaction, which runs at most once for each gid.

use tokio::runtime::Handle;
use uuid::Uuid;

use crate::{Error, Handfast, NotDone, Open, Outcome, wire::BeginTransaction};

/// The node's code for a gid that another request has.
const REUSED: &str = "other_content";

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

pub(crate) async fn run<T, E>(
    handfast: Handfast,
    (mut begin, is_made): (BeginTransaction, bool),
    block: impl AsyncFnOnce(&Open) -> Result<T, E>,
) -> Result<Ran<T, E>, Error> {
    if begin.ask.is_some() {
        let why = "a block decides by itself, so it takes no `ask`: use `prepare` for a message";
        return Err(Error::Setup(why.into()));
    }
    (begin.open, begin.owner) = (true, Some(Uuid::now_v7().to_string()));
    let (gid, call) = handfast.send_begin(&begin, is_made).await?;
    // An error would say that nothing can happen, so from here on it becomes an unknown outcome.
    let unknown = |error: Error| Outcome::Unknown(handfast.unknown(&gid, error.to_string()));
    let skipped = |outcome| Ok(Ran { outcome, returned: None });
    let problem = call.last.as_ref().ok().and_then(|answer| answer.problem());
    if problem.is_some_and(|problem| problem.code == REUSED) {
        return skipped(handfast.wait(&gid, handfast.link.timeout).await.unwrap_or_else(unknown));
    }
    let open = match Open::of(handfast.clone(), &begin, handfast.outcome_of(&gid, call)?) {
        Ok(open) => open,
        Err(NotDone::Aborted(abort)) => return skipped(Outcome::Aborted(*abort)),
        Err(NotDone::Committed(transaction)) => return skipped(Outcome::Committed(*transaction)),
        Err(NotDone::Unknown(unknown)) => return skipped(Outcome::Unknown(*unknown)),
        Err(NotDone::Error(error)) => return Err(error),
    };
    let mut abandoned = AbortOnDrop(Some(open.clone()));
    let returned = block(&open).await;
    let outcome = match returned.is_ok() {
        true => open.commit().await,
        // Not the error's text: it may hold what does not belong in the node's log.
        false => open.abort("the caller's block failed").await,
    };
    abandoned.0 = None;
    Ok(Ran { outcome: outcome.unwrap_or_else(unknown), returned: Some(returned) })
}

/// Frees the rows and locks of a run that was dropped or has panicked, before the deadline does.
struct AbortOnDrop(Option<Open>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        if let (Some(open), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn(async move { open.abort("the caller's block was dropped").await });
        }
    }
}
