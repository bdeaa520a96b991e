//! Teams that share a node: what a token with a scope can do to the transactions and sagas of
//! others, and learn of them.

mod routes;
mod sagas;
mod starts;

use axum::{body::Body, http::Request};
use handfast_node::config::Config;
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};

use crate::{
    pauses::Pauses,
    requests::{Answer, World},
    service::Service,
};

/// Tokens, each of which is its own secret: name, resources, sagas and prefixes.
const TOKENS: [(&str, [Option<&str>; 3]); 8] = [
    ("root", [None, None, None]),
    ("shop", [Some("shop,events,ghost"), Some("order"), Some("shop-")]),
    ("unlisted", [Some("shop,events"), None, Some("shop-")]),
    ("starter", [Some("shop,sagas"), None, Some("shop-")]),
    ("runner", [None, Some("order"), None]),
    ("payer", [Some("bank-api"), Some("order"), None]),
    ("bare", [Some("shop"), None, None]),
    ("two", [None, None, Some("shop-,mall-")]),
];

/// A node whose resources `shop` and `bank-api` are services. `/later` is accepted with 202, and
/// `/broken` needs an operator.
pub struct Teams {
    world: World,
    service: Service,
}

fn digest(secret: &str) -> String {
    Sha256::digest(secret).iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Teams {
    async fn new() -> Self {
        let service = Service::start(|heard| match &*heard.call {
            "POST /later" => (202, Json::Null),
            "POST /broken" => (400, Json::Null),
            _ => (200, Json::Null),
        });
        let (service, mut flags) = (service.await, Vec::new());
        for resource in ["shop", "bank-api", "ghosts"] {
            flags.push((format!("resources.{resource}.url"), service.url.clone()));
        }
        for (name, lists) in TOKENS {
            let key = |field| format!("auth.tokens.{name}.{field}");
            flags.extend([(key("role"), "operate".into()), (key("sha256"), digest(name))]);
            let lists = ["resources", "sagas", "prefixes"].into_iter().zip(lists);
            flags.extend(lists.filter_map(|(field, list)| Some((key(field), list?.into()))));
        }
        let flags: Vec<_> = flags.iter().map(|(key, value)| (&**key, &**value)).collect();
        Self { world: World::new(&flags), service }
    }

    async fn send(&self, token: &str, line: &str, body: Json) -> Answer {
        let (method, path) = line.split_once(' ').unwrap();
        let request = Request::builder().method(method).uri(path);
        let request = request.header("authorization", format!("Bearer {token}"));
        let body = if body.is_null() { Body::empty() } else { body.to_string().into() };
        self.world
            .send(request.header("content-type", "application/json").body(body).unwrap())
            .await
    }

    async fn ok(&self, token: &str, line: &str, body: Json) -> Json {
        let answer = self.send(token, line, body).await;
        assert!(answer.status.is_success(), "{token}: {line}: {}", answer.body);
        answer.body
    }

    async fn get(&self, token: &str, path: &str) -> Json {
        self.ok(token, &format!("GET {path}"), Json::Null).await
    }

    /// Returns the cause.
    async fn refused(&self, token: &str, line: &str, body: Json) -> String {
        let answer = self.send(token, line, body.clone()).await;
        let got = (answer.status.as_u16(), answer.code());
        assert_eq!(got, (403, "out_of_scope"), "{token}: {line} {body}: {}", answer.body);
        answer.body["detail"].as_str().unwrap().into()
    }

    async fn until(&self, token: &str, path: &str, so: impl Fn(&Json) -> bool) -> Json {
        let looks = async {
            let pauses = Pauses::start();
            loop {
                let shown = self.send(token, &format!("GET {path}"), Json::Null).await.body;
                if so(&shown) {
                    return shown;
                }
                pauses.wait().await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(60), looks).await.expect(path)
    }

    /// The gids of all pages.
    async fn listed(&self, token: &str, query: &str) -> Vec<String> {
        let (mut gids, mut after) = (Vec::new(), String::new());
        loop {
            let page = self.get(token, &format!("/v1/transactions?{query}{after}")).await;
            let lines = page["transactions"].as_array().unwrap().iter();
            gids.extend(lines.map(|line| line["gid"].as_str().unwrap().to_owned()));
            let Some(next) = page["next"].as_str() else { return gids };
            after = format!("&after={next}");
        }
    }
}

const BEGIN: &str = "POST /v1/transactions";

fn step(resource: &str) -> Json {
    json!({ "name": "go", "resource": resource, "kind": "step", "do": "POST /go",
        "undo": "DELETE /go" })
}

fn one(gid: &str, branch: Json) -> Json {
    json!({ "gid": gid, "ack": "applied", "branches": [branch] })
}

#[test]
fn the_lists_come_from_the_file_or_the_environment() {
    let dir = tempfile::TempDir::new().unwrap();
    let load = |text: &str, variables: &[(&str, &str)]| {
        let file = dir.path().join("handfast.toml");
        std::fs::write(&file, format!("[auth.tokens.shop]\nrole = \"write\"\n{text}")).unwrap();
        let all = [&[("SHA256", &*"ab".repeat(32))], variables]
            .concat()
            .into_iter()
            .map(|(name, value)| (format!("HANDFAST_AUTH_TOKENS_SHOP_{name}"), value.to_owned()))
            .collect::<Vec<_>>();
        let config =
            Config::load(Some(&file), all.into_iter(), &[]).map_err(|it| it.to_string())?;
        Ok::<_, String>(json!(config.scopes.get("shop").and_then(|scope| scope.lists())))
    };
    let text = "resources = [\"shop\", \"bus\"]\nsagas = [\"order\"]\nprefixes = [\"shop-\"]\n";
    let lists = json!({ "resources": ["shop", "bus"], "sagas": ["order"], "prefixes": ["shop-"] });
    assert_eq!(load(text, &[]), Ok(lists.clone()));
    let variables = [("RESOURCES", "shop, bus"), ("SAGAS", "order"), ("PREFIXES", "shop-")];
    assert_eq!(load("", &variables), Ok(lists));
    assert_eq!(load("", &[]), Ok(Json::Null));
    assert_eq!(load("resources = []", &[]), Ok(json!({ "resources": [] })));
    let twin =
        format!("sagas = []\n[auth.tokens.z]\nrole = \"read\"\nsha256 = \"{}\"", "ab".repeat(32));
    for (text, fault) in [
        ("prefixes = []", "empty"),
        ("prefixes = \"a,,b\"", "an entry is empty"),
        ("prefixes = [\"shop-*\"]", "no patterns"),
        ("prefixes = [\"shop/\"]", "begins the gids"),
        ("sagas = [\"a b\"]", "is no name"),
        (&twin, "with another scope"),
    ] {
        let error = load(text, &[]).unwrap_err();
        assert!(error.contains(fault), "{text}: {error}");
    }
}

#[tokio::test]
async fn a_team_runs_its_own_transactions_under_its_prefix() {
    let teams = Teams::new().await;
    assert_eq!(teams.get("runner", "/v1/login").await["scope"], json!({ "sagas": ["order"] }));
    let done = teams.ok("shop", BEGIN, json!({ "branches": [step("shop")] })).await;
    let gid = done["gid"].as_str().unwrap();
    assert!(gid.starts_with("shop-"), "{gid}");
    assert_eq!(teams.get("shop", &format!("/v1/transactions/{gid}")).await["outcome"], "committed");
    let refused = teams.send("two", BEGIN, one("x", step("shop"))).await;
    assert_eq!(refused.body["prefixes"], json!(["shop-", "mall-"]));
    let unknown = teams.send("shop", BEGIN, one("shop-2", step("ghost"))).await;
    assert_eq!(unknown.code(), "unknown_resource");
    assert!(!unknown.body.to_string().contains("ghosts"), "{}", unknown.body);
}

#[tokio::test]
async fn every_field_that_names_something_is_checked() {
    let teams = Teams::new().await;
    teams.ok("shop", BEGIN, json!({ "gid": "shop-open", "open": true })).await;
    let store =
        |field: &str, value: Json| json!({ "name": "b", "resource": "events", field: value });
    let call = |field: &str, value: Json| {
        json!({ "name": "b", "resource": "shop", "kind": "deliver",
            "do": "POST /", field: value })
    };
    let personal = json!([{ "stream": "shop-1", "type": "T", "personal": { "bank-1": 1 } }]);
    let message = |to| {
        json!({ "name": "b", "resource": "events", "kind": "deliver",
            "message": { "type": "T", "to": to } })
    };
    for (field, branch) in [
        ("resource", step("bank-api")),
        ("resource", step("nowhere")),
        ("order_key", call("order_key", json!("bank-1"))),
        ("fence.lock", call("fence", json!({ "lock": "bank-1", "token": 9 }))),
        ("events.stream", store("events", json!([{ "stream": "bank-1", "type": "T" }]))),
        ("events.personal", store("events", personal)),
        ("checks.stream", store("checks", json!([{ "stream": "bank-1", "expect": 1 }]))),
        ("checks.query", store("checks", json!([{ "query": [{ "types": ["T"] }] }]))),
        ("read.stream", store("read", json!({ "stream": "bank-1" }))),
        ("read.prefix", store("read", json!({ "prefix": "sho" }))),
        ("read.tags", store("read", json!({ "prefix": "shop-" }))),
        ("message.to", message("bank-1")),
        ("message.to", message("{{input.to}}")),
    ] {
        let edit = json!({ "branch": branch, "reason": "r" });
        let bulk = json!({ "filter": { "state": "open" }, "branch": branch, "reason": "r" });
        let saga = json!({ "name": "order", "version": 1, "branches": [branch] });
        for (line, body) in [
            (BEGIN, one("shop-1", branch.clone())),
            ("POST /v1/transactions/shop-open/branches", branch.clone()),
            ("POST /v1/transactions/shop-open:edit", edit.clone()),
            ("POST /v1/transactions/shop-open:edit?dry_run=true", edit),
            ("POST /v1/transactions:edit", bulk),
            ("PUT /v1/sagas/order", saga),
        ] {
            let cause = teams.refused("shop", line, body).await;
            assert!(cause.starts_with(&format!("`{field}")), "{line} {branch}: {cause}");
        }
    }
    let ask = json!({ "resource": "bank-api", "call": "GET /" });
    teams.refused("shop", BEGIN, json!({ "open": true, "ask": ask })).await;
    teams.refused("shop", BEGIN, json!({ "locks": ["bank-1"], "branches": [step("shop")] })).await;
    let session = json!({ "name": "b", "resource": "bank", "kind": "session" });
    teams.refused("shop", "POST /v1/transactions/shop-open/branches", session).await;
    assert_eq!(teams.service.calls(), [""; 0]);
    let read = [store("read", json!({ "prefix": "shop-" }))];
    teams.ok("shop", BEGIN, json!({ "isolation": "snapshot", "branches": read })).await;
}

#[tokio::test]
async fn a_transaction_at_other_resources_is_neither_shown_nor_told_nor_run_again() {
    let teams = Teams::new().await;
    let open = json!({ "gid": "shop-1", "open": true });
    teams.ok("root", BEGIN, open.clone()).await;
    teams.ok("root", "POST /v1/transactions/shop-1/branches", step("bank-api")).await;
    let missing = teams.send("bare", "GET /v1/transactions/shop-2", Json::Null).await;
    assert_eq!(missing.code(), "no_such_transaction");
    for (line, body) in [
        ("GET /v1/transactions/shop-1", Json::Null),
        ("POST /v1/transactions/shop-1:commit", Json::Null),
        ("POST /v1/transactions/shop-1:abort?dry_run=true", Json::Null),
        ("POST /v1/transactions/shop-1:signal", json!({ "name": "x" })),
        ("POST /v1/transactions/shop-1:cancel", json!({ "branch": "go" })),
        ("POST /v1/transactions/shop-1:reply", json!({ "branch": "go" })),
        ("POST /v1/transactions/shop-1/branches", step("shop")),
    ] {
        assert_eq!(teams.send("bare", line, body.clone()).await.body, missing.body, "{line}");
        // Under its own prefix, "not known" would tell the token that nothing has happened.
        teams.refused("shop", line, body).await;
    }
    for token in ["bare", "shop"] {
        assert_eq!(teams.send(token, BEGIN, open.clone()).await.code(), "other_content");
        assert_eq!(teams.listed(token, "").await, [""; 0]);
        assert_eq!(teams.get(token, "/v1/search?q=shop-1").await["found"], json!([]));
        let all = json!({ "filter": { "state": "open" } });
        let done = teams.ok(token, "POST /v1/transactions:abort", all).await;
        assert!(!done.to_string().contains("shop-1"), "{done}");
    }
    assert_eq!(teams.get("root", "/v1/transactions/shop-1").await["outcome"], "unknown");
    assert_eq!(teams.service.calls(), ["do POST /go"]);
}

#[tokio::test]
async fn pages_have_each_of_the_teams_transactions_once() {
    let teams = Teams::new().await;
    let gids: Vec<_> =
        (0..18).map(|at| format!("{}-{at}", ["shop", "bank", "mall"][at % 3])).collect();
    for (at, gid) in gids.iter().enumerate() {
        teams.ok("root", BEGIN, one(gid, step(["shop", "bank-api"][at % 2]))).await;
    }
    let all = teams.listed("root", "").await;
    let those = |wanted: fn(usize) -> bool| {
        let is_wanted = |gid: &&String| wanted(gids.iter().position(|it| it == *gid).unwrap());
        all.iter().filter(is_wanted).cloned().collect::<Vec<_>>()
    };
    for limit in ["limit=1", "limit=2", "limit=5", "limit=50"] {
        assert_eq!(teams.listed("two", limit).await, those(|at| at % 3 != 1));
        assert_eq!(teams.listed("bare", limit).await, those(|at| at % 2 == 0));
        assert_eq!(teams.listed("shop", limit).await, those(|at| at % 6 == 0));
    }
    assert_eq!(teams.listed("two", "prefix=m").await, those(|at| at % 3 == 2));
    assert_eq!(teams.listed("two", "prefix=bank").await, [""; 0]);
}

#[tokio::test]
async fn a_team_sees_its_own_troubles_and_not_who_is_in_its_way() {
    let teams = Teams::new().await;
    let delivery = |call| {
        json!({ "name": "b", "resource": "shop", "kind": "deliver", "do": call,
            "order_key": "shop-k" })
    };
    let first =
        json!({ "gid": "bank-1", "locks": ["shop-l"], "branches": [delivery("POST /broken")] });
    teams.ok("root", BEGIN, first).await;
    teams.until("root", "/v1/transactions/bank-1", |it| it["stuck"] == true).await;
    teams.ok("shop", BEGIN, json!({ "gid": "shop-1", "branches": [delivery("POST /")] })).await;
    let waits_for = |it: &Json| it["branches"][0]["waits_for"].clone();
    let all = teams.until("root", "/v1/transactions/shop-1", |it| waits_for(it).is_string()).await;
    assert_eq!(waits_for(&all), "bank-1 (order key \"shop-k\")");
    let own = teams.get("shop", "/v1/transactions/shop-1").await;
    assert_eq!(waits_for(&own), "(hidden) (order key \"shop-k\")");
    let locked = json!({ "locks": ["shop-l"], "lock_wait_ms": 0, "branches": [step("shop")] });
    for (token, is_told) in [("root", true), ("shop", false)] {
        let held = teams.send(token, BEGIN, locked.clone()).await;
        assert_eq!(held.code(), "lock_held");
        assert_eq!(held.body.to_string().contains("bank-1"), is_told, "{}", held.body);
    }
    let broken =
        json!({ "name": "b", "resource": "shop", "kind": "deliver", "do": "POST /broken" });
    teams.ok("shop", BEGIN, json!({ "gid": "shop-2", "branches": [broken] })).await;
    // Lists read the log, which learns it a moment later than the transaction's own view.
    let is_listed = |it: &Json| it["transactions"][1].is_object();
    teams.until("root", "/v1/transactions?state=stuck", is_listed).await;
    for token in ["shop", "two"] {
        let overview = teams.get(token, "/v1/overview").await;
        let counts = &overview["counts"];
        assert_eq!((&counts["stuck"], &counts["committing"]), (&json!(1), &json!(2)), "{overview}");
        assert_eq!(overview["concerns"][0]["examples"], json!(["shop-2"]), "{overview}");
        assert!(!overview.to_string().contains("bank-1"), "{overview}");
        assert_eq!(teams.listed(token, "state=stuck").await, ["shop-2"]);
        let error = overview["concerns"][0]["filter"]["error"].clone();
        let bulk = json!({ "filter": { "error": error }, "dry_run": true });
        let done = teams.ok(token, "POST /v1/transactions:retry", bulk).await;
        assert_eq!(done["taken"], json!(["shop-2"]));
    }
}

/// Once its lease has ended, no secret is checked.
#[tokio::test]
async fn a_request_about_leased_work_shows_no_transaction_of_another_team() {
    let (teams, gid) = (Teams::new().await, "01a2cc13-a99d-8f45-b728-fd24dd801000");
    teams.ok("root", BEGIN, one(gid, step("bank-api"))).await;
    let body = json!({ "leased": { "secret": "guessed", "deadline": 1, "sessions": [] } });
    teams.ok("root", &format!("POST /v1/transactions/{gid}:commit"), body.clone()).await;
    let shown = teams.ok("bare", &format!("POST /v1/transactions/{gid}:abort"), body).await;
    assert_eq!(shown["outcome"], "unknown", "{shown}");
}
