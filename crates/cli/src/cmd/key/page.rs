//! Idempotency keys as text.

use std::fmt::Write as _;

use handfast_client::wire::{
    IdempotencyKey, KeyAttempt, KeyPage, KeyState, RecoveryPoint, StoredResponse,
};

use crate::output::{ago, clean, now_ms, span, table, utc};

/// Most characters of a result or an answer that are shown.
const SHOWN_MAX: usize = 200;

pub fn list(page: &KeyPage) -> String {
    if page.keys.is_empty() {
        return "no such key".into();
    }
    let now = now_ms();
    let rows = page.keys.iter().map(|key| {
        let IdempotencyKey { scope, key, state, changed_at_ms, .. } = key;
        vec![key.clone(), scope.clone(), state.name().into(), ago(*changed_at_ms, now)]
    });
    let mut text = table(&["KEY", "SCOPE", "STATE", "SINCE"], &rows.collect::<Vec<_>>());
    if page.next.is_some() {
        text.push_str("and more; see --all, --limit, --scope and --state\n");
    }
    text
}

pub fn key(key: &IdempotencyKey) -> String {
    let now = now_ms();
    let mut text = format!("{} in {}\n\n", clean(&key.key), clean(&key.scope));
    let _ = writeln!(text, "  {}", state(key, now));
    let _ = writeln!(text, "  next: {}", next(key));
    if key.waiting > 0 {
        let _ = writeln!(text, "  {} more requests with this key wait for it", key.waiting);
    }
    if let Some(response) = &key.response {
        let _ = writeln!(text, "  answer: {}", answer(response));
    }
    if !key.points.is_empty() {
        text.push_str("\n  steps that have a result, and are not done again:\n");
    }
    for RecoveryPoint { name, data } in &key.points {
        let _ = writeln!(text, "  {}: {}", clean(name), shortened(&data.to_string()));
    }
    let rows = key.runs.iter().map(|run| {
        let KeyAttempt { attempt, worker, began_at_ms, ended_at_ms, end, why } = run;
        let lasted = ended_at_ms.unwrap_or(now).saturating_sub(*began_at_ms);
        vec![
            attempt.to_string(),
            worker.clone().unwrap_or_else(|| "–".into()),
            utc(*began_at_ms),
            span(lasted),
            end.as_deref().unwrap_or("running").replace('_', " "),
            why.clone().unwrap_or_default(),
        ]
    });
    let head = ["RUN", "BY", "BEGAN", "FOR", "END", "WHY"];
    let _ = write!(text, "\n{}", table(&head, &rows.collect::<Vec<_>>()));
    text
}

/// What is known about the request.
fn state(key: &IdempotencyKey, now: u64) -> String {
    let since = ago(key.changed_at_ms, now);
    match key.state {
        KeyState::Running => {
            let worker = key.runs.first().and_then(|run| run.worker.as_deref());
            let by = worker.map(|worker| format!(" by {}", clean(worker))).unwrap_or_default();
            format!("running{by}, begun {since}")
        }
        KeyState::Done => format!("done {since}"),
        KeyState::Failed => format!("failed for good {since}"),
        KeyState::Retry => format!("not done; the last run ended {since}"),
        KeyState::Unknown => {
            format!("the outcome of the request is unknown; its last run ended {since}")
        }
    }
}

/// What happens next, and what an operator can do about it.
fn next(key: &IdempotencyKey) -> String {
    match key.state {
        KeyState::Running => format!(
            "it must end, or renew its lease, within {}; otherwise the key becomes unknown",
            span(key.lease_ends_in_ms.unwrap_or_default())
        ),
        KeyState::Done | KeyState::Failed => {
            let until = key.expires_at_ms.map(utc).unwrap_or_default();
            format!("later requests with this key get the answer below, until {until}")
        }
        KeyState::Retry => "the request runs when it is sent again".into(),
        KeyState::Unknown => format!(
            "the proxy and the Rust layer refuse the request, unless `if_unknown` lets it run.\n  \
             Find out what it has done. To let it run again, with the same --server:\n    {}",
            release(key)
        ),
    }
}

/// The command that releases the last run of a key.
fn release(IdempotencyKey { scope, key, runs, .. }: &IdempotencyKey) -> String {
    let run = runs.first().map_or(1, |run| run.attempt);
    let (scope, key) = (quoted(scope), quoted(key));
    format!("handfast key release --scope={scope} --only {run} --reason TEXT -- {key}")
}

/// A text as one word of a shell. Clients choose their keys, and operators paste the command.
fn quoted(text: &str) -> String {
    format!("'{}'", clean(text).replace('\'', r"'\''"))
}

fn answer(StoredResponse { status, body, base64, omitted, .. }: &StoredResponse) -> String {
    match (omitted, base64, body.len()) {
        (true, ..) => format!("{status}; its body was too large to be kept"),
        (_, _, 0) => format!("{status}, without a body"),
        (_, true, length) => format!("{status}, with about {} bytes", length / 4 * 3),
        (_, false, _) => format!("{status}, {}", shortened(body)),
    }
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(SHOWN_MAX) {
        Some((end, _)) => format!("{}… ({} bytes)", clean(&text[..end]), text.len()),
        None => clean(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_key_says_that_it_is_refused_and_how_to_release_it() {
        let unknown = IdempotencyKey {
            scope: "pay".into(),
            key: "it's $x".into(),
            state: KeyState::Unknown,
            changed_at_ms: now_ms() + 600_000,
            runs: vec![KeyAttempt { attempt: 2, ..KeyAttempt::default() }],
            ..IdempotencyKey::default()
        };
        let text = key(&unknown);
        for shown in [
            "ended 0 ms ago",
            "next: the proxy and the Rust layer refuse the request",
            r"handfast key release --scope='pay' --only 2 --reason TEXT -- 'it'\''s $x'",
        ] {
            assert!(text.contains(shown), "{shown} is not in {text}");
        }
    }
}
