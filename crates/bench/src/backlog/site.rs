//! The nodes that hold a backlog.

use std::{
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;
use handfast_client::Handfast;
use hyper::Request;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    Args, Result,
    cluster::{Store, until_even_shares},
    node::{self, Process, free_port},
    saga::{Connection, Service},
};

/// The longest wait for the nodes to count their runs.
const WITHIN: Duration = Duration::from_secs(600);

/// Where the runs are stored.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Topology {
    /// One node with a data directory.
    Directory,
    /// One node with a PostgreSQL store.
    Store,
    /// Three nodes that share the work.
    Spread,
}

/// Nodes with the saga `backlog`, the service `noop`, which is up, and the service `mail`.
pub struct Site {
    /// The port of `mail`, at which nothing listens yet.
    pub mail_port: u16,
    nodes: Vec<Process>,
    binary: PathBuf,
    flags: Vec<String>,
    directory: TempDir,
    /// Its servers end when it is dropped, which must be after the nodes.
    _store: Option<Store>,
}

impl Site {
    /// Starts empty nodes, and stores a saga with these branches.
    pub async fn start(args: &Args, branches: &[Value]) -> Result<Self> {
        let topology = args.backlog_cases.topology;
        let directory = node::directory()?;
        let store = (topology != Topology::Directory).then(Store::start).transpose()?;
        let storage = match &store {
            None => format!("--data-dir={}/node", directory.path().display()),
            Some(store) => format!("--store={}", store.empty_database().await?),
        };
        let mail_port = free_port()?;
        let flags = vec![
            storage,
            format!("--resource={}", Service::start(0)?.resource()),
            format!("--resource=mail=service+http://127.0.0.1:{mail_port}"),
        ];
        let binary = args.binary.canonicalize()?;
        let mut site =
            Self { mail_port, nodes: Vec::new(), binary, flags, directory, _store: store };
        site.nodes.push(site.start_node(free_port()?).await?);
        let saga = json!({ "name": "backlog", "version": 1, "branches": branches });
        let put = Request::put("/v1/sagas/backlog").header("content-type", "application/json");
        let put = put.header("host", "localhost").body(saga.to_string().into())?;
        site.connect(0).await?.send(put).await?;
        if topology == Topology::Spread {
            for _ in 0..2 {
                site.nodes.push(site.start_node(free_port()?).await?);
            }
            site.client()?.spread().await?;
            until_even_shares(&site.client()?, site.nodes.len()).await?;
        }
        Ok(site)
    }

    async fn start_node(&self, port: u16) -> Result<Process> {
        let mut program = Command::new(&self.binary);
        program.args(["serve", "--listen", &format!("127.0.0.1:{port}")]).args(&self.flags);
        Process::ready(program.current_dir(&self.directory), port).await
    }

    fn client(&self) -> Result<Handfast> {
        Ok(Handfast::builder(&self.nodes[0].url).build()?)
    }

    /// Ends all nodes with SIGKILL, and returns when their successors are ready.
    pub async fn kill_and_start(&mut self) -> Result<()> {
        let ports = Vec::from_iter(self.nodes.drain(..).map(|node| node.port));
        self.nodes = try_join_all(ports.into_iter().map(|port| self.start_node(port))).await?;
        if self.nodes.len() > 1 {
            until_even_shares(&self.client()?, self.nodes.len()).await?;
        }
        Ok(())
    }

    /// Callers are distributed evenly over the nodes.
    pub async fn connect(&self, caller: usize) -> Result<Connection> {
        Connection::open(self.nodes[caller % self.nodes.len()].port).await
    }

    /// Waits until the metrics of all nodes together count so many open transactions.
    pub async fn until_open(&self, runs: usize) -> Result<()> {
        let began = Instant::now();
        loop {
            let mut open = 0;
            for node in &self.nodes {
                let metrics = Connection::open(node.port).await?.get("/metrics").await?;
                let mut lines = std::str::from_utf8(&metrics)?.lines();
                let gauge = lines.find_map(|line| line.strip_prefix("handfast_transactions_open "));
                open += gauge.map_or(Ok(0), str::parse::<usize>)?;
            }
            if open == runs {
                return Ok(());
            }
            if began.elapsed() > WITHIN {
                return Err(format!("{open} transactions are open, not {runs}").into());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// The sum over all nodes.
    pub fn resident_mib(&self) -> Result<f64> {
        self.nodes.iter().map(Process::resident_mib).sum()
    }

    /// The sum over all nodes.
    pub fn peak_mib(&self) -> Result<f64> {
        self.nodes.iter().map(Process::peak_mib).sum()
    }

    /// The sum over all nodes.
    pub fn cpu_seconds(&self) -> Result<f64> {
        self.nodes.iter().map(Process::cpu_seconds).sum()
    }
}
