//! Single sign-on, where a test needs the clock. The rest is in `web/test/issuers.test.js`.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{Router, body::Body, http::Request, routing::get};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::json;
use tokio::{net::TcpListener, time};

use crate::{cluster::pair, requests::World};

#[tokio::test]
async fn a_withdrawn_key_works_for_no_request_after_a_quiet_time() {
    // The test cannot move the clock of a cluster's nodes.
    if pair::is_wanted() {
        return;
    }
    let [old, new] = [1, 2].map(|it| Ed25519KeyPair::from_seed_unchecked(&[it; 32]).unwrap());
    let set_of = |key: &Ed25519KeyPair| {
        let x = URL_SAFE_NO_PAD.encode(key.public_key());
        json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": x }] }).to_string()
    };
    let published = Arc::new(Mutex::new(set_of(&old)));
    let served = Arc::clone(&published);
    let issuer = Router::new().route("/", get(async move || served.lock().unwrap().clone()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, issuer).into_future());
    let world = World::new(&[
        ("auth.oidc.issuer", &url),
        ("auth.oidc.keys_url", &url),
        ("auth.oidc.audience", "a"),
        ("auth.oidc.roles.read", "dev"),
    ]);
    let claims = json!({ "iss": url, "aud": "a", "exp": u32::MAX, "sub": "u", "groups": "dev" });
    let parts = [json!({ "alg": "EdDSA" }), claims];
    let signed = parts.map(|it| URL_SAFE_NO_PAD.encode(it.to_string())).join(".");
    let bearer = format!("Bearer {signed}.{}", URL_SAFE_NO_PAD.encode(old.sign(signed.as_bytes())));
    let status = async || {
        let request = Request::get("/v1/login").header("authorization", &bearer);
        world.send(request.body(Body::empty()).unwrap()).await.status.as_u16()
    };
    assert_eq!(status().await, 200);

    *published.lock().unwrap() = set_of(&new);
    time::pause();
    time::advance(Duration::from_secs(5 * 60)).await;
    time::resume();
    assert_eq!(tokio::join!(status(), status()), (401, 401));
}

#[tokio::test]
async fn the_refusal_of_the_algorithm_ed25519_names_its_accepted_spelling() {
    let world = World::new(&[
        ("auth.oidc.issuer", "https://login.example.com"),
        ("auth.oidc.audience", "a"),
        ("auth.oidc.roles.read", "dev"),
    ]);
    let header = URL_SAFE_NO_PAD.encode(json!({ "alg": "Ed25519" }).to_string());
    let request = Request::get("/v1/login").header("authorization", format!("Bearer {header}.a.a"));
    let refused = world.send(request.body(Body::empty()).unwrap()).await;
    assert!(refused.body["cure"].as_str().unwrap().contains("`EdDSA`"), "{}", refused.body);
}
