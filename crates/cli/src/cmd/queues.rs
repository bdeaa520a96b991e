//! What the command line says of queued runs.

use handfast_client::wire::{QueuedRun, SagaQueue};

use crate::output::{clean, span, table};

/// What a run waits for: `the lock seat/A1, which booking-7 holds`.
pub fn awaited(queued: &QueuedRun, now_ms: u64) -> String {
    let QueuedRun { locks, behind, key, delayed_until_ms, .. } = queued;
    if let Some(until_ms) = delayed_until_ms.filter(|until_ms| *until_ms > now_ms) {
        return format!("the end of its delay, in {}", span(until_ms - now_ms));
    }
    let names = locks.join(", ");
    let slot = match key.as_deref() {
        None | Some("") => "a slot of its saga".into(),
        Some(key) => format!("a slot of the key {key}"),
    };
    let behind_whom = behind.as_ref().map(|gid| format!(", behind {gid}")).unwrap_or_default();
    clean(&match (&locks[..], behind) {
        ([], _) if key.is_none() => "an operator, or its turn to begin".into(),
        ([], _) => format!("{slot}{behind_whom}"),
        _ if key.is_some() => format!("{slot} or its locks ({names}){behind_whom}"),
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
            awaited(&queue.oldest, now_ms),
        ]
    };
    match &Vec::from_iter(queues.iter().map(row))[..] {
        [] => String::new(),
        rows => table(&["SAGA", "QUEUED", "LONGEST WAIT", "OLDEST", "WAITS FOR"], rows) + "\n",
    }
}
