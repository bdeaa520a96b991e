//! The nodes.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Instant,
};

use handfast_client::{Handfast, wire::NodeRole};

use super::{look_again, store::Store};
use crate::{
    Args, Result,
    node::{Process, free_port},
};

/// Nodes over a database of their own.
pub struct Nodes {
    /// Their processes.
    pub all: Vec<Process>,
    /// The address of their database.
    pub store: String,
    binary: PathBuf,
    flags: Vec<String>,
}

impl Nodes {
    /// Starts three over an empty store. Each resource is `NAME=URL`.
    pub async fn start(args: &Args, store: &Store, resources: &[String]) -> Result<Self> {
        Self::start_with(args, store, resources, 3).await
    }

    /// The same with any number of nodes.
    pub async fn start_with(
        args: &Args,
        store: &Store,
        resources: &[String],
        count: usize,
    ) -> Result<Self> {
        let flags = resources.iter().map(|one| format!("--resource={one}")).collect();
        Self::start_program(&args.binary, store, flags, count).await
    }

    /// The same with any `handfast`, and any flags of `serve`.
    pub async fn start_program(
        binary: &Path,
        store: &Store,
        flags: Vec<String>,
        count: usize,
    ) -> Result<Self> {
        let store = store.empty_database().await?;
        let mut nodes = Self { all: Vec::new(), store, binary: binary.into(), flags };
        for _ in 0..count {
            nodes.add(free_port()?).await?;
        }
        Ok(nodes)
    }

    /// Starts a node, and waits until it is ready.
    pub async fn add(&mut self, port: u16) -> Result<()> {
        let mut program = Command::new(&self.binary);
        program.args(["serve", "--store", &self.store, "--listen", &format!("127.0.0.1:{port}")]);
        // One service may hold half of it, and 10,000 sagas wait for theirs in `kill-sagas`.
        program.arg("--set=open_max=32768");
        self.all.push(Process::ready(program.args(&self.flags), port).await?);
        Ok(())
    }

    /// Spreads the work, and waits until the nodes have even shares.
    pub async fn spread(&self) -> Result<()> {
        let client = Handfast::builder(&self.all[self.find(NodeRole::Owner).await?].url).build()?;
        client.spread().await?;
        until_even_shares(&client, self.all.len()).await
    }

    /// Waits for a node with this role, and returns its index.
    pub async fn find(&self, role: NodeRole) -> Result<usize> {
        let since = Instant::now();
        loop {
            for (index, node) in self.all.iter().enumerate() {
                if Handfast::builder(&node.url).build()?.cluster().await?.role == role {
                    return Ok(index);
                }
            }
            look_again(since, &format!("no node is {}", role.name())).await?;
        }
    }

    /// The port of a node with this role.
    pub async fn port(&self, role: NodeRole) -> Result<u16> {
        Ok(self.all[self.find(role).await?].port)
    }

    /// The number of take-overs so far, plus one.
    pub async fn epoch(&self) -> Result<u32> {
        let owner = &self.all[self.find(NodeRole::Owner).await?];
        Ok(Handfast::builder(&owner.url).build()?.cluster().await?.epoch.ok_or("no epoch")?)
    }
}

/// Waits until so many nodes hold all blocks, in even shares.
pub async fn until_even_shares(client: &Handfast, nodes: usize) -> Result<()> {
    let since = Instant::now();
    loop {
        let status = client.cluster().await?;
        let shares = status.nodes.iter().filter_map(|node| node.share.as_ref());
        let blocks: Vec<_> = shares.map(|share| share.blocks).collect();
        let is_even = blocks.iter().all(|one| blocks.iter().all(|other| *one <= other + 1));
        if status.free_blocks == Some(0) && blocks.len() == nodes && is_even {
            return Ok(());
        }
        look_again(since, "the nodes do not get even shares").await?;
    }
}
