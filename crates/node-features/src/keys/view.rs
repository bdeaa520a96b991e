//! Converts the state of an idempotency key to the types of the API, for `requests.rs`.
//!
//! The state machine's own types are stored in the log, and are kept apart from the API so that
//! either can change alone. The machine's timestamps are in microseconds, and the API's in
//! milliseconds.

use std::sync::Arc;

use handfast_core::{
    key::{End, Live, Point, Response, Run, Saved},
    time::Now,
};
use handfast_log::Line;
use handfast_wire as wire;

use super::checks::parts;

pub(super) fn points(points: Vec<Point>) -> Vec<wire::RecoveryPoint> {
    let shown = |Point { name, data }: Point| {
        // The text was written from a JSON value, so it parses.
        let data = serde_json::from_str(&data).unwrap_or_default();
        wire::RecoveryPoint { name: name.into(), data }
    };
    points.into_iter().map(shown).collect()
}

pub(super) fn response(response: Arc<Response>) -> wire::StoredResponse {
    let response = Arc::unwrap_or_clone(response);
    let Response { status, headers, body, base64, omitted } = response;
    wire::StoredResponse { status, headers, body, base64, omitted }
}

/// One key, with its runs; `None` if it is new.
pub(super) fn shown(
    name: &str,
    saved: Saved,
    live: &Live,
    now: Now,
) -> Option<wire::IdempotencyKey> {
    let last = saved.last(now.ms)?;
    let (scope, key) = parts(name);
    let ended = last.end.as_ref();
    let lease_end = live.lease_end.unwrap_or(now.ms.saturating_add(last.begin.lease_ms));
    Some(wire::IdempotencyKey {
        scope: scope.into(),
        key: key.into(),
        state: state(ended.map_or("running", |ended| ended.end.state())),
        changed_at_ms: ended.map_or(last.token, |ended| ended.at) / 1_000,
        expires_at_ms: ended.map(|ended| now.stamp_at(ended.until) / 1_000),
        lease_ends_in_ms: ended.is_none().then(|| lease_end.saturating_sub(now.ms)),
        waiting: live.waiting.len() as u64,
        runs: saved.runs.iter().rev().map(run).collect(),
        points: points(saved.points),
        response: saved.response.map(response),
    })
}

fn run(Run { token, attempt, begin, end }: &Run) -> wire::KeyAttempt {
    let ended = end.as_ref();
    wire::KeyAttempt {
        attempt: *attempt,
        worker: begin.worker.as_deref().map(Into::into),
        began_at_ms: token / 1_000,
        ended_at_ms: ended.map(|ended| ended.at / 1_000),
        end: ended.map(|ended| end_name(ended.end).into()),
        why: ended.and_then(|ended| Some(ended.why.as_deref()?.into())),
    }
}

fn end_name(end: End) -> &'static str {
    match end {
        End::Done => "done",
        End::Failed => "failed",
        End::Retry => "retry",
        End::Unknown => "unknown",
        End::LeaseOver => "lease_over",
        End::Released => "released",
    }
}

/// A key as a list shows it.
pub(super) fn line(Line { name, state, changed_at_ms, .. }: Line) -> wire::IdempotencyKey {
    let (scope, key) = parts(&name);
    let scope = scope.into();
    let key = key.into();
    let state = self::state(&state);
    wire::IdempotencyKey { scope, key, state, changed_at_ms, ..wire::IdempotencyKey::default() }
}

fn state(name: &str) -> wire::KeyState {
    use wire::KeyState::{Done, Failed, Retry, Running, Unknown};
    let all = [Running, Done, Failed, Retry, Unknown];
    all.into_iter().find(|state| state.name() == name).unwrap_or(Unknown)
}
