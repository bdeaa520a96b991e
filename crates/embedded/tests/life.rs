//! A node opens, closes and fails inside a program that goes on.

use std::{fs, net::TcpListener, path::Path};

use futures_util::TryStreamExt as _;
use handfast_client::{Error, wire::EventFilter};
use handfast_embedded::{LogError, Node, Settings};
use rustix::process::{Resource, getrlimit};

use crate::{append, until};

fn on(directory: &Path) -> Settings {
    Settings::directory(directory).set("listen", "127.0.0.1:0")
}

#[tokio::test]
async fn two_nodes_in_one_process_share_nothing() {
    let a = handfast_embedded::in_memory().await.unwrap();
    let b = handfast_embedded::in_memory().await.unwrap();
    let _lease = a.lock("l").acquire().await.unwrap();
    assert!(b.lock("l").try_acquire().await.unwrap().is_some());
    append(&a, "s").await.unwrap();
    assert_eq!(b.last_position().await.unwrap(), 0);
}

#[tokio::test]
async fn a_directory_opens_again_with_its_data_but_not_twice() {
    let directory = tempfile::tempdir().unwrap();
    let mut token = 0;
    for round in 1..=3 {
        let node = Node::open(on(directory.path())).await.unwrap();
        let second = Node::open(on(directory.path())).await;
        assert!(matches!(second, Err(handfast_embedded::Error::Start(_))));
        let hf = node.client();
        let once = hf.transaction("once").event("e", "first", "T", 1).run().await;
        assert!(once.unwrap().is_committed());
        append(&hf, "s").await.unwrap();
        let events = hf.events(EventFilter::default()).try_collect::<Vec<_>>().await.unwrap();
        assert_eq!(events.iter().filter(|event| event.stream == "s").count(), round);
        let lease = hf.lock("l").acquire().await.unwrap();
        assert!(lease.token() > std::mem::replace(&mut token, lease.token()));
        lease.release().await.unwrap();
        node.close().await;
    }
    let hf = handfast_embedded::open(on(directory.path())).await.unwrap();
    assert_eq!(hf.read_stream("first", &Default::default()).await.unwrap().events.len(), 1);
}

#[tokio::test]
async fn closing_ends_calls_and_followers_and_frees_the_port() {
    let node = Node::open(Settings::in_memory().set("listen", "127.0.0.1:0")).await.unwrap();
    let (hf, url) = (node.client(), node.serve().await.unwrap());
    append(&hf, "s").await.unwrap();
    let mut follower = hf.follow_events(EventFilter::default());
    follower.try_next().await.unwrap();
    node.close().await;
    TcpListener::bind(url.strip_prefix("http://").unwrap()).unwrap();
    assert!(matches!(hf.transaction("t-1").run().await, Err(Error::Unreachable { .. })));
    assert!(matches!(follower.try_next().await, Err(Error::Unreachable { .. })));
    assert!(matches!(node.serve().await, Err(handfast_embedded::Error::Closed)));
    node.close().await;
}

#[tokio::test]
async fn the_last_client_closes_the_node() {
    for serves in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let node = Node::open(on(directory.path())).await.unwrap();
        if serves {
            node.serve().await.unwrap();
        }
        let hf = node.client();
        drop(node);
        hf.lock("l").acquire().await.unwrap().release().await.unwrap();
        assert!(Node::open(on(directory.path())).await.is_err());
        drop(hf);
        until(async || Node::open(on(directory.path())).await.is_ok()).await;
    }
}

#[tokio::test]
async fn a_failed_log_ends_its_node_and_no_other() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::open(on(directory.path())).await.unwrap();
    let (hf, other) = (node.client(), handfast_embedded::in_memory().await.unwrap());
    append(&hf, "s").await.unwrap();
    fs::remove_dir_all(directory.path().join("locks")).unwrap();
    assert!(hf.with_timeout(Default::default()).lock("l").acquire().await.is_err());
    let failure = node.failed().await;
    assert!(matches!(*failure, LogError::Gone { .. }), "{failure}");
    assert!(matches!(append(&hf, "s").await, Err(Error::Unreachable { .. })));
    node.close().await;
    assert_eq!(append(&other, "s").await.unwrap(), 1);
}

#[tokio::test]
async fn nothing_of_the_process_is_changed() {
    let files = getrlimit(Resource::Nofile);
    let node = Node::open(Settings::in_memory().set("listen", "127.0.0.1:0")).await.unwrap();
    node.serve().await.unwrap();
    append(&node.client(), "s").await.unwrap();
    assert_eq!(getrlimit(Resource::Nofile), files);
    assert!(rustls::crypto::CryptoProvider::get_default().is_none());
    assert!(!tracing::dispatcher::has_been_set());
}
