//! Callers that wait for the answer to a request.

use std::{
    collections::HashMap,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll},
};

use foldhash::fast::RandomState;
use futures_channel::oneshot;
use handfast_core::id::RequestId;
use parking_lot::Mutex;

/// The requests that wait for an answer of type `A`; `Q` says what kind of answer each wants.
/// Cheap to clone.
pub struct Callers<Q, A>(Arc<Registry<Q, A>>);

/// Callers do not choose their ids, so a quick hash is enough.
type Requests<Q, A> = HashMap<RequestId, (Q, oneshot::Sender<A>), RandomState>;

struct Registry<Q, A> {
    last: AtomicU64,
    state: Mutex<State<Q, A>>,
}

struct State<Q, A> {
    requests: Requests<Q, A>,
    /// Closed when the last request is gone.
    watchers: Vec<oneshot::Sender<()>>,
}

/// Resolves to the answer, or to `None` if there will be none. Dropping it ends the wait.
pub struct Waiting<Q, A> {
    /// Identifies the request, for the machine and for [`Callers::answer`].
    pub request: RequestId,
    answer: oneshot::Receiver<A>,
    callers: Callers<Q, A>,
}

impl<Q: Copy, A> Callers<Q, A> {
    /// Registers a request.
    pub fn wait(&self, wants: Q) -> Waiting<Q, A> {
        let request = RequestId(self.0.last.fetch_add(1, Ordering::Relaxed) + 1);
        let (sender, answer) = oneshot::channel();
        self.0.state.lock().requests.insert(request, (wants, sender));
        Waiting { request, answer, callers: self.clone() }
    }

    /// What kind of answer a request wants, if its caller still waits.
    pub fn wants(&self, request: RequestId) -> Option<Q> {
        self.0.state.lock().requests.get(&request).map(|(wants, _)| *wants)
    }

    /// Answers a request, if its caller still waits.
    pub fn answer(&self, request: RequestId, answer: A) {
        // Sent without holding the lock, because the caller takes it as soon as it wakes.
        let (waiting, _watchers) = self.remove(|requests| requests.remove(&request));
        if let Some((_, waiting)) = waiting {
            drop(waiting.send(answer));
        }
    }

    /// Ends all waits without an answer.
    pub fn leave_all(&self) {
        self.remove(std::mem::take);
    }

    /// Whether no caller waits.
    pub fn is_empty(&self) -> bool {
        self.0.state.lock().requests.is_empty()
    }

    /// Returns once there was a moment in which no caller waited.
    pub async fn emptied(&self) {
        let (watcher, emptied) = oneshot::channel();
        {
            let mut state = self.0.state.lock();
            if state.requests.is_empty() {
                return;
            }
            state.watchers.retain(|watcher| !watcher.is_canceled());
            state.watchers.push(watcher);
        }
        let _ = emptied.await;
    }
}

impl<Q, A> Callers<Q, A> {
    /// Ends a caller's wait without an answer: the outcome of its request is not known.
    pub fn leave(&self, request: RequestId) {
        self.remove(|requests| requests.remove(&request));
    }

    /// Removes requests. If none is left, it also returns the watchers, who wake when dropped.
    fn remove<T>(
        &self,
        remove: impl FnOnce(&mut Requests<Q, A>) -> T,
    ) -> (T, Option<Vec<oneshot::Sender<()>>>) {
        let State { requests, watchers } = &mut *self.0.state.lock();
        let removed = remove(requests);
        (removed, (!watchers.is_empty() && requests.is_empty()).then(|| std::mem::take(watchers)))
    }
}

impl<Q, A> Clone for Callers<Q, A> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<Q, A> Default for Callers<Q, A> {
    fn default() -> Self {
        let state = Mutex::new(State { requests: Requests::default(), watchers: Vec::new() });
        Self(Arc::new(Registry { last: AtomicU64::new(0), state }))
    }
}

impl<Q, A> Future for Waiting<Q, A> {
    type Output = Option<A>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<A>> {
        Pin::new(&mut self.answer).poll(context).map(Result::ok)
    }
}

impl<Q, A> Drop for Waiting<Q, A> {
    fn drop(&mut self) {
        self.callers.leave(self.request);
    }
}
