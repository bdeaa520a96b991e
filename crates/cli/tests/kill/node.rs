//! The node of a story. After its death it is started again, or a standby takes over.

use std::{
    ops::{Deref, DerefMut},
    path::Path,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use handfast_client::{Handfast, wire::NodeRole};
use rustix::process::Signal;

use super::{PATIENCE, Result, SETTLED_WITHIN, process::Process, said, store::sql, until};

/// The variable for `store.takeover_after_ms`.
pub const LEASE: &str = "HANDFAST_STORE_TAKEOVER_AFTER_MS";
/// Longer than any test waits.
pub const LONG_LEASE: &str = "600000";

/// How the work goes on after a stop.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Way {
    /// The node is killed, and started again over its data directory.
    #[default]
    Restart,
    /// The owner is killed, and a standby takes over. With the address of the store.
    TakeOver(String),
    /// The same, but the owner is only paused.
    Pause(String),
}

/// It stands for the process that does the work.
pub struct Node {
    process: Process,
    /// All its addresses, the owner's first.
    pub url: String,
    cluster: Option<Cluster>,
}

struct Cluster {
    /// The standby, and after the take-over the old owner.
    other: Process,
    store: String,
    schema: String,
    pauses: bool,
    is_started: bool,
}

impl Node {
    /// `words` is its command line.
    pub fn new(way: &Way, directory: &Path, words: &[&str]) -> Self {
        static SCHEMAS: AtomicU32 = AtomicU32::new(0);
        let (Way::TakeOver(store) | Way::Pause(store)) = way else {
            let process = Process::new(directory, "node", words);
            return Self { url: process.url.clone(), process, cluster: None };
        };
        let schema = format!("s{}", SCHEMAS.fetch_add(1, Ordering::Relaxed));
        // On a busy machine, an owner with a short lease could be deposed before its stop.
        let [process, other] = [LONG_LEASE, "500"].map(|lease| {
            let mut process = Process::without_data(words);
            process.set("HANDFAST_STORE_URL", store);
            process.set("HANDFAST_STORE_SCHEMA", &schema);
            process.set("HANDFAST_STORE_DURABILITY", "single");
            process.set("HANDFAST_STORE_SUBJECTS_KEY_ENV", "SUBJECTS_KEY");
            process.set("SUBJECTS_KEY", &"k".repeat(32));
            process.set(LEASE, lease);
            process
        });
        let (url, pauses) = (format!("{},{}", process.url, other.url), way.pauses());
        let cluster = Cluster { other, store: store.clone(), schema, pauses, is_started: false };
        Self { process, url, cluster: Some(cluster) }
    }

    /// Its processes, the owner first.
    pub fn processes(&mut self) -> impl Iterator<Item = &mut Process> {
        let other = self.cluster.as_mut().map(|cluster| &mut cluster.other);
        [&mut self.process].into_iter().chain(other)
    }

    /// Adds to its command line.
    pub fn arg(&mut self, words: [&str; 2]) {
        self.processes().for_each(|process| process.arg(words));
    }

    /// The address of the process that does the work.
    pub fn owner_url(&self) -> &str {
        &self.process.url
    }

    /// The address of its store and its schema there, if it has one.
    pub fn store(&self) -> Option<(&str, &str)> {
        self.cluster.as_ref().map(|cluster| (&*cluster.store, &*cluster.schema))
    }

    /// Whether it is paused at a stop, and not killed.
    pub fn pauses(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.pauses)
    }

    /// How long it may take until nothing is in doubt. The benchmark measures that for a cluster.
    pub fn settles_within(&self) -> Duration {
        if self.cluster.is_some() { PATIENCE } else { SETTLED_WITHIN }
    }

    /// Starts it with these variables. The second time, a standby takes over instead.
    pub async fn start(&mut self, variables: &[(&str, String)]) -> Result<()> {
        let Some(cluster) = &mut self.cluster else { return self.process.start(variables).await };
        if !std::mem::replace(&mut cluster.is_started, true) {
            let pause = cluster.pauses.then(|| ("HANDFAST_TEST_PAUSE", "1".to_owned()));
            self.process.start(&[variables, pause.as_slice()].concat()).await?;
            becomes(&self.process, NodeRole::Owner).await?;
            cluster.other.start(&[]).await?;
            return becomes(&cluster.other, NodeRole::Standby).await;
        }
        assert!(variables.is_empty(), "the standby is running already");
        // From now on, the standby goes by its own short lease.
        let shorten = format!("UPDATE {}.epoch SET lease_ms = 0", cluster.schema);
        sql(&cluster.store, &shorten).await?;
        becomes(&cluster.other, NodeRole::Owner).await?;
        std::mem::swap(&mut self.process, &mut cluster.other);
        self.url = format!("{},{}", self.process.url, cluster.other.url);
        Ok(())
    }

    /// Waits until it has come to its stop.
    pub async fn died(&mut self) -> Result<()> {
        if self.pauses() { self.process.paused().await } else { self.process.died().await }
    }

    /// Wakes the old owner, and waits until it is a standby.
    pub async fn wake(&mut self) -> Result<&mut Process> {
        let old = &mut self.cluster.as_mut().expect("it has a standby").other;
        old.signal(Signal::CONT);
        becomes(old, NodeRole::Standby).await?;
        Ok(old)
    }

    /// The owner and the standby, as soon as both run and agree on that.
    pub async fn roles(&mut self) -> Result<(&mut Process, &mut Process)> {
        let other = &mut self.cluster.as_mut().expect("it has a standby").other;
        let is_swapped = until(async || match (role(&self.process).await?, role(other).await?) {
            (NodeRole::Owner, NodeRole::Standby) => Ok(false),
            (NodeRole::Standby, NodeRole::Owner) => Ok(true),
            roles => Err(format!("the roles are {roles:?}")),
        });
        if is_swapped.await? {
            std::mem::swap(&mut self.process, other);
            self.url = format!("{},{}", self.process.url, other.url);
        }
        Ok((&mut self.process, other))
    }

    /// What its processes wrote.
    pub fn said(&self) -> String {
        let other = self.cluster.iter().map(|it| format!("  other node:\n{}", it.other.said()));
        self.process.said() + &other.collect::<String>()
    }
}

impl Way {
    pub fn pauses(&self) -> bool {
        matches!(self, Self::Pause(_))
    }
}

impl Deref for Node {
    type Target = Process;

    fn deref(&self) -> &Process {
        &self.process
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut Process {
        &mut self.process
    }
}

/// Waits until a node is ready in this role.
pub async fn becomes(node: &Process, wanted: NodeRole) -> Result<()> {
    until(async || match role(node).await? {
        role if role == wanted => Ok(()),
        role => Err(format!("{} is {role:?}, and not {wanted:?}", node.url)),
    })
    .await
}

/// Fails while it is not ready, or knows no owner.
async fn role(node: &Process) -> Result<NodeRole> {
    let hf = Handfast::builder(&node.url).build().map_err(said)?;
    hf.ready().await.map_err(said)?;
    let status = hf.cluster().await.map_err(said)?;
    let owns = status.owner.as_ref().map(|owner| *owner == status.node);
    match owns == Some(status.role == NodeRole::Owner) {
        true => Ok(status.role),
        false => Err(format!("{} is between two roles: {status:?}", node.url)),
    }
}
