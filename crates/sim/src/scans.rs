//! Scans and range locks: production shards under a coordinator that never fails.
//!
//! The invariant compares only what was read, with an interpreter of its own. So it assumes nothing
//! about locks. Lost and repeated messages are the subject of [`crate::world`].

use std::collections::BTreeMap;

use handfast_core::{
    id::{BranchId, Cluster, RequestId, RunId},
    machine::{Machine, Output},
    shard::{self, Answer, Effect, Finished, Input, Live, Saved, Shard, Timer},
    vote::Vote,
    work::{KeyOp, Param, Scan, Value},
};

use crate::{
    explore::{Model, Violation},
    mutants::Functions,
};

/// The name of the invariant.
pub const SERIAL: &str = "a serial order explains what the scans have found";

/// A shard without range locks: a scan locks only the keys that it finds, as `get` does.
pub const FOUND_KEYS_ONLY: Functions<Shard> =
    Functions { step: lock_found_keys, ..Functions::RIGHT };

fn lock_found_keys(saved: &Saved, live: &mut Live, mut input: Input, out: &mut Output<Shard>) {
    let get = |row: Vec<Param>| match row.into_iter().next() {
        Some(Param::Text(key)) => KeyOp::Get { key },
        _ => unreachable!("a row begins with its key"),
    };
    let replaced = |op: KeyOp| match shard::read(saved, std::slice::from_ref(&op)) {
        Ok(tables) if op.scan().is_some() => {
            tables.into_iter().flat_map(|table| table.rows).map(get).collect()
        }
        _ => vec![op],
    };
    if let Input::Prepare { ops, .. } = &mut input {
        *ops = ops.drain(..).flat_map(replaced).collect();
    }
    Shard::step(saved, live, input, out);
}

/// A branch.
#[derive(Clone, Debug)]
pub struct Part {
    /// The number of its shard.
    pub at: usize,
    /// Its operations: `scan`, `put` and `delete`.
    pub ops: Vec<KeyOp>,
    /// Whether it begins only when the branches before it have voted.
    pub is_later: bool,
}

impl Part {
    /// A branch that begins at once.
    pub fn new(at: usize, ops: impl Into<Vec<KeyOp>>) -> Self {
        Self { at, ops: ops.into(), is_later: false }
    }
}

/// A scan of the accounts above 1,000, which may have to find a number of them.
pub fn rich(rows: Option<u64>) -> KeyOp {
    let prefix = "account/".into();
    KeyOp::Scan(Box::new(Scan { prefix, above: Some(1_000), rows, ..Scan::default() }))
}

/// Sets the balance of an account.
pub fn put(account: &str, balance: i64) -> KeyOp {
    KeyOp::Put { key: format!("account/{account}"), value: Value::Int(balance) }
}

/// The model.
pub struct Scans {
    /// For each shard, its accounts with their initial balances.
    pub accounts: Vec<Vec<(&'static str, i64)>>,
    /// The branches of each transaction.
    pub transactions: Vec<Vec<Part>>,
    /// How often a shard may crash.
    pub crashes: u8,
    /// Whether transactions may wait for each other. If not, they must end without a timeout.
    pub may_deadlock: bool,
    /// The shards' code.
    pub shard: Functions<Shard>,
}

type Found = Vec<Vec<Param>>;

/// A state of the model.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct State {
    shards: Vec<(Saved, Live)>,
    runs: Vec<Run>,
    crashes: u8,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Run {
    stages: Vec<Stage>,
    found: Vec<Found>,
    commits: Option<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Stage {
    New,
    Waiting,
    Prepared,
    Ended,
}

impl State {
    /// How many transactions have committed.
    pub fn committed(&self) -> usize {
        self.runs.iter().filter(|run| run.commits == Some(true)).count()
    }
}

/// What can happen. A branch is named by its transaction and its place in it.
#[derive(Clone, Copy, Debug)]
pub enum Action {
    /// A prepare arrives.
    Prepare(usize, usize),
    /// The decision arrives.
    Finish(usize, usize),
    /// The wait for locks ends.
    TimeOut(usize, usize),
    /// The shard with this number crashes, and starts again.
    Crash(usize),
}

fn id(transaction: usize, place: usize) -> BranchId {
    let cluster = Cluster::new("c").expect("a short word");
    BranchId { cluster, run: RunId { epoch: 1, number: transaction as u64 }, index: place as u8 }
}

impl Scans {
    /// Two transactions that keep the rule "at most one account above 1,000 on both shards": each
    /// finds none, and opens one on another shard.
    pub fn one_rich_account(shard: Functions<Shard>) -> Self {
        let opens = |at, name| Part::new(at, [rich(Some(0)), put(name, 2_000)]);
        let checks = |at| Part::new(at, [rich(Some(0))]);
        let transactions = vec![vec![opens(0, "x"), checks(1)], vec![checks(0), opens(1, "y")]];
        let accounts = vec![vec![("a", 100)], vec![("b", 100)]];
        Self { accounts, transactions, crashes: 0, may_deadlock: true, shard }
    }

    /// One transaction asks both shards twice for the accounts above 1,000. Another one opens such
    /// an account on the second shard.
    pub fn same_query_twice(shard: Functions<Shard>) -> Self {
        let asks = |at, is_later| Part { is_later, ..Part::new(at, [rich(None)]) };
        let query = vec![asks(0, false), asks(1, false), asks(0, true), asks(1, true)];
        let transactions = vec![query, vec![Part::new(1, [put("y", 2_000)])]];
        let accounts = vec![vec![("a", 1_500)], vec![("b", 100)]];
        Self { accounts, transactions, crashes: 0, may_deadlock: false, shard }
    }

    fn initial(&self) -> Vec<BTreeMap<String, Value>> {
        let key = |(name, balance): &(&str, i64)| (format!("account/{name}"), Value::Int(*balance));
        self.accounts.iter().map(|accounts| accounts.iter().map(key).collect()).collect()
    }

    fn step(&self, state: &mut State, at: usize, input: Input) {
        let ((saved, live), mut out) = (&mut state.shards[at], Output::new());
        (self.shard.step)(saved, live, input, &mut out);
        let (records, effects, _) = out.into_parts();
        records.iter().for_each(|record| self.shard.apply_checked(saved, record));
        // No message comes twice, and the order of the ends would only tell states apart.
        saved.finished = Finished::default();
        for effect in effects {
            let Effect::Reply { request, answer: Answer::Voted { vote, rows } } = effect else {
                continue;
            };
            let (run, place) = (&mut state.runs[request.0 as usize >> 8], request.0 as usize & 255);
            if matches!(vote, Vote::No(_)) {
                (run.stages[place], run.commits) = (Stage::Ended, Some(false));
                continue;
            }
            run.stages[place] = Stage::Prepared;
            run.found[place] = rows.into_iter().flat_map(|table| table.rows).collect();
            if run.stages.iter().all(|stage| *stage == Stage::Prepared) {
                run.commits.get_or_insert(true);
            }
        }
    }

    fn crash(&self, state: &mut State, at: usize) {
        state.crashes += 1;
        let (saved, live) = &mut state.shards[at];
        *live = Live::default();
        (self.shard.restart)(saved, live, &mut Output::new());
        for (run, parts) in state.runs.iter_mut().zip(&self.transactions) {
            for (stage, part) in run.stages.iter_mut().zip(parts) {
                if part.at == at && *stage == Stage::Waiting {
                    (*stage, run.commits) = (Stage::Ended, Some(false));
                }
            }
        }
    }

    /// Whether the transactions `left` can run one after the other from these values, so that each
    /// finds what it has found.
    fn has_order(&self, state: &State, left: &[usize], keys: &[BTreeMap<String, Value>]) -> bool {
        let can_be_first = |first: &usize| {
            let mut after = keys.to_vec();
            let mut parts = self.transactions[*first].iter().zip(&state.runs[*first].found);
            // A branch does not see the writes of its transaction's other branches.
            let fits = parts.all(|(part, found)| {
                alone(&part.ops, &mut after[part.at]);
                alone(&part.ops, &mut keys[part.at].clone()) == *found
            });
            let others: Vec<_> = left.iter().copied().filter(|other| other != first).collect();
            fits && self.has_order(state, &others, &after)
        };
        left.is_empty() || left.iter().any(can_be_first)
    }
}

/// What the operations do and find if nothing else happens.
fn alone(ops: &[KeyOp], keys: &mut BTreeMap<String, Value>) -> Found {
    let mut found = Vec::new();
    for op in ops {
        match op {
            KeyOp::Put { key, value } => _ = keys.insert(key.clone(), value.clone()),
            KeyOp::Delete { key } => _ = keys.remove(key),
            KeyOp::Scan(scan) => {
                let row = |(key, value): (&String, &Value)| {
                    let Value::Int(int) = *value else { unreachable!("all values are numbers") };
                    let matches = key.starts_with(&scan.prefix)
                        && Some(key) > scan.after.as_ref()
                        && Some(int) > scan.above
                        && int < scan.below.unwrap_or(i64::MAX);
                    matches.then(|| vec![Param::Text(key.clone()), Param::Int(int)])
                };
                let limit = scan.limit.map_or(usize::MAX, |limit| limit as usize);
                found.extend(keys.iter().filter_map(row).take(limit));
            }
            _ => unreachable!("this model has no {op}"),
        }
    }
    found
}

impl Model for Scans {
    type State = State;
    type Action = Action;

    fn init(&self) -> Vec<State> {
        let shard = |keys| (Saved { keys, ..Saved::default() }, Live::default());
        let run = |parts: &Vec<Part>| Run {
            stages: vec![Stage::New; parts.len()],
            found: vec![Vec::new(); parts.len()],
            commits: None,
        };
        let shards = self.initial().into_iter().map(shard).collect();
        vec![State { shards, runs: self.transactions.iter().map(run).collect(), crashes: 0 }]
    }

    fn actions(&self, state: &State) -> Vec<Action> {
        let mut actions = Vec::new();
        for (number, (run, parts)) in state.runs.iter().zip(&self.transactions).enumerate() {
            for (place, (stage, part)) in run.stages.iter().zip(parts).enumerate() {
                let is_due = !part.is_later
                    || run.stages[..place].iter().all(|stage| *stage == Stage::Prepared);
                match (stage, run.commits) {
                    (Stage::New, None) if is_due => actions.push(Action::Prepare(number, place)),
                    (Stage::Waiting, None) => actions.push(Action::TimeOut(number, place)),
                    (Stage::Waiting | Stage::Prepared, Some(_)) => {
                        actions.push(Action::Finish(number, place));
                    }
                    _ => {}
                }
            }
        }
        if state.crashes < self.crashes {
            actions.extend((0..state.shards.len()).map(Action::Crash));
        }
        actions
    }

    fn next(&self, state: &State, action: &Action) -> State {
        let mut state = state.clone();
        let (number, place) = match *action {
            Action::Prepare(number, place)
            | Action::Finish(number, place)
            | Action::TimeOut(number, place) => (number, place),
            Action::Crash(at) => {
                self.crash(&mut state, at);
                return state;
            }
        };
        let (part, run) = (&self.transactions[number][place], &mut state.runs[number]);
        let (request, branch) = (RequestId((number << 8 | place) as u64), id(number, place));
        let (stage, input) = match (action, run.commits) {
            (Action::Prepare(..), _) => {
                let (ops, lock_wait_ms) = (part.ops.clone(), shard::LOCK_WAIT_MS);
                let input = Input::Prepare { request, branch, ops, lock_wait_ms, protocol: None };
                (Stage::Waiting, input)
            }
            (_, None) => (Stage::Waiting, Timer::LockWait(branch).into()),
            (_, Some(true)) => (Stage::Ended, Input::Commit { request, branch }),
            (_, Some(false)) => (Stage::Ended, Input::Abort { request, branch }),
        };
        run.stages[place] = stage;
        self.step(&mut state, part.at, input);
        state
    }

    fn check_state(&self, state: &State) -> Result<(), Violation> {
        let commits = |number: &usize| state.runs[*number].commits == Some(true);
        let committed: Vec<_> = (0..state.runs.len()).filter(commits).collect();
        if self.has_order(state, &committed, &self.initial()) {
            return Ok(());
        }
        Err(Violation::new(SERIAL, format!("no order of the transactions {committed:?} does")))
    }

    fn is_settled(&self, state: &State) -> bool {
        state.runs.iter().all(|run| run.commits.is_some())
            && state.shards.iter().all(|(_, live)| *live == Live::default())
    }

    fn is_fault(&self, action: &Action) -> bool {
        match action {
            Action::Crash(_) => true,
            Action::TimeOut(..) => !self.may_deadlock,
            Action::Prepare(..) | Action::Finish(..) => false,
        }
    }
}
