//! How often a node reads from its store for transactions that have their callers' gids.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use futures_util::future::join_all;
use serde_json::{Value as Json, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy},
    net::{TcpListener, TcpStream},
};

use super::{nodes::Store, pair::is_even};
use crate::{deadlocks::Database, sessions::application::POSTGRES};

const CALLERS: usize = 40;

/// Another address of the store, and the number of statements there that only read records.
async fn counting_reads(url: &str) -> (String, Arc<AtomicUsize>) {
    let server = url.rsplit('@').next().unwrap().split('/').next().unwrap().to_owned();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = url.replace(&server, &listener.local_addr().unwrap().to_string());
    let reads = Arc::<AtomicUsize>::default();
    let counted = Arc::clone(&reads);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(&server).await.unwrap();
            tokio::spawn(relay(client, server, Arc::clone(&counted)));
        }
    });
    (url, reads)
}

async fn relay(mut client: TcpStream, mut server: TcpStream, reads: Arc<AtomicUsize>) {
    client.set_nodelay(true).and_then(|()| server.set_nodelay(true)).unwrap();
    let ((mut asked, mut to_client), (mut answered, mut to_server)) =
        (client.split(), server.split());
    let requests = async {
        let mut bytes = vec![0; 1 << 16];
        while let Ok(length @ 1..) = asked.read(&mut bytes).await {
            let text = String::from_utf8_lossy(&bytes[..length]);
            if text.contains(".pages(") && !text.contains(".add_batch(") {
                reads.fetch_add(1, SeqCst);
            }
            to_server.write_all(&bytes[..length]).await.ok()?;
        }
        Some(())
    };
    tokio::select! {
        _ = requests => {}
        _ = copy(&mut answered, &mut to_client) => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_gids_that_wait_for_their_turn_cost_no_read_each() {
    for is_spread in [false, true] {
        let Some(store) = Store::new() else { return };
        let Some(database) = Database::new(POSTGRES.0, POSTGRES.1).await else { return };
        let (url, reads) = counting_reads(&store.url).await;
        let flags = [("resources.d.url", &*database.url), ("store.url", &url)];
        if is_spread {
            store.spread(&flags).await;
        }
        let node = store.node("a", &flags).await;
        node.shows("/v1/cluster", |answer| !is_spread || is_even(&answer.body, 1)).await;
        let add = async |gid: String, hold: bool| {
            let branches = [database.add("add", "d", 1, 1)];
            let body =
                json!({ "gid": gid, "hold": hold, "timeout_ms": 60_000, "branches": branches });
            node.post("/v1/transactions", body).await.body
        };
        assert_eq!(add("first".into(), true).await["state"], "held");

        let before = reads.load(SeqCst);
        let gids = || (0..CALLERS).map(|number| format!("t{number}"));
        let (answers, ()) = tokio::join!(join_all(gids().map(|gid| add(gid, false))), async {
            for gid in gids() {
                node.shows(&format!("/v1/transactions/{gid}"), |answer| answer.status == 200).await;
            }
            node.post("/v1/transactions/first:commit", Json::Null).await;
        });
        assert!(answers.iter().all(|answer| answer["outcome"] == "committed"), "{answers:?}");
        let new = reads.load(SeqCst) - before;
        assert!(new < CALLERS / 4, "{new} reads");

        let repeated = join_all(gids().map(|gid| add(gid, false))).await;
        assert!(repeated.iter().all(|answer| answer["outcome"] == "committed"), "{repeated:?}");
        node.stop().await;
        assert_eq!(database.holds().await, i32::try_from(CALLERS).unwrap() + 1, "none ran twice");
    }
}
