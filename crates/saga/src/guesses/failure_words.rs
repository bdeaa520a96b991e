//! The words by which the response to an undo without a `done` rule reports a failure.

use serde_json::Value;

/// The states that mean a failure in the response to any call.
const FAILED_STATES: [&str; 3] = ["failed", "failure", "error"];
/// The flags that tell whether a call has succeeded. Others, such as `paid`, tell a state, which a
/// successful undo reverses.
const SUCCESS_FLAGS: [&str; 6] = ["ok", "success", "successful", "succeeded", "result", "status"];

/// As in `{"ok": false}`, `{"status": "failed"}` and `{"error": "declined"}`.
pub(crate) fn reports_failure((name, value): &(String, Value)) -> bool {
    let name = name.to_ascii_lowercase();
    let name = name.trim_start_matches("is").trim_start_matches('_');
    let holds_errors = matches!(name, "error" | "errors");
    match value {
        Value::Null => false,
        Value::Bool(true) => holds_errors,
        Value::Bool(false) => SUCCESS_FLAGS.contains(&name),
        Value::String(text) if holds_errors => !matches!(text.as_str(), "" | "0"),
        Value::String(text) => FAILED_STATES.iter().any(|it| text.eq_ignore_ascii_case(it)),
        Value::Number(number) => holds_errors && number.as_u64() != Some(0),
        Value::Array(items) => holds_errors && !items.is_empty(),
        Value::Object(fields) => holds_errors && !fields.is_empty(),
    }
}
