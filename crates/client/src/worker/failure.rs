//! The error of a saga's function.

use std::{
    any::{Any, type_name},
    backtrace::{Backtrace, BacktraceStatus},
    error::Error as StdError,
    fmt,
    iter::successors,
    panic::{AssertUnwindSafe, Location, catch_unwind},
    sync::Arc,
    time::Duration,
};

use serde::Serialize;
use serde_json::json;

use super::{protocol::WorkerException, refusal, retry_later};
use crate::causes::{CAUSES_MAX, panic_message, with_causes};

const TYPE_BYTES_MAX: usize = 200;
const MESSAGE_BYTES_MAX: usize = 1_000;
const STACK_BYTES_MAX: usize = 1_800;
pub(super) const EXCEPTION_BYTES_MAX: usize = TYPE_BYTES_MAX + MESSAGE_BYTES_MAX + STACK_BYTES_MAX;

/// Why a function has no output: it [refuses](Self::refusal), or it has failed and is retried.
///
/// `?` turns any error into a failure that is retried, also `anyhow::Error`, a boxed error or a
/// string. The node shows its type, message and causes, and the place of the `?`. After a
/// [`RetryLater`](super::RetryLater), the retry uses no attempt. A [`Refusal`](super::Refusal)
/// is not retried.
pub struct Failure(pub(super) FailureKind);

pub(super) enum FailureKind {
    /// The body, as JSON.
    Refusal(String),
    Error(Box<WorkerException>),
    /// The function asks to be called again after this time.
    RetryLater(Box<WorkerException>, Duration),
}

/// See [`WorkerBuilder::describe_error`](super::WorkerBuilder::describe_error).
pub(super) type DescribeError = Arc<dyn Fn(&str, &str) -> String + Send + Sync>;

impl Failure {
    /// A refusal, which is final: the step is not retried, and the run aborts unless the step has a
    /// fallback. The caller finds `body` in [`Abort::body`](crate::Abort::body).
    ///
    /// An undo or a delivery that refuses is stuck, and needs an operator.
    pub fn refusal(body: impl Serialize) -> Self {
        Self(FailureKind::Refusal(refusal::json_of(&body)))
    }

    /// Whether it is a [refusal](Self::refusal).
    pub fn is_refusal(&self) -> bool {
        matches!(self.0, FailureKind::Refusal(_))
    }

    /// The refusal of a value that does not fit its type.
    pub(super) fn bad_input(place: &str, why: &str) -> Self {
        Self::refusal(json!({ "code": "bad_input", "detail": format!("{place}: {why}") }))
    }

    pub(super) fn named(kind: &str, message: &str) -> Self {
        Self(FailureKind::Error(exception(kind, message, "").into()))
    }

    pub(super) fn of_panic(payload: &(dyn Any + Send)) -> Self {
        Self::named("panic", panic_message(payload))
    }

    /// Replaces its message, and keeps only the first line of its stack: the causes follow there.
    pub(super) fn describe(&mut self, describe: &DescribeError) {
        let (FailureKind::Error(error) | FailureKind::RetryLater(error, _)) = &mut self.0 else {
            return;
        };
        let text = catch_unwind(AssertUnwindSafe(|| describe(&error.kind, &error.message)));
        let place = error.stack.lines().next().unwrap_or_default();
        **error = exception(&error.kind, &text.unwrap_or_default(), place);
    }

    fn of_error(kind: &str, error: &dyn StdError, place: &Location<'_>) -> Self {
        if let Some(body) = refusal::body_in(error) {
            return Self(FailureKind::Refusal(body));
        }
        let (message, mut stack) = (with_causes(error), format!("at {place}"));
        for cause in successors(error.source(), |&cause| cause.source()).take(CAUSES_MAX) {
            let cause = cause.to_string();
            stack += &format!("\ncaused by: {}", cut(&cause, TYPE_BYTES_MAX));
        }
        if let Some(after) = retry_later::delay_in(error) {
            let exception = exception("RetryLater", &message, "");
            return Self(FailureKind::RetryLater(exception.into(), after));
        }
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            stack += &format!("\n{backtrace}");
        }
        Self(FailureKind::Error(exception(kind, &message, &stack).into()))
    }
}

impl<E: Into<Box<dyn StdError + Send + Sync>>> From<E> for Failure {
    #[track_caller]
    fn from(error: E) -> Self {
        Self::of_error(type_name::<E>(), &*error.into(), Location::caller())
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            FailureKind::Refusal(body) => write!(f, "refused: {body}"),
            FailureKind::Error(error) | FailureKind::RetryLater(error, _) => {
                write!(f, "{}: {}", error.kind, error.message)
            }
        }
    }
}

impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            FailureKind::Refusal(_) | FailureKind::RetryLater(..) => write!(f, "{self}"),
            FailureKind::Error(error) => write!(f, "{self}\n{}", error.stack),
        }
    }
}

pub(super) fn exception(kind: &str, message: &str, stack: &str) -> WorkerException {
    WorkerException {
        kind: cut(kind, TYPE_BYTES_MAX).into(),
        message: cut(message, MESSAGE_BYTES_MAX).into(),
        stack: cut(stack, STACK_BYTES_MAX).into(),
    }
}

fn cut(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}
