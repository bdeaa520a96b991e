//! What must hold in every state. Each invariant names its source in the literature.
//!
//! GL: Gray and Lamport 2006, "Consensus on transaction commit". BHG: Bernstein, Hadzilacos,
//! Goodman 1987, chapter 7 (AC1 to AC5, numbered as in Babaoglu and Toueg 1993). R*: Mohan,
//! Lindsay, Obermarck 1986. GR: Gray and Reuter 1993. The rules of driving, and the contract of
//! sleep, are those of `handfast_core::machine`.

pub(crate) mod driving;
mod messages;
mod nodes;
mod serializable;
mod settled;
mod transactions;

use handfast_core::{
    id::RunId,
    transaction::{Known, Live},
};

pub(crate) use self::settled::left;
use crate::{
    explore::Violation,
    world::{Facts, Message, Node, Setup, State, TransactionSpec, World, commits},
};

/// The invariant of the end of a world.
pub(crate) const SETTLED: &str = "once nothing goes wrong any more, all ends";
const CLOSED_ONCE: &str = "every run is closed once";
const SERIALIZABLE: &str = "committed transactions are serializable";

type OfTransaction = fn(&Seen) -> Result<(), String>;
type OfShard = fn(&World, u8) -> Result<(), String>;
type OfMessage = fn(&World, &Message) -> Result<(), String>;
type OfNode = fn(&Setup, &Node) -> Result<(), String>;

const OF_TRANSACTIONS: &[(&str, OfTransaction)] = &[
    ("commit only if all voted yes", transactions::unanimity),
    ("no two processes of a run end differently", transactions::agreement),
    ("at most one run of a gid commits", transactions::one_run_commits),
    ("a decision is final", transactions::decision_is_final),
    (messages::WRITE_AHEAD, messages::committed_after_its_record),
    ("no commit after an inquiry was answered abort", transactions::inquiry_is_kept),
    ("finished only when every branch is proved finished", transactions::finished_is_proved),
    ("what callers are told is so", transactions::told_is_so),
    ("one value is chosen, and one proposed in each ballot", transactions::one_value),
    ("what is held commits only when asked", transactions::held_waits),
    (CLOSED_ONCE, transactions::closed_once),
    ("a message leaves if and only if its caller has committed", transactions::message_follows),
    ("a step is undone after all that come after it", transactions::undone_in_order),
];

const OF_SHARDS: &[(&str, OfShard)] = &[("money is conserved", nodes::money)];

/// Of messages under way.
const OF_MESSAGES: &[(&str, OfMessage)] = &[
    (messages::WRITE_AHEAD, messages::sent_after_its_record),
    ("what a call rests on is durable before it leaves", messages::results_are_kept),
    ("a delivery leaves after its databases have committed", messages::delivered_after_commits),
    ("a search touches only what is dead", messages::orphans_are_dead),
    ("a vote is kept over a crash", messages::vote_is_kept),
];

/// Of single nodes.
const OF_NODES: &[(&str, OfNode)] = &[
    ("replay is what was saved", nodes::replay),
    ("what wakes is what slept", nodes::evict),
    ("locks are held until the end, and no longer", nodes::locks),
    ("late input changes nothing", nodes::late_input),
];

/// The names of all invariants.
pub fn names() -> impl Iterator<Item = &'static str> {
    let of_transactions = OF_TRANSACTIONS.iter().map(|(name, _)| *name);
    let of_shards = OF_SHARDS.iter().map(|(name, _)| *name);
    let of_messages = OF_MESSAGES.iter().map(|(name, _)| *name);
    let of_nodes = OF_NODES.iter().map(|(name, _)| *name);
    let others = [driving::ABORT, driving::CALL, driving::WAIT, SERIALIZABLE, SETTLED];
    of_transactions.chain(of_shards).chain(of_messages).chain(of_nodes).chain(others)
}

/// A transaction, and what is known of it.
struct Seen<'a> {
    world: &'a World,
    transaction: usize,
    spec: &'a TransactionSpec,
    facts: &'a Facts,
    /// What is recorded, durably or not.
    known: Option<&'a Known>,
    /// What a crash would leave of that.
    durable: Option<&'a Known>,
    live: Option<&'a Live>,
    /// The runs of which a branch was committed by its coordinator.
    committed: Vec<RunId>,
}

impl<'a> Seen<'a> {
    fn of(world: &'a World, transaction: usize) -> Self {
        let facts = &world.facts[transaction];
        let is_committed =
            |run: &RunId| world.states_of(*run).iter().any(|(_, state)| *state == State::Committed);
        Self {
            world,
            transaction,
            spec: &world.setup.transactions[transaction],
            facts,
            known: world.known(transaction),
            durable: world.durably_known(transaction),
            live: world.live(transaction),
            committed: facts.runs.iter().copied().filter(is_committed).collect(),
        }
    }

    /// What is recorded, if it is to commit.
    fn to_commit(&self) -> Option<&'a Known> {
        self.known.filter(|known| commits(known) == Some(true))
    }
}

/// Checks everything but single nodes.
pub(crate) fn check_world(world: &World) -> Result<(), Violation> {
    for transaction in 0..world.setup.transactions.len() {
        let seen = Seen::of(world, transaction);
        for (name, check) in OF_TRANSACTIONS {
            check(&seen).map_err(|detail| Violation::new(name, detail))?;
        }
        if let Some(broken) = &seen.facts.broken {
            return Err(broken.clone());
        }
    }
    for shard in 0..world.setup.shards {
        for (name, check) in OF_SHARDS {
            check(world, shard).map_err(|detail| Violation::new(name, detail))?;
        }
    }
    for message in &world.network {
        for (name, check) in OF_MESSAGES {
            check(world, message).map_err(|detail| Violation::new(name, detail))?;
        }
    }
    serializable::check(world).map_err(|detail| Violation::new(SERIALIZABLE, detail))
}

/// Checks one node alone.
pub(crate) fn check_node(setup: &Setup, node: &Node) -> Result<(), Violation> {
    for (name, check) in OF_NODES {
        check(setup, node).map_err(|detail| Violation::new(name, detail))?;
    }
    Ok(())
}
