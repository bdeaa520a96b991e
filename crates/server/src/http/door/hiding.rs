//! Takes out of a response what a token of the role `read` must not see.
//!
//! It goes by the names of the API's fields, so that it holds for every route and for every node of
//! a cluster that may have answered.

use axum::{
    body::Body,
    extract::Request,
    http::{Method, header},
    response::{IntoResponse as _, Response},
};
use http_body_util::BodyExt as _;
use serde_json::{Map, Value};

use super::Way;
use crate::http::{
    Problem,
    auth::{Auth, Rights, Role},
    codes,
};

const HIDDEN: &str = "(hidden)";
pub(crate) const PRIVATE: &str = "(hidden: it may quote personal data; the role `write` sees it)";

/// The beginnings of the routes that answer with nothing but data.
const ONLY_DATA: [&str; 3] = ["/v1/events", "/v1/streams/", "/v1/snapshots/"];
/// The routes that answer with definitions, which are program text.
const ONLY_DEFINITIONS: [&str; 3] = ["/v1/sagas/{name}", "/v1/schemas", "/v1/schemas/{*type}"];
/// The routes whose answers have the errors of branches.
const WITH_ERRORS: [&str; 6] = [
    "/v1/workers",
    "/v1/transactions",
    "/v1/transactions/{gid}",
    "/v1/sagas/{name}/runs",
    "/v1/overview",
    "/v1/audit",
];
/// The codes of aborts whose message has the last error of their branch, whatever its resource.
const QUOTING_CODES: [&str; 6] = [
    "deadlock",
    "lock_timeout",
    "serialization",
    "statement_timeout",
    "step_timeout",
    "unreachable",
];
/// In an entry of the audit trail: the error by which a bulk command has selected.
const SELECTED_ERROR: &str = "filter.error";

/// Its answer has the response that a caller got, which may carry a new token.
const ONE_KEY: &str = "/v1/keys/{scope}/{key}";

/// The fields that hold data.
const DATA: [&str; 9] =
    ["body", "filter", "input", "item", "labels", "output", "output_json", "response", "stack"];
/// The texts that may quote data: errors of others, and conditions.
const TEXTS: [&str; 15] = [
    SELECTED_ERROR,
    "accept",
    "answer",
    "detail",
    "error",
    "for_each",
    "if",
    "last_answer",
    "message",
    "not_called",
    "reason",
    "require",
    "trouble",
    "unchecked",
    "why",
];

/// Only a GET passes through [`hide`]. The checks that `read` may post quote or compare data.
pub(super) fn check_request(
    auth: &Auth,
    rights: &Rights,
    way: &Way,
    request: &Request,
) -> Result<(), Problem> {
    if rights.sees_payloads {
        return match rights.role == Role::Read && way.path == "/v1/transactions" {
            true => check_error_filter(auth, request.uri().query().unwrap_or_default()),
            false => Ok(()),
        };
    }
    // The response to a HEAD has the length of all that is hidden.
    let is_get = way.method == Method::GET && request.method() != Method::HEAD;
    let query = request.uri().query().unwrap_or_default().as_bytes();
    let has_parameter =
        |wanted: &str| form_urlencoded::parse(query).any(|(name, _)| name == wanted);
    let detail = if !is_get || ONLY_DATA.iter().any(|it| way.path.starts_with(it)) {
        "this answers with data, and the token sees only states and names"
    } else if has_parameter("label") {
        "`label` selects by the text of labels, and the token sees only states and names"
    } else if has_parameter("error") {
        "`error` selects by the text of errors, and the token sees only states and names"
    } else {
        return Ok(());
    };
    Err(Problem::new(&codes::FORBIDDEN, detail).cure("Use a token without `payloads = false`."))
}

/// A list by `error` would tell the role `read` whether it has guessed a private error.
fn check_error_filter(auth: &Auth, query: &str) -> Result<(), Problem> {
    let pairs = || form_urlencoded::parse(query.as_bytes());
    let resource = pairs().find(|(name, _)| name == "resource").map(|(_, value)| value);
    if !pairs().any(|(name, _)| name == "error") || !may_select_private(auth, resource.as_deref()) {
        return Ok(());
    }
    let detail = "`error` may select by a database's error or a function's exception, which the \
                  role `read` does not see";
    let cure =
        "Add a `resource` that is a service or a broker, or use a token of the role `write`.";
    Err(Problem::new(&codes::FORBIDDEN, detail).cure(cure))
}

/// Whether a list's filter with this `resource` can select private errors.
fn may_select_private(auth: &Auth, resource: Option<&str>) -> bool {
    resource.is_none_or(|name| name.is_empty() || auth.has_private_errors(name))
}

/// Whether the responses of a route may have parts that this caller must not see.
pub(super) fn applies(rights: &Rights, route: &str) -> bool {
    match rights.sees_payloads {
        true => rights.role == Role::Read && (WITH_ERRORS.contains(&route) || route == ONE_KEY),
        false => route.starts_with("/v1/") && !ONLY_DEFINITIONS.contains(&route),
    }
}

/// The response to a GET, as this caller may see it.
pub(super) async fn hide(auth: &Auth, rights: &Rights, route: &str, shown: Response) -> Response {
    if !applies(rights, route) || !shown.status().is_success() {
        return shown;
    }
    let (mut parts, body) = shown.into_parts();
    let bytes = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    let Ok(mut answer) = handfast_client::wire::from_node::<Value>(&bytes) else {
        return Problem::new(&codes::NOT_READY, "the answer was cut off").into_response();
    };
    match rights.sees_payloads {
        true if route == ONE_KEY => hide_stored_body(&mut answer),
        true => hide_private_errors(auth, &mut answer),
        false => hide_payloads(&mut answer),
    }
    parts.headers.remove(header::CONTENT_LENGTH);
    Response::from_parts(parts, Body::from(answer.to_string()))
}

fn hide_stored_body(key: &mut Value) {
    if let Some(response) = key.get_mut("response").and_then(Value::as_object_mut) {
        response.remove("base64");
        hide_texts(response, &["body"]);
    }
}

fn hide_payloads(value: &mut Value) {
    let fields = match value {
        Value::Array(all) => return all.iter_mut().for_each(hide_payloads),
        Value::Object(fields) => fields,
        _ => return,
    };
    // The `results` of a timeline are states, and a resource's `calls` is a count.
    fields.retain(|name, value| match &**name {
        "results" | "calls" => !value.is_array(),
        name => !DATA.contains(&name),
    });
    for (name, value) in fields {
        match (&**name, value) {
            ("definition" | "results", _) => {}
            ("data", value) => *value = Value::Null,
            // The key of a queued run is made from its input.
            ("queued" | "oldest", Value::Object(queued)) => drop(queued.remove("key")),
            (name, Value::String(text)) if TEXTS.contains(&name) => replace(text, HIDDEN),
            (name, Value::Array(texts)) if TEXTS.contains(&name) => texts.fill(HIDDEN.into()),
            (_, value) => hide_payloads(value),
        }
    }
}

/// A database's error or a function's exception can quote data in any form, so none of its text is
/// shown.
fn hide_private_errors(auth: &Auth, value: &mut Value) {
    let fields = match value {
        Value::Array(all) => {
            return all.iter_mut().for_each(|it| hide_private_errors(auth, it));
        }
        Value::Object(fields) => fields,
        _ => return,
    };
    hide_in_transaction(auth, fields);
    if fields.get("filter.resource").is_none_or(|it| is_private(auth, Some(it))) {
        hide_texts(fields, &[SELECTED_ERROR]);
    }
    let failures = fields.get_mut("recent_failures").and_then(Value::as_array_mut);
    let failures = failures.into_iter().flatten().filter_map(Value::as_object_mut);
    failures.for_each(|failure| hide_texts(failure, &["message"]));
    if fields.get("code").is_some_and(is_code_of_statement) {
        hide_texts(fields, &["message"]);
    }
    if is_private(auth, fields.get("resource")) {
        hide_texts(fields, &["last_answer"]);
        if fields.contains_key("failed_attempts") {
            hide_texts(fields, &["message", "stack"]);
        }
        let items = fields.get_mut("items").and_then(|it| it.get_mut("failures")?.as_array_mut());
        let items = items.into_iter().flatten().filter_map(Value::as_object_mut);
        items.for_each(|item| hide_texts(item, &["last_answer"]));
        // Only a concern about transactions has one.
        if fields.get("filter").is_some_and(Value::is_object) {
            hide_texts(fields, &["error"]);
        }
    }
    // The filter of a concern must be one that the reader may send.
    if let Some(Value::Object(filter)) = fields.get_mut("filter")
        && may_select_private(auth, filter.get("resource").and_then(Value::as_str))
    {
        filter.remove("error");
    }
    let own = fields.iter_mut().filter(|(name, _)| !DATA.contains(&name.as_str()));
    own.for_each(|(_, value)| hide_private_errors(auth, value));
}

fn hide_in_transaction(auth: &Auth, transaction: &mut Map<String, Value>) {
    let Some(Value::Array(branches)) = transaction.get("branches") else { return };
    let private = branches.iter().filter(|it| is_private(auth, it.get("resource")));
    let names: Vec<Value> = private.map(|branch| branch["name"].clone()).collect();
    let private = Vec::from_iter(names.iter().filter_map(Value::as_str));
    let reason = transaction.get_mut("reason").filter(|it| {
        let (code, branch) = (it["code"].as_str().unwrap_or_default(), it["branch"].as_str());
        is_code_of_statement(&it["code"]) || may_quote_error(code, branch, &private)
    });
    let reason = reason.and_then(|it| it.get_mut("message"));
    let reason = reason.map(|message| std::mem::replace(message, PRIVATE.into()));
    let reason = reason.as_ref().and_then(Value::as_str);
    let Some(Value::Array(timeline)) = transaction.get_mut("timeline") else { return };
    for entry in timeline.iter_mut().filter_map(Value::as_object_mut) {
        if entry.get("branch").is_some_and(|branch| names.contains(branch)) {
            hide_texts(entry, &["detail"]);
            let attempt = entry.get_mut("attempt").and_then(Value::as_object_mut);
            attempt.into_iter().for_each(|attempt| hide_texts(attempt, &["answer"]));
        } else if reason.is_some() && entry.contains_key("results") {
            // The decision quotes only a part of the reason.
            hide_texts(entry, &["detail"]);
        } else if let Some((Value::String(detail), reason)) =
            entry.get_mut("detail").zip(reason.filter(|it| !it.is_empty()))
        {
            *detail = detail.replace(reason, PRIVATE);
        }
    }
}

/// Whether the message of an abort may have the error of one of the branches `private`.
pub(crate) fn may_quote_error(code: &str, branch: Option<&str>, private: &[&str]) -> bool {
    match branch {
        // It lists the last errors of all branches that were late.
        _ if code == "deadline" => !private.is_empty(),
        Some(branch) => QUOTING_CODES.contains(&code) && private.contains(&branch),
        None => false,
    }
}

fn is_private(auth: &Auth, resource: Option<&Value>) -> bool {
    resource.and_then(Value::as_str).is_some_and(|name| auth.has_private_errors(name))
}

/// Whether a database has refused a statement with this code.
fn is_code_of_statement(code: &Value) -> bool {
    let code = code.as_str().unwrap_or_default();
    code.starts_with("sql_") || ["constraint", "permission", "result_type"].contains(&code)
}

fn hide_texts(fields: &mut Map<String, Value>, names: &[&str]) {
    for name in names {
        if let Some(Value::String(text)) = fields.get_mut(*name) {
            replace(text, PRIVATE);
        }
    }
}

fn replace(text: &mut String, with: &str) {
    if !text.is_empty() {
        with.clone_into(text);
    }
}
