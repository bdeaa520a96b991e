//! Keys that are deleted behind their holders, and the errors of several versions of etcd.

use std::time::Duration;

use axum::{Router, http::StatusCode};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use handfast_client::lock::{
    Etcd,
    system::{LockSystem as _, NotGranted, NotHeld, Wanted},
};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use super::bed::{another, lock};
use crate::barrier::beds::server;

const SOON: Duration = Duration::from_secs(20);

/// Deletes the key of a request, as `etcdctl del` does. False if it does not exist.
async fn delete(member: &str, wanted: &Wanted) -> bool {
    let key = format!("handfast/locks/{}/x/{}", wanted.lock, wanted.request);
    let body = json!({ "key": BASE64_STANDARD.encode(key) }).to_string();
    let head = format!("POST /v3/kv/deleterange HTTP/1.0\r\ncontent-length: {}", body.len());
    let mut stream = TcpStream::connect(member.trim_start_matches("http://")).await.unwrap();
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.contains("revision"), "{answer}");
    answer.contains("deleted")
}

#[tokio::test]
async fn a_request_whose_key_is_deleted_neither_keeps_nor_gets_the_lock() {
    let Some(member) = server("HANDFAST_TEST_ETCD", "etcd", "deleted keys") else { return };
    let etcd = Etcd::new([&member]).unwrap();
    let first = Wanted { lock: format!("deleted-{}", std::process::id()), ..lock("") };
    let granted = etcd.acquire(&first, SOON).await.unwrap();
    let second = another(&first);
    let deleting = async {
        while !delete(&member, &second).await {}
        assert!(delete(&member, &first).await);
    };
    let (waited, ()) = tokio::join!(etcd.acquire(&second, SOON), deleting);
    assert!(matches!(waited, Err(NotGranted::Ended(_))), "{waited:?}");
    let renewal = etcd.renew(&first, &granted.lease).await;
    assert!(matches!(renewal, Err(NotHeld::Ended(_))), "{renewal:?}");
    let release = etcd.release(&first, &granted.lease).await;
    assert!(matches!(release, Err(NotHeld::Ended(_))), "{release:?}");
}

async fn answering(status: u16, body: &'static str) -> Etcd {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    let app = Router::new().fallback(async move || (StatusCode::from_u16(status).unwrap(), body));
    tokio::spawn(async { axum::serve(socket, app).await });
    Etcd::new([url]).unwrap()
}

#[tokio::test]
async fn errors_of_all_versions_are_read() {
    for (status, body, said) in [
        (400, r#"{"error":"user name is empty","code":3}"#, "user name is empty"),
        (400, r#"{"code":3,"message":"user name is empty"}"#, "user name is empty"),
        (503, r#"{"code":14,"message":"no leader"}"#, "no leader"),
        (200, r#"{"error":{"code":14,"message":"no leader"}}"#, "no leader"),
        (404, r#"{"code":5,"message":"Not Found"}"#, "Not Found"),
        (200, "<html>", "no answer of etcd"),
    ] {
        let renewal = answering(status, body).await.renew(&lock("errors"), "1").await;
        let Err(NotHeld::Failed(error)) = renewal else { panic!("{body}: {renewal:?}") };
        assert!(error.to_string().contains(said), "{error}");
    }
    let gone = answering(404, r#"{"code":5,"message":"etcdserver: requested lease not found"}"#);
    let renewal = gone.await.renew(&lock("errors"), "1").await;
    assert!(matches!(renewal, Err(NotHeld::Ended(_))), "{renewal:?}");
}
