//! The OpenAPI document is fresh, and says all that the router answers.

use axum::{
    body::Body,
    http::{Method, Request, StatusCode},
};
use handfast_server::{api, http::door::Listed};
use serde_json::Value as Json;

use crate::{contract, requests::World};

#[test]
fn the_document_is_fresh() {
    crate::assert_fresh("openapi.json", &api::document());
}

#[test]
fn the_document_is_openapi() {
    let document = oas3::from_json(api::document()).unwrap();
    let operations = document.operations();
    let mut ids: Vec<_> = operations.map(|(.., one)| one.operation_id.clone().unwrap()).collect();
    ids.sort_unstable();
    let twice: Vec<_> = ids.windows(2).filter(|pair| pair[0] == pair[1]).collect();
    assert!(ids.len() > 20 && twice.is_empty(), "names of operations are there twice: {twice:?}");
}

/// Clients are generated from the document: they must be able to send what the manual shows.
#[test]
fn the_document_allows_every_example_of_the_manual() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut count = 0;
    for page in files(&root.join("docs")).into_iter().chain([root.join("README.md")]) {
        // That is how shards and other participants are called, not this API.
        if page.extension().is_none_or(|e| e != "md") || page.ends_with("participant-protocol.md") {
            continue;
        }
        let text = std::fs::read_to_string(&page).unwrap();
        for (kind, example) in examples(&text) {
            for value in values(kind, example) {
                let schema = contract::named(schema_of(&value));
                let why = contract::misfit(&schema, &value);
                assert_eq!(why, None, "{}: {example}", page.display());
                count += 1;
            }
        }
    }
    assert!(count > 12, "only {count}");
}

/// All files in a directory and its subdirectories.
fn files(dir: &std::path::Path) -> Vec<std::path::PathBuf> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// Each block of code, with its language.
fn examples(page: &str) -> impl Iterator<Item = (&str, &str)> {
    let blocks = page.split("```").skip(1).step_by(2);
    blocks.map(|block| block.split_once('\n').unwrap_or_default())
}

/// What is sent or answered in a block of code.
fn values(kind: &str, example: &str) -> Vec<Json> {
    match kind {
        // Objects of Kubernetes and clients of Keycloak are not sent to this API.
        "yaml" if example.starts_with("apiVersion:") => Vec::new(),
        "json" if example.contains("\"clientId\":") => Vec::new(),
        // More entries of a list.
        "yaml" if example.starts_with("  - ") => handfast_saga::parse(example).unwrap(),
        // A file of cases for `saga test` is no request.
        "yaml" if example.contains("\ncases:") => Vec::new(),
        "yaml" => vec![handfast_saga::parse(example).unwrap()],
        // Some branches of a list, or several answers.
        "json" => serde_json::from_str(&format!("[{example}]")).unwrap_or_else(|_| {
            let answers = serde_json::Deserializer::from_str(example).into_iter();
            answers.map(Result::unwrap).collect()
        }),
        "http" => {
            let (_, body) = example.split_once('\n').unwrap();
            serde_json::from_str(body).into_iter().collect()
        }
        // A request with such a key goes to the reader's own service. The shell fills in others.
        "sh" if !example.contains("Idempotency-Key:") && !example.contains("'$") => {
            let bodies =
                example.split(" -d '").skip(1).map(|rest| rest.split('\'').next().unwrap());
            bodies.map(|body| serde_json::from_str(body).unwrap()).collect()
        }
        _ => Vec::new(),
    }
}

/// What an example is, by the fields that only this has.
fn schema_of(example: &Json) -> &'static str {
    let has = |field: &str| example.get(field).is_some();
    match example {
        _ if has("flow") && has("start") => "FlowDefinition",
        _ if has("version") => "SagaDefinition",
        _ if has("branches") || has("open") => "BeginTransaction",
        _ if has("filter") && has("outcome") => "BulkResolve",
        _ if has("filter") => "Bulk",
        _ if example["branch"].is_object() && has("reason") => "Edit",
        _ if example["kind"] == "session" => "SessionBranch",
        _ if has("usable_ms") => "SessionLease",
        _ if has("decided") => "ReportDecided",
        _ if has("leased") || has("own_commits") => "CommitTransaction",
        _ if has("resources") && has("deadline_ms") => "TakeSessionLease",
        _ if has("resource") => "Branch",
        _ if has("rollback") => "Session",
        _ if has("records") => "DryRun",
        _ if has("attempt") || has("done_at_ms") => "BegunKey",
        _ if has("fingerprint") => "BeginKey",
        _ if has("point") => "CheckpointKey",
        _ if has("response") => "CompleteKey",
        _ if has("lease") && has("events") => "TakenEvents",
        _ if has("events") && has("stream") => "StreamPage",
        _ if has("events") && has("next") => "EventPage",
        _ if has("events") => "AppendEvents",
        _ if has("versions") && has("type") => "EventSchema",
        _ if has("schema") => "SchemaVersion",
        _ if has("versions") => "AppendedEvents",
        _ if has("worker") => "TakeEvents",
        _ if has("types") => "GroupSettings",
        _ if has("lease") => "Lease",
        _ if has("ack") => "CommitTransaction",
        _ if has("owner") => "AcquireLock",
        _ if has("name") && has("data") => "SendSignal",
        _ if has("branch") && has("status") => "Receipt",
        _ if has("branch") => "SendReply",
        _ if has("by_ms") => "AdvanceClock",
        _ => panic!("which schema has {example}?"),
    }
}

#[test]
fn every_reference_in_the_document_leads_somewhere() {
    let document: Json = serde_json::from_str(&api::document()).unwrap();
    let mut found = 0;
    visit(&document, &mut |reference| {
        let pointer = reference.strip_prefix('#').unwrap();
        assert!(document.pointer(pointer).is_some(), "{reference} leads nowhere");
        found += 1;
    });
    assert!(found > 20);
}

fn visit(value: &Json, seen: &mut impl FnMut(&str)) {
    match value {
        Json::Object(object) => {
            if let Some(Json::String(reference)) = object.get("$ref") {
                seen(reference);
            }
            object.values().for_each(|value| visit(value, seen));
        }
        Json::Array(items) => items.iter().for_each(|value| visit(value, seen)),
        _ => {}
    }
}

/// Nobody believes that a parameter did something which nobody read.
#[tokio::test]
async fn whatever_does_something_refuses_a_query_that_it_does_not_know() {
    let world = World::new(&[]);
    let document: Json = serde_json::from_str(&api::document()).unwrap();
    let mut asked = 0;
    for (path, operations) in document["paths"].as_object().unwrap() {
        for method in operations.as_object().unwrap().keys().filter(|method| *method != "get") {
            let path = path.replace("{gid}", "g").replace("{name}", "bank");
            let request = Request::builder().method(&*method.to_uppercase());
            let request = request.uri(format!("{path}?colour=red")).body(Body::empty());
            let answer = world.send(request.unwrap()).await;
            let said = (answer.status.as_u16(), answer.code());
            assert_eq!(said, (400, "bad_query"), "{method} {path}: {}", answer.body);
            asked += 1;
        }
    }
    assert!(asked > 12, "{asked}");
}

#[tokio::test]
async fn what_is_documented_is_answered_and_what_is_answered_is_documented() {
    let world = World::new(&[]);
    let document: Json = serde_json::from_str(&api::document()).unwrap();
    let paths = document["paths"].as_object().unwrap();
    for (path, operations) in paths {
        let concrete =
            path.replace("{gid}", "g").replace("{name}", "bank").replace("{branch}", "b");
        for method in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
            let documented = operations.get(method.to_lowercase()).is_some();
            let method: Method = method.parse().unwrap();
            let request = Request::builder().method(&method).uri(&concrete);
            let answer = world.send(request.body(Body::empty()).unwrap()).await;
            let routed =
                answer.status != StatusCode::METHOD_NOT_ALLOWED && answer.code() != "no_such_route";
            // A GET of `…:commit` is a question for a gid that ends so, not a route of its own.
            let asks = [Method::GET, Method::PUT, Method::DELETE].contains(&method);
            let verb_as_gid = asks && path.contains("}:");
            assert!(documented == routed || verb_as_gid, "{method} {path}: {}", answer.status);
            if answer.status == StatusCode::METHOD_NOT_ALLOWED {
                let allowed = answer.headers["allow"].to_str().unwrap();
                let mut methods = operations.as_object().unwrap().keys();
                let is_allowed = |method: &String| allowed.contains(&method.to_uppercase());
                assert!(methods.all(is_allowed), "{path} allows {allowed}");
            }
        }
    }
    for Listed { method, path, .. } in api::listed() {
        let known = document["paths"][&path][method.as_str().to_lowercase()].is_object();
        assert!(known, "{method} {path} is not in docs/openapi.json");
    }
}

/// What openapi-python-client and openapi-typescript cannot read.
#[test]
fn the_document_suits_code_generators() {
    let text = api::document();
    assert!(!text.contains("\"items\": false"));
    let schemas = &serde_json::from_str::<Json>(&text).unwrap()["components"]["schemas"];
    for name in ["Call", "BegunKey"] {
        let mut variants = schemas[name]["oneOf"].as_array().unwrap().iter();
        assert!(variants.all(|one| one["$ref"].is_string() || one["type"] == "string"), "{name}");
    }
    for field in ["taken", "left_out"] {
        assert!(schemas["BulkRestarted"]["properties"][field].is_object(), "{field}");
    }
    for form in schemas["Statement"]["oneOf"].as_array().unwrap() {
        assert_eq!(form["minItems"], form["prefixItems"].as_array().unwrap().len());
    }
}
