//! A node that its program has opened: its API in the same process, and on a port.

use std::{future::pending, net::TcpListener, sync::Arc, time::Duration};

use handfast_log::LogError;
use handfast_node::{Config, Node, context::Unlimited, locks::Locks};
use handfast_server::{
    ServeError, ServeNodeError, http::listen::Listener, in_process_router, router, serve,
    serve_node, serve_on,
};
use handfast_storage::Directory;
use serde_json::json;
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    sync::oneshot,
};

use crate::requests::post;

fn config(dir: &TempDir, flags: &[(&str, &str)]) -> Config {
    let data = dir.path().join("data");
    let flags = flags.iter().copied().chain([("data_dir", data.to_str().unwrap())]);
    let flags: Vec<_> = flags.map(|(key, value)| (key.into(), value.into())).collect();
    Config::load(None, std::iter::empty(), &flags).unwrap()
}

async fn open(config: &Config) -> Node {
    Node::open(config, Arc::new(Directory::open(&config.data_dir, None).unwrap())).await.unwrap()
}

#[tokio::test]
async fn callers_in_the_same_process_need_no_token() {
    let (dir, digest) = (TempDir::new().unwrap(), "ab".repeat(32));
    let config = config(&dir, &[("auth.tokens.a.role", "read"), ("auth.tokens.a.sha256", &digest)]);
    let node = open(&config).await;
    let (outside, inside) = (router(&node, &config), in_process_router(&node, &config).into());
    assert_eq!(post(&outside.into(), "/v1/locks/a:acquire", "{}").await.code(), "unauthorized");
    assert_eq!(post(&inside, "/v1/locks/a:acquire", "{}").await.status, 200);
    let operated = post(&inside, "/v1/locks/a:release", json!({ "reason": "it hangs" })).await;
    assert_eq!(operated.body["history"][0]["end"], "taken_away", "{}", operated.body);
    node.close(Duration::ZERO).await;
}

#[tokio::test]
async fn a_served_node_is_closed_at_the_end_and_opens_again() {
    let dir = TempDir::new().unwrap();
    let config = config(&dir, &[("listen", "127.0.0.1:0")]);
    let (node, listener) = (open(&config).await, Listener::bind(&config).await.unwrap());
    let (address, (stop, stopping)) = (listener.address(), oneshot::channel::<()>());
    let client = async {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = "POST /v1/locks/a:acquire HTTP/1.1\r\nhost: localhost\r\n\
                       connection: close\r\n\r\n";
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        drop(stop);
        answer
    };
    let served = serve_on(listener, node.clone(), &config, async { drop(stopping.await) });
    let (served, answer) = tokio::join!(served, client);
    served.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert_eq!(node.locks().show("a").await.unwrap_err().wire().code, "stopping");
    let again = open(&config).await;
    assert_eq!(again.locks().show("a").await.unwrap().holders.len(), 1);
    again.close(Duration::ZERO).await;
}

#[tokio::test]
async fn a_port_that_is_taken_changes_nothing() {
    let (dir, taken) = (TempDir::new().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let config = config(&dir, &[("listen", &taken.local_addr().unwrap().to_string())]);
    assert!(matches!(serve(config.clone(), pending()).await, Err(ServeError::Listen(_))));
    assert!(!config.data_dir.exists());
    let node = open(&config).await;
    let refused = serve_node(node.clone(), &config, pending()).await;
    assert!(matches!(refused, Err(ServeNodeError::Listen(_))));
    node.locks().acquire("a", Default::default(), &Unlimited).await.unwrap();
    node.close(Duration::ZERO).await;
}

#[tokio::test]
async fn locks_without_a_node_stop_and_start_again() {
    let (dir, cluster) = (TempDir::new().unwrap(), handfast_core::id::Cluster::new("us").unwrap());
    let failed = |error: LogError| panic!("{error}");
    let start = || Locks::start(dir.path(), &cluster, Duration::from_secs(60), failed).unwrap();
    let first = start();
    let lease = first.acquire("a", Default::default(), &Unlimited).await.unwrap();
    first.stop().await;
    let second = start();
    second.release(&lease.lease).await.unwrap();
    second.stop().await;
}
