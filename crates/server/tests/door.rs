//! Who comes in, and who does not.

use axum::{body::Body, http::Request};
use handfast_server::{
    api,
    http::{auth::Role, door::Listed},
};
use sha2::{Digest, Sha256};

use crate::requests::World;

/// The manual's table of roles is made from the same list.
#[tokio::test]
async fn every_request_needs_the_role_that_is_listed() {
    let roles = [Role::Read, Role::Write, Role::Operate];
    let mut flags = Vec::new();
    for role in roles.map(Role::name) {
        let digest: String = Sha256::digest(role).iter().map(|b| format!("{b:02x}")).collect();
        flags.push((format!("auth.tokens.{role}.role"), role.to_owned()));
        flags.push((format!("auth.tokens.{role}.sha256"), digest));
    }
    let flags: Vec<_> = flags.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    let world = World::new(&flags);
    let listed = api::listed();
    assert!(listed.len() > 25, "{listed:?}");
    for Listed { method, path, role: needed } in listed {
        let path = path.replace("{gid}", "g").replace("{name}", "n").replace("{branch}", "b");
        let ask = async |token: Option<&str>| {
            let mut request = Request::builder().method(&method).uri(&path);
            if let Some(token) = token {
                request = request.header("authorization", format!("Bearer {token}"));
            }
            let answer = world.send(request.body(Body::empty()).unwrap()).await;
            assert_ne!(answer.code(), "no_such_route", "{method} {path}");
            answer.status.as_u16()
        };
        assert_eq!(ask(None).await == 401, needed.is_some(), "{method} {path}");
        for role in roles {
            let is_refused = ask(Some(role.name())).await == 403;
            assert_eq!(is_refused, Some(role) < needed, "{method} {path} as {role:?}");
        }
    }
}

#[tokio::test]
async fn a_header_that_decides_comes_once() {
    let world = World::new(&[]);
    for (name, value) in [
        ("authorization", "Bearer a"),
        ("host", "localhost"),
        ("origin", "http://localhost"),
        ("content-type", "application/json"),
    ] {
        let ask = async |times: usize| {
            let request = Request::post("/v1/resources/nobody:check").header("host", "localhost");
            let times = if name == "host" { times - 1 } else { times };
            let request = (0..times).fold(request, |request, _| request.header(name, value));
            world.send(request.body(Body::empty()).unwrap()).await
        };
        assert_eq!(ask(1).await.code(), "no_such_resource", "{name}");
        let twice = ask(2).await;
        assert_eq!((twice.status.as_u16(), twice.code()), (400, "doubled_header"), "{name}");
        assert!(twice.body["detail"].as_str().unwrap().contains(name), "{}", twice.body);
    }
}

#[tokio::test]
async fn names_that_always_mean_this_machine_are_let_in() {
    let world = World::new(&[]);
    for (host, status) in [
        ("localhost.:7400", 200),
        ("LocalHost", 200),
        ("bank-a.localhost:7400", 200),
        ("127.0.0.2:1", 200),
        ("localhost.evil.example", 403),
        ("notlocalhost", 403),
        ("10.0.0.1:7400", 403),
    ] {
        let request = Request::get("/v1/resources").header("host", host);
        let answer = world.send(request.body(Body::empty()).unwrap()).await;
        assert_eq!(answer.status.as_u16(), status, "{host}");
    }
}
