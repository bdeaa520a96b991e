//! Repeats a request or a call while its receiver moves, starts or is away.

use std::time::Duration;

use axum::response::{IntoResponse as _, Response};
use tokio::time::{Instant, sleep};

use super::state::State;
use crate::http::{Problem, codes};

/// The first and the longest pause between two attempts at the same receiver.
const PAUSES: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(100)];
/// A request that takes longer probably waits for other callers, such as for a lock.
pub(super) const SLOW: Duration = Duration::from_secs(1);

/// Why an attempt has done nothing.
pub(super) struct Refusal<T = Response> {
    pub answer: T,
    pub cause: Cause,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The receiver is starting.
    Starting,
    /// The receiver is handing over, or the name is moving.
    Stopping,
    /// There is no receiver, or none that can be reached or can act.
    Away,
    /// The same, as another node has found.
    FoundAway,
}

/// What an attempt returns.
pub(super) trait Answer {
    fn of(problem: Problem) -> Self;
}

impl Answer for Response {
    fn of(problem: Problem) -> Self {
        problem.into_response()
    }
}

impl<T> Answer for Result<T, Problem> {
    fn of(problem: Problem) -> Self {
        Err(problem)
    }
}

impl Cause {
    /// `None` unless another receiver, or the same one later, may not give this code.
    pub fn of(code: &str) -> Option<Self> {
        match code {
            "not_ready" => Some(Self::Starting),
            "stopping" => Some(Self::Stopping),
            "no_owner" => Some(Self::FoundAway),
            "store_unavailable" => Some(Self::Away),
            _ => None,
        }
    }
}

impl<T: Answer> Refusal<T> {
    pub fn new(cause: Cause, why: impl Into<String>) -> Self {
        Self { answer: T::of(Problem::new(&codes::NO_OWNER, why)), cause }
    }
}

/// Makes attempts until one is not refused, or the patience is over. `first` is a refusal that the
/// caller has got already.
pub(super) async fn until_taken<T: Answer, F: Future<Output = Result<T, Refusal<T>>>>(
    state: &State,
    is_forwarded: bool,
    mut first: Option<Refusal<T>>,
    attempt: impl Fn() -> F,
) -> T {
    let (mut pause, mut waited, mut patience) = (PAUSES[0], Duration::ZERO, state.patience());
    loop {
        let (changed, began) = (state.routing.changed.notified(), Instant::now());
        let tried = match first.take() {
            Some(refusal) => Err(refusal),
            None => attempt().await,
        };
        let Refusal { answer, cause } = match tried {
            Ok(answer) => return answer,
            Err(refusal) => refusal,
        };
        // The node that has forwarded it waits, and knows better for whom.
        if is_forwarded && cause != Cause::Starting {
            return answer;
        }
        if let Some(why) = state.why_no_store() {
            return T::of(Problem::new(&codes::STORE_UNAVAILABLE, why));
        }
        if cause == Cause::Stopping {
            patience = state.patience() + state.grace();
        }
        // A long attempt was at work, and has not waited for a receiver. But one that is not ready,
        // or has found no owner, has waited itself before it says so.
        let has_waited = matches!(cause, Cause::Starting | Cause::FoundAway);
        waited += began.elapsed().min(if has_waited { patience } else { SLOW });
        if waited >= patience {
            // A fenced share takes no blocks, which looks like the lack of a node.
            return state.fenced().map_or(answer, T::of);
        }
        state.routing.owner_wanted.notify_one();
        let began = Instant::now();
        pause = tokio::select! {
            () = changed => PAUSES[0],
            () = sleep(pause) => PAUSES[1].min(pause * 2),
        };
        waited += began.elapsed();
    }
}
