//! What must hold in every state of a transaction with session branches.

use handfast_core::{machine::Machine, transaction::Transaction};

use super::{
    Case, Part, State,
    database::{Row, Work},
};
use crate::{explore::Violation, world::commits};

const ID: &str = "the application has an id only if its branch is durable";
const VOTES: &str = "commit only if every branch is prepared";
const DECIDED: &str = "what is committed or told rests on a durable decision";
const ENDED: &str = "after the end nothing is locked, and nothing can begin";
const EVICTED: &str = "what wakes is what slept";
pub(super) const SURVIVES: &str = "an open transaction survives a restart";

/// The names of all invariants. The last one says that all ends without the application.
pub const NAMES: [&str; 7] = [ID, VOTES, DECIDED, ENDED, EVICTED, SURVIVES, Violation::SETTLES];

pub(super) fn check(case: &Case, state: &State) -> Result<(), Violation> {
    if let Some(broken) = &state.broken {
        return Err(broken.clone());
    }
    let node = &state.node;
    let durable = node.durable.known.as_ref();
    let (recorded, decided) =
        (durable.map_or(0, |it| it.branches.len()), durable.and_then(commits));
    if usize::from(state.added) > recorded {
        return Err(Violation::new(ID, format!("#{recorded} would be lost in a crash")));
    }
    if state.told.is_some() && state.told != decided {
        return Err(Violation::new(DECIDED, format!("told {:?}, decided {decided:?}", state.told)));
    }
    for (at, (part, database)) in case.branches.iter().zip(&state.databases).enumerate() {
        let (work, row) = (database.work, database.row);
        let is_committed = row == Some(Row::Mark);
        // A step is done before the decision.
        let may_be_committed = decided == Some(true) || *part == Part::Step && !node.is_finished();
        let broken = if is_committed && !may_be_committed {
            DECIDED
        } else if decided == Some(true) && at < recorded && !is_committed && work != Work::Prepared
        {
            VOTES
        } else if node.is_finished() && work != Work::None {
            ENDED
        } else {
            continue;
        };
        return Err(Violation::new(broken, format!("#{at} has work {work:?} and row {row:?}")));
    }
    let evicted = Transaction::evict(&node.saved, &node.live);
    match evicted.map(|evicted| (case.machine.restore)(&node.saved, evicted)) {
        Some(restored) if restored != node.live => {
            Err(Violation::new(EVICTED, format!("{restored:?}")))
        }
        _ => Ok(()),
    }
}
