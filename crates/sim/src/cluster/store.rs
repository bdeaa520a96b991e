//! A server of the store. A write is visible at once, and acknowledged when the standby has it.

use std::{collections::VecDeque, rc::Rc};

use super::{
    Mistake, Situation,
    network::{Event, Network, Sender, ToNode},
    rows::{Append, Fence, Numbered, Refusal, Tables},
};

#[derive(Clone)]
pub enum Statement {
    /// The poll of a standby.
    Watch,
    TakeOver {
        seen: Numbered,
        id: u64,
    },
    /// The first read of a new owner.
    Load(Numbered),
    Append(Rc<Append>),
    Read(Fence, Purpose),
}

/// Who waits for a read.
#[derive(Clone)]
pub enum Purpose {
    Turn,
    Search(usize),
    /// Only with [`Mistake::ReadsBack`].
    ReadBack(Rc<Append>),
    /// Only with [`Mistake::ConfirmsByRead`].
    Confirm,
    /// Only with [`Mistake::LaterIsLookedUp`].
    LookUp(Numbered),
}

/// The answer to a statement. A node takes from the tables what its statement would select.
#[derive(Clone)]
pub struct Selected {
    pub tables: Result<Tables, Refusal>,
    /// The wait for the standby was cancelled.
    pub is_warned: bool,
}

pub enum ToServer {
    Statement(Sender, Statement),
    /// Only with [`Mistake::NoRowLock`]: the second half of an append.
    Insert(Sender, Rc<Append>),
    /// The standby has all writes up to this one.
    Replicated(u64),
    /// The wait of this write is cancelled.
    Cancel(u64),
}

/// A write that the standby has not confirmed.
struct Unconfirmed {
    id: u64,
    after: Tables,
    waiting: Option<(Sender, Result<Tables, Refusal>)>,
}

pub struct Server {
    index: usize,
    pub visible: Tables,
    /// What survives every fail-over.
    pub replicated: Tables,
    unconfirmed: VecDeque<Unconfirmed>,
    /// It takes itself for the primary, but has lost its standby for good.
    is_deposed: bool,
    pub stalled_until: u64,
    /// Until then `synchronous_standby_names` is empty.
    pub alone_until: u64,
    /// A paused owner's backend holds the lock of a partition's row.
    pub is_locked: bool,
}

impl Server {
    pub fn new(index: usize, tables: Tables) -> Self {
        Self {
            index,
            visible: tables.clone(),
            replicated: tables,
            unconfirmed: VecDeque::new(),
            is_deposed: false,
            stalled_until: 0,
            alone_until: 0,
            is_locked: false,
        }
    }

    /// Promotes the standby, and returns its tables. It may have more than it has confirmed.
    pub fn depose(&mut self, net: &mut Network) -> Tables {
        self.is_deposed = true;
        let kept = net.random.below(2) * net.random.between(0, self.unconfirmed.len());
        if kept < self.unconfirmed.len() {
            net.note(None, Situation::UnreplicatedLost);
        }
        let last = kept.checked_sub(1).map(|last| &self.unconfirmed[last].after);
        last.unwrap_or(&self.replicated).clone()
    }

    pub fn handle(&mut self, event: ToServer, net: &mut Network) {
        match event {
            ToServer::Statement(from, statement) => self.execute(from, statement, net),
            ToServer::Insert(from, append) => self.insert(from, &append, net),
            ToServer::Replicated(_) if self.is_deposed => {}
            ToServer::Replicated(last) => {
                while let Some(write) = self.unconfirmed.pop_front_if(|write| write.id <= last) {
                    self.replicated = write.after;
                    if let Some((to, tables)) = write.waiting {
                        answer(to, tables, false, net);
                    }
                }
            }
            ToServer::Cancel(id) => {
                let write = self.unconfirmed.iter_mut().find(|write| write.id == id);
                if let Some((to, tables)) = write.and_then(|write| write.waiting.take()) {
                    net.note(Some(to.node), Situation::Warned);
                    answer(to, tables, true, net);
                }
            }
        }
    }

    fn execute(&mut self, from: Sender, statement: Statement, net: &mut Network) {
        let checked = match statement {
            Statement::Watch => Ok(()),
            Statement::TakeOver { seen, id } => return self.take_over(from, seen, id, net),
            Statement::Append(append) => return self.append(from, append, net),
            Statement::Load(_) if net.makes(Mistake::LoadsAnywhere) => Ok(()),
            Statement::Load(epoch) => self.visible.check_epoch(epoch),
            Statement::Read(..) if net.makes(Mistake::ReadsAnywhere) => Ok(()),
            Statement::Read(fence, Purpose::Confirm) => self.visible.check_epoch(fence.epoch),
            Statement::Read(fence, _) => self.visible.check_read(fence),
        };
        match checked {
            Ok(()) => answer(from, Ok(self.visible.clone()), false, net),
            Err(refusal) => self.refuse(from, refusal, net),
        }
    }

    fn take_over(&mut self, from: Sender, seen: Numbered, id: u64, net: &mut Network) {
        if self.is_locked && net.makes(Mistake::BackendStays) {
            return;
        }
        self.is_locked = false;
        let (epoch, was_released) = (self.visible.epoch(), self.visible.is_released);
        if epoch.id != id {
            if epoch != seen && !net.makes(Mistake::AnyEpochReplaced) {
                return answer(from, Err(Refusal::Deposed), false, net);
            }
            if self.refuses_writes(net) {
                return;
            }
            self.visible.take_over(from.node, id);
            self.visible.is_released = was_released && net.makes(Mistake::ReleaseStays);
            net.facts.took_over(epoch, id, net.now);
        }
        self.write(from, Ok(self.visible.clone()), net);
    }

    fn append(&mut self, from: Sender, append: Rc<Append>, net: &mut Network) {
        let epoch = append.fence.epoch;
        let is_ours = net.makes(Mistake::NoEpoch)
            || net.makes(Mistake::NoIds) && self.visible.epoch().number == epoch.number;
        match self.visible.check_epoch(epoch) {
            Err(refusal) if !is_ours => self.refuse(from, refusal, net),
            _ if net.makes(Mistake::NoRowLock) => {
                let after_ms = net.delay();
                net.after(after_ms, Event::Server(self.index, ToServer::Insert(from, append)));
            }
            _ => self.insert(from, &append, net),
        }
    }

    fn insert(&mut self, from: Sender, append: &Append, net: &mut Network) {
        if self.refuses_writes(net) {
            return;
        }
        let was_there = match self.visible.append(append, net.mistake) {
            Ok(was_there) => was_there,
            Err(refusal) => return self.refuse(from, refusal, net),
        };
        if append.releases {
            net.facts.released(append.fence.epoch);
        }
        if was_there {
            net.note(Some(from.node), Situation::FoundAgain);
            if net.makes(Mistake::ResendWritesNothing) {
                return answer(from, Ok(self.visible.clone()), false, net);
            }
        }
        self.write(from, Ok(self.visible.clone()), net);
    }

    fn refuses_writes(&self, net: &Network) -> bool {
        net.now < self.alone_until && !net.makes(Mistake::NoStandbyNeeded)
    }

    /// A deposed primary lacks batches that were never lost. So "missing" counts only from a server
    /// that can still get a write acknowledged.
    fn refuse(&mut self, from: Sender, refusal: Refusal, net: &mut Network) {
        if refusal == Refusal::Missing && self.is_deposed {
            net.note(Some(from.node), Situation::StaleServer);
        }
        if refusal == Refusal::Deposed || net.makes(Mistake::MissingIsLost) {
            answer(from, Err(refusal), false, net);
        } else {
            self.write(from, Err(refusal), net);
        }
    }

    /// Commits, and answers when the standby has confirmed it.
    fn write(&mut self, from: Sender, tables: Result<Tables, Refusal>, net: &mut Network) {
        let id = net.id();
        let mut waiting = Some((from, tables));
        let is_alone = net.now < self.alone_until && net.makes(Mistake::NoStandbyNeeded);
        let is_unwaited = is_alone || net.makes(Mistake::NoSynchronousCommit);
        if let Some((to, tables)) = waiting.take_if(|_| is_unwaited) {
            answer(to, tables, false, net);
        }
        self.unconfirmed.push_back(Unconfirmed { id, after: self.visible.clone(), waiting });
        let after_ms = self.stalled_until.saturating_sub(net.now) + net.between(1, 4);
        net.after(after_ms, Event::Server(self.index, ToServer::Replicated(id)));
        if (self.is_deposed || net.now < self.stalled_until) && net.random.one_in(2) {
            let after_ms = net.between(10, 300);
            net.after(after_ms, Event::Server(self.index, ToServer::Cancel(id)));
        }
    }
}

fn answer(to: Sender, tables: Result<Tables, Refusal>, is_warned: bool, net: &mut Network) {
    net.send(Event::Node(to.node, ToNode::Selected(to.id, Selected { tables, is_warned })));
}
