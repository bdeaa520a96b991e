//! Every route, with the token of another team. A new route is tried without a change here, or
//! fails until it has a body below.

use handfast_server::{api, http::door::Listed};
use serde_json::{Value as Json, json};

use super::{BEGIN, Teams, step};

/// The name of everything that the bank has.
const THEIRS: &str = "bank-1";

/// What the bank's own token sees of its things.
const VIEWS: [&str; 11] = [
    "/v1/transactions/bank-1",
    "/v1/sagas",
    "/v1/keys",
    "/v1/events",
    "/v1/streams",
    "/v1/groups",
    "/v1/schemas",
    "/v1/flows",
    "/v1/retention",
    "/v1/snapshots/bank-1",
    "/v1/subjects/bank-1",
];

/// A body that is right for the request, and names the bank's things.
fn body(line: &str, lease: &str) -> Option<Json> {
    let (filter, reason) = (json!({ "state": "open" }), "r");
    let event =
        json!({ "stream": THEIRS, "type": THEIRS, "data": {}, "personal": { THEIRS: { "a": 1 } } });
    Some(match line.strip_prefix("POST /v1/").or(line.strip_prefix("PUT /v1/"))? {
        "transactions" => json!({ "gid": THEIRS, "open": true, "deadline_ms": 600_000 }),
        "transactions:commit"
        | "transactions:abort"
        | "transactions:retry"
        | "transactions:restart"
        | "transactions:erase"
        | "transactions:rerun" => json!({ "filter": filter, "reason": reason }),
        "transactions:extend" => json!({ "filter": filter, "by": "1h", "reason": reason }),
        "transactions:edit" => {
            json!({ "filter": filter, "branch": step("shop"), "reason": reason })
        }
        "transactions:resolve" => {
            json!({ "filter": filter, "outcome": "aborted", "reason": reason })
        }
        "cuts" | "session-leases" => json!({ "resources": ["bank"] }),
        "session-leases:report" => json!({ "gid_prefix": THEIRS, "secret": "s", "decided": {} }),
        "workers/{resource}:poll" => json!({ "worker": "w" }),
        "workers/{resource}/ended-steps" => json!({ "sagas": [], "ended_for_ms": 0, "rows": [] }),
        "sagas/{name}" | "sagas/{name}:compare" => {
            json!({ "name": THEIRS, "version": 1, "branches": [step("bank-api")] })
        }
        "locks/{name}:acquire" => json!({ "owner": THEIRS, "ttl_ms": 600_000 }),
        "leases:renew" => json!({ "leases": [lease] }),
        "keys/{scope}/{key}:begin" => json!({}),
        "events:append" => json!({ "events": [event] }),
        "retention:set" => json!({ "prefix": THEIRS, "max_count": 5 }),
        "retention:remove" => json!({ "prefix": THEIRS }),
        "events:reset-fence" => json!({ "lock": THEIRS, "token": 1, "reason": reason }),
        "schemas" | "schemas:check" => {
            json!({ "type": THEIRS, "versions": [{ "schema": { "type": "object" } }] })
        }
        "snapshots/{stream}" => json!({ "format": "f", "first": 1, "version": 1, "position": 1,
            "at_ms": 1, "state": THEIRS }),
        "projections/{name}" => json!({ "version": 1, "position": 0 }),
        "groups/{group}:done" | "groups/{group}:renew" => json!({ "lease": "l" }),
        "groups/{group}:failed" => json!({ "lease": "l", "position": 1, "reason": reason }),
        "groups/{group}:skip" => json!({ "key": THEIRS, "reason": reason }),
        "streams/{stream}:cut" => json!({ "before": 1 }),
        "subjects/{name}:forget" | "locks/{name}:release" => json!({ "reason": reason }),
        "groups/{group}" => json!({ "prefix": THEIRS }),
        "flows/{name}" => json!({ "flow": THEIRS, "start": "A", "completed": ["B"],
            "expect": { "A": { "one_of": ["B"], "within_ms": 1_000 } } }),
        _ => return None,
    })
}

fn filled(line: &str, lease: &str) -> String {
    let line = line.replace("{lease}", lease);
    let parts = line.split(['{', '}']).enumerate();
    parts.map(|(at, part)| if at % 2 == 0 { part } else { THEIRS }).collect()
}

/// Returns the lease of the bank's lock.
async fn fill(teams: &Teams) -> String {
    let mut lease = String::new();
    for line in [
        BEGIN,
        "PUT /v1/sagas/{name}",
        "POST /v1/locks/{name}:acquire",
        "POST /v1/keys/{scope}/{key}:begin",
        "POST /v1/schemas",
        "POST /v1/events:append",
        "POST /v1/retention:set",
        "PUT /v1/groups/{group}",
        "PUT /v1/flows/{name}",
        "PUT /v1/projections/{name}",
    ] {
        let made = teams.ok("root", &filled(line, ""), body(line, "").unwrap()).await;
        if line.ends_with(":acquire") {
            lease = made["lease"].as_str().unwrap().into();
        }
    }
    teams.ok("root", "POST /v1/transactions/bank-1/branches", step("shop")).await;
    let mut snapshot = body("PUT /v1/snapshots/{stream}", "").unwrap();
    snapshot["at_ms"] = teams.get("root", "/v1/events").await["events"][0]["at_ms"].clone();
    teams.ok("root", "PUT /v1/snapshots/bank-1", snapshot).await;
    lease
}

/// Without what changes by itself.
fn lasting(view: &Json) -> Json {
    match view {
        Json::Array(all) => all.iter().map(lasting).collect(),
        Json::Object(fields) => {
            let moves =
                |name: &str| name.ends_with("_ms") || ["lag", "behind", "position"].contains(&name);
            let fields = fields.iter().filter(|(name, _)| !moves(name));
            fields.map(|(name, value)| (name.clone(), lasting(value))).collect()
        }
        other => other.clone(),
    }
}

#[tokio::test]
async fn no_route_shows_or_changes_what_another_team_has() {
    let teams = Teams::new().await;
    let lease = fill(&teams).await;
    let mut before = Vec::new();
    for path in VIEWS {
        before.push(teams.get("root", path).await);
        assert!(before.last().unwrap().to_string().contains(THEIRS), "{path}");
    }
    let (for_scopes, mut wrong) = (api::listed_for_scopes(), Vec::new());
    for listed in api::listed().into_iter().filter(|listed| listed.role.is_some()) {
        let Listed { method, path, .. } = &listed;
        let line = format!("{method} {path}");
        let query = if path == "/v1/search" { "?q=ba" } else { "" };
        let sent =
            body(&line, &lease).unwrap_or(if method == "GET" { Json::Null } else { json!({}) });
        let answer = teams.send("shop", &(filled(&line, &lease) + query), sent).await;
        let is_refused = (answer.status.as_u16(), answer.code()) == (403, "out_of_scope");
        let is_silent = match &**path {
            // It has the token's own refused commands, with the names that these had.
            "/v1/audit" => !answer.body.to_string().contains("root"),
            // The documents of the API speak of a bank, too.
            _ => !path.starts_with("/v1/") || !answer.body.to_string().contains("bank"),
        };
        let is_right = match path.contains('{') || !for_scopes.contains(&listed) {
            true => is_refused,
            false if method == "GET" => answer.status.is_success() && is_silent,
            false => is_refused || answer.status.is_success() && is_silent,
        };
        wrong.extend((!is_right).then(|| format!("{line}: {} {}", answer.status, answer.body)));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    for (path, before) in VIEWS.iter().zip(&before) {
        assert_eq!(lasting(&teams.get("root", path).await), lasting(before), "{path}");
    }
    teams.ok("root", &format!("POST /v1/leases/{lease}:renew"), json!({})).await;
}

#[tokio::test]
async fn a_report_of_decisions_needs_their_resources() {
    let teams = Teams::new().await;
    let report = json!({ "gid_prefix": THEIRS, "secret": "s", "decided": { "bank": [1000] } });
    for (token, status) in [("bare", 403), ("runner", 403), ("root", 204)] {
        let answer = teams.send(token, "POST /v1/session-leases:report", report.clone()).await;
        assert_eq!(answer.status, status, "{token}: {}", answer.body);
    }
}

#[test]
fn what_concerns_the_whole_node_is_not_for_scopes() {
    let for_scopes = api::listed_for_scopes();
    for path in ["/metrics", "/v1/backup", "/v1/loss", "/v1/messages", "/v1/inquiries/{branch}"] {
        assert!(api::listed().iter().any(|listed| listed.path == path), "{path}");
        assert!(for_scopes.iter().all(|listed| listed.path != path), "{path}");
    }
}
