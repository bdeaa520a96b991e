//! The processes and banks of one demo, in a directory of their own.

use std::{
    ffi::OsString,
    fmt::Write as _,
    fs::Permissions,
    net::{Ipv4Addr, SocketAddr, TcpListener},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    sync::Arc,
};

use handfast_client::{Handfast, Shard, wire::FindingLevel};
use handfast_example_kit::{Process, Screen, fresh_name, process::free_ports};
use tempfile::TempDir;

use super::{
    bank::{Bank, Database, ShardBank},
    postgres,
};

const STARTS: usize = 5;
/// The name of the first of two nodes.
pub const FIRST_NODE: &str = "the first node";

/// The nodes to start.
#[derive(Clone, Copy)]
pub enum Nodes<'a> {
    One,
    /// One at this address. Port 0 stands for any.
    OneAt(SocketAddr),
    /// Two that know nothing of each other. The second runs until the end.
    Two,
    /// Three that share the store at this address.
    Cluster(&'a str),
}

impl Nodes<'_> {
    /// The address of a node for which this port is free.
    fn address(self, free: u16) -> SocketAddr {
        match self {
            Self::OneAt(listen) if listen.port() == 0 => (listen.ip(), free).into(),
            Self::OneAt(listen) => listen,
            _ => (Ipv4Addr::LOCALHOST, free).into(),
        }
    }
}

pub struct World {
    /// Declared first, so that the processes have ended when the directory is removed.
    pub nodes: Vec<Process>,
    /// The store, if the nodes are a cluster.
    pub store: Option<Database>,
    /// The prefix of the ids of the first node's branches.
    pub first_branches: String,
    /// The banks' processes; none for databases, which the demo does not start.
    pub shards: Vec<Process>,
    pub banks: Arc<[Bank; 2]>,
    /// The addresses of servers that are removed as a whole. Ctrl-C stops them, so a clean-up there
    /// would fail.
    pub temporary: Vec<String>,
    directory: TempDir,
}

impl World {
    /// Starts the nodes over the resources, or over two banks of their own.
    pub async fn start(
        nodes: Nodes<'_>,
        resources: &[(String, String)],
        screen: &Screen,
    ) -> Result<Self, String> {
        let mut why = String::new();
        for _ in 0..STARTS {
            // Another process may take a port after it was chosen and before it is used. Then
            // choose others.
            let ports = free_ports()?;
            let is_taken = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_err();
            match Self::start_once(nodes, ports, resources, screen).await {
                Err(e) if ports.into_iter().any(is_taken) => why = e,
                started => return started,
            }
        }
        Err(why)
    }

    async fn start_once(
        nodes: Nodes<'_>,
        [port_a, port_b, of_nodes @ ..]: [u16; 5],
        resources: &[(String, String)],
        screen: &Screen,
    ) -> Result<Self, String> {
        // The settings may hold passwords.
        let private = Permissions::from_mode(0o700);
        let directory =
            tempfile::Builder::new().prefix("handfast-demo-").permissions(private).tempdir();
        let directory = directory.map_err(|e| format!("failed to make a directory: {e}"))?;
        let path = directory.path();
        let cluster = fresh_name();
        let of_nodes = of_nodes.map(|port| nodes.address(port));
        let (names, store): (&[_], _) = match nodes {
            Nodes::One | Nodes::OneAt(_) => (&["the node"], None),
            Nodes::Two => (&[FIRST_NODE, "the second node"], None),
            Nodes::Cluster(url) => (
                &["node-1", "node-2", "node-3"],
                Some(database("store", "the store", url, &cluster)),
            ),
        };
        let nodes = names.iter().zip(of_nodes).map(|(name, listen)| {
            let cluster = if store.is_some() { cluster.clone() } else { fresh_name() };
            NodeAt { name, listen, cluster }
        });
        let nodes: Vec<NodeAt> = nodes.collect();
        let (shards, banks) = match resources {
            [first, second] => {
                let bank = |part, (name, url): &(String, String)| {
                    Bank::of(database(part, name, url, &nodes[0].cluster))
                };
                (Vec::new(), [bank("0", first), bank("1", second)])
            }
            _ => {
                let a = shard(("bank-a", port_a), ("bank-b", port_b), &nodes, path);
                let b = shard(("bank-b", port_b), ("bank-a", port_a), &nodes, path);
                let banks = [shard_bank(&a)?, shard_bank(&b)?];
                (vec![a, b], banks)
            }
        };
        let first_branches = format!("hf1_{}_", nodes[0].cluster);
        let nodes = nodes.iter().map(|at| node(at, path, store.as_ref(), &banks));
        let (nodes, banks) = (nodes.collect::<Result<_, _>>()?, Arc::new(banks));
        let temporary = Vec::new();
        let mut world = Self { nodes, store, first_branches, shards, banks, temporary, directory };
        match world.open(screen).await {
            Ok(()) => Ok(world),
            Err(why) => {
                world.end(false).await;
                Err(why)
            }
        }
    }

    async fn open(&mut self, screen: &Screen) -> Result<(), String> {
        if let Some(store) = &self.store {
            // A node would wait for it.
            let reached = postgres::connect(store).await;
            reached.map_err(|why| format!("failed to reach the store: {why}"))?;
        }
        for shard in &mut self.shards {
            shard.start().await?;
        }
        for bank in self.banks.iter() {
            bank.open().await?;
        }
        for node in &mut self.nodes {
            node.start().await?;
        }
        // In a cluster, the owner answers for all.
        let checked = if self.store.is_some() { &self.nodes[..1] } else { &self.nodes[..] };
        for node in checked {
            for bank in self.banks.iter() {
                Self::check(node, bank, screen).await?;
            }
        }
        let nodes = match self.nodes.len() {
            1 => "a node",
            2 => "two nodes",
            _ => "three nodes, a store",
        };
        let names = [self.banks[0].name(), self.banks[1].name()];
        screen.say(&format!("{nodes} and two banks, {} and {}, are running", names[0], names[1]));
        Ok(())
    }

    async fn check(node: &Process, bank: &Bank, screen: &Screen) -> Result<(), String> {
        let hf = Handfast::builder(&node.url).build().map_err(|e| e.to_string())?;
        let findings = hf.check(bank.name()).await.map_err(|e| e.to_string())?;
        let mut missing = String::new();
        for finding in findings {
            let line = format!("{}: {}", bank.name(), finding.message);
            match finding.level {
                FindingLevel::Ok => {}
                FindingLevel::Warning => screen.say(&line),
                FindingLevel::Error => {
                    let _ = write!(missing, "\n  {line}\n    fix: {}", finding.cure);
                }
            }
        }
        match missing.is_empty() {
            true => Ok(()),
            false => Err(format!("a resource cannot take part:{missing}")),
        }
    }

    /// Stops everything. Then removes it, or returns what is kept and where.
    pub async fn end(mut self, keep: bool) -> Option<String> {
        for process in self.nodes.iter_mut().chain(&mut self.shards) {
            process.kill().await;
        }
        let mut said = Vec::new();
        if !keep {
            let stays = |url: &str| !self.temporary.iter().any(|one| one == url);
            for bank in self.banks.iter().filter(|bank| stays(bank.url())) {
                said.extend(bank.remove().await.err());
            }
            if let Some(store) = self.store.as_ref().filter(|store| stays(&store.url)) {
                let removed = postgres::remove(store).await;
                said.extend(removed.err().map(|e| format!("failed to clean up in the store: {e}")));
            }
        } else if self.shards.is_empty() {
            // The directory stays, and this file may hold passwords.
            for node in &self.nodes {
                let _ = std::fs::remove_file(node.log.with_extension("toml"));
            }
            for Database { name, own, .. } in
                self.banks.iter().filter_map(Bank::database).chain(&self.store)
            {
                said.push(format!("kept in {name}: {own}"));
            }
        }
        if keep {
            said.push(format!("kept: {}", self.directory.keep().display()));
        }
        (!said.is_empty()).then(|| said.join("\n"))
    }
}

/// The name and the address of a node that is to be started.
struct NodeAt {
    name: &'static str,
    listen: SocketAddr,
    cluster: String,
}

impl NodeAt {
    fn url(&self) -> String {
        format!("http://{}", self.listen)
    }
}

fn node(
    at: &NodeAt,
    directory: &Path,
    store: Option<&Database>,
    banks: &[Bank; 2],
) -> Result<Process, String> {
    let file = at.name.replace(' ', "-");
    let config = directory.join(format!("{file}.toml"));
    std::fs::write(&config, settings(&directory.join(&file), at, store, banks))
        .map_err(|e| format!("failed to write settings: {e}"))?;
    Ok(Process {
        name: at.name.into(),
        args: ["serve".into(), "--config".into(), config.into()].into(),
        url: at.url(),
        log: directory.join(format!("{file}.log")),
        child: None,
    })
}

fn shard(
    (name, port): (&str, u16),
    (peer, peer_port): (&str, u16),
    nodes: &[NodeAt],
    directory: &Path,
) -> Process {
    let listen = format!("127.0.0.1:{port}");
    let mut args: Vec<OsString> = vec!["shard".into()];
    let mut flag = |flag: &str, value: OsString| args.extend([flag.into(), value]);
    flag("--data-dir", directory.join(name).into());
    flag("--listen", listen.clone().into());
    flag("--name", name.into());
    flag("--peer", format!("{peer}=http://127.0.0.1:{peer_port}").into());
    for node in nodes {
        flag("--coordinator", format!("{}={}", node.cluster, node.url()).into());
    }
    Process {
        name: name.into(),
        args,
        url: format!("http://{listen}"),
        log: directory.join(format!("{name}.log")),
        child: None,
    }
}

fn shard_bank(process: &Process) -> Result<Bank, String> {
    let shard = Shard::builder(&process.url).build_shard().map_err(|e| e.to_string())?;
    let (name, url) = (process.name.clone(), process.url.clone());
    Ok(Bank::Shard(ShardBank { name, url, shard }))
}

/// `part` tells the banks and the store apart, since all may be in one database.
fn database(part: &str, name: &str, url: &str, cluster: &str) -> Database {
    Database {
        name: name.into(),
        url: url.into(),
        own: format!("handfast_{}_{part}", cluster.replace('-', "_")),
        branches: format!("hf1_{cluster}_"),
        watcher: Default::default(),
    }
}

/// The node's settings. They are in a file, because everybody can see the flags of a process.
fn settings(data: &Path, at: &NodeAt, store: Option<&Database>, banks: &[Bank; 2]) -> String {
    let state = match store {
        None => format!("data_dir = {}", quoted(&data.to_string_lossy())),
        // The demo does not kill the store, so that needs no standby.
        Some(store) => format!(
            "node_name = {}\n\n[store]\nurl = {}\nschema = {}\ndurability = \"single\"",
            quoted(at.name),
            quoted(&store.url),
            quoted(&store.own)
        ),
    };
    let (listen, cluster) = (at.listen, quoted(&at.cluster));
    let mut text = format!(
        "listen = \"{listen}\"\ncluster = {cluster}\nrecovery_interval_ms = 1000\n{state}\n"
    );
    for bank in banks {
        let (name, url) = (quoted(bank.name()), quoted(bank.url()));
        let _ = write!(text, "\n[resources.{name}]\nurl = {url}\nlock_timeout_ms = 1000\n");
        if let Some(marker_table) = bank.marker_table() {
            let _ = writeln!(text, "marker_table = {}", quoted(&marker_table));
        }
    }
    text
}

/// A string as JSON writes it. TOML reads it as the same string.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
