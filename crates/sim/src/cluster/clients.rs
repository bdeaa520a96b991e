//! Clients. They ask any node, and ask again until they know the outcome.

use std::sync::Arc;

use handfast_core::{
    id::{RequestId, RunId},
    lock::{self, Mode, Wanted},
    plan::{Call, Calls, Kind, Patience, Planned, Terms},
    time::Now,
    transaction::{self, AckWhen, Begin, Input},
    work::Work,
};

use super::{
    Situation,
    network::{Event, Network, Sender, ToNode},
    resources::RESOURCES,
};

/// The clients that compete for the one lock.
pub const HOLDERS: usize = 2;
/// So short that a lease can run out at a successor while the old owner still answers.
const TTL_MS: u64 = 1_000;
const VOTES_MS: u64 = 1_000;
/// Most requests go to the last so many transactions.
const RECENT: usize = 3;

#[derive(Clone, Copy)]
pub enum Asked {
    /// The transaction with this number.
    Begin(usize),
    Show(usize),
    /// By the client with this number.
    Lock(usize, LockAsk),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LockAsk {
    /// With the number that names the request.
    Acquire(u64),
    /// With the token.
    Renew(u64),
    Release(u64),
}

#[derive(Clone)]
pub struct Request {
    pub what: Asked,
    pub sent_at: u64,
    /// The node that has forwarded it.
    pub via: Option<Sender>,
}

pub enum Reply {
    Committed,
    Aborted,
    NotFound,
    /// Also a refusal to serve: the client asks again.
    Unknown,
    /// With the epoch of the owner that answers.
    Lock(lock::Answer, u32),
}

impl Request {
    pub fn stream(&self) -> Arc<str> {
        match self.what {
            Asked::Begin(gid) | Asked::Show(gid) => format!("t{gid}").into(),
            Asked::Lock(..) => "lock".into(),
        }
    }

    pub fn reply(self, reply: Reply, net: &mut Network) {
        net.send(match self.via {
            Some(via) => Event::Node(via.node, ToNode::Forwarded(via.id, reply)),
            None => Event::Client(self, reply),
        });
    }
}

impl LockAsk {
    pub fn input(self, request: RequestId, now: Now) -> lock::Input {
        match self {
            Self::Acquire(name) => {
                let name: Box<str> = name.to_string().into();
                let (owner, mode, ttl_ms) = (name.clone(), Mode::Exclusive, Some(TTL_MS));
                let wanted = Wanted { request: name, owner, mode, ttl_ms, delay_ms: 0 };
                lock::Input::Acquire { request, now, wanted, wait_ms: 0 }
            }
            Self::Renew(token) => lock::Input::Renew { request, now, token, ttl_ms: None },
            Self::Release(token) => lock::Input::Release { request, now, token },
        }
    }
}

/// Every third transaction is a saga: a step, and then a branch that prepares. The others are
/// two-phase commit, which records nothing before its decision.
pub fn begin(gid: usize, request: RequestId, run: RunId) -> Input {
    let is_saga = gid.is_multiple_of(3);
    let branch = |index: usize| {
        let mut planned = Planned::from(Work::Keys(Vec::new()));
        planned.persistence = Patience { attempts: None, cap_ms: 1_000, ..Patience::UNTIL_DONE };
        if is_saga && index == 0 {
            let calls = Calls { undo: Some(Call::default()), ..Calls::default() };
            (planned.kind, planned.work) = (Kind::Step, Work::Calls(Box::new(calls)));
        } else if is_saga {
            planned.after = vec![0];
        }
        transaction::Branch { name: format!("b{index}"), resource: format!("r{index}"), planned }
    };
    Input::Begin(Begin {
        request,
        run,
        fingerprint: String::new(),
        branches: (0..RESOURCES).map(branch).collect(),
        one_phase: false,
        timeout_ms: VOTES_MS,
        ack: AckWhen::Decided,
        hold: false,
        in_order: false,
        protocol: None,
        terms: is_saga.then(|| Terms { timeout_ms: VOTES_MS, ..Terms::default() }),
    })
}

pub struct Clients {
    /// What each client of the lock asks until it has an answer.
    asks: [LockAsk; HOLDERS],
    /// The epoch in which each got its lease.
    granted_in: [u32; HOLDERS],
    /// The node that each prefers.
    nodes: [usize; HOLDERS],
}

impl Clients {
    pub fn new(net: &mut Network) -> Self {
        let asks = [(); HOLDERS].map(|()| LockAsk::Acquire(net.id()));
        Self { asks, granted_in: [0; HOLDERS], nodes: [0; HOLDERS] }
    }

    /// Sends the next request to one of so many nodes.
    pub fn ask(&mut self, nodes: usize, net: &mut Network) {
        let what = match net.random.below(5) {
            0 | 1 => self.ask_for_lock(net),
            _ if net.is_calm() => match net.facts.first_untold() {
                Some(gid) => Asked::Begin(gid),
                None => return,
            },
            _ if net.facts.gids() == 0 || net.random.one_in(3) => Asked::Begin(net.facts.new_gid()),
            _ => {
                let gids = net.facts.gids();
                let among = if net.random.one_in(4) { gids } else { gids.min(RECENT) };
                let gid = gids - 1 - net.random.below(among);
                if net.random.one_in(2) { Asked::Begin(gid) } else { Asked::Show(gid) }
            }
        };
        let mut node = net.random.below(nodes);
        if let Asked::Lock(client, _) = what {
            if net.random.one_in(10) {
                self.nodes[client] = node;
            }
            node = self.nodes[client];
        }
        let request = Request { what, sent_at: net.now, via: None };
        net.send(Event::Node(node, ToNode::Request(request)));
    }

    fn ask_for_lock(&mut self, net: &mut Network) -> Asked {
        let client = net.random.below(HOLDERS);
        if let LockAsk::Renew(token) = self.asks[client]
            && net.random.one_in(16)
        {
            net.facts.lets_go(client);
            self.asks[client] = LockAsk::Release(token);
        }
        Asked::Lock(client, self.asks[client])
    }

    pub fn hear(&mut self, request: &Request, reply: Reply, net: &mut Network) {
        match (request.what, reply) {
            (Asked::Lock(client, ask), Reply::Lock(answer, epoch)) if self.asks[client] == ask => {
                self.hear_of_lock(client, request.sent_at, (answer, epoch), net);
            }
            (Asked::Begin(gid) | Asked::Show(gid), reply) => match reply {
                Reply::Committed => net.facts.told(gid, true, net.now),
                Reply::Aborted => net.facts.told(gid, false, net.now),
                Reply::NotFound => net.facts.denied(gid, request.sent_at),
                Reply::Unknown | Reply::Lock(..) => {}
            },
            (Asked::Lock(..), _) => {}
        }
    }

    /// A client counts its lease from the time when it sent the request.
    fn hear_of_lock(
        &mut self,
        client: usize,
        sent_at: u64,
        (answer, epoch): (lock::Answer, u32),
        net: &mut Network,
    ) {
        match (answer, self.asks[client]) {
            (lock::Answer::Granted { token, left_ms: Some(left_ms), .. }, _) => {
                (self.asks[client], self.granted_in[client]) = (LockAsk::Renew(token), epoch);
                net.facts.holds(client, token, sent_at + left_ms, net.now);
            }
            (lock::Answer::Renewed { left_ms }, LockAsk::Renew(token)) => {
                if epoch > self.granted_in[client] {
                    net.note(None, Situation::LeaseKept);
                }
                net.facts.holds(client, token, sent_at + left_ms, net.now);
            }
            // It keeps the time that it was promised: nobody may get the lock before.
            (lock::Answer::Ended { .. } | lock::Answer::NoSuchLease, _) => {
                self.asks[client] = LockAsk::Acquire(net.id());
            }
            _ => {}
        }
    }
}
