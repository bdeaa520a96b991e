//! Keeps the order of a key when a call gives up waiting for a message.
//!
//! A request that was sent cannot be taken back, and Kafka recognises a copy only if the same
//! producer sends it. A new try by another producer could therefore be stored, then the key's next
//! message, and then the old try. So the old producer goes on until it has an answer, and until
//! then the message and its key are not sent again.

use std::{collections::HashMap, hash::Hash, pin::pin, sync::Arc, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use krafka::producer::DeliveryHandle;
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::watch,
    time::{Instant, sleep, timeout_at},
};

use super::link::Link;
use crate::{Failure, Outgoing};

/// How long a given-up try is continued: Kafka's default for `delivery.timeout.ms`.
pub(super) const TRIED_FOR: Duration = Duration::from_secs(120);
/// How long it is remembered that one was stored. The node repeats a message within five minutes.
const REMEMBERED_FOR: Duration = Duration::from_secs(600);

/// A topic, with a message's id or key.
type InTopic = (String, String);

/// The given-up tries of one adapter.
#[derive(Clone)]
pub(super) struct GivenUp {
    state: Arc<Mutex<OpenTries>>,
    /// The most time of one request.
    timeout: Duration,
}

#[derive(Default)]
struct OpenTries {
    /// How many tries may still be stored, by id and by key.
    open_ids: HashMap<InTopic, usize>,
    open_keys: HashMap<InTopic, usize>,
    /// When those were acknowledged whose callers have not asked again yet, by id.
    stored: HashMap<InTopic, Instant>,
}

/// What the order needs to know of a message.
struct IdAndKey {
    id: Option<InTopic>,
    key: Option<InTopic>,
}

impl IdAndKey {
    fn of(message: &Outgoing) -> Self {
        let in_topic = |name: &String| (message.to.clone(), name.clone());
        let id = Some(&message.id).filter(|id| !id.is_empty());
        Self { id: id.map(in_topic), key: message.key.as_ref().map(in_topic) }
    }
}

impl OpenTries {
    fn open(&mut self, IdAndKey { id, key }: &IdAndKey) {
        for (counts, name) in [(&mut self.open_ids, id), (&mut self.open_keys, key)] {
            if let Some(name) = name {
                *counts.entry(name.clone()).or_default() += 1;
            }
        }
    }

    fn end(&mut self, IdAndKey { id, key }: IdAndKey, is_stored: bool) {
        count_down(&mut self.open_ids, id.as_ref());
        count_down(&mut self.open_keys, key.as_ref());
        self.stored.extend(id.filter(|_| is_stored).map(|id| (id, Instant::now())));
    }
}

fn count_down<K: Eq + Hash>(counts: &mut HashMap<K, usize>, name: Option<&K>) {
    let Some((name, count)) = name.and_then(|name| Some((name, counts.get_mut(name)?))) else {
        return;
    };
    *count -= 1;
    if *count == 0 {
        counts.remove(name);
    }
}

impl GivenUp {
    pub fn new(timeout: Duration) -> Self {
        Self { state: Arc::default(), timeout }
    }

    pub fn begin_call<'a>(
        &'a self,
        link: &'a Arc<Link>,
        is_closed: watch::Receiver<bool>,
    ) -> Tries<'a> {
        Tries { given_up: self, link, is_closed, sent: Vec::new() }
    }

    /// Waits for the answers to these tries, and then lets their keys go on.
    async fn follow(
        self,
        link: Arc<Link>,
        tries: Vec<(IdAndKey, DeliveryHandle)>,
        mut is_closed: watch::Receiver<bool>,
    ) {
        let answer = |(names, delivery): (IdAndKey, DeliveryHandle)| async move {
            (names, delivery.await.is_ok())
        };
        let mut answers: FuturesUnordered<_> = tries.into_iter().map(answer).collect();
        let mut failed = Vec::new();
        {
            let mut stopping = pin!(async {
                let end = Instant::now() + TRIED_FOR;
                let _ = timeout_at(end, is_closed.wait_for(|is| *is)).await;
                link.close().await;
                std::future::pending::<()>().await;
            });
            loop {
                tokio::select! {
                    () = &mut stopping => {}
                    next = answers.next() => match next {
                        Some((names, true)) => self.state.lock().end(names, true),
                        Some((names, false)) => failed.push(names),
                        None => break,
                    },
                }
            }
        }
        drop(is_closed);
        if !failed.is_empty() {
            // A closed producer still finishes the request that it has begun, and may first have
            // to connect for it.
            sleep(2 * self.timeout).await;
        }
        let mut state = self.state.lock();
        for names in failed {
            state.end(names, false);
        }
        state.stored.retain(|_, at| at.elapsed() < REMEMBERED_FOR);
    }
}

/// The tries of one call. Those without an answer are given up when it is dropped.
pub(super) struct Tries<'a> {
    given_up: &'a GivenUp,
    link: &'a Arc<Link>,
    is_closed: watch::Receiver<bool>,
    sent: Vec<Option<(&'a Outgoing, DeliveryHandle)>>,
}

/// What is known of a message from earlier calls.
pub(super) enum EarlierTry {
    None,
    /// It, or an earlier message with its key, may still be stored.
    Open,
    Stored,
}

impl<'a> Tries<'a> {
    pub fn earlier(&self, message: &Outgoing) -> EarlierTry {
        let OpenTries { open_ids, open_keys, stored } = &mut *self.given_up.state.lock();
        if open_ids.is_empty() && open_keys.is_empty() && stored.is_empty() {
            return EarlierTry::None;
        }
        let IdAndKey { id, key } = IdAndKey::of(message);
        if id.as_ref().and_then(|id| stored.remove(id)).is_some() {
            EarlierTry::Stored
        } else if id.is_some_and(|id| open_ids.contains_key(&id))
            || key.is_some_and(|key| open_keys.contains_key(&key))
        {
            EarlierTry::Open
        } else {
            EarlierTry::None
        }
    }

    /// Adds a message that a producer has taken, and returns the number of its try.
    pub fn add(&mut self, message: &'a Outgoing, delivery: DeliveryHandle) -> usize {
        self.sent.push(Some((message, delivery)));
        self.sent.len() - 1
    }

    /// Waits for the answer to a try. Without one by the deadline, the try stays open.
    pub async fn answer(&mut self, number: usize, deadline: Instant) -> Result<(), Failure> {
        let late = || Failure::Unknown("Kafka has not acknowledged it in time".into());
        let (_, delivery) = self.sent[number].as_mut().ok_or_else(late)?;
        let answer = timeout_at(deadline, delivery).await.map_err(|_| late())?;
        self.sent[number] = None;
        answer.map(drop).map_err(|error| match self.link.failure(&error) {
            // An earlier request may have been stored, whatever the last one was told.
            Failure::Unavailable(why) => Failure::Unknown(why),
            refusal => refusal,
        })
    }
}

impl Drop for Tries<'_> {
    fn drop(&mut self) {
        let named = |(message, delivery)| (IdAndKey::of(message), delivery);
        let tries: Vec<_> = self.sent.drain(..).flatten().map(named).collect();
        let Some(runtime) = Handle::try_current().ok().filter(|_| !tries.is_empty()) else {
            return;
        };
        self.link.end();
        let mut state = self.given_up.state.lock();
        for (names, _) in &tries {
            state.open(names);
        }
        let (link, is_closed) = (Arc::clone(self.link), self.is_closed.clone());
        runtime.spawn(self.given_up.clone().follow(link, tries, is_closed));
    }
}
