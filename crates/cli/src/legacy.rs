//! Facts that older nodes give only as text. No other module reads a node's messages.

use handfast_client::wire::{BranchView, Concern, TimelineEntry};

/// Why a call could not be made, if it uses a missing value.
pub fn not_called(b: &BranchView) -> Option<&str> {
    let old = || b.last_answer.as_ref()?.strip_prefix("it could not be called: ");
    b.not_called.as_deref().or_else(old)
}

/// The field at which a stuck branch has failed: `if`, `require` or `until`.
pub fn failed_rule(b: &BranchView) -> Option<&str> {
    b.failed_rule.as_deref().or_else(|| match b.last_answer.as_ref()?.split_once(": ")?.0 {
        "condition_failed" if b.only_if.is_some() => Some("if"),
        "condition_failed" | "require_failed" => Some("require"),
        "bad_time" | "missing_output" => Some("until"),
        _ => None,
    })
}

/// Whether the entry `resolved` declares its branch committed.
pub fn is_resolved_as_committed(entry: &TimelineEntry) -> bool {
    entry.committed.unwrap_or_else(|| entry.detail.starts_with("as committed"))
}

/// The call and the answer of an attempt that has failed.
pub fn failed_attempt(entry: &TimelineEntry) -> Option<(&str, &str)> {
    if let Some(attempt) = &entry.attempt {
        return Some((&attempt.call, attempt.answer.as_ref()?));
    }
    // `do, took 9 ms: answer`
    let (call, rest) = entry.detail.split_once(", ")?;
    Some((call, rest.split_once(": ")?.1))
}

/// Whether a flow's concern is only that an action fails.
pub fn action_fails(concern: &Concern) -> bool {
    concern.action_fails || concern.error.starts_with("the action for ")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn with<T: serde::de::DeserializeOwned>(mut fields: Value, more: &Value) -> T {
        fields.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        from_value(fields).unwrap()
    }

    #[test]
    fn a_field_and_an_old_text_give_the_same_fact() {
        let branch = |more| -> BranchView {
            with(json!({ "name": "a", "resource": "r", "id": "1", "state": "stuck" }), &more)
        };
        let entry = |more| -> TimelineEntry { with(json!({ "at_ms": 1, "what": "x" }), &more) };
        let concern = |more| -> Concern {
            with(json!({ "kind": "flow_blocked", "error": "", "count": 1, "examples": [] }), &more)
        };
        for it in [json!({"not_called": "x"}), json!({"last_answer": "it could not be called: x"})]
        {
            assert_eq!(not_called(&branch(it)), Some("x"));
        }
        for it in [json!({ "failed_rule": "until" }), json!({ "last_answer": "bad_time: x" })] {
            assert_eq!(failed_rule(&branch(it)), Some("until"));
        }
        for it in [json!({ "committed": true }), json!({ "detail": "as committed: x" })] {
            assert!(is_resolved_as_committed(&entry(it)));
        }
        let attempt = json!({ "attempt": { "call": "do", "answer": "x" } });
        for it in [attempt, json!({ "detail": "do, took 9 ms: x" })] {
            assert_eq!(failed_attempt(&entry(it)), Some(("do", "x")));
        }
        for it in [json!({ "action_fails": true }), json!({ "error": "the action for x" })] {
            assert!(action_fails(&concern(it)));
        }
    }
}
