//! Nodes join and leave a spread cluster, and one dies.

use handfast_client::{
    Handfast,
    wire::{BeginKey, BegunKey, KeyRun, RenewKey},
};
use handfast_core::share::block;
use rustix::process::Signal;

use super::strict;
use crate::{
    kill::{
        Result,
        node::{LEASE, LONG_LEASE},
        process::Process,
        said,
        store::{self, sql},
        until,
    },
    run,
};

/// With a long lease, the test decides when the node's share ends after its death.
async fn node(store: &str, lease: &str) -> Result<Process> {
    let mut process = Process::without_data(&["serve"]);
    process.set("HANDFAST_STORE_URL", store);
    process.set("HANDFAST_STORE_DURABILITY", "single");
    process.set(LEASE, lease);
    process.start(&[]).await.map(|()| process)
}

async fn has_shares(hf: &Handfast, wanted: &[u32]) -> Result<()> {
    until(async || {
        let nodes = hf.cluster().await.map_err(said)?.nodes;
        let mut blocks =
            Vec::from_iter(nodes.iter().filter_map(|it| Some(it.share.as_ref()?.blocks)));
        blocks.sort_unstable();
        if blocks == wanted { Ok(()) } else { Err(format!("the nodes are {nodes:?}")) }
    })
    .await
}

/// Begins keys in many blocks. With a caller, their names depend on the store's secret.
async fn begin_keys(hf: &Handfast) -> Result<Vec<KeyRun>> {
    let caller = Some("ann".into());
    let begin = BeginKey { caller, lease_ms: Some(600_000), ..BeginKey::default() };
    let mut runs = Vec::new();
    for key in 0..24 {
        match hf.begin_key("shop", &key.to_string(), &begin).await.map_err(said)? {
            BegunKey::Running(run) => runs.push(run),
            BegunKey::Done(done) => return Err(format!("{key} is {done:?}")),
        }
    }
    Ok(runs)
}

async fn renew(hf: &Handfast, runs: &[KeyRun]) -> Result<()> {
    for (key, run) in runs.iter().enumerate() {
        let renew = RenewKey { owner: run.owner.clone(), lease_ms: None };
        hf.renew_key(&run.scope, &key.to_string(), &renew).await.map_err(said)?;
    }
    Ok(())
}

/// Awaits `work`, and renews the keys again and again meanwhile.
async fn renewing<T>(hf: &Handfast, runs: &[KeyRun], work: impl Future<Output = T>) -> Result<T> {
    let always = async {
        loop {
            if let Err(why) = renew(hf, runs).await {
                return why;
            }
        }
    };
    let done = tokio::select! { done = work => Ok(done), why = always => Err(why) }?;
    renew(hf, runs).await.map(|()| done)
}

async fn story(store: &str) -> Result<()> {
    let first = node(store, "1500").await?;
    let (hf, failures) = strict::client(&first.url)?;
    let mut second = node(store, LONG_LEASE).await?;
    let (code, page, errors) = run(&["cluster", "spread", "--server", &second.url]);
    assert!(code == 0 && page.contains("BLOCKS"), "{code}\n{page}{errors}");
    has_shares(&hf, &[128, 128]).await?;
    let runs = begin_keys(&hf).await?;

    let third = renewing(&hf, &runs, async {
        let third = node(store, LONG_LEASE).await?;
        has_shares(&hf, &[85, 85, 86]).await?;
        second.signal(Signal::TERM);
        assert!(second.ended().await?.success(), "{}", second.said());
        has_shares(&hf, &[128, 128]).await.map(|()| third)
    });
    let mut third = third.await??;

    third.signal(Signal::KILL);
    third.died().await?;
    let its = format!("address = '{}'", third.url);
    let dead =
        sql(store, &format!("SELECT blocks FROM handfast.share WHERE {its}")).await?.concat();
    let is_dead = |key: usize, run: &KeyRun| {
        dead.as_bytes()[usize::from(block(&format!("{key} {}", run.scope)))] == b'1'
    };
    for (key, run) in runs.iter().enumerate().filter(|(key, run)| !is_dead(*key, run)) {
        hf.get_key(&run.scope, &key.to_string()).await.map_err(said)?;
    }
    has_shares(&hf, &[128, 128]).await?;
    sql(store, &format!("UPDATE handfast.share SET lease_ms = 0 WHERE {its}")).await?;
    // Leases are read with a new map.
    sql(store, "UPDATE handfast.map SET version = version + 1").await?;
    has_shares(&hf, &[256]).await?;
    renew(&hf, &runs).await?;
    failures.try_recv().map_or(Ok(()), Err)
}

#[test]
fn shares_follow_the_nodes_and_a_dead_one_pauses_only_its_own() {
    let Some(store) = store::start() else { return };
    let runtime = tokio::runtime::Runtime::new();
    let told = runtime.unwrap().block_on(story(&store.url));
    told.unwrap_or_else(|why| panic!("{why}"));
}
