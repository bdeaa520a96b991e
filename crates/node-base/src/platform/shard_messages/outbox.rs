//! Queues the commit-protocol messages to one peer (a node or a shard), so that a state machine
//! never waits for the network. If the bounded queue is full, a message is dropped, and its machine
//! sends it again when a timer expires. One task sends the queued messages together as one request,
//! over a connection that stays open. It never retries a request, because the machines know better
//! which messages are still needed.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use handfast_core::protocol::Message;
use handfast_participants::http::{
    Caller,
    wire::{MESSAGES_MAX, Messages},
};
use handfast_runtime::stop_point;
use http::{Method, StatusCode};
use tokio::sync::mpsc;

use crate::platform::tasks::Tasks;

/// Most messages that wait for one peer.
const QUEUE_MAX: usize = 4_096;
/// Most time for one request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// Pause after a failed request, so that a dead peer costs little. It is short compared with the
/// machines' timers.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(100);

/// Sends messages to one peer. If this is dropped, its task ends.
pub struct Outbox {
    queue: mpsc::Sender<Message>,
    counts: Arc<Counts>,
}

#[derive(Default)]
struct Counts {
    sent: AtomicU64,
    dropped: AtomicU64,
}

impl Outbox {
    /// Starts the task that sends the messages; `name` is the peer's, for log lines.
    pub fn start(tasks: &Tasks, name: String, caller: Caller) -> Self {
        Self::start_among(tasks, name, vec![caller])
    }

    /// As [`Outbox::start`], for a peer with several addresses. After a failed request, the next
    /// messages go to the next one.
    pub fn start_among(tasks: &Tasks, name: String, callers: Vec<Caller>) -> Self {
        let (queue, waiting) = mpsc::channel(QUEUE_MAX);
        let counts = Arc::new(Counts::default());
        tasks.spawn(deliver(name, callers, waiting, Arc::clone(&counts)));
        Self { queue, counts }
    }

    /// Queues a message, and never waits: if the queue is full, the message is lost.
    pub fn put(&self, message: Message) {
        if self.queue.try_send(message).is_err() {
            self.counts.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// How many messages the peer has taken so far.
    pub fn sent(&self) -> u64 {
        self.counts.sent.load(Ordering::Relaxed)
    }

    /// How many messages were lost on this side so far.
    pub fn dropped(&self) -> u64 {
        self.counts.dropped.load(Ordering::Relaxed)
    }
}

async fn deliver(
    name: String,
    callers: Vec<Caller>,
    mut waiting: mpsc::Receiver<Message>,
    counts: Arc<Counts>,
) {
    let mut failed_before = false;
    let mut callers = callers.iter().cycle().peekable();
    while let Some(&caller) = callers.peek() {
        let mut messages = Vec::new();
        if waiting.recv_many(&mut messages, MESSAGES_MAX).await == 0 {
            return;
        }
        let count = messages.len() as u64;
        match send(caller, Messages { messages }).await {
            Ok(()) => {
                counts.sent.fetch_add(count, Ordering::Relaxed);
                failed_before = false;
            }
            Err(why) => {
                counts.dropped.fetch_add(count, Ordering::Relaxed);
                // Once each time that the peer becomes unreachable.
                if !std::mem::replace(&mut failed_before, true) {
                    tracing::warn!(peer = name, why, "messages to a peer are lost");
                }
                callers.next();
                tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
            }
        }
    }
}

async fn send(caller: &Caller, messages: Messages) -> Result<(), String> {
    stop_point::reach("before_messages");
    let body = serde_json::to_vec(&messages).expect("messages are made of what JSON can say");
    match caller.call(Method::POST, "/v1/messages", body, REQUEST_TIMEOUT).await {
        Ok((StatusCode::OK, _)) => Ok(()),
        Ok((status, _)) => Err(format!("it answered {status}")),
        Err(error) => Err(error.to_string()),
    }
}
