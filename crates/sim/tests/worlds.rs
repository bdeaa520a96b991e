//! The small worlds of the exhaustive checks.

use handfast_core::{plan::Kind, protocol::Algorithm, transaction::AckWhen};
use handfast_sim::world::{Budget, Cast, Patience, Place, Setup, TransactionSpec};

const D0: Place = Place::Database(0);
const D1: Place = Place::Database(1);
const S0: Place = Place::Shard(0);
const S1: Place = Place::Shard(1);

/// No faults.
pub const NONE: Budget = Budget {
    crashes: 0,
    drops: 0,
    duplicates: 0,
    delays: 0,
    cuts: 0,
    meddles: 0,
    breaks: 0,
    collisions: 0,
    revivals: 0,
    ballots: 0,
    takeovers: None,
};

/// Two databases with every vote.
pub fn votes() -> Setup {
    Setup {
        casts: vec![Cast::Yes, Cast::No, Cast::ReadOnly],
        ..Setup::new(vec![TransactionSpec::over(&[D0, D1])])
    }
}

/// Two databases that vote yes.
pub fn two() -> Setup {
    Setup::new(vec![TransactionSpec::over(&[D0, D1])])
}

/// The same transactions over three databases.
pub fn over_three(setup: Setup) -> Setup {
    let places: Vec<_> = (0..3).map(Place::Database).collect();
    let branches = TransactionSpec::over(&places).branches;
    let specs = setup.transactions.iter();
    let specs =
        specs.map(|spec| TransactionSpec { branches: branches.clone(), ..spec.clone() }).collect();
    Setup { databases: 3, transactions: specs, ..setup }
}

/// One database that can commit in one phase.
pub fn one_phase() -> Setup {
    Setup {
        casts: vec![Cast::Yes, Cast::No, Cast::ReadOnly],
        ..Setup::new(vec![TransactionSpec { one_phase: true, ..TransactionSpec::over(&[D0]) }])
    }
}

/// A caller who commits after the votes.
pub fn held() -> Setup {
    Setup::new(vec![TransactionSpec { hold: true, ..TransactionSpec::over(&[D0, D1]) }])
}

/// A caller who waits until all is applied.
pub fn applied() -> Setup {
    let spec = TransactionSpec { ack: AckWhen::Applied, ..TransactionSpec::over(&[D0, D1]) };
    Setup { casts: vec![Cast::Yes, Cast::No, Cast::ReadOnly], ..Setup::new(vec![spec]) }
}

/// A transfer between two shards.
pub fn shards() -> Setup {
    Setup::new(vec![TransactionSpec::over(&[S0, S1])])
}

/// Each coordinator has a transaction that takes from the same key, which has not enough for all.
pub fn one_key(takers: u8) -> Setup {
    let spec = |coordinator| TransactionSpec { coordinator, ..TransactionSpec::over(&[S0]) };
    Setup { loaded: 30 * (i64::from(takers) - 1), ..Setup::new((0..takers).map(spec).collect()) }
}

/// Two transfers between the same two shards, there and back.
pub fn there_and_back() -> Setup {
    let back = TransactionSpec { coordinator: 1, ..TransactionSpec::over(&[S1, S0]) };
    Setup::new(vec![TransactionSpec::over(&[S0, S1]), back])
}

/// Two transactions, each of which reads at one shard the key that the other writes there.
pub fn write_skew() -> Setup {
    let mut setup = there_and_back();
    for spec in &mut setup.transactions {
        spec.branches[1].adds[0].1 = 0;
    }
    setup
}

/// A transaction reads a key in one branch and writes it in another, and so does a second one.
pub fn read_then_write() -> Setup {
    let spec = |coordinator| {
        let mut spec = TransactionSpec { coordinator, ..TransactionSpec::over(&[S0, S0]) };
        spec.branches[0].adds[0].1 = 0;
        spec
    };
    Setup::new(vec![spec(0), spec(1)])
}

/// Branches of these kinds, each at a database of its own, and each after those before it.
fn of_kinds(kinds: &[Kind]) -> TransactionSpec {
    let places: Vec<_> = (0..kinds.len() as u8).map(Place::Database).collect();
    let mut spec = TransactionSpec::over(&places);
    for (at, kind) in kinds.iter().enumerate() {
        let is_before =
            |other: &usize| (kinds[*other] == Kind::Deliver) == (*kind == Kind::Deliver);
        spec.branches[at].kind = *kind;
        spec.branches[at].after = (0..at).filter(is_before).map(|at| at as u8).collect();
    }
    spec
}

/// Branches of these kinds, one after the other, which may be refused.
pub fn steps(kinds: &[Kind]) -> Setup {
    Setup { casts: vec![Cast::Yes, Cast::No], ..Setup::new(vec![of_kinds(kinds)]) }
}

/// Branches of these kinds in parallel.
pub fn beside(kinds: &[Kind]) -> Setup {
    let mut setup = steps(kinds);
    for branch in &mut setup.transactions[0].branches {
        branch.after.clear();
    }
    setup
}

/// A two-phase message.
pub fn message() -> Setup {
    let spec = TransactionSpec { asks: true, ..of_kinds(&[Kind::Deliver]) };
    Setup::new(vec![spec])
}

/// The same, begun and aborted this often.
pub fn with_callers(setup: Setup, begins: u8, aborts: u8) -> Setup {
    let specs = setup.transactions.iter().cloned();
    let transactions = specs.map(|spec| TransactionSpec { begins, aborts, ..spec }).collect();
    Setup { transactions, ..setup }
}

/// The same with these faults.
pub fn with(setup: Setup, budget: Budget) -> Setup {
    Setup { budget, torn_max: (budget.crashes > 0).then_some(2), ..setup }
}

/// A transfer between two shards that is decided by Paxos commit with three acceptors: the
/// coordinator and the shards.
pub fn paxos() -> Setup {
    let decide = Some(Algorithm::Paxos);
    let spec =
        TransactionSpec { decide, acceptors: vec![S0, S1], ..TransactionSpec::over(&[S0, S1]) };
    Setup { patience: Patience::Inquiries, ..Setup::new(vec![spec]) }
}

/// The same with acceptors that have no branch, so that members may die and acceptors live.
pub fn paxos_apart() -> Setup {
    let setup = paxos();
    let acceptors = vec![Place::Shard(2), Place::Shard(3)];
    let spec = TransactionSpec { acceptors, ..setup.transactions[0].clone() };
    Setup { patience: setup.patience, ..Setup::new(vec![spec]) }
}

/// A transfer between so many shards that is decided by three-phase commit, in a network that keeps
/// to its longest delay.
pub fn three_phase(shards: u8) -> Setup {
    let places: Vec<_> = (0..shards).map(Place::Shard).collect();
    let spec =
        TransactionSpec { decide: Some(Algorithm::ThreePhase), ..TransactionSpec::over(&places) };
    Setup { patience: Patience::All, ..Setup::new(vec![spec]) }
}
