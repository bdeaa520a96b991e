//! Bodies of unknown length, and answers that come before or beside the final one.

use std::sync::Arc;

use handfast_server::proxy::{KeysAt, ProxyConfig, Settings};
use tokio::{net::TcpStream, sync::Notify};

use super::{
    before, config, start,
    wire::{Wire, mirror, service},
};

const REFUSED: &str = "HTTP/1.1 401 Unauthorized\r\ncontent-length: 2\r\n\r\nno";

#[tokio::test]
async fn a_chunked_body_arrives_with_every_method() {
    let mut client = Wire::connect(before(mirror().await, Settings::default()).await).await;
    for method in ["GET", "DELETE", "OPTIONS", "POST"] {
        let head = format!("{method} / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n");
        let answer = client.ask(&(head + "5\r\nquery\r\n0\r\n\r\n")).await;
        assert!(answer.ends_with("\r\n\r\n5\r\nquery\r\n0\r\n\r\n"), "{answer}");
    }
    let answer = client.ask("GET / HTTP/1.1\r\nhost: a\r\n\r\n").await;
    assert!(!answer.contains("chunked"), "{answer}");
}

/// The client sends everything before it reads, as most libraries do.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_before_the_end_of_an_upload_reaches_the_client() {
    let upstream = service(async |mut wire: Wire<TcpStream>| {
        let head = wire.until("\r\n\r\n").await.unwrap();
        wire.send(REFUSED).await;
        if head.contains("/stays-open") {
            std::future::pending::<()>().await;
        }
    });
    let directory = tempfile::tempdir().unwrap();
    let (keys, data_dir) = (KeysAt::Own, directory.path().into());
    let plain = config(upstream.await, Settings::default());
    let proxy = start(ProxyConfig { keys, data_dir, ..plain }).await;
    for (path, key, length, times) in [
        ("/", "", 4 << 20, 40),
        ("/", "idempotency-key: k\r\n", 1 << 20, 40),
        ("/stays-open", "", 64 << 20, 1),
    ] {
        let head = format!("POST {path} HTTP/1.1\r\nhost: a\r\n{key}content-length: {length}");
        let request = format!("{head}\r\n\r\n{}", "x".repeat(length));
        for _ in 0..times {
            let answer = Wire::connect(proxy).await.ask(&request).await;
            assert!(answer.starts_with("HTTP/1.1 401") && answer.ends_with("no"), "{answer}");
        }
    }
}

#[tokio::test]
async fn interim_answers_are_passed_on_as_they_come() {
    let go = Arc::new(Notify::new());
    let gate = Arc::clone(&go);
    let upstream = service(move |mut wire: Wire<TcpStream>| {
        let gate = Arc::clone(&gate);
        async move {
            while wire.message().await.is_some() {
                wire.send("HTTP/1.1 103 Early Hints\r\nlink: </a.css>\r\n\r\n").await;
                gate.notified().await;
                wire.send(&format!("HTTP/1.1 102 Processing\r\n\r\n{REFUSED}")).await;
            }
        }
    });
    let mut client = Wire::connect(before(upstream.await, Settings::default()).await).await;
    let hints = client.ask("GET / HTTP/1.1\r\nhost: a\r\n\r\n").await;
    assert_eq!(hints, "HTTP/1.1 103 Early Hints\r\nlink: </a.css>\r\n\r\n");
    go.notify_one();
    assert_eq!(client.message().await.unwrap(), "HTTP/1.1 102 Processing\r\n\r\n");
    assert!(client.message().await.unwrap().starts_with("HTTP/1.1 401"));
    go.notify_one();
    let old = client.ask("GET / HTTP/1.0\r\n\r\n").await;
    assert!(old.starts_with("HTTP/1.0 401"), "{old}");
}

#[tokio::test]
async fn a_service_that_sends_interim_answers_is_not_silent() {
    let upstream = service(async |mut wire: Wire<TcpStream>| {
        wire.message().await;
        for _ in 0..30 {
            wire.send("HTTP/1.1 102 Processing\r\n\r\n").await;
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
        wire.send(REFUSED).await;
    });
    let settings = Settings { answer_timeout_ms: 2_500, ..Settings::default() };
    let mut client = Wire::connect(before(upstream.await, settings).await).await;
    let answer = client.ask("GET / HTTP/1.0\r\n\r\n").await;
    assert!(answer.starts_with("HTTP/1.0 401"), "{answer}");
}
