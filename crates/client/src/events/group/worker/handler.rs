//! The calls of a consumer's handler, and the reasons for which they fail.

use std::{
    error::Error as StdError,
    fmt::Display,
    panic::AssertUnwindSafe,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use futures_util::{FutureExt as _, future::BoxFuture};

use super::{Run, Worker};
use crate::{
    Error,
    causes::{panic_message, with_causes},
    connection::backoff::Backoff,
    wire::TakenEvent,
};

/// The error is the reason that the node shows.
type Handled = Result<(), String>;

/// A handler without lifetimes in its type, so that the compiler can prove its worker `Send`.
#[derive(Clone)]
struct OwnedHandler(Arc<dyn Fn(TakenEvent) -> BoxFuture<'static, Handled> + Send + Sync>);

impl OwnedHandler {
    async fn handle(self, event: TakenEvent) -> Handled {
        (self.0)(event).await
    }
}

impl Worker {
    /// As [`run_until`](Self::run_until), for an `async fn`, or an `async move` closure that is
    /// cloned for each event. The result can be given to `tokio::spawn`, and the reason of a
    /// failure has all causes of its error.
    ///
    /// # Errors
    /// As for [`run_until`](Self::run_until).
    pub fn consume_until<S, F, R, E>(
        self,
        end: S,
        handler: F,
    ) -> impl Future<Output = Result<(), Error>> + Send + 'static
    where
        S: Future<Output = ()> + Send + 'static,
        F: FnOnce(TakenEvent) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Box<dyn StdError + Send + Sync>>,
    {
        let handler = OwnedHandler(Arc::new(move |event| {
            let handled = handler.clone()(event);
            Box::pin(async move { handled.await.map_err(|error| with_causes(&*error.into())) })
        }));
        self.run_until(end, move |event| handler.clone().handle(event))
    }
}

impl<E: Display, F: AsyncFn(TakenEvent) -> Result<(), E>> Run<F> {
    /// Returns `None` if the worker ends during an outage. The event has then used no attempt.
    pub(super) async fn handle_event(self: Arc<Self>, mut event: TakenEvent) -> Option<Handled> {
        let position = event.event.position;
        loop {
            let for_retry = self.worker.probe.clone().map(|probe| (probe, event.clone()));
            let call = AssertUnwindSafe(Arc::clone(&self).call_handler(event));
            let reason = match call.catch_unwind().await {
                Ok(Ok(())) => return Some(Ok(())),
                Ok(Err(reason)) => reason,
                Err(payload) => format!("panic: {}", panic_message(&*payload)),
            };
            let group = &self.worker.group.name;
            let (probe, same) = match for_retry {
                Some((probe, same)) if !probe.is_up().await => (probe, same),
                _ => {
                    tracing::error!(group, position, "a consumer's handler failed: {reason}");
                    return Some(Err(reason));
                }
            };
            if probe.note_outage() {
                tracing::warn!(group, position, reason, "the consumer waits for its database");
            }
            let mut backoff = Backoff::polling();
            while backoff.wait().await {
                if self.is_ending.load(Relaxed) || probe.is_up().await {
                    break;
                }
            }
            if self.is_ending.load(Relaxed) {
                return None;
            }
            event = same;
        }
    }

    async fn call_handler(self: Arc<Self>, event: TakenEvent) -> Handled {
        // In the alternate form, anyhow and eyre add the causes.
        (self.handler)(event).await.map_err(|error| format!("{error:#}"))
    }
}
