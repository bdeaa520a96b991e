//! The requests of the console's pages, and what they must answer.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::fill::{Filled, RARE, TRACE};
use crate::{Line, Result, saga::Connection};

/// Longer than the node keeps the answers that all viewers share.
const STALE_AFTER: Duration = Duration::from_millis(1_100);

/// A request, and a place in its answer with what must be there: a value, or a list's length.
struct Check {
    what: &'static str,
    path: String,
    at: &'static str,
    wanted: Value,
}

fn check(what: &'static str, path: &str, at: &'static str, wanted: impl Into<Value>) -> Check {
    Check { what, path: format!("/v1/{path}"), at, wanted: wanted.into() }
}

fn lists(open: usize) -> Vec<Check> {
    let list = |what, query: &str, lines: usize| {
        check(what, &format!("transactions?{query}"), "/transactions", lines)
    };
    vec![
        list("list", "limit=50", 50),
        list("list, open", "state=open", open.min(50)),
        list("list, running", "state=running", open.min(50)),
        list("list, committed", "state=committed", 50),
        list("list, held: none", "state=held", 0),
        list("list, in doubt: none", "state=in-doubt", 0),
        list("list, stuck: none", "state=stuck", 0),
        list("list, aborted: none", "state=aborted", 0),
        list("list by resource: the oldest", "resource=rare", RARE),
        list("list by resource: none", "resource=nobody", 0),
        list("list by saga: most", "saga=order", 50),
        list("list by saga: the oldest", "saga=refund", RARE),
        list("list by prefix: the oldest", "prefix=old-", RARE),
        list("list by prefix and state: none", "prefix=b-&state=mixed", 0),
        check("locks", "locks", "/locks", 100),
        check("locks, contended: none", "locks?contended=true", "/locks", 0),
        check("keys", "keys", "/keys", 100),
        check("keys, unknown: none", "keys?state=unknown", "/keys", 0),
        check("streams", "streams", "/streams", 100),
    ]
}

fn others(Filled { open, finished, old }: &Filled) -> Vec<Check> {
    let search = |what, text: Option<&str>, gid: &str| {
        check(what, &format!("search?q={}", text.unwrap_or_default()), "/found/0/name", gid)
    };
    let body = "/branches/0/calls/0/sent/body";
    vec![
        // The running ones are retried during the count, which may count some twice or not at all.
        check("overview", "overview", "/counts/committed", *finished),
        check("counts of a saga, open", "sagas/wait/runs", "/versions/0/open", *open),
        check("counts of a saga, finished", "sagas/order/runs", "/versions/0/open", 0),
        check("one transaction", "transactions/old-0", body, r#"{"item":"sofa"}"#),
        search("search, gid", Some("first"), "first"),
        search("search, branch id", old["branches"][0]["id"].as_str(), "old-0"),
        search("search, caller's trace id", Some(TRACE), "first"),
        search("search, made trace id", old["trace_id"].as_str(), "old-0"),
        check("search, trace id: none", &format!("search?q={:032}", 1), "", json!({ "found": [] })),
        check("search, lock, key and stream", "search?q=name-0", "/found", 3),
    ]
}

/// The longest time of each request in all rounds.
pub async fn timed(port: u16, filled: &Filled, rounds: usize) -> Result<Vec<Line>> {
    let checks: Vec<_> = lists(filled.open).into_iter().chain(others(filled)).collect();
    let mut longest = vec![Duration::ZERO; checks.len()];
    let mut connection = Connection::open(port).await?;
    for _ in 0..rounds {
        tokio::time::sleep(STALE_AFTER).await;
        for (check, longest) in checks.iter().zip(&mut longest) {
            let began = Instant::now();
            let answer = connection.get(&check.path).await?;
            *longest = began.elapsed().max(*longest);
            verify(check, &serde_json::from_slice(&answer)?)?;
        }
    }
    let line = |(check, longest): (&Check, Duration)| Line {
        what: check.what.into(),
        ours: longest.as_secs_f64() * 1e3,
        yardstick: 1_000.0,
        unit: "ms at most, against the floor",
        aim: "≤ 1",
    };
    Ok(checks.iter().zip(longest).map(line).collect())
}

fn verify(Check { path, at, wanted, .. }: &Check, answer: &Value) -> Result<()> {
    let found = answer.pointer(at).unwrap_or(&Value::Null);
    let length = found.as_array().map(Vec::len);
    if length.map_or(found.clone(), Value::from) != *wanted {
        return Err(format!("{path}: `{at}` should be {wanted}, but is {found}").into());
    }
    // A short page that goes on is quick only because it has not looked everywhere.
    if length.is_some_and(|length| length < 50) && answer.get("next").is_some() {
        return Err(format!("{path}: the page is short, but not the last").into());
    }
    Ok(())
}

/// What one of the open consoles asks again and again. Half of them show the overview.
pub fn polled(number: u32, Filled { old, .. }: &Filled) -> Vec<String> {
    let one = format!("transactions/{}", old["gid"].as_str().unwrap_or_default());
    let paths: &[&str] = match number % 10 {
        0..5 => &["overview", "cluster"],
        5 => &["transactions"],
        6 => &["transactions?state=stuck"],
        7 => &[&one],
        8 => &["sagas/order/runs"],
        _ => &["locks", "lock-waits"],
    };
    paths.iter().map(|path| format!("/v1/{path}")).collect()
}
