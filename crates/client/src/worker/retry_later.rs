//! The error with which a function asks to be called again later.

use std::{error::Error as StdError, fmt, iter::successors, time::Duration};

use crate::causes::CAUSES_MAX;

/// Asks the node to call the function again after a time, as a provider's `Retry-After` does. That
/// uses none of a step's attempts, but the wait counts against its `within`.
///
/// Return it as the function's [`Failure`](super::Failure), or as a cause of another error. A
/// transaction step is rolled back. An older node takes it for an ordinary failure.
///
/// ```
/// # use std::time::Duration;
/// # use handfast_client::worker::{Context, Failure, RetryLater};
/// async fn charge(_: Context<()>) -> Result<(), Failure> {
///     Err(RetryLater::new(Duration::from_secs(30)).message("the quota is used up").into())
/// }
/// ```
#[derive(Clone, Debug)]
pub struct RetryLater {
    message: String,
    delay: Delay,
}

/// The source of a [`RetryLater`]. Wrappers such as `anyhow::Error` and `std::io::Error` hide the
/// type of the error that they hold, but not the type of its source.
#[derive(Clone, Debug)]
struct Delay(Duration);

impl RetryLater {
    /// The node waits at least 100 ms, and at most until the run's deadline.
    pub fn new(after: Duration) -> Self {
        Self { message: "not now".into(), delay: Delay(after) }
    }

    /// The reason, which the node shows to operators.
    #[must_use]
    pub fn message(mut self, text: impl Into<String>) -> Self {
        self.message = text.into();
        self
    }

    /// The time until the next call.
    pub fn after(&self) -> Duration {
        self.delay.0
    }
}

/// The time of the first [`RetryLater`] among an error and its causes.
pub(super) fn delay_in(error: &dyn StdError) -> Option<Duration> {
    let mut causes = successors(error.source(), |&cause| cause.source()).take(CAUSES_MAX);
    causes.find_map(|cause| cause.downcast_ref::<Delay>()).map(|delay| delay.0)
}

impl fmt::Display for RetryLater {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl StdError for RetryLater {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        Some(&self.delay)
    }
}

impl fmt::Display for Delay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "retry after {:?}", self.0)
    }
}

impl StdError for Delay {}
