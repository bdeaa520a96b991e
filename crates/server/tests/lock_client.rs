//! Locks through the Rust client, over real connections to a node.

use std::time::Duration;

use handfast_client::{
    Handfast,
    lock::{Lease, system::NotGranted},
};
use tokio::{net::TcpListener, time::timeout};

use crate::{requests::World, services::AMPLE};

/// A node, and the address where it answers.
async fn node() -> (World, String) {
    let world = World::new(&[]);
    // The start of a cluster must not use up a short lease.
    world.get("/v1/locks").await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let router = world.router.clone();
    tokio::spawn(async move { axum::serve(listener, router).await });
    (world, url)
}

fn client(url: &str) -> Handfast {
    Handfast::builder(url).build().unwrap()
}

async fn waiting(hf: &Handfast, lock: &str, count: u64) {
    let wait = async { while hf.get_lock(lock).await.unwrap().waiting != count {} };
    timeout(AMPLE, wait).await.expect("they come and go");
}

#[tokio::test]
async fn the_next_holder_has_a_higher_token_and_one_that_gave_up_gets_nothing() {
    let (_world, url) = node().await;
    let hf = client(&url);
    let first = hf.lock("orders/42").acquire().await.unwrap();
    assert!(hf.lock("orders/42").try_acquire().await.unwrap().is_none());
    let gives_up = tokio::spawn(hf.lock("orders/42").acquire());
    waiting(&hf, "orders/42", 1).await;
    gives_up.abort();
    let next = tokio::spawn(client(&url).lock("orders/42").wait(AMPLE).acquire());
    waiting(&hf, "orders/42", 2).await;
    let token = first.run(async |lease| lease.token()).await.unwrap();
    let next = next.await.unwrap().unwrap();
    assert!(next.token() > token);
    next.release().await.unwrap();
    let lock = hf.get_lock("orders/42").await.unwrap();
    assert_eq!((lock.holders.len(), lock.history.len()), (0, 2), "{lock:?}");
}

#[tokio::test]
async fn work_ends_when_an_operator_takes_the_lock_away() {
    let (_world, url) = node().await;
    let hf = client(&url);
    let lease = hf.lock("a").ttl(Duration::from_secs(2)).acquire().await.unwrap();
    let hanging = lease.run(async |_| {
        hf.release_lock("a", None, "it hangs").await.unwrap();
        std::future::pending::<()>().await;
    });
    let error = timeout(AMPLE, hanging).await.unwrap().unwrap_err();
    assert_eq!(error.why, "it was taken away by an operator");
}

#[tokio::test]
async fn nested_locks_do_not_wait_for_each_other_for_ever() {
    let (_world, url) = node().await;
    let hf = client(&url);
    let first = hf.lock("a").acquire().await.unwrap();
    let second = hf.lock("b").acquire().await.unwrap();
    // Each releases its first lock when it has the other one, or cannot get it.
    let take = async |held: Lease, other: &str| held.lock(other).wait(AMPLE).acquire().await;
    let (first, second) = tokio::join!(take(first, "b"), take(second, "a"));
    assert!(first.is_ok(), "{:?}", first.err());
    assert!(matches!(second, Err(NotGranted::Deadlock(_))), "{:?}", second.err());
}
