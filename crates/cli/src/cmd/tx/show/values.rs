//! The values of a transaction, in full: a person may have to repeat a call by hand.

use std::fmt::Write as _;

use handfast_client::wire::{CallView, SentCall, Transaction};

use crate::output::in_line;

/// The input, and the calls as they are sent. It is empty without the role `operate`.
pub fn lines(t: &Transaction) -> String {
    let mut text = String::new();
    if let Some(input) = &t.input {
        let _ = writeln!(text, "\nInput: {}", in_line(&input.to_string()));
    }
    let calls = t.branches.iter().flat_map(|b| b.calls.iter().map(|call| (&b.name, call)));
    let line = |(branch, call): (_, &CallView)| {
        Some(format!("  {branch}, {}: {}\n", call.verb, in_line(&filled(call)?)))
    };
    let calls: String = calls.filter_map(line).collect();
    if !calls.is_empty() {
        let _ = write!(text, "\nCalls, as they are or would be sent:\n{calls}");
    }
    text
}

fn filled(view: &CallView) -> Option<String> {
    let statements = view.sql.join("; ");
    let Some(SentCall { call, body, params, .. }) = &view.sent else {
        let stored = if view.sql.is_empty() { &view.call } else { &statements };
        return Some(format!("{stored} ({})", view.missing.as_ref()?));
    };
    if !view.sql.is_empty() {
        return Some(format!("{statements} with {}", serde_json::json!(params)));
    }
    Some(body.as_ref().map_or(call.clone(), |body| format!("{call} {body}")))
}
