//! The `queue` of a saga, and the `delay` of a start.

use handfast_wire::{FindingLevel, QueueOptions, SagaDefinition, SagaFinding, duration_ms};
use serde_json::Value;

use crate::{WAIT_MS_MAX, begin::filled, check_duration, finding, quoted, template::uses_at_begin};

/// The highest `concurrency`.
const CONCURRENCY_MAX: u32 = 10_000;
const KEY_BYTES_MAX: usize = 256;

/// The error in the `queue` of a definition.
pub(crate) fn error(queue: &QueueOptions) -> Option<SagaFinding> {
    let error = |code, why| Some(finding(FindingLevel::Error, code, None, why));
    if queue.key.is_none() && queue.concurrency.is_none() {
        let why = "`queue` is empty: give it `key`, `concurrency` or both, or remove it";
        return error("bad_queue", why.into());
    }
    if let Some(count) = queue.concurrency.filter(|it| !(1..=CONCURRENCY_MAX).contains(it)) {
        let why = format!(
            "`queue.concurrency` is {count}; the range is 1 to {CONCURRENCY_MAX}. To stop all \
             runs, use `handfast saga suspend`"
        );
        return error("bad_queue", why);
    }
    let key = queue.key.as_ref()?;
    let why = uses_at_begin("queue.key", key, "a run is queued before its first branch").err()?;
    error("bad_template", format!("`queue.key`: {why}"))
}

/// The key of a run; `None` if its saga has no `queue`.
///
/// # Errors
/// A sentence about `queue.key`.
pub fn key_of_run(
    definition: &SagaDefinition,
    input: &Value,
    gid: &str,
) -> Result<Option<String>, String> {
    let Some(queue) = &definition.queue else { return Ok(None) };
    let template = queue.key.as_deref().unwrap_or_default();
    let key = filled(template, input, Some(gid)).map_err(|why| format!("`queue.key` {why}"))?;
    if key.len() > KEY_BYTES_MAX {
        return Err(format!("`queue.key` has {} bytes; the limit is {KEY_BYTES_MAX}", key.len()));
    }
    Ok(Some(key))
}

/// The delay of a start in ms, from its two forms. It is 0 if there is none.
///
/// # Errors
/// A sentence about `delay`.
pub fn delay_ms(text: Option<&str>, ms: Option<u64>) -> Result<u64, String> {
    let ms = match (text, ms) {
        (Some(_), Some(_)) => return Err("`delay` is given together with `delay_ms`".into()),
        (Some(text), None) => {
            duration_ms(text).map_err(|why| format!("`delay`: {:?} {why}", quoted(text)))?
        }
        (None, ms) => ms.unwrap_or(0),
    };
    check_duration("delay", Some(ms).filter(|ms| *ms > 0), WAIT_MS_MAX).map(|()| ms)
}

/// Whether runs of this saga may wait for each other, so that the order of their starts matters.
pub fn keeps_order(definition: &SagaDefinition) -> bool {
    !definition.locks.is_empty() || definition.queue.is_some()
}
