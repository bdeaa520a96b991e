//! What must hold of the reads and writes that the databases have seen.
//!
//! The dependencies are those of Adya (1999): a transaction comes after one whose write it has read
//! or replaced, and before one that wrote what it did not see, be it a new row.

use super::{
    Situation,
    cuts::{Cut, HOLD_MS, Read},
    database::{Branch, Stage},
    world::World,
};
use crate::explore::Violation;

const WHOLE: &str = "a transaction is wholly in a cut or not at all";
const ANSWERED: &str = "a cut has all that was answered before";
const CLOSED: &str = "a cut has all that its transactions depend on";
const SERIAL: &str = "serializable transactions have a serial order";
const SERIAL_CUTS: &str = "cuts have a place in that order";
const HELD: &str = "a commit is held for at most a second";

/// The names of all invariants. The last one says that nothing stays locked or closed.
pub const INVARIANTS: [&str; 7] =
    [WHOLE, ANSWERED, CLOSED, SERIAL, SERIAL_CUTS, HELD, Violation::SETTLES];

/// A set of transactions, and of cuts, which are numbered after them.
type Set = u64;

pub(super) fn before_a_step(world: &World) -> Result<(), Violation> {
    match world.node.held.iter().find(|(.., since_ms)| world.now_ms > since_ms + HOLD_MS) {
        Some((call, _, since_ms)) => {
            Err(Violation::new(HELD, format!("{call:?} waits since {since_ms} ms")))
        }
        None => Ok(()),
    }
}

pub(super) fn at_the_end(world: &World) -> Result<(), Violation> {
    let history = History::of(world);
    let cuts = world.cuts.iter().enumerate().filter(|(_, cut)| cut.is_read());
    let cuts: Vec<_> = cuts.map(|(at, cut)| (at, history.sides(cut))).collect();
    let sources = closure(history.edges(Set::MAX, false));
    for (at, (inside, outside)) in &cuts {
        let answered = set(world
            .runs
            .iter()
            .map(|run| run.answered_in.is_some_and(|step| step < world.cuts[*at].asked_in)));
        let needed = members(*inside).fold(0, |all, it| all | sources[it]);
        for (invariant, wanted) in [(WHOLE, *inside), (ANSWERED, answered), (CLOSED, needed)] {
            if let Some(lacking) = members(wanted & outside).next() {
                return Err(Violation::new(
                    invariant,
                    format!("c{at} lacks a write of t{lacking}"),
                ));
            }
        }
    }
    let serializable = set(world.runs.iter().map(|run| run.is_serializable));
    let mut before = history.edges(serializable, true);
    let transactions = before.len();
    has_no_cycle(SERIAL, &before, transactions)?;
    before.resize(transactions + world.cuts.len(), 0);
    for (at, (inside, outside)) in cuts {
        before[transactions + at] = inside & serializable;
        members(outside & serializable).for_each(|it| before[it] |= 1 << (transactions + at));
    }
    has_no_cycle(SERIAL_CUTS, &before, transactions)?;
    settles(world)
}

/// The branches of the committed runs, each with its database.
struct History<'a> {
    transactions: usize,
    branches: Vec<(usize, &'a Branch)>,
}

impl<'a> History<'a> {
    fn of(world: &'a World) -> Self {
        let mut branches = Vec::new();
        for (at, database) in world.databases.iter().enumerate() {
            let all = database.branches.iter();
            let committed =
                all.filter(|(key, it)| world.runs[it.transaction].committed() == Some(key.0));
            branches.extend(committed.map(|(_, branch)| (at, branch)));
        }
        Self { transactions: world.runs.len(), branches }
    }

    /// The transactions of which a cut has a write, and those of which it lacks one.
    fn sides(&self, cut: &Cut) -> (Set, Set) {
        let (mut inside, mut outside) = (0, 0);
        for (at, branch) in self.branches.iter().filter(|(_, branch)| branch.op.writes()) {
            let Some(Read::Open(commits)) = cut.reads.get(at) else { continue };
            let is_seen = matches!(branch.stage, Stage::Committed(number) if number < *commits);
            *(if is_seen { &mut inside } else { &mut outside }) |= 1 << branch.transaction;
        }
        (inside, outside)
    }

    /// For each transaction of `among`, those that come before it. An update reads the row that it
    /// replaces, so that needs no edge of its own.
    fn edges(&self, among: Set, with_unseen_writes: bool) -> Vec<Set> {
        let mut before = vec![0; self.transactions];
        let branches = self.branches.iter().filter(|(_, it)| among >> it.transaction & 1 == 1);
        // A branch that was rolled back by hand has lost its row locks with its work.
        let branches = branches.filter(|(_, it)| it.stage != Stage::RolledBack);
        for (at, writer) in branches.clone() {
            let Stage::Committed(number) = writer.stage else { continue };
            for (_, reader) in branches.clone().filter(|(other, _)| other == at) {
                if reader.transaction == writer.transaction || !reader.op.reads(writer.op) {
                    continue;
                }
                if number < reader.saw {
                    before[reader.transaction] |= 1 << writer.transaction;
                } else if with_unseen_writes {
                    before[writer.transaction] |= 1 << reader.transaction;
                }
            }
        }
        before
    }
}

fn has_no_cycle(
    invariant: &'static str,
    before: &[Set],
    first_cut: usize,
) -> Result<(), Violation> {
    let before = closure(before.into());
    let on_cycles = members(set(before.iter().enumerate().map(|(at, all)| all >> at & 1 == 1)));
    let name =
        |at: usize| at.checked_sub(first_cut).map_or(format!("t{at}"), |at| format!("c{at}"));
    let names: Vec<_> = on_cycles.map(name).collect();
    match names.is_empty() {
        true => Ok(()),
        false => Err(Violation::new(invariant, format!("in a cycle: {}", names.join(", ")))),
    }
}

/// A mixed transaction waits for an operator, and its databases with it.
fn settles(world: &World) -> Result<(), Violation> {
    let mut branches = world.databases.iter().flat_map(|database| database.branches.values());
    let detail = if branches.any(Branch::is_pending) {
        "a branch stays prepared"
    } else if world.reached.contains(&Situation::Mixed) {
        return Ok(());
    } else if world.runs.last().is_some_and(|run| run.committed().is_none()) {
        "the last transaction does not commit"
    } else if world.cuts.last().is_some_and(|cut| !cut.is_read()) {
        "the last cut is refused"
    } else {
        return Ok(());
    };
    Err(Violation::new(Violation::SETTLES, detail))
}

/// The transitive closure (Warshall 1962).
fn closure(mut before: Vec<Set>) -> Vec<Set> {
    for through in 0..before.len() {
        let earlier = before[through];
        before.iter_mut().filter(|all| **all >> through & 1 == 1).for_each(|all| *all |= earlier);
    }
    before
}

fn set(has: impl Iterator<Item = bool>) -> Set {
    has.enumerate().fold(0, |all, (at, has)| all | Set::from(has) << at)
}

fn members(set: Set) -> impl Iterator<Item = usize> {
    (0..Set::BITS as usize).filter(move |at| set >> at & 1 == 1)
}
