//! The OpenAPI document as a contract: whatever tests send and get is compared with it.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock, Mutex, PoisonError},
};

use axum::http::{Method, StatusCode};
use handfast_server::api;
use jsonschema::Validator;
use serde_json::{Map, Value as Json, json};

static DOCUMENT: LazyLock<Json> = LazyLock::new(|| serde_json::from_str(&api::document()).unwrap());
static COMPILED: Mutex<BTreeMap<String, Arc<Validator>>> = Mutex::new(BTreeMap::new());

/// What does not fit a schema of the document; `None` if all does.
pub fn misfit(schema: &Json, value: &Json) -> Option<String> {
    let validator = {
        let mut compiled = COMPILED.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(compiled.entry(schema.to_string()).or_insert_with(|| {
            let mut used = Map::new();
            add_referenced(schema, &mut used);
            let mut whole = json!({ "allOf": [schema] });
            whole["components"]["schemas"] = used.into();
            Arc::new(jsonschema::validator_for(&whole).unwrap())
        }))
    };
    let error = validator.iter_errors(value).next()?;
    Some(format!("{} at {:?}: {error}", error.kind().keyword(), error.instance_path().as_str()))
}

/// Adds the named schemas that `part` refers to, directly or not. A copy of all of them for each
/// validator would cost more than most tests do.
fn add_referenced(part: &Json, used: &mut Map<String, Json>) {
    match part {
        Json::Array(items) => items.iter().for_each(|item| add_referenced(item, used)),
        Json::Object(fields) => fields.values().for_each(|field| add_referenced(field, used)),
        Json::String(text) => {
            let name = text.strip_prefix("#/components/schemas/");
            if let Some(name) = name.filter(|name| !used.contains_key(*name)) {
                let schema = &DOCUMENT["components"]["schemas"][name];
                assert!(!schema.is_null(), "{name} is not in the document");
                used.insert(name.into(), schema.clone());
                add_referenced(schema, used);
            }
        }
        _ => {}
    }
}

/// A schema by its name.
pub fn named(name: &str) -> Json {
    assert!(!DOCUMENT["components"]["schemas"][name].is_null(), "{name} is not in the document");
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

/// What is documented for a request.
fn operation(method: &Method, path: &str) -> Option<&'static Json> {
    let path = path.split('?').next().unwrap();
    let fits = |template: &str| match template.split_once('{') {
        None => template == path,
        Some((before, rest)) => {
            let name = path.strip_prefix(before);
            let name = name.and_then(|name| name.strip_suffix(rest.split_once('}').unwrap().1));
            name.is_some_and(|name| !name.contains('/'))
        }
    };
    let paths = DOCUMENT["paths"].as_object().unwrap().iter();
    // `{gid}:abort` before `{gid}`.
    let found = paths.filter(|(template, _)| fits(template)).max_by_key(|(path, _)| path.len())?;
    found.1.get(method.as_str().to_lowercase())
}

/// Panics if a body that the node took is not what the document allows.
pub fn check_request(path: &str, body: &str) {
    let operation = operation(&Method::POST, path);
    let wanted = operation.and_then(|operation| operation.get("requestBody"));
    // Shards of later versions may send messages that this node does not know, and drops.
    let Some(wanted) = wanted.filter(|_| path != "/v1/messages") else { return };
    match serde_json::from_str::<Json>(body) {
        Ok(body) => {
            let schema = &wanted["content"]["application/json"]["schema"];
            // The document describes what clients should send. The node also takes a null where it
            // can only mean that a field is left out.
            let why = misfit(schema, &body).and_then(|_| misfit(schema, &without_nulls(&body)));
            assert_eq!(why, None, "the document forbids POST {path}: {body}");
        }
        Err(_) => assert_ne!(wanted["required"], true, "the document wants a body of {path}"),
    }
}

fn without_nulls(value: &Json) -> Json {
    match value {
        Json::Object(fields) => {
            let given = fields.iter().filter(|(_, value)| !value.is_null());
            given.map(|(name, value)| (name.clone(), without_nulls(value))).collect()
        }
        Json::Array(values) => values.iter().map(without_nulls).collect(),
        other => other.clone(),
    }
}

/// Panics if an answer is not as documented.
pub fn check_answer(method: &Method, path: &str, status: StatusCode, body: &Json) {
    let Some(operation) = operation(method, path) else { return };
    let responses = &operation["responses"];
    let documented = match &responses[status.as_str()] {
        Json::Null if status.is_success() => panic!("{method} {path}: {status} is not documented"),
        Json::Null => &responses["default"],
        documented => documented,
    };
    let contents = documented["content"].as_object().into_iter().flatten();
    for schema in contents.filter_map(|(_, content)| content.get("schema")) {
        let why = misfit(schema, body);
        assert_eq!(why, None, "{method} {path} is answered otherwise than documented: {body}");
    }
}
