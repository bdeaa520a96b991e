//! What the command line says of queued runs.

use handfast_client::wire::{QueuedRun, SagaQueue};

use crate::output::{clean, span, table};

/// What a run waits for: `the lock seat/A1, which booking-7 holds`.
pub fn awaited(QueuedRun { locks, behind, .. }: &QueuedRun) -> String {
    let names = locks.join(", ");
    clean(&match (&locks[..], behind) {
        ([_], Some(holder)) => format!("the lock {names}, which {holder} holds"),
        ([_], None) => format!("the lock {names}"),
        (_, Some(holder)) => format!("the locks {names}, of which {holder} holds one"),
        (_, None) => format!("the locks {names}"),
    })
}

/// The part of `handfast status` about queued runs; empty if there is none.
pub fn lines(queues: &[SagaQueue], now_ms: u64) -> String {
    let row = |queue: &SagaQueue| {
        vec![
            clean(&queue.saga),
            queue.count.to_string(),
            span(now_ms.saturating_sub(queue.oldest.since_ms)),
            clean(&queue.oldest_gid),
            awaited(&queue.oldest),
        ]
    };
    match &Vec::from_iter(queues.iter().map(row))[..] {
        [] => String::new(),
        rows => table(&["SAGA", "QUEUED", "LONGEST WAIT", "OLDEST", "WAITS FOR"], rows) + "\n",
    }
}
