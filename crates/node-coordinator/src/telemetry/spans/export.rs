//! Queues finished spans, and sends them to the collector in batches from a background task.
//!
//! Tracing must never slow down a transaction. So the queue has a limit, and spans are dropped and
//! counted if it is full, or if the collector still fails after a few retries. At a stop, the task
//! gets a short time to send what is left.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_log::LogReader;
use handfast_node_base::platform::tasks::Tasks;
use parking_lot::Mutex;
use prometheus_client::{metrics::counter::Counter, registry::Registry};
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};
use tokio_util::{future::FutureExt as _, sync::CancellationToken};

use super::ended::EndedTransaction;
use crate::telemetry::otlp::{Collector, Span};

/// Most spans that wait. More are dropped.
const QUEUED_MAX: usize = 16_384;
/// A batch ends with the item that fills it. Even of the largest spans it stays below 1 MiB.
const BATCH: usize = 256;
/// The waits before a batch is sent again. After the last try it is dropped.
const PAUSES_MS: [u64; 5] = [500, 1_000, 2_000, 4_000, 8_000];
/// Most time for the spans that are left at a stop.
const FLUSH_WITHIN: Duration = Duration::from_secs(2);
/// Least time between two warnings.
const WARN_EVERY: Duration = Duration::from_secs(600);

pub(super) enum Item {
    Span(Span),
    EndedTransaction(Box<EndedTransaction>),
}

#[derive(Default)]
pub(super) struct Queue {
    waiting: Mutex<QueuedSpans>,
    has_batch: Notify,
    closed: CancellationToken,
    flushed: CancellationToken,
    sent: Counter,
    dropped: Counter,
}

#[derive(Default)]
struct QueuedSpans {
    /// Each with its number of spans.
    items: VecDeque<(usize, Item)>,
    spans: usize,
}

struct BatchSender {
    queue: Arc<Queue>,
    collector: Collector,
    reader: Arc<dyn LogReader>,
    tasks: Tasks,
    warned_at: Option<Instant>,
}

impl Queue {
    /// Starts the task that sends spans. `delay` is the longest wait for a batch to fill.
    pub(super) fn start(
        collector: Collector,
        delay: Duration,
        reader: Arc<dyn LogReader>,
        tasks: Tasks,
    ) -> Arc<Self> {
        let queue = Arc::<Self>::default();
        let sender =
            BatchSender { queue: Arc::clone(&queue), collector, reader, tasks, warned_at: None };
        let flushed = queue.flushed.clone().drop_guard();
        // Not one of the node's tasks: the next node must not wait for a collector to take over.
        tokio::spawn(async move {
            sender.run(delay).await;
            drop(flushed);
        });
        queue
    }

    pub(super) fn push(&self, item: Item) {
        let count = match &item {
            Item::Span(_) => 1,
            Item::EndedTransaction(ended) => ended.count(),
        };
        let mut waiting = self.waiting.lock();
        if waiting.spans + count > QUEUED_MAX {
            self.dropped.inc_by(count as u64);
            return;
        }
        waiting.items.push_back((count, item));
        waiting.spans += count;
        if (BATCH..BATCH + count).contains(&waiting.spans) {
            self.hurry();
        }
    }

    fn batch(&self) -> Vec<Item> {
        let mut waiting = self.waiting.lock();
        let mut batch = Vec::new();
        let mut spans = 0;
        while spans < BATCH
            && let Some((count, item)) = waiting.items.pop_front()
        {
            spans += count;
            batch.push(item);
        }
        waiting.spans -= spans;
        batch
    }

    /// Ends the wait for a batch to fill.
    pub(super) fn hurry(&self) {
        self.has_batch.notify_one();
    }

    /// Lets the task send what is left, and end.
    pub(super) fn close(&self) {
        self.closed.cancel();
    }

    pub(super) async fn flushed(&self) {
        self.flushed.cancelled().await;
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("spans_sent", "Spans that the collector took", self.sent.clone());
        let help = "Spans that found the queue full, or that the collector did not take";
        registry.register("spans_dropped", help, self.dropped.clone());
    }
}

impl BatchSender {
    async fn run(mut self, delay: Duration) {
        let closed = self.queue.closed.clone();
        let is_late = async {
            closed.cancelled().await;
            sleep(FLUSH_WITHIN).await;
        };
        tokio::select! {
            () = self.send_until_closed(delay) => {}
            () = is_late => {}
        }
        self.collector.close().await;
    }

    async fn send_until_closed(&mut self, delay: Duration) {
        let queue = Arc::clone(&self.queue);
        loop {
            if queue.waiting.lock().spans < BATCH {
                let filled = timeout(delay, queue.has_batch.notified());
                filled.with_cancellation_token(&queue.closed).await;
            }
            // Read before the batch, so that what was pushed before the close is not missed.
            let is_closed = queue.closed.is_cancelled();
            let batch = queue.batch();
            let is_taken = !batch.is_empty() && self.send(batch).await;
            if is_closed && !is_taken {
                return;
            }
        }
    }

    /// Returns whether the collector took the request.
    async fn send(&mut self, batch: Vec<Item>) -> bool {
        let spans = self.spans(batch).await;
        let count = spans.len() as u64;
        let mut pauses = PAUSES_MS.into_iter();
        loop {
            let failure = match self.collector.send(&spans).await {
                Ok(rejected) => {
                    self.queue.sent.inc_by(count.saturating_sub(rejected));
                    if rejected > 0 {
                        self.queue.dropped.inc_by(rejected.min(count));
                        self.warn("it rejected some of them");
                    }
                    return true;
                }
                Err(failure) => failure,
            };
            self.warn(&failure.cause);
            let pause = failure.retry_after.zip(pauses.next().map(Duration::from_millis));
            let Some((asked, own)) = pause.filter(|_| !self.queue.closed.is_cancelled()) else {
                self.queue.dropped.inc_by(count);
                return false;
            };
            sleep(asked.max(own)).with_cancellation_token(&self.queue.closed).await;
        }
    }

    /// Builds the spans of a batch, for which it may read records. Records that cannot be read only
    /// make the times less exact.
    async fn spans(&self, batch: Vec<Item>) -> Vec<Span> {
        let mut spans = Vec::with_capacity(BATCH);
        for item in batch {
            let ended = match item {
                Item::Span(span) => {
                    spans.push(span);
                    continue;
                }
                Item::EndedTransaction(ended) => ended,
            };
            let mut entries = None;
            if let Some(gid) = ended.stream().map(str::to_owned) {
                let reader = Arc::clone(&self.reader);
                entries = self.tasks.blocking(move || reader.stream(&gid).ok()).await.flatten();
            }
            spans.extend(ended.spans(&entries.unwrap_or_default()));
        }
        spans
    }

    fn warn(&mut self, cause: &str) {
        if self.warned_at.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            self.warned_at = Some(Instant::now());
            tracing::warn!(cause, "the collector does not take spans; transactions go on");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::otlp::{Ids, Kind};

    #[test]
    fn a_full_queue_drops_spans_until_a_batch_has_left() {
        let queue = Queue::default();
        let ids = Ids { trace: 1, span: 1, parent: None };
        let push = |count| {
            (0..count).for_each(|_| queue.push(Item::Span(Span::new(ids, "", "", Kind::Client))));
            queue.dropped.get()
        };
        assert_eq!(push(QUEUED_MAX + 2), 2);
        assert_eq!(queue.batch().len(), BATCH);
        assert_eq!(push(BATCH + 1), 3);
    }
}
