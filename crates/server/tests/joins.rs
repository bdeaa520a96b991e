//! Services that add branches to another caller's transaction, with its ticket.

use axum::{body::Body, http::Request};
use handfast_client::wire::join::JoinHeader;
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};

use crate::{
    requests::{Answer, World},
    service::Service,
    steps::{step, well},
};

const OWNER: &str = "9f2c41d07be35a68";

/// The teams `shop` and `bank`, each with a token of that name, a prefix, a resource, and one
/// whose rules read the input. `root` is an operator.
struct Teams {
    world: World,
    service: Service,
}

/// One run of the bank's handler.
struct Run<'a> {
    teams: &'a Teams,
    header: String,
    owner: &'a str,
}

fn receipt(name: &str) -> Json {
    json!({ "name": name, "resource": "bank-api", "kind": "deliver", "do": "POST /receipt" })
}

fn status(answer: &Answer) -> (u16, &str) {
    (answer.status.as_u16(), answer.code())
}

impl Teams {
    async fn new() -> Self {
        let (service, mut flags) = (Service::start(well).await, Vec::new());
        for (token, resource) in [("root", ""), ("shop", "svc"), ("bank", "bank-api")] {
            let key = |field| format!("auth.tokens.{token}.{field}");
            let digest = Sha256::digest(token).iter().map(|byte| format!("{byte:02x}")).collect();
            let role = if resource.is_empty() { "operate" } else { "write" };
            flags.extend([(key("sha256"), digest), (key("role"), role.into())]);
            if !resource.is_empty() {
                flags.push((format!("resources.{resource}.url"), service.url.clone()));
                flags.push((format!("resources.{token}-ruled.url"), service.url.clone()));
                let rule = "body.card == input.card".into();
                flags.push((format!("resources.{token}-ruled.responses.done"), rule));
                flags.push((key("resources"), format!("{resource},{token}-ruled")));
                flags.push((key("prefixes"), format!("{token}-")));
            }
        }
        let flags: Vec<_> = flags.iter().map(|(key, value)| (&**key, &**value)).collect();
        Self { world: World::new(&flags), service }
    }

    async fn send(&self, token: &str, path: &str, body: Json, more: &[(&str, &str)]) -> Answer {
        let request = if body.is_null() { Request::get(path) } else { Request::post(path) };
        let request = more.iter().fold(request, |request, (name, it)| request.header(*name, *it));
        let request = request.header("authorization", format!("Bearer {token}"));
        let body = if body.is_null() { Body::empty() } else { body.to_string().into() };
        let request = request.header("content-type", "application/json").body(body);
        self.world.send(request.unwrap()).await
    }

    /// Opens a transaction with a step that has an output, and returns its ticket.
    async fn open(&self, gid: &str) -> String {
        let body = json!({ "gid": gid, "open": true, "joinable": true, "owner": OWNER,
            "input": { "card": "4242" }, "branches": [step("book")] });
        let opened = self.send("shop", "/v1/transactions", body, &[]).await;
        assert_eq!(opened.status, 202, "{}", opened.body);
        opened.body["join"].as_str().unwrap().into()
    }

    async fn commit(&self, gid: &str, joined: &[&str]) -> Answer {
        let body = json!({ "owner": OWNER, "joined": joined });
        self.send("shop", &format!("/v1/transactions/{gid}:commit"), body, &[]).await
    }

    fn run<'a>(&'a self, ticket: &str, call: &str, owner: &'a str) -> Run<'a> {
        Run { teams: self, header: format!("{ticket}/{call}"), owner }
    }

    fn receipts(&self) -> usize {
        self.service.calls().iter().filter(|call| call.ends_with("/receipt")).count()
    }
}

impl Run<'_> {
    async fn send(&self, path: &str, body: Json) -> Answer {
        let headers = [("handfast-join", &*self.header), ("handfast-owner", self.owner)];
        self.teams.send("bank", &format!("/v1/transactions/{path}"), body, &headers).await
    }
}

#[tokio::test]
async fn a_reported_branch_of_another_team_commits_after_a_restart() {
    let mut teams = Teams::new().await;
    let ticket = teams.open("shop-1").await;
    let added = teams.run(&ticket, "call1", "a").send("shop-1/branches", receipt("call1:r")).await;
    assert_eq!(added.status, 200, "{}", added.body);
    assert_eq!(added.body["branches"].as_array().unwrap().len(), 1, "{}", added.body);

    teams.world = teams.world.restart().await;
    assert_eq!(teams.open("shop-1").await, ticket);
    let run = teams.run(&ticket, "call1.1", "b");
    assert_eq!(run.send("shop-1/branches", receipt("call1.1:r")).await.status, 200);
    let committed = teams.commit("shop-1", &["call1:r", "call1.1:r", "call1:r"]).await;
    assert_eq!(committed.status, 200, "{}", committed.body);
    teams.service.hears(3).await;
    assert_eq!(teams.receipts(), 2);

    let shown = teams.send("shop", "/v1/transactions/shop-1", Json::Null, &[]).await.body;
    assert_eq!((&shown["joinable"], shown.get("join")), (&json!(true), None));
    assert_eq!(shown["branches"][1]["joined_by"], "call1");
    let listed = teams.send("shop", "/v1/transactions", Json::Null, &[]).await.body;
    assert_eq!(listed["transactions"][0]["gid"], "shop-1", "{listed}");
    let listed = teams.send("bank", "/v1/transactions", Json::Null, &[]).await.body;
    assert_eq!(listed["transactions"], json!([]));

    let late = teams.run(&ticket, "call2", "c").send("shop-1/branches", receipt("call2:r")).await;
    assert_eq!(status(&late), (409, "wrong_state"));
    let late = run.send("shop-1:abort", json!({})).await;
    assert_eq!(status(&late), (409, "wrong_state"));
    assert!(!late.body.to_string().contains("\"book\""), "{}", late.body);
}

#[tokio::test]
async fn a_commit_aborts_unless_it_names_exactly_the_joined_branches() {
    let teams = Teams::new().await;
    for (gid, joined) in [("shop-1", &[][..]), ("shop-2", &["call1:r", "call2:r"])] {
        let ticket = teams.open(gid).await;
        let run = teams.run(&ticket, "call1", "a");
        run.send(&format!("{gid}/branches"), receipt("call1:r")).await;
        let aborted = teams.commit(gid, joined).await;
        assert_eq!(status(&aborted), (409, "unreported_branch"), "{}", aborted.body);
        assert_eq!(status(&teams.commit(gid, &["call1:r"]).await), (409, "unreported_branch"));
    }
    assert_eq!(teams.receipts(), 0);
}

#[tokio::test]
async fn only_the_owner_commits() {
    let teams = Teams::new().await;
    let (ticket, path) = (teams.open("shop-1").await, "/v1/transactions/shop-1:commit");
    let secret = ticket.split_once('/').unwrap().1;
    for (token, body) in
        [("shop", json!({})), ("root", json!({})), ("shop", json!({ "owner": secret }))]
    {
        assert_eq!(status(&teams.send(token, path, body, &[]).await), (403, "not_owner"));
    }
    let run = teams.run(&ticket, "call1", "a");
    for verb in ["commit", "signal", "cancel", "abort?dry_run=true"] {
        let refused = run.send(&format!("shop-1:{verb}"), json!({ "owner": OWNER })).await;
        assert_eq!(status(&refused), (403, "not_owner"), "{verb}");
    }
    assert_eq!(teams.commit("shop-1", &[]).await.status, 200);
}

#[tokio::test]
async fn a_call_belongs_to_the_first_run_that_joins() {
    let teams = Teams::new().await;
    let ticket = teams.open("shop-1").await;
    let [first, second] = ["a", "b"].map(|owner| teams.run(&ticket, "call1", owner));
    for _ in 0..2 {
        assert_eq!(first.send("shop-1/branches", receipt("call1:r")).await.status, 200);
    }
    for name in ["call1:r", "call1:other"] {
        let repeated = second.send("shop-1/branches", receipt(name)).await;
        assert_eq!(status(&repeated), (409, "repeated_call"));
    }
    let taken = teams.run(&ticket, "call2", "b").send("shop-1/branches", receipt("call1:r")).await;
    assert_eq!(taken.code(), "other_content");
    assert_eq!(teams.commit("shop-1", &["call1:r"]).await.status, 200);
}

#[tokio::test]
async fn a_ticket_allows_only_deliveries_of_own_values_at_own_resources() {
    let teams = Teams::new().await;
    let ticket = teams.open("shop-1").await;
    let with = |field: &str, value: Json| {
        let mut branch = receipt("call1:r");
        branch[field] = value;
        branch
    };
    let guess = json!({ "retry": ["input.card == '4242'"] });
    let session = json!({ "name": "call1:s", "resource": "bank", "kind": "session" });
    for (branch, code) in [
        (with("resource", json!("svc")), "out_of_scope"),
        (session, "out_of_scope"),
        (with("kind", json!("step")), "not_owner"),
        (with("do", json!("POST /{{input.card}}")), "not_owner"),
        (with("do", json!({ "call": "POST /", "body": { "id": "{{book.id}}" } })), "not_owner"),
        (with("if", json!("input.card == '4242'")), "not_owner"),
        (with("delay", json!("{{input.card}}s")), "not_owner"),
        (with("after", json!(["book"])), "not_owner"),
        (with("do", json!("POST /{{response(book).status}}")), "not_owner"),
        (with("do", json!("POST /{{result(book).id}}")), "not_owner"),
        (with("responses", guess.clone()), "not_owner"),
        (with("do", json!({ "call": "POST /", "responses": guess })), "not_owner"),
        (with("responses", json!({ "retry": ["[input].exists(it, 'card' in it)"] })), "not_owner"),
        (with("lock_timeout", json!("{{input.card}}")), "not_owner"),
        (with("reply_within", json!("{{input.card}}")), "not_owner"),
        (with("resource", json!("bank-ruled")), "not_owner"),
    ] {
        let refused =
            teams.run(&ticket, "call1", "a").send("shop-1/branches", branch.clone()).await;
        assert_eq!(status(&refused), (403, code), "{branch}");
    }
    let mut own = with("responses", json!({ "done": [202, "body.input == 'input'"] }));
    own["do"] = json!("POST /{{gid}}");
    assert_eq!(teams.run(&ticket, "call1", "a").send("shop-1/branches", own).await.status, 200);
    assert_eq!(teams.commit("shop-1", &["call1:r"]).await.status, 200);
}

#[tokio::test]
async fn a_wrong_ticket_allows_nothing() {
    let teams = Teams::new().await;
    let (ticket, other) = (teams.open("shop-1").await, teams.open("shop-2").await);
    let plain = json!({ "gid": "shop-plain", "open": true, "owner": OWNER });
    assert_eq!(teams.send("shop", "/v1/transactions", plain, &[]).await.body.get("join"), None);
    let header: JoinHeader = format!("{ticket}/call1").parse().unwrap();
    assert!(!format!("{header:?}").contains(header.ticket.secret()));
    let renamed = other.replace("shop-2", "shop-1");
    for (gid, run) in [
        ("shop-1", teams.run(&other, "call1", "a")),
        ("shop-1", teams.run(&renamed, "call1", "a")),
        ("shop-1", teams.run("shop-1", "call1", "a")),
        ("shop-1", teams.run(&ticket, "call 1", "a")),
        ("shop-1", teams.run(&ticket, "call/1", "a")),
        ("shop-1", teams.run(&ticket, &"c".repeat(33), "a")),
        ("shop-1", teams.run(&ticket, "call1", "a b")),
        ("shop-plain", teams.run(&ticket, "call1", "a")),
        ("shop-none", teams.run(&ticket, "call1", "a")),
    ] {
        for (path, body) in [("/branches", receipt("call1:r")), (":abort", json!({}))] {
            let refused = run.send(&format!("{gid}{path}"), body).await;
            assert_eq!(status(&refused), (403, "bad_ticket"), "{gid} {}", run.header);
        }
    }
    assert_eq!(teams.commit("shop-1", &[]).await.status, 200);
}

#[tokio::test]
async fn a_service_aborts_and_tells_the_owner_whether_to_try_again() {
    let teams = Teams::new().await;
    for (gid, retryable) in [("shop-1", true), ("shop-2", false)] {
        let ticket = teams.open(gid).await;
        let body = json!({ "reason": "a conflict", "retryable": retryable });
        let aborted = teams.run(&ticket, "call1", "a").send(&format!("{gid}:abort"), body).await;
        assert_eq!(aborted.body["outcome"], "aborted", "{}", aborted.body);
        assert!(!aborted.body.to_string().contains("\"book\""), "{}", aborted.body);
        let told = teams.commit(gid, &[]).await;
        assert_eq!(status(&told), (409, "caller_abort"));
        assert_eq!(told.body["transaction"]["reason"]["retryable"], retryable);
    }
}

#[tokio::test]
async fn a_transaction_that_cannot_be_joinable_is_refused_with_the_cause() {
    let teams = Teams::new().await;
    let ask = json!({ "resource": "svc", "call": "POST /ask" });
    for (mut body, cause) in [
        (json!({ "owner": OWNER, "branches": [step("book")] }), "needs `open`"),
        (json!({ "open": true }), "at least 16"),
        (json!({ "open": true, "owner": "worker-1" }), "at least 16"),
        (json!({ "open": true, "owner": OWNER, "ask": ask }), "neither `ask`"),
    ] {
        body["joinable"] = true.into();
        let refused = teams.send("shop", "/v1/transactions", body, &[]).await;
        assert_eq!(refused.code(), "wrong_shape");
        assert!(refused.body["detail"].as_str().unwrap().contains(cause), "{}", refused.body);
    }
}
