//! A token with prefixes at locks, keys, events, groups and flows.

mod events;
mod workers;

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};

use crate::requests::{Answer, World};

/// `admin` has no scope, `shop` has two prefixes, and `bank` one. Each name is also the token.
fn world() -> World {
    let mut flags = Vec::new();
    for (name, prefixes) in [("admin", ""), ("shop", "shop-,cart-"), ("bank", "bank-")] {
        let digest: String = Sha256::digest(name).iter().map(|it| format!("{it:02x}")).collect();
        for (key, value) in [("role", "operate"), ("sha256", &digest), ("prefixes", prefixes)] {
            if !value.is_empty() {
                flags.push((format!("auth.tokens.{name}.{key}"), value.to_owned()));
            }
        }
    }
    World::new(&Vec::from_iter(flags.iter().map(|(key, value)| (&**key, &**value))))
}

/// `line` is the token, the method and the path.
fn request(line: &str, body: &Json) -> Request<Body> {
    let [token, method, path] = *Vec::from_iter(line.split(' ')) else { panic!("{line}") };
    let request = Request::builder().method(method).uri(path);
    let request = request.header("authorization", format!("Bearer {token}"));
    match body {
        Json::Null => request.body(Body::empty()),
        _ => request.header("content-type", "application/json").body(body.to_string().into()),
    }
    .unwrap()
}

async fn ask(world: &World, line: &str, body: Json) -> Answer {
    world.send(request(line, &body)).await
}

async fn done(world: &World, line: &str, body: Json) -> Json {
    let answer = ask(world, line, body).await;
    assert!(answer.status.is_success(), "{line}: {}", answer.body);
    answer.body
}

async fn get(world: &World, token: &str, path: &str) -> Json {
    done(world, &format!("{token} GET {path}"), Json::Null).await
}

async fn append(world: &World, token: &str, events: Json) -> Json {
    done(world, &format!("{token} POST /v1/events:append"), json!({ "events": events })).await
}

fn event(stream: &str) -> Json {
    json!({ "stream": stream, "type": "Opened" })
}

/// The text at a JSON pointer of each entry of a list.
fn each(list: &Json, pointer: &str) -> Vec<String> {
    let text = |entry: &Json| entry.pointer(pointer).unwrap().as_str().unwrap().to_owned();
    list.as_array().unwrap_or_else(|| panic!("{list}")).iter().map(text).collect()
}

/// The names on all pages of a list, as `shop` sees them.
async fn names(world: &World, list: &str, limit: usize) -> Vec<String> {
    let (mut all, mut after) = (Vec::new(), String::new());
    loop {
        let page = get(world, "shop", &format!("/v1/{list}?limit={limit}{after}")).await;
        let found = each(&page[list], "/name");
        assert!(found.len() <= limit && !page.to_string().contains("bank"), "{page}");
        all.extend(found);
        let Some(next) = page["next"].as_str() else { return all };
        after = format!("&after={next}");
    }
}

#[tokio::test]
async fn lists_by_name_page_through_all_prefixes_and_nothing_else() {
    let world = world();
    for name in ["bank-1", "cart-1", "cart-2", "mail-1", "shop-1", "shop-2", "shopping"] {
        append(&world, "admin", json!([event(name)])).await;
        done(&world, &format!("admin POST /v1/locks/{name}:acquire"), json!({})).await;
        done(&world, &format!("admin PUT /v1/groups/{name}"), json!({ "prefix": name })).await;
    }
    for list in ["streams", "locks", "groups"] {
        for limit in [1, 2, 3, 100] {
            let found = names(&world, list, limit).await;
            assert_eq!(found, ["cart-1", "cart-2", "shop-1", "shop-2"], "{list} by {limit}");
        }
        let page = get(&world, "shop", &format!("/v1/{list}?prefix=sh")).await;
        assert_eq!(each(&page[list], "/name"), ["shop-1", "shop-2"]);
        let foreign = ask(&world, &format!("shop GET /v1/{list}?prefix=bank-"), Json::Null).await;
        assert_eq!(foreign.code(), "out_of_scope");
    }
}

#[tokio::test]
async fn a_foreign_lease_is_refused_and_a_foreign_gid_is_not_shown() {
    let world = world();
    let lease = done(&world, "bank POST /v1/locks/bank-1:acquire", json!({})).await;
    let lease = lease["lease"].as_str().unwrap();
    for (line, body) in [
        (format!("shop POST /v1/leases/{lease}:renew"), json!({})),
        (format!("shop DELETE /v1/leases/{lease}"), Json::Null),
        ("shop POST /v1/leases:renew".into(), json!({ "leases": [lease] })),
    ] {
        assert_eq!(ask(&world, &line, body).await.code(), "out_of_scope", "{line}");
    }
    done(&world, &format!("bank DELETE /v1/leases/{lease}"), Json::Null).await;

    let open = json!({ "gid": "bank-audit", "open": true, "locks": ["shop-1"] });
    done(&world, "admin POST /v1/transactions", open).await;
    assert_eq!(get(&world, "admin", "/v1/locks/shop-1").await["holders"][0]["owner"], "bank-audit");
    let held = ask(&world, "shop POST /v1/locks/shop-1:acquire", json!({})).await;
    assert_eq!(held.code(), "lock_held");
    let own = json!({ "gid": "shop-2", "open": true, "locks": ["shop-1"], "lock_wait_ms": 1 });
    let begun = ask(&world, "shop POST /v1/transactions", own).await;
    assert_eq!(begun.code(), "lock_held");
    let shown = get(&world, "shop", "/v1/locks/shop-1").await;
    for body in [held.body, begun.body, shown, get(&world, "shop", "/v1/locks").await] {
        let text = body.to_string();
        assert!(text.contains("shop-1") && !text.contains("bank"), "{text}");
    }
}

#[tokio::test]
async fn a_deadlock_through_a_foreign_lock_does_not_name_it() {
    let world = world();
    done(&world, "shop POST /v1/locks/shop-1:acquire", json!({ "owner": "a" })).await;
    done(&world, "bank POST /v1/locks/bank-1:acquire", json!({ "owner": "b" })).await;
    let wait = |owner| json!({ "owner": owner, "wait_ms": 60_000 });
    let foreign = ask(&world, "bank POST /v1/locks/bank-1:acquire", wait("a"));
    let own = async {
        while get(&world, "bank", "/v1/lock-waits").await["waits"] == json!([]) {}
        assert_eq!(get(&world, "shop", "/v1/lock-waits").await["waits"], json!([]));
        ask(&world, "shop POST /v1/locks/shop-1:acquire", wait("b")).await
    };
    let refused = tokio::select! { own = own => own, _ = foreign => panic!("`b` gives way") };
    assert_eq!(refused.code(), "lock_deadlock");
    assert!(!refused.body.to_string().contains("bank"), "{}", refused.body);
}

#[tokio::test]
async fn a_key_belongs_to_a_token_by_its_scope() {
    let world = world();
    let begun =
        done(&world, "shop POST /v1/keys/shop-api/k1:begin", json!({ "caller": "x" })).await;
    let scope = begun["scope"].as_str().unwrap();
    let end = json!({ "owner": begun["owner"], "end": "retry" });
    done(&world, &format!("shop POST /v1/keys/{scope}/k1:complete"), end).await;
    done(&world, "bank POST /v1/keys/bank-api/shop-k2:begin", json!({})).await;
    let foreign = ask(&world, "shop GET /v1/keys/bank-api/shop-k2", Json::Null).await;
    assert_eq!(foreign.code(), "out_of_scope");
    while each(&get(&world, "admin", "/v1/keys").await["keys"], "/key").len() < 2 {}
    assert_eq!(each(&get(&world, "shop", "/v1/keys").await["keys"], "/key"), ["k1"]);
}

#[tokio::test]
async fn the_client_adds_the_prefix_only_to_gids_that_it_has_made() {
    use handfast_client::Handfast;
    use tower::ServiceExt as _;

    let world = world();
    let client = || {
        let router = world.router.clone();
        let send = move |request: Request<axum::body::Bytes>| {
            let sent = router.clone().oneshot(request.map(Body::from));
            async { Ok(sent.await.unwrap()) }
        };
        Handfast::in_process(send).token("shop").build().unwrap()
    };
    let hf = client();
    assert!(hf.transaction("given").event("e", "shop-1", "Opened", 1).run().await.is_err());
    let first = hf.new_transaction().event("e", "shop-1", "Opened", 1);
    for clone in [first.clone(), first] {
        let outcome = clone.run().await.unwrap();
        assert!(
            outcome.is_committed() && outcome.transaction().unwrap().gid.starts_with("shop-"),
            "{outcome:?}"
        );
    }
    assert_eq!(get(&world, "shop", "/v1/streams/shop-1").await["stream"]["last"], 1);
    assert!(hf.new_transaction().gid().starts_with("shop-"));
    let ran = client().new_transaction().run_with(async |tx| Err::<(), _>(tx.gid().to_owned()));
    assert!(ran.await.unwrap().returned.unwrap().unwrap_err().starts_with("shop-"));
}
