//! The coordinators and peers with which a shard finishes its branches in doubt.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use handfast_core::{
    id::{BranchId, Cluster, check_name},
    protocol::{Message, Peer, Protocol},
    shard::Inquired,
};
use handfast_node::{
    peers::{Incoming, Outbox, Strangers},
    tasks::Tasks,
};
use handfast_participants::{
    http::{
        CallError, CallSettings, Caller,
        wire::{DecisionWord, Inquiry, Knows},
    },
    tls,
};
use hyper::{Method, StatusCode, body::Bytes};
use rustls::ClientConfig;

use super::{
    Remote, ShardConfig,
    api::{Outgoing, PeersPage},
};

/// Most time to connect to a peer or coordinator.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// All peers and coordinators of a shard.
pub(super) struct Peers {
    me: Option<String>,
    shards: BTreeMap<String, Outbox>,
    coordinators: BTreeMap<Option<Cluster>, Coordinator>,
    strangers: Strangers,
}

impl Peers {
    /// Makes no connection yet.
    pub(super) fn new(config: &ShardConfig, tasks: &Tasks) -> Result<Self, String> {
        let me = config.name.as_deref();
        for name in me.into_iter().chain(config.peers.keys().map(String::as_str)) {
            check_name(name).map_err(|why| format!("no shard can be called {name:?}: {why}"))?;
        }
        match me {
            None if !config.peers.is_empty() => {
                return Err("a shard with peers needs its own name".into());
            }
            Some(me) if config.peers.contains_key(me) => {
                return Err(format!("peer `{me}` has the shard's own name"));
            }
            _ => {}
        }
        let tls =
            tls::trusting(config.ca_file.as_deref()).map_err(|why| format!("ca_file: {why}"))?;
        let outbox = |name: &str, to: &Remote| {
            let caller = caller(&to.url, to, &tls, 1)
                .map_err(|why| format!("{name} cannot be called: {why}"))?;
            Ok::<_, String>(Outbox::start(tasks, name.into(), caller))
        };
        let shard = |(name, to): (&String, &Remote)| Ok((name.clone(), outbox(name, to)?));
        let coordinator = |(cluster, to): (&Option<String>, &Remote)| {
            let cluster = cluster.as_deref().map(Cluster::new).transpose();
            let cluster = cluster.map_err(|why| format!("no cluster has this name: {why}"))?;
            let name = coordinator_name(&cluster);
            let callers = |connections_max| {
                let all = addresses(&to.url).map(|url| caller(url, to, &tls, connections_max));
                let all: Result<Vec<_>, _> = all.collect();
                all.map_err(|why| format!("{name} cannot be called: {why}"))
            };
            let inquiries = callers(Coordinator::CONNECTIONS_MAX)?;
            let outbox = Outbox::start_among(tasks, name.clone(), callers(1)?);
            Ok((cluster, Coordinator { inquiries, current: AtomicUsize::new(0), outbox }))
        };
        Ok(Self {
            shards: config.peers.iter().map(shard).collect::<Result<_, String>>()?,
            coordinators: config
                .coordinators
                .iter()
                .map(coordinator)
                .collect::<Result<_, String>>()?,
            me: config.name.clone(),
            strangers: Strangers::default(),
        })
    }

    /// The name by which others know this shard.
    pub(super) fn me(&self) -> Option<&str> {
        self.me.as_deref()
    }

    /// Whether `peer` is this shard.
    pub(super) fn is_me(&self, peer: &Peer) -> bool {
        matches!(peer, Peer::Shard(name) if Some(name.as_str()) == self.me())
    }

    /// The node that decides about the branches of a cluster.
    pub(super) fn coordinator(&self, cluster: &Cluster) -> Option<&Coordinator> {
        let own = self.coordinators.get(&Some(cluster.clone()));
        own.or_else(|| self.coordinators.get(&None))
    }

    /// Puts a message into its outbox.
    pub(super) fn send(&self, to: &Peer, message: Message) {
        let outbox = match to {
            Peer::Shard(name) => self.shards.get(name),
            Peer::Coordinator => {
                self.coordinator(&message.protocol.cluster).map(|known| &known.outbox)
            }
        };
        match outbox {
            Some(outbox) => outbox.put(message),
            None => self.strangers.dropped(format!("{to:?} is not configured")),
        }
    }

    /// The messages that are for this shard, and about a commit protocol whose members it knows.
    pub(super) fn admitted(&self, incoming: &Incoming) -> impl Iterator<Item = Message> {
        let understood = incoming.understood(&self.strangers);
        understood.into_iter().filter(|message| self.admits(message))
    }

    fn admits(&self, Message { protocol, content }: &Message) -> bool {
        let why = match content.to(protocol) {
            Some(to) if protocol.is_sound() && self.is_me(&to) => match self.stranger(protocol) {
                Some(why) => why,
                None => return true,
            },
            _ => "a message is not for this shard".into(),
        };
        self.strangers.dropped(why);
        false
    }

    /// The numbers of messages sent and dropped.
    pub(super) fn page(&self) -> PeersPage {
        let outgoing = |name: String, outbox: &Outbox| {
            (name, Outgoing { sent: outbox.sent(), dropped: outbox.dropped() })
        };
        let shards = self.shards.iter().map(|(name, outbox)| outgoing(name.clone(), outbox));
        let nodes = self.coordinators.iter();
        let nodes = nodes.map(|(cluster, node)| outgoing(coordinator_name(cluster), &node.outbox));
        let (name, unknown) = (self.me.clone(), self.strangers.messages());
        PeersPage { name, peers: shards.chain(nodes).collect(), unknown }
    }

    /// The peers and clusters with which it can share a commit protocol; `None` if it has no name.
    pub(super) fn knows(&self) -> Option<Knows> {
        self.me()?;
        let clusters = self.coordinators.keys().flatten();
        Some(Knows {
            peers: self.shards.keys().cloned().collect(),
            clusters: clusters.map(ToString::to_string).collect(),
            any_cluster: self.coordinators.contains_key(&None),
        })
    }

    /// Checks whether this shard can take part in a commit protocol with that branch; the error
    /// says why not.
    ///
    /// With a wrong configuration, this refusal aborts transactions and says why. Without it, they
    /// would stay in doubt when their node dies.
    pub(super) fn check(&self, branch: &BranchId, protocol: &Protocol) -> Result<(), String> {
        let Some(me) = self.me() else {
            return Err("this shard has no name: it was started without `--name`".into());
        };
        match protocol.members.get(usize::from(branch.index)) {
            Some(wanted) if wanted == me => {}
            wanted => return Err(format!("this shard is called `{me}`, not {wanted:?}")),
        }
        self.stranger(protocol).map_or(Ok(()), Err)
    }

    /// Names a peer or cluster of a commit protocol that this shard does not know, if there is one.
    fn stranger(&self, protocol: &Protocol) -> Option<String> {
        let me = self.me()?;
        let mut others =
            protocol.members.iter().chain(&*protocol.acceptors).filter(|name| *name != me);
        if let Some(stranger) = others.find(|name| !self.shards.contains_key(*name)) {
            return Some(format!("`{me}` has no `--peer` for `{stranger}`"));
        }
        let cluster = &protocol.cluster;
        let nobody = self.coordinator(cluster).is_none();
        nobody.then(|| format!("`{me}` has no `--coordinator` for cluster {cluster}"))
    }
}

/// A node, or the nodes of a cluster, that decide about branches of this shard.
pub(super) struct Coordinator {
    /// One for each address.
    inquiries: Vec<Caller>,
    /// The address that answered last.
    current: AtomicUsize,
    outbox: Outbox,
}

impl Coordinator {
    /// Most inquiries at once.
    const CONNECTIONS_MAX: usize = 8;
    /// Most time of an inquiry, its wait for a connection included.
    const WITHIN: Duration = Duration::from_secs(2);

    /// Asks what was decided about a branch.
    pub(super) async fn ask(&self, branch: &BranchId) -> Inquired {
        let answer = self.get(&format!("/v1/inquiries/{branch}")).await;
        // Any answer shows that the coordinator is alive. It also counts as alive if it was not
        // asked because all connections were busy.
        let (inquired, why) = match answer {
            Ok((StatusCode::OK, body)) => match serde_json::from_slice(&body) {
                Ok(Inquiry { decision: DecisionWord::Commit }) => return Inquired::Commit,
                Ok(Inquiry { decision: DecisionWord::Abort }) => return Inquired::Abort,
                Ok(Inquiry { decision: DecisionWord::Pending }) => return Inquired::Pending,
                Err(why) => (Inquired::Pending, why.to_string()),
            },
            // It has lost its log, and will never decide. The members may be able to.
            Ok((StatusCode::CONFLICT, _)) => (Inquired::Silent, "its log is lost".into()),
            Ok((status, _)) => (Inquired::Pending, format!("it answered {status}")),
            Err(error @ CallError::Busy) => (Inquired::Pending, error.to_string()),
            Err(error) => (Inquired::Silent, error.to_string()),
        };
        tracing::debug!(%branch, %why, "the coordinator did not say what it decided");
        inquired
    }

    /// Asks at each address until one can answer. The error is that of a silent node only if all
    /// are silent.
    async fn get(&self, path: &str) -> Result<(StatusCode, Bytes), CallError> {
        let (first, count) = (self.current.load(Relaxed), self.inquiries.len());
        let mut best = Err(CallError::NotSent("there is no address".into()));
        for at in (first..first + count).map(|at| at % count) {
            match self.inquiries[at].call(Method::GET, path, Vec::new(), Self::WITHIN).await {
                refused @ Ok((StatusCode::SERVICE_UNAVAILABLE, _)) => best = refused,
                answer @ (Ok(_) | Err(CallError::Busy)) => {
                    self.current.store(at, Relaxed);
                    return answer;
                }
                silent if best.is_err() => best = silent,
                _ => {}
            }
        }
        best
    }
}

/// The addresses in a list with commas. A comma in the path of the only address is a part of it.
fn addresses(list: &str) -> impl Iterator<Item = &str> {
    let is_list = list.matches("://").count() > 1;
    list.split(move |letter| is_list && letter == ',').map(str::trim)
}

fn coordinator_name(cluster: &Option<Cluster>) -> String {
    match cluster {
        Some(cluster) => format!("the coordinator of cluster {cluster}"),
        None => "the coordinator".into(),
    }
}

fn caller(
    url: &str,
    to: &Remote,
    tls: &ClientConfig,
    connections_max: usize,
) -> Result<Caller, String> {
    let (token, tls) = (to.token.as_deref().map(Into::into), tls.clone());
    Caller::new(CallSettings { url, token, tls, connections_max, connect_timeout: CONNECT_TIMEOUT })
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use tokio::net::TcpListener;

    use super::*;

    /// The address of a node that answers with this status, or that hangs up.
    async fn node(status: Option<StatusCode>) -> String {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", socket.local_addr().unwrap());
        tokio::spawn(async move {
            match status {
                None => while socket.accept().await.is_ok() {},
                Some(status) => {
                    axum::serve(socket, Router::new().fallback(async move || status)).await.unwrap()
                }
            }
        });
        url
    }

    #[tokio::test]
    async fn a_cluster_is_silent_only_if_all_its_nodes_are() {
        let (ok, refusal) = (Some(StatusCode::OK), Some(StatusCode::SERVICE_UNAVAILABLE));
        for (nodes, wanted) in
            [([None, refusal, ok], ok), ([None, refusal, None], refusal), ([None; 3], None)]
        {
            let url = futures_util::future::join_all(nodes.map(node)).await.join(", ");
            let mut config = ShardConfig::new("unused".into(), "127.0.0.1:0".parse().unwrap());
            config.coordinators.insert(None, Remote { url, token: None });
            let peers = Peers::new(&config, &Tasks::new(|error| panic!("{error}"))).unwrap();
            let answer = peers.coordinators[&None].get("/").await;
            assert_eq!(answer.ok().map(|(status, _)| status), wanted, "{nodes:?}");
        }
    }
}
