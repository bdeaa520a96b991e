//! A bank whose accounts are the events of the node's own store. It dies with the node.

use std::{
    ops::ControlFlow,
    path::{Path, PathBuf},
};

use handfast_client::{
    Handfast, Transaction,
    wire::{EventFilter, Expect, StoredEvent},
};
use handfast_events::{Engine, Store as _, query::Filter};
use rustix::process::Pid;
use serde_json::{Value, json};

use super::{ACCOUNTS, BALANCE, Books};
use crate::kill::{Result, node::Node, said, store::sql};

const DIES: &str = "the event store dies with its node";

/// Where the events are.
pub enum EventBank {
    Directory(PathBuf),
    Cluster { nodes: String, store: String, schema: String },
}

impl EventBank {
    pub fn of(node: &Node) -> Self {
        match node.store() {
            None => Self::Directory(Path::new(&node.data()).join("events")),
            Some((store, schema)) => Self::Cluster {
                nodes: node.url.clone(),
                store: store.into(),
                schema: schema.into(),
            },
        }
    }

    pub fn url(&self) -> &str {
        ""
    }

    pub async fn open(&mut self, _cluster: &str) -> Result<()> {
        Ok(())
    }

    pub fn branch(&self, to: Transaction, branch: &str, account: i64, by: i64) -> Transaction {
        let entry = format!("entry:{}", to.gid());
        // A branch that is appended twice would show.
        to.event(branch, &entry, "Moved", json!({ "account": account, "by": by }))
            .expect(Expect::None)
    }

    pub async fn books(&self) -> Result<Books> {
        let mut books = Books { total: ACCOUNTS * BALANCE, ..Books::default() };
        for (next, (position, stream, data)) in (1..).zip(self.events().await?) {
            let by = serde_json::from_str::<Value>(&data).ok().and_then(|d| d["by"].as_i64());
            match (stream.strip_prefix("entry:"), by) {
                (Some(gid), Some(by)) if position == next => {
                    books.total += by;
                    *books.entries.entry(gid.into()).or_default() += by;
                }
                _ => return Err(format!("instead of position {next}: {position} {stream} {data}")),
            }
        }
        Ok(books)
    }

    pub async fn in_doubt(&self) -> Result<Vec<String>> {
        match self {
            Self::Directory(store) => {
                let prepared = copy(store)?.0.prepared().map_err(said)?;
                Ok(prepared.into_iter().map(|(branch, _)| branch).collect())
            }
            Self::Cluster { store, schema, .. } => {
                let names = "SELECT encode(name, 'escape')";
                sql(store, &format!("{names} FROM {schema}.event_branch WHERE is_prepared")).await
            }
        }
    }

    pub async fn pid(&mut self) -> Result<Pid> {
        Err(DIES.into())
    }

    pub async fn die_and_return(&mut self) -> Result<()> {
        Err(DIES.into())
    }

    /// The position, the stream and the data of each.
    async fn events(&self) -> Result<Vec<(u64, String, String)>> {
        let mut events = Vec::new();
        match self {
            Self::Directory(store) => {
                let mut enter = |event: handfast_events::store::Recorded<'_>| {
                    let data = String::from_utf8_lossy(event.data).into();
                    events.push((event.position, event.stream.into(), data));
                    ControlFlow::Continue(())
                };
                copy(store)?.0.read(0, &Filter::default(), usize::MAX, &mut enter).map_err(said)?;
            }
            Self::Cluster { nodes, .. } => {
                let all = all_events(&Handfast::builder(nodes).build().map_err(said)?).await?;
                let parts = |it: StoredEvent| (it.position, it.stream, it.data.text().into());
                events.extend(all.into_iter().map(parts));
            }
        }
        Ok(events)
    }
}

/// All events of a node.
pub async fn all_events(hf: &Handfast) -> Result<Vec<StoredEvent>> {
    let (mut events, mut filter) = (Vec::new(), EventFilter::default());
    loop {
        let page = hf.read_events(&filter).await.map_err(said)?;
        if page.events.is_empty() {
            return Ok(events);
        }
        filter.after = Some(page.next);
        events.extend(page.events);
    }
}

/// Opens a copy of the store, since the node uses the store itself. The index is made anew.
fn copy(store: &Path) -> Result<(Engine, tempfile::TempDir)> {
    let copy = tempfile::tempdir().map_err(said)?;
    // It says how far the journal was synced, so it must not be newer than the journal.
    std::fs::copy(store.join("watermark"), copy.path().join("watermark")).map_err(said)?;
    for file in std::fs::read_dir(store).map_err(said)? {
        let file = file.map_err(said)?.path();
        if file.extension().is_some_and(|extension| extension == "segment") {
            let name = file.file_name().expect("it has an extension");
            std::fs::copy(&file, copy.path().join(name)).map_err(said)?;
        }
    }
    Ok((Engine::open(copy.path()).map_err(said)?, copy))
}
