//! The node's side of Paxos commit and three-phase commit, with which shards (Handfast's key-value
//! stores) can finish a transaction while this node is down. The protocols themselves are in the
//! machines of `core`. This file chooses the acceptors when `api` begins a transaction, and carries
//! the messages between the machines and the shards. It also checks that each shard knows its
//! peers, without which it refuses to prepare.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ::http::Method;
use futures_util::future::join_all;
use handfast_core::{
    id::{Cluster, RunId},
    protocol::{Algorithm, Content, Message, Peer, Protocol},
    transaction::{Branch, Input},
};
use handfast_node_base::{
    platform::{
        cluster::node_calls::Call,
        shard_messages::{Incoming, Outbox, Strangers},
        tasks::Tasks,
    },
    problem::Problem,
};
use handfast_participants::{
    Finding, Level, Settings,
    http::{self, Caller, wire::Check},
};
use handfast_runtime::{Addressed, NotTaken};
use handfast_wire::Decide;
use serde::{Deserialize, Serialize};

use super::Execution;
use crate::{
    model::{Rejected, VersionedTable},
    resources::{ProtocolSupport, Resource},
};

/// Acceptors besides the node if none are configured: the protocol survives one fault.
const ACCEPTORS: usize = 2;
/// Most time to ask a shard which peers and clusters it knows.
const CHECK_WITHIN: Duration = Duration::from_secs(5);
/// Most time to pass messages on to other nodes. A shard sends its next ones only after that.
const PASS_WITHIN: Duration = Duration::from_millis(500);

/// Messages of shards, for the holder of their gids.
#[derive(Serialize, Deserialize)]
pub(crate) struct PeerMessages {
    messages: Vec<Message>,
}

impl Call for PeerMessages {
    const NAME: &'static str = "peer-messages";
    const MAY_REPEAT: bool = true;
    type Response = usize;
}

impl Execution {
    pub(crate) async fn peer_messages(&self, passed: PeerMessages) -> Result<usize, Problem> {
        self.role.ownership().check_for_open_work().await?;
        self.role.check_holds(passed.messages.iter().map(|message| &*message.protocol.gid))?;
        Ok(self.take_messages(passed.messages).map_err(Rejected::from)?)
    }
}

/// The shards that this node sends messages to, and the acceptors among them.
pub(crate) struct Protocols {
    shards: VersionedTable<BTreeMap<String, Arc<Shard>>>,
    /// The configured acceptors. If there are none, the first resources with peers are used.
    acceptors: Vec<String>,
    strangers: Strangers,
}

/// The connections to one shard.
pub(crate) struct Shard {
    outbox: Outbox,
    /// Asks the shard which peers it knows.
    caller: Caller,
}

impl Shard {
    /// Prepares to send messages to a resource; `None` if it takes none.
    pub(crate) fn open(settings: &Settings, tasks: &Tasks) -> Result<Option<Self>, String> {
        if !settings.url.starts_with("http") {
            return Ok(None);
        }
        let outbox = Outbox::start(tasks, settings.name.clone(), http::caller(settings, 1)?);
        Ok(Some(Self { outbox, caller: http::caller(settings, 1)? }))
    }
}

impl Protocols {
    pub(crate) fn new(
        acceptors: Vec<String>,
        of: &[Settings],
        tasks: &Tasks,
    ) -> Result<Self, String> {
        let mut shards = BTreeMap::new();
        for one in of {
            shards.extend(Shard::open(one, tasks)?.map(|it| (one.name.clone(), Arc::new(it))));
        }
        Ok(Self { shards: VersionedTable::new(shards), acceptors, strangers: Strangers::default() })
    }

    pub(crate) fn add(&self, shards: Vec<(String, Arc<Shard>)>) {
        self.shards.grow(|all| all.extend(shards));
    }

    /// Closes the connections on which shards are asked.
    pub(crate) async fn close(&self) {
        join_all(self.shards.values().map(|shard| shard.caller.close())).await;
    }

    /// Algorithm and acceptors for these branches; `None` if the node's log decides alone.
    pub(crate) fn choose_protocol(
        &self,
        decide: Decide,
        branches: &[Branch],
        resources: &BTreeMap<String, Arc<Resource>>,
    ) -> Result<Option<ProtocolChoice>, Rejected> {
        let algorithm = match decide {
            Decide::Log => return Ok(None),
            Decide::ThreePhase => Algorithm::ThreePhase,
            Decide::Paxos => Algorithm::Paxos,
        };
        for Branch { name, resource, .. } in branches {
            match resources.get(resource).map(|known| known.protocol_support()) {
                Some(ProtocolSupport::No(why)) => return Err(unsupported(Some(name), why)),
                Some(ProtocolSupport::NotKnown { is_down: false }) => {
                    return Err(Rejected::NotReady);
                }
                // If it is down, its branch votes no, as in any other transaction.
                Some(ProtocolSupport::Yes | ProtocolSupport::NotKnown { is_down: true }) | None => {
                }
            }
        }
        let acceptors = match algorithm {
            Algorithm::ThreePhase => Vec::new(),
            Algorithm::Paxos => self.acceptors(resources)?,
        };
        Ok(Some(ProtocolChoice { algorithm, acceptors }))
    }

    fn acceptors(
        &self,
        resources: &BTreeMap<String, Arc<Resource>>,
    ) -> Result<Vec<String>, Rejected> {
        for name in &self.acceptors {
            if let Some(ProtocolSupport::No(why)) =
                resources.get(name).map(|one| one.protocol_support())
            {
                return Err(unsupported(None, format!("acceptor: {why}")));
            }
        }
        if !self.acceptors.is_empty() {
            return Ok(self.acceptors.clone());
        }
        let mut some_may_come = false;
        let first = resources.values().filter(|one| match one.protocol_support() {
            ProtocolSupport::Yes => true,
            ProtocolSupport::No(_) => false,
            ProtocolSupport::NotKnown { .. } => {
                some_may_come = true;
                false
            }
        });
        let first: Vec<_> = first.take(ACCEPTORS).map(|one| one.name.clone()).collect();
        match first.len() {
            ACCEPTORS => Ok(first),
            _ if some_may_come => Err(Rejected::NotReady),
            found => {
                let why = format!("{ACCEPTORS} acceptors are needed, but only {found} can be used");
                Err(unsupported(None, why))
            }
        }
    }

    /// Checks whether a shard knows all peers and the cluster that a commit protocol may name: it
    /// refuses to prepare with unknown ones. `None` if it takes part in no commit protocol or does
    /// not answer.
    pub(crate) async fn check(
        &self,
        name: &str,
        cluster: &Cluster,
        resources: &BTreeMap<String, Arc<Resource>>,
    ) -> Option<Finding> {
        let answer =
            self.shards.get(name)?.caller.call(Method::GET, "/v1/check", Vec::new(), CHECK_WITHIN);
        let (_, body) = answer.await.ok()?;
        let knows = serde_json::from_slice::<Check>(&body).ok()?.knows?;
        let speaks = |one: &&Arc<Resource>| matches!(one.protocol_support(), ProtocolSupport::Yes);
        let speaking = resources.values().filter(speaks).map(|one| &one.name);
        let others: BTreeSet<_> = speaking.chain(&self.acceptors).filter(|o| *o != name).collect();
        let strangers = others.iter().filter(|other| !knows.peers.contains(other));
        let mut missing: Vec<_> = strangers.map(|other| format!("`--peer {other}=…`")).collect();
        if !knows.any_cluster && !knows.clusters.iter().any(|known| known == cluster.as_str()) {
            missing.push(format!("`--coordinator {cluster}=…`"));
        }
        let (level, message, cure) = match missing.is_empty() {
            true => (Level::Ok, format!("it knows this node and all {} peers", others.len()), ""),
            false => (
                Level::Warning,
                format!(
                    "it has no {}: it refuses to prepare with `decide` paxos or three_phase",
                    missing.join(", no ")
                ),
                "start it with all of its peers and coordinators",
            ),
        };
        Some(Finding { level, code: "peers", message, cure: cure.into() })
    }

    /// How many messages the shards took, and how many were dropped here.
    pub(crate) fn counts(&self) -> (u64, u64) {
        let all = self.shards.values().map(|shard| &shard.outbox);
        let counts = all.map(|outbox| (outbox.sent(), outbox.dropped()));
        let strangers = self.strangers.messages();
        counts.fold((0, strangers), |(sent, lost), more| (sent + more.0, lost + more.1))
    }
}

/// How a transaction is decided if this node dies.
pub(crate) struct ProtocolChoice {
    algorithm: Algorithm,
    acceptors: Vec<String>,
}

impl ProtocolChoice {
    /// The commit protocol of a run.
    pub(crate) fn protocol(
        self,
        cluster: &Cluster,
        run: RunId,
        gid: &str,
        branches: &[Branch],
    ) -> Protocol {
        let members = branches.iter().map(|branch| branch.resource.clone()).collect();
        let cluster = cluster.clone();
        let gid = gid.into();
        let Self { algorithm, acceptors } = self;
        Protocol { cluster, run, gid, algorithm, members, acceptors: acceptors.into() }
    }
}

fn unsupported(branch: Option<&String>, why: String) -> Rejected {
    Rejected::DecideUnsupported { branch: branch.cloned(), why }
}

impl Execution {
    fn hear(&self, message: Message) {
        let stream = message.protocol.gid.as_str().into();
        let input = Input::Received { message };
        self.runs.driver().send_internal(Addressed { stream, input, fresh: false });
    }

    /// Queues a message; one to this node does not leave the process.
    pub(crate) fn tell(&self, to: Peer, message: Message) {
        let message = match message.content {
            // This ballot may have been used in the lost part of the log. So the node leads no
            // more: it counts all acceptors as retired, and asks the members how the run ended.
            Content::Claim { ballot, acceptor }
                if self.runs.loss().is_before(message.protocol.run) =>
            {
                let content = Content::Retired { ballot, acceptor };
                return self.hear(Message { content, ..message });
            }
            _ => message,
        };
        match &to {
            Peer::Coordinator if message.protocol.cluster == *self.runs.cluster() => {
                self.hear(message);
            }
            // Another node may be at work. The message is lost, which the protocols allow.
            Peer::Shard(name) if self.role.ownership().why_resource_is_barred(name).is_some() => {}
            Peer::Shard(name) => match self.protocols.shards.get(name) {
                Some(shard) => shard.outbox.put(message),
                None => self.protocols.strangers.dropped(format!("no resource is called `{name}`")),
            },
            Peer::Coordinator => {
                self.protocols.strangers.dropped("a message is for another node".into());
            }
        }
    }

    /// Takes messages of shards and returns how many. Those for which there is no room are lost;
    /// the shards send them again.
    pub(crate) async fn receive(&self, messages: &Incoming) -> Result<usize, NotTaken> {
        let messages = messages.understood(&self.protocols.strangers);
        let passed = self.role.call_holders(
            (messages, |message| &message.protocol.gid),
            |messages| PeerMessages { messages },
            |messages| std::future::ready(self.take_messages(messages)),
        );
        let answers = tokio::time::timeout(PASS_WITHIN, passed).await.unwrap_or(Ok(Vec::new()))?;
        Ok(answers.into_iter().flatten().sum())
    }

    fn take_messages(&self, messages: Vec<Message>) -> Result<usize, NotTaken> {
        let known = self.role.last_epoch().unwrap_or(0);
        let mut taken = 0;
        for message in messages {
            let protocol = &message.protocol;
            let is_mine = protocol.is_sound()
                && protocol.cluster == *self.runs.cluster()
                && protocol.run.epoch <= self.runs.table().epoch.max(known)
                && message.content.to(protocol) == Some(Peer::Coordinator);
            if !is_mine {
                self.protocols.strangers.dropped("a message is not for this node".into());
                continue;
            }
            if self.runs.loss().is_before(protocol.run) && message.content.is_for_acceptor() {
                let why = "the promises of this acceptor are in the lost part of its log";
                self.protocols.strangers.dropped(why.into());
                continue;
            }
            let stream = protocol.gid.as_str().into();
            let input = Input::Received { message };
            match self.runs.driver().try_send_peers(Addressed { stream, input, fresh: false }) {
                Ok(()) => taken += 1,
                Err(NotTaken::Full) => break,
                Err(NotTaken::Stopped) => return Err(NotTaken::Stopped),
            }
        }
        Ok(taken)
    }
}
