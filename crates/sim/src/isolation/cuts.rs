//! Readers: each takes a cut, opens a snapshot at each of its databases, and may try again.

use handfast_core::gate::{Ticket, Turn};

use super::{
    Mistake, Situation,
    world::{Event, World},
};
use crate::sorted::SortedMap;

/// The longest time for which a try holds commits.
pub(super) const HOLD_MS: u64 = 1_000;
/// A cut is refused after so many tries, which are `PAUSE_MS` apart.
const TRIES: u32 = 12;
const PAUSE_MS: u64 = 40;

/// A step of a reader. All but the request name their try, and are ignored if it is over.
#[derive(Clone, Copy, Debug)]
pub(super) enum CutEvent {
    Ask,
    Try(u32),
    /// An owner takes the cut.
    Take {
        number: u32,
        owner: usize,
    },
    /// An owner closes one gate after the others, which only a mistake allows.
    Close {
        number: u32,
        owner: usize,
        database: usize,
    },
    /// An owner learns that all have taken the cut.
    Resume {
        number: u32,
        owner: usize,
    },
    /// A database opens the snapshot.
    Open {
        number: u32,
        database: usize,
    },
    /// The reader learns that the snapshot is open, and how many commits it has.
    Opened {
        number: u32,
        database: usize,
        commits: usize,
    },
    Expire(u32),
}

/// A reader at one database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Read {
    Waiting,
    Requested,
    /// The snapshot has so many commits.
    Open(usize),
}

pub(super) struct Cut {
    /// By database.
    pub reads: SortedMap<usize, Read>,
    /// The step of the request.
    pub asked_in: usize,
    /// The number of the present try, or of the next.
    number: u32,
    is_trying: bool,
    /// The owners that have taken the cut.
    taken: usize,
    /// The closed gates, by database and owner.
    tickets: SortedMap<(usize, usize), Ticket>,
}

impl Cut {
    pub fn new(databases: Vec<usize>) -> Self {
        let reads = databases.into_iter().map(|at| (at, Read::Waiting)).collect();
        Self {
            reads,
            asked_in: 0,
            number: 0,
            is_trying: false,
            taken: 0,
            tickets: SortedMap::new(),
        }
    }

    pub fn is_read(&self) -> bool {
        self.reads.values().all(|read| matches!(read, Read::Open(_)))
    }

    /// The databases that have not been asked for their snapshots.
    fn waiting(&self) -> Vec<usize> {
        self.reads.iter().filter(|(_, read)| **read == Read::Waiting).map(|(at, _)| *at).collect()
    }
}

impl World {
    pub fn cut_event(&mut self, at: usize, event: CutEvent) {
        let now = self.cuts[at].number;
        match event {
            CutEvent::Ask => {
                self.cuts[at].asked_in = self.steps.len();
                self.try_cut(at);
            }
            CutEvent::Try(number) if number == now => self.try_cut(at),
            CutEvent::Take { number, owner } if number == now => self.take_cut(at, owner),
            CutEvent::Close { number, owner, database } if number == now => {
                self.close(at, owner, database);
            }
            CutEvent::Resume { number, owner } if number == now => {
                self.node.owners[owner].paused_by.remove(&at);
            }
            CutEvent::Open { number, database } if !self.is_down(database) => {
                let commits = self.databases[database].commits;
                self.send(Event::Cut(at, CutEvent::Opened { number, database, commits }));
            }
            CutEvent::Opened { number, database, commits } if number == now => {
                self.cuts[at].reads.insert(database, Read::Open(commits));
                self.open_gates(at, Some(database));
                if self.cuts[at].is_read() {
                    self.reach_if(self.node.owners.len() > 1, Situation::CutOfTwoOwners);
                    self.end_try(at);
                }
            }
            CutEvent::Expire(number) if number == now => {
                self.reach_if(true, Situation::CutExpires);
                for ((database, owner), ticket) in &self.cuts[at].tickets {
                    self.node.owners[*owner].gates[*database].doubt_before(*ticket);
                }
                match self.breaks(Mistake::LateCounts) && self.cuts[at].waiting().is_empty() {
                    true => self.open_gates(at, None),
                    false => self.fail_try(at),
                }
            }
            _ => {}
        }
    }

    fn try_cut(&mut self, at: usize) {
        let (cut, owners) = (&self.cuts[at], &self.node.owners);
        let in_doubt = |at: &usize| owners.iter().any(|it| it.gates[*at].in_doubt().is_some());
        if cut.reads.keys().any(in_doubt) {
            return self.fail_try(at);
        }
        let (number, owners) = (cut.number, owners.len());
        self.cuts[at].is_trying = true;
        if !self.breaks(Mistake::NoLimit) {
            self.after(HOLD_MS, Event::Cut(at, CutEvent::Expire(number)));
        }
        if self.breaks(Mistake::NoGates) {
            return self.cuts[at].waiting().into_iter().for_each(|it| self.request(at, it));
        }
        self.take_cut(at, 0);
        for owner in 1..owners {
            // Long enough for whole transactions between the two owners' cuts.
            let after_ms = self.delay_ms() * *self.random.pick(&[1, 20]);
            self.after(after_ms, Event::Cut(at, CutEvent::Take { number, owner }));
        }
    }

    fn take_cut(&mut self, at: usize, owner: usize) {
        let (number, owners) = (self.cuts[at].number, self.node.owners.len());
        for database in self.cuts[at].waiting() {
            match self.breaks(Mistake::ClosesLater) {
                true => self.deliver(Event::Cut(at, CutEvent::Close { number, owner, database })),
                false => self.close(at, owner, database),
            }
        }
        self.cuts[at].taken += 1;
        if self.cuts[at].taken == owners {
            let others = (0..owners).filter(|other| *other != owner);
            others.for_each(|owner| self.send(Event::Cut(at, CutEvent::Resume { number, owner })));
        } else {
            // Closed gates are not enough: a later transaction would still release its locks, and
            // commit at databases outside of the cut, where one of the other owner can read it.
            self.node.owners[owner].paused_by.insert(at);
        }
    }

    fn close(&mut self, at: usize, owner: usize, database: usize) {
        let gate = &mut self.node.owners[owner].gates[database];
        let is_closed = !gate.may_pass(gate.now());
        self.cuts[at].tickets.insert((database, owner), gate.close());
        self.reach_if(is_closed, Situation::SeveralCuts);
    }

    /// Requests each snapshot whose turn has come at all owners.
    pub fn advance_cuts(&mut self) {
        for at in 0..self.cuts.len() {
            if self.cuts[at].tickets.is_empty() {
                continue;
            }
            let owners = self.node.owners.len();
            let needed = if self.breaks(Mistake::OneOwnerSuffices) { 1 } else { owners };
            for database in self.cuts[at].waiting() {
                let tickets = self.cuts[at]
                    .tickets
                    .iter()
                    .filter(|((of, owner), _)| *of == database && *owner < owners);
                let turns: Vec<_> = tickets
                    .map(|((_, owner), it)| self.node.owners[*owner].gates[database].turn(*it))
                    .collect();
                if turns.contains(&Turn::Blocked) {
                    self.reach_if(true, Situation::CutBlocked);
                    self.fail_try(at);
                    break;
                }
                let waits = turns.contains(&Turn::Wait) && !self.breaks(Mistake::NoWait);
                self.reach_if(waits, Situation::CutWaits);
                if !waits && turns.len() >= needed {
                    self.request(at, database);
                }
            }
        }
    }

    fn request(&mut self, at: usize, database: usize) {
        self.cuts[at].reads.insert(database, Read::Requested);
        self.send(Event::Cut(at, CutEvent::Open { number: self.cuts[at].number, database }));
        if self.breaks(Mistake::OpensWhenAsked) {
            self.open_gates(at, Some(database));
        }
    }

    /// Opens the gates of one database, or of all.
    fn open_gates(&mut self, at: usize, only: Option<usize>) {
        self.cuts[at].tickets.retain(|(database, owner), ticket| {
            let opens = only.is_none_or(|only| only == *database);
            if opens {
                self.node.owners[*owner].gates[*database].open(*ticket);
            }
            !opens
        });
    }

    fn end_try(&mut self, at: usize) {
        self.open_gates(at, None);
        self.node.owners.iter_mut().for_each(|owner| _ = owner.paused_by.remove(&at));
        let cut = &mut self.cuts[at];
        (cut.number, cut.is_trying, cut.taken) = (cut.number + 1, false, 0);
    }

    fn fail_try(&mut self, at: usize) {
        self.end_try(at);
        let keeps = self.breaks(Mistake::KeepsSnapshots);
        let cut = &mut self.cuts[at];
        for read in cut.reads.values_mut().filter(|it| !(keeps && matches!(it, Read::Open(_)))) {
            *read = Read::Waiting;
        }
        match cut.number {
            number @ ..TRIES => self.after(PAUSE_MS, Event::Cut(at, CutEvent::Try(number))),
            _ => self.reach_if(true, Situation::CutRefused),
        }
    }

    /// Readers die with the node, and their callers ask again.
    pub fn interrupt_cuts(&mut self) {
        for at in 0..self.cuts.len() {
            if self.cuts[at].is_trying {
                self.fail_try(at);
            }
        }
    }
}
