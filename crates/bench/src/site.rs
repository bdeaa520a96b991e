//! Nodes with default settings, on a storage that the user chooses.

use std::{
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;
use handfast_client::Handfast;
use hyper::Request;
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    Args, Result,
    cluster::{Store, until_even_shares},
    node::{self, Process, free_port},
    saga::Connection,
};

/// The longest wait for the nodes to count their runs.
const WITHIN: Duration = Duration::from_secs(600);
/// The longest wait for a metric to show what has already happened.
const METRIC_LAG_MAX: Duration = Duration::from_secs(60);
/// Lets the log's checkpoint pass before a node is measured.
pub const SETTLE: Duration = Duration::from_secs(7);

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

/// The nodes, with their storage.
pub struct Site {
    nodes: Vec<Process>,
    binary: PathBuf,
    flags: Vec<String>,
    directory: TempDir,
    /// Its servers end when it is dropped, which must be after the nodes.
    _store: Option<Store>,
}

impl Site {
    /// Starts empty nodes with these flags of `serve`, and stores the sagas.
    pub async fn start(
        args: &Args,
        topology: Topology,
        mut flags: Vec<String>,
        sagas: &[Value],
    ) -> Result<Self> {
        let directory = node::directory()?;
        let store = (topology != Topology::Directory).then(Store::start).transpose()?;
        flags.push(match &store {
            None => format!("--data-dir={}/node", directory.path().display()),
            Some(store) => format!("--store={}", store.empty_database().await?),
        });
        let binary = args.binary.canonicalize()?;
        let mut site = Self { nodes: Vec::new(), binary, flags, directory, _store: store };
        site.nodes.push(site.start_node(free_port()?).await?);
        for saga in sagas {
            let name = saga["name"].as_str().ok_or("a saga has no name")?;
            let put = Request::put(format!("/v1/sagas/{name}")).header("host", "localhost");
            let put = put.header("content-type", "application/json");
            site.connect(0).await?.send(put.body(saga.to_string().into())?).await?;
        }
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
        self.until_sum("handfast_transactions_open ", runs, WITHIN).await
    }

    /// Waits until the series that begin with `prefix` have this sum over all nodes.
    pub async fn until_metric(&self, prefix: &str, wanted: u64) -> Result<()> {
        self.until_sum(prefix, wanted as usize, METRIC_LAG_MAX).await
    }

    async fn until_sum(&self, prefix: &str, wanted: usize, within: Duration) -> Result<()> {
        let began = Instant::now();
        loop {
            let mut sum = 0;
            for node in &self.nodes {
                let metrics = Connection::open(node.port).await?.get("/metrics").await?;
                let lines = std::str::from_utf8(&metrics)?.lines();
                for line in lines.filter(|line| line.starts_with(prefix)) {
                    sum += line.rsplit(' ').next().unwrap_or_default().parse::<usize>()?;
                }
            }
            if sum == wanted {
                return Ok(());
            }
            if began.elapsed() > within {
                return Err(format!("the metric `{prefix}` is {sum}, not {wanted}").into());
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
