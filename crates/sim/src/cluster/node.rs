//! A node. As a standby it watches the owner, forwards requests, and takes over.

use std::{mem, rc::Rc};

use super::{
    Mistake, Situation,
    clients::{Reply, Request},
    network::{Event, Network, Sender, ToNode},
    owner::{End, Owner},
    rows::{Append, Numbered, Part, Refusal, Tables},
    store::{Purpose, Selected, Statement},
};
use crate::sorted::SortedMap;

pub const TICK_MS: u64 = 100;
/// A standby takes over after so much silence.
pub const SILENCE_MS: u64 = 1_500;
/// A statement without an answer is sent again after this time.
const RESEND_MS: u64 = 400;
/// A forwarded request is given up after this time.
const FORWARD_MS: u64 = 1_000;

/// A node's statements that wait for an answer, each with the time when it was sent.
pub struct Connection {
    pub node: usize,
    waiting: SortedMap<u64, (Statement, u64)>,
}

impl Connection {
    pub fn send(&mut self, statement: Statement, net: &mut Network) {
        let from = Sender { node: self.node, id: net.id() };
        self.waiting.insert(from.id, (statement.clone(), net.now));
        net.send(Event::Store(from, statement));
    }

    /// Whether an append of a partition is neither acknowledged nor refused.
    pub fn appends(&self, part: Part) -> bool {
        let is_it = |one: &Statement| matches!(one, Statement::Append(a) if a.fence.part == part);
        self.waiting.values().any(|(statement, _)| is_it(statement))
    }

    fn send_again(&mut self, statement: Statement, net: &mut Network) {
        let statement = match statement {
            Statement::Watch => return,
            // The last attempt may have gone to a deposed primary. With the same id, that server
            // would pass for one that has all batches before the new epoch.
            Statement::TakeOver { seen, .. } if !net.makes(Mistake::SameIdAgain) => {
                Statement::TakeOver { seen, id: net.id() }
            }
            Statement::Append(append) if net.makes(Mistake::ReadsBack) => {
                Statement::Read(append.fence, Purpose::ReadBack(append))
            }
            Statement::Append(append) if net.makes(Mistake::ResentAsNew) => {
                Statement::Append(Rc::new(Append { id: net.id(), ..Append::clone(&append) }))
            }
            same => same,
        };
        self.send(statement, net);
    }
}

/// What a standby saw last.
#[derive(Default)]
struct Watch {
    /// The epoch, and the last batch of its lease.
    seen: (Numbered, Numbered),
    owner: Option<usize>,
    answered_at: u64,
    silent_ms: u64,
}

enum Role {
    Standby(Watch),
    /// With the store as it saw it last.
    TakingOver(Tables),
    Owner(Box<Owner>),
    /// It has found a loss or a copy, and waits for an operator.
    Stopped,
}

pub struct Node {
    connection: Connection,
    role: Role,
    /// How far its time of day is ahead of the true time.
    skew_ms: u64,
    /// Requests that it has forwarded, each with the time.
    forwarded: SortedMap<u64, (Request, u64)>,
}

impl Node {
    pub fn new(node: usize, net: &mut Network) -> Self {
        Self {
            connection: Connection { node, waiting: SortedMap::new() },
            role: Role::Standby(Watch::default()),
            skew_ms: net.between(0, 120_000),
            forwarded: SortedMap::new(),
        }
    }

    pub fn owner(&mut self) -> Option<&mut Owner> {
        match &mut self.role {
            Role::Owner(owner) => Some(owner),
            _ => None,
        }
    }

    /// Whether this answer lets the effects of a turn leave.
    pub fn ends_turn(&self, event: &ToNode) -> bool {
        let ToNode::Selected(id, _) = event else { return false };
        let statement = self.connection.waiting.get(id);
        matches!(statement, Some((Statement::Append(one), _)) if one.fence.part != Part::Lease)
    }

    pub fn handle(&mut self, event: ToNode, net: &mut Network) {
        let is_tick = matches!(event, ToNode::Tick);
        match (event, &mut self.role) {
            (ToNode::Tick, _) => self.tick(net),
            (ToNode::Selected(id, selected), _) => self.selected(id, selected, net),
            (ToNode::Request(request), Role::Owner(owner)) => owner.request(request, net),
            (ToNode::Request(request), _) => self.forward(request, net),
            (ToNode::Forwarded(id, reply), _) => {
                if let Some((request, _)) = self.forwarded.remove(&id) {
                    request.reply(reply, net);
                }
            }
            (ToNode::Returned(id, returned), Role::Owner(owner)) => {
                owner.returned(id, returned, &mut self.connection, net);
            }
            (ToNode::Timer(epoch, stream, timer), Role::Owner(owner)) => {
                owner.fired(epoch, stream, timer);
            }
            (ToNode::Returned(..) | ToNode::Timer(..), _) => {}
        }
        let Role::Owner(owner) = &mut self.role else { return };
        if let Some(end) = owner.go_on(is_tick, &mut self.connection, net) {
            self.end(end, net);
        }
    }

    fn tick(&mut self, net: &mut Network) {
        let (node, now) = (self.connection.node, net.now);
        net.after(TICK_MS, Event::Node(node, ToNode::Tick));
        let waiting = &mut self.connection.waiting;
        let late: Vec<_> = waiting.extract_if(|_, (_, at)| *at + RESEND_MS <= now).collect();
        for (_, (statement, _)) in late {
            self.connection.send_again(statement, net);
        }
        for (_, (request, _)) in self.forwarded.extract_if(|_, (_, at)| *at + FORWARD_MS <= now) {
            net.note(Some(node), Situation::LostForward);
            let aborts = net.makes(Mistake::LostForwardAborted);
            request.reply(if aborts { Reply::Aborted } else { Reply::Unknown }, net);
        }
        if let Role::Standby(_) = self.role {
            self.connection.send(Statement::Watch, net);
        }
    }

    fn forward(&mut self, request: Request, net: &mut Network) {
        let node = self.connection.node;
        let may_forward = request.via.is_none() || net.makes(Mistake::ForwardsAgain);
        match &self.role {
            Role::Standby(Watch { owner: Some(owner), .. }) if *owner != node && may_forward => {
                net.facts.forwarded(request.via.is_some());
                let via = Sender { node, id: net.id() };
                let forwarded = Request { via: Some(via), ..request.clone() };
                net.send(Event::Node(*owner, ToNode::Request(forwarded)));
                self.forwarded.insert(via.id, (request, net.now));
            }
            _ => request.reply(Reply::Unknown, net),
        }
    }

    fn selected(&mut self, id: u64, selected: Selected, net: &mut Network) {
        let Some((statement, _)) = self.connection.waiting.get(&id) else { return };
        let is_trusted = match statement {
            Statement::Append(_) => net.makes(Mistake::WarningIsSuccess),
            Statement::TakeOver { .. } => net.makes(Mistake::ReadsBeforeAnswer),
            _ => false,
        };
        // A warning is a lost answer.
        if selected.is_warned && !(is_trusted && selected.tables.is_ok()) {
            return;
        }
        let (statement, _) = self.connection.waiting.remove(&id).expect("it was there just now");
        match (statement, selected.tables) {
            (Statement::Watch, Ok(tables)) => self.watched(&tables, net),
            (Statement::TakeOver { .. }, Ok(tables)) => {
                self.connection.send(Statement::Load(tables.epoch()), net);
            }
            (Statement::TakeOver { .. }, Err(_)) => self.end(End::LostRace, net),
            (Statement::Load(epoch), Ok(tables)) => self.own(epoch, &tables, net),
            (statement, tables) => match (&mut self.role, tables) {
                (Role::Owner(owner), tables) => {
                    owner.selected(statement, tables, &mut self.connection, net);
                }
                (_, Err(Refusal::Missing)) => self.end(End::Lost, net),
                _ => self.end(End::Deposed, net),
            },
        }
    }

    fn watched(&mut self, tables: &Tables, net: &mut Network) {
        let Role::Standby(watch) = &mut self.role else { return };
        let seen = (tables.epoch(), tables.rows(Part::Lease).last());
        let gap_ms = net.now - mem::replace(&mut watch.answered_at, net.now);
        if mem::replace(&mut watch.seen, seen) != seen {
            watch.silent_ms = 0;
        } else if gap_ms <= 2 * TICK_MS || net.makes(Mistake::OutageCounts) {
            watch.silent_ms += gap_ms;
        }
        watch.owner = tables.owner;
        // After its own release, it lets the others go first.
        let is_free = tables.is_released && tables.owner != Some(self.connection.node);
        if is_free || watch.silent_ms >= SILENCE_MS {
            self.role = Role::TakingOver(tables.clone());
            self.connection.waiting.clear();
            self.connection.send(Statement::TakeOver { seen: seen.0, id: net.id() }, net);
        }
    }

    fn own(&mut self, epoch: Numbered, tables: &Tables, net: &mut Network) {
        let node = self.connection.node;
        net.note(Some(node), Situation::TookOver);
        let tables = match &mut self.role {
            Role::TakingOver(seen) if net.makes(Mistake::ReadsBeforeChange) => {
                seen.take_over(node, epoch.id);
                seen
            }
            _ => tables,
        };
        let owner = Owner::new(node, epoch, tables, self.skew_ms, net);
        self.role = Role::Owner(Box::new(owner));
    }

    fn end(&mut self, end: End, net: &mut Network) {
        let situation = match end {
            End::LostRace => Situation::LostRace,
            End::Released => Situation::Released,
            End::Deposed => Situation::Deposed,
            End::Lost => Situation::LossNoticed,
            End::Foreign => Situation::CopyNoticed,
        };
        net.note(Some(self.connection.node), situation);
        self.connection.waiting.clear();
        self.role = Role::Standby(Watch::default());
        if matches!(end, End::Lost | End::Foreign) {
            net.facts.stopped(situation);
            self.role = Role::Stopped;
        }
    }
}
