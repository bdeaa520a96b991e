//! A store that a node cannot use: the node says why and what helps, and nothing is lost.

use std::{fmt::Write as _, fs, time::Duration};

use handfast_client::{
    Error, Handfast,
    wire::{AppendEvents, NewEvent, NodeRole},
};
use rustix::process::Signal;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;
use xtask::servers::Server;

use super::disk::Disk;
use crate::kill::{
    PATIENCE, Result,
    bank::all_events,
    node::{LEASE, LONG_LEASE, Node, Way, becomes},
    process::Process,
    said,
    store::{self, sql},
    until,
};

/// For the cases in which the owner cannot renew its lease.
const SHORT_LEASE: &str = "1500";

#[test]
fn a_wrong_password_is_refused() {
    tell(LONG_LEASE, async |site, server| {
        sql(&site.store, "CREATE ROLE node LOGIN PASSWORD 'the-right-one'").await?;
        sql(&site.store, "GRANT CREATE ON DATABASE postgres TO node").await?;
        let rules = "host all node 127.0.0.1/32 scram-sha-256\nhost all all 127.0.0.1/32 trust\n";
        fs::write(server.directory().join("data/pg_hba.conf"), rules).map_err(said)?;
        sql(&site.store, "SELECT pg_reload_conf()").await?;
        let url = site.store.replace("postgres@", "node@");
        until(async || sql(&url, "SELECT 1").await.err().ok_or("no password is needed".into()))
            .await?;
        for process in site.node.processes() {
            process.set("HANDFAST_STORE_URL", &url);
            process.set("HANDFAST_STORE_SECRET_ENV", "PASSWORD");
            process.set("PASSWORD", "the-right-one");
        }
        site.start().await?;
        let words = ["password authentication failed", "store.secret_file"];
        let said = site.refuses(&[("PASSWORD", "a-wrong-one".into())], &words).await?;
        assert!(!said.contains("a-wrong-one") && !said.contains("the-right-one"), "{said}");
        site.keeps(&["before"]).await
    });
}

#[test]
fn the_store_of_another_cluster_is_refused() {
    tell(LONG_LEASE, async |site, _| {
        site.node.processes().for_each(|process| process.set("HANDFAST_CLUSTER", "ours"));
        site.start().await?;
        let words = ["belongs to cluster `ours`, the settings say `theirs`", "Correct `cluster`"];
        site.refuses(&[("HANDFAST_CLUSTER", "theirs".into())], &words).await?;
        site.keeps(&["before"]).await
    });
}

#[test]
fn a_newer_format_is_refused() {
    tell(LONG_LEASE, async |site, _| {
        site.start().await?;
        let (store, schema) = (site.store.clone(), site.schema.clone());
        let (owner, standby) = site.node.roles().await?;
        for node in [standby, owner] {
            node.signal(Signal::TERM);
            node.ended().await?;
        }
        sql(&store, &format!("UPDATE {schema}.meta SET format = format + 9")).await?;
        let before = site.epochs().await?;
        let words = ["this program knows formats up to", "Start the newer program again"];
        exits(&mut site.node, &[], &words).await?;
        assert_eq!(site.epochs().await?, before);
        sql(&store, &format!("UPDATE {schema}.meta SET format = format - 9")).await?;
        for process in site.node.processes() {
            process.start(&[]).await?;
        }
        site.keeps(&["before"]).await
    });
}

#[test]
fn a_full_disk_is_named_and_outlasted() {
    tell(SHORT_LEASE, async |site, _| {
        let disk = Disk::new(&site.store).await?;
        site.start().await?;
        disk.fill(&site.store, &site.schema).await?;
        let store = site.store.clone();
        site.outlasts(&["its disk is full", "Free space"], disk.free(&store)).await
    });
}

#[test]
fn a_read_only_store_is_named_and_outlasted() {
    tell(SHORT_LEASE, async |site, _| {
        site.start().await?;
        let store = site.store.clone();
        let turn = async |to: &str| {
            sql(&store, &format!("ALTER SYSTEM SET default_transaction_read_only = {to}")).await?;
            sql(&store, "SELECT pg_reload_conf()").await?;
            until(async || match sql(&store, "SHOW default_transaction_read_only").await? {
                now if now == [to] => Ok(()),
                now => Err(format!("read-only is {now:?}")),
            })
            .await
        };
        turn("on").await?;
        site.outlasts(&["it is read-only", "default_transaction_read_only"], turn("off")).await
    });
}

/// Two nodes, and their store.
struct Site {
    node: Node,
    store: String,
    schema: String,
}

fn tell(lease_ms: &str, story: impl AsyncFnOnce(&mut Site, &Server) -> Result<()>) {
    let Some(server) = store::start() else { return };
    let (directory, store) = (TempDir::new().unwrap(), server.url.clone());
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut node = Node::new(&Way::TakeOver(store.clone()), directory.path(), &["serve"]);
        node.processes().for_each(|process| process.set(LEASE, lease_ms));
        let schema = node.store().expect("it is a cluster").1.to_owned();
        let mut site = Site { node, store, schema };
        let told = story(&mut site, &server).await;
        told.unwrap_or_else(|why| panic!("{why}\n{}", site.node.said()));
    });
}

impl Site {
    /// Starts the nodes, and appends the event `before`.
    async fn start(&mut self) -> Result<()> {
        self.node.start(&[]).await?;
        append(&self.client()?, "before").await
    }

    /// The standby is started again with wrong settings. It exits, and has deposed nobody. Returns
    /// what it has said.
    async fn refuses(&mut self, wrong: &[(&str, String)], words: &[&str]) -> Result<String> {
        let (_, standby) = self.node.roles().await?;
        standby.signal(Signal::TERM);
        standby.ended().await?;
        let url = standby.url.clone();
        let before = self.epochs().await?;
        let standby = self.node.processes().find(|it| it.url == url).expect("it is one of them");
        let said = exits(standby, wrong, words).await?;
        standby.start(&[]).await?;
        assert_eq!(self.epochs().await?, before);
        Ok(said)
    }

    /// The store takes no writes until `mend` has run. New requests are told why, and an append
    /// that has waited is there once.
    async fn outlasts(
        &mut self,
        words: &[&str],
        mend: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let hf = self.client()?;
        // Either may be the owner. A standby would keep the request for a while.
        let [first, second] = [0, 1].map(|at| self.node.url.split(',').nth(at).unwrap().to_owned());
        let refused = async {
            until(async || refuses(&first, words).await.or(refuses(&second, words).await)).await?;
            mend.await
        };
        tokio::try_join!(until(async || append(&hf, "meanwhile").await), refused)?;
        append(&hf, "after").await?;
        self.keeps(&["before", "meanwhile", "after"]).await
    }

    /// The next owner, who knows only what the store has, finds just these events.
    async fn keeps(&mut self, ids: &[&str]) -> Result<()> {
        let (old, new) = self.node.roles().await?;
        old.signal(Signal::TERM);
        old.ended().await?;
        becomes(new, NodeRole::Owner).await?;
        let events = all_events(&self.client()?).await?;
        assert_eq!(
            events.iter().map(|event| event.id.as_deref().unwrap()).collect::<Vec<_>>(),
            ids
        );
        Ok(())
    }

    async fn epochs(&self) -> Result<Vec<String>> {
        sql(&self.store, &format!("SELECT max(number) FROM {}.epoch", self.schema)).await
    }

    fn client(&self) -> Result<Handfast> {
        Handfast::builder(&self.node.url).timeout(PATIENCE).build().map_err(said)
    }
}

/// A node that is started with these variables exits with an error that has the words. Returns
/// what it has said.
async fn exits(node: &mut Process, variables: &[(&str, String)], words: &[&str]) -> Result<String> {
    node.launch(variables).map_err(said)?;
    let (status, said) = (node.ended().await?, node.said());
    let error = said.rfind("    error").map(|at| &said[at..]);
    match (status.code(), error) {
        (Some(1), Some(error)) => has(error, words).map(|()| said),
        _ => Err(format!("it has ended with {status}")),
    }
}

/// A node refuses a request because of its store, with these words.
async fn refuses(node: &str, words: &[&str]) -> Result<()> {
    let once = Handfast::builder(node).build().map_err(said)?.with_timeout(Duration::ZERO);
    match once.get_lock("l").await {
        Err(Error::Busy(it)) if it.code == "store_unavailable" => has(&it.detail, words),
        other => Err(format!("a request is not refused: {other:?}")),
    }
}

fn has(text: &str, words: &[&str]) -> Result<()> {
    let missing = words.iter().find(|word| !text.contains(**word));
    missing.map_or(Ok(()), |word| Err(format!("`{word}` is missing in: {text}")))
}

/// Appends an event that fits into no page that the store has already, even when compressed.
async fn append(hf: &Handfast, id: &str) -> Result<()> {
    let mut data = String::new();
    for byte in (0..1_000).flat_map(|number| Sha256::digest(format!("{id}{number}"))) {
        let _ = write!(data, "{byte:02x}");
    }
    let event = NewEvent { id: Some(id.into()), ..NewEvent::new("s", "T", &data).map_err(said)? };
    let mut append = AppendEvents { events: vec![event], ..AppendEvents::default() };
    hf.append_events(&mut append).await.map(drop).map_err(said)
}
