//! Remembers what the paths of a search have tried, so that no other path tries it again.
//!
//! A branch behaves alike in all runs in which the values that it reads are alike. So the two ways
//! of a fallback become one after the last branch that reads it, and an undo that has worked once
//! is not played again. Without this, each fallback would double the paths, and each path would
//! repeat all undos.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash, Hasher as _},
};

use handfast_core::transaction::{Decision, Fate, Index, Voted};
use handfast_saga::template;
use handfast_wire::{Branch, BranchKind, template::Name};

use super::run::{Run, Turn};

/// A set of branches, with a bit for each.
type BranchSet = u64;
const _: () = assert!(handfast_saga::BRANCHES_MAX <= BranchSet::BITS as usize);

/// The values that can make a branch fail, or change whether it runs.
#[derive(Default)]
struct Reads {
    branches: BranchSet,
    /// Fields of the input. An empty name stands for all.
    fields: BTreeSet<String>,
}

/// What the paths of one search have tried. All sets hold hashes.
pub(super) struct Coverage {
    reads: Vec<Reads>,
    on_abort: BranchSet,
    /// Turns, each with all values that the rest of the run reads.
    futures: BTreeSet<u64>,
    /// Turns, each with the values that its branch and the messages after an abort read.
    turns: BTreeSet<u64>,
    /// Done steps after which some path aborts, each with the values that its undo reads.
    aborted_steps: BTreeSet<u64>,
    /// Those of them whose undo has worked.
    undone_steps: BTreeSet<u64>,
}

/// A hash for each branch that has not simply succeeded, and for each field of the input that
/// differs from that of the first run.
pub(super) struct Differences {
    branches: BTreeMap<Index, u64>,
    fields: BTreeMap<String, u64>,
}

impl Differences {
    pub(super) fn between(run: &Run<'_>, first: &Run<'_>) -> Self {
        let mut branches = BTreeMap::new();
        let mut add = |at: Index, more: u64| {
            let so_far = branches.entry(at).or_default();
            *so_far = hash_of((*so_far, more));
        };
        let script = &run.script;
        for (target, result) in &script.results {
            add(target.0, hash_of(format!("{target:?}{result:?}")));
        }
        for (call @ (target, _), responses) in &script.responses {
            add(target.0, hash_of(format!("{call:?}{responses:?}")));
        }
        script.signal_data.iter().for_each(|(at, data)| add(*at, hash_of(data.to_string())));
        for (at, state) in (0..).zip(&run.branch_states) {
            let is_null = run.saved.known.as_ref().is_some_and(|it| it.has_null_output(at));
            if is_null || state.items > 0 || state.signal.is_some() {
                add(at, hash_of((is_null, state.items, &state.signal)));
            }
        }
        let (own, usual) = (&run.values.input, &first.values.input);
        let names =
            [own, usual].into_iter().filter_map(|it| it.as_object()).flat_map(|it| it.keys());
        let changed = names.filter(|name| own.get(name) != usual.get(name));
        let hash = |name: &String| hash_of((name, own.get(name).map(ToString::to_string)));
        Self { branches, fields: changed.map(|name| (name.clone(), hash(name))).collect() }
    }
}

impl Coverage {
    pub(super) fn new(branches: &[Branch]) -> Self {
        let on_abort = (0..).zip(branches).filter(|(_, branch)| branch.is_on_abort());
        Self {
            reads: branches.iter().map(|branch| reads_of(branch, branches)).collect(),
            on_abort: set_of(on_abort.map(|(at, _)| at)),
            futures: BTreeSet::new(),
            turns: BTreeSet::new(),
            aborted_steps: BTreeSet::new(),
            undone_steps: BTreeSet::new(),
        }
    }

    pub(super) fn is_read(&self, at: Index) -> bool {
        self.reads.iter().any(|reads| reads.branches & (1 << at) != 0)
    }

    /// A hash of the differences in these branches, and in the values that they read.
    fn view(&self, readers: BranchSet, differences: &Differences) -> u64 {
        let reads = || members(readers).map(|at| &self.reads[usize::from(at)]);
        let read = reads().fold(readers, |all, reads| all | reads.branches);
        let branches = members(read).filter_map(|at| differences.branches.get_key_value(&at));
        let is_read =
            |name: &str| reads().any(|it| it.fields.contains(name) || it.fields.contains(""));
        let fields = differences.fields.iter().filter(|(name, _)| is_read(name));
        hash_of((Vec::from_iter(branches), Vec::from_iter(fields)))
    }

    /// Whether no path has come to this turn with the same values for the rest of the run.
    pub(super) fn is_new_future(
        &mut self,
        turn: Turn,
        run: &Run<'_>,
        differences: &Differences,
    ) -> bool {
        let has_voted = |at: &Index| {
            let is_delivery = run.branch(*at).kind == Some(BranchKind::Deliver);
            !is_delivery && run.live.voting.as_ref().is_some_and(|it| it.vote(*at).is_some())
        };
        let open = set_of((0..).take(self.reads.len()).filter(|at| !has_voted(at)));
        let view = self.view(open, differences);
        self.futures.insert(hash_of((turn, open, view, run.is_past_no_return())))
    }

    /// Whether no path has come to this turn with the same values for its branch and for an abort.
    pub(super) fn is_new_turn(
        &mut self,
        turn: Turn,
        run: &Run<'_>,
        differences: &Differences,
    ) -> bool {
        let reason = match run.saved.known.as_ref().and_then(|known| known.decision.as_ref()) {
            Some(Decision::Abort(reason)) => Some(&reason.refusal.code),
            _ => None,
        };
        let own: BranchSet = 1 << turn.target.0;
        let view = self.view(if reason.is_some() { own } else { own | self.on_abort }, differences);
        self.turns.insert(hash_of((turn, view, reason, run.is_past_no_return())))
    }

    fn step_key(&self, at: Index, differences: &Differences) -> u64 {
        self.view(1 << at, differences).wrapping_add(at.into())
    }

    /// Notes that a path aborts from here. Returns whether that is the first abort after one of the
    /// steps that are done.
    pub(super) fn add_abort(&mut self, run: &Run<'_>, differences: &Differences) -> bool {
        let before = self.aborted_steps.len();
        for at in members(set_of(run.effects.iter().map(|(at, _)| *at))) {
            self.aborted_steps.insert(self.step_key(at, differences));
        }
        self.aborted_steps.len() > before
    }

    /// Notes the undos that have worked in a run that has aborted.
    pub(super) fn add_undos(&mut self, run: &Run<'_>, differences: &Differences) {
        for (at, branch) in (0..).zip(run.saved.known.iter().flat_map(|known| &known.branches)) {
            if branch.vote == Voted::Yes && branch.fate == Fate::Applied {
                self.undone_steps.insert(self.step_key(at, differences));
            }
        }
    }

    /// Whether the undo of a step has worked in another path, with the same values.
    pub(super) fn has_undone(&self, at: Index, run: &Run<'_>, differences: &Differences) -> bool {
        let branch = run.saved.known.as_ref().map(|known| &known.branches[usize::from(at)]);
        branch.is_some_and(|branch| branch.vote == Voted::Yes)
            && self.undone_steps.contains(&self.step_key(at, differences))
    }
}

fn reads_of(branch: &Branch, branches: &[Branch]) -> Reads {
    let mut reads = Reads::default();
    let mut add = |root: &str, field: Option<&str>| {
        reads.branches |= set_of((0..).zip(branches).filter(|it| it.1.name == root).map(|it| it.0));
        reads.fields.extend((root == Name::INPUT).then(|| field.unwrap_or_default().into()));
    };
    let calls = [&branch.act, &branch.attempt, &branch.undo, &branch.confirm, &branch.cancel];
    let is_in_path = |root: &str| calls.into_iter().flatten().any(|it| it.call.contains(root));
    for used in template::uses_in_definition(branch).unwrap_or_default() {
        // A body takes any whole value, and does without an optional one.
        let may_fail = !used.is_optional && (!used.name.path.is_empty() || used.field == "until");
        if may_fail && used.name.root != Name::INPUT || is_in_path(used.name.root) {
            add(used.name.root, used.name.path.first().copied());
        }
    }
    for (_, expression) in template::expressions(branch) {
        for read in expression.reads() {
            add(&read.root, read.path.first().map(String::as_str));
        }
    }
    reads
}

fn set_of(branches: impl Iterator<Item = Index>) -> BranchSet {
    branches.fold(0, |set, at| set | (1 << at))
}

fn members(mut set: BranchSet) -> impl Iterator<Item = Index> {
    std::iter::from_fn(move || {
        let first = Index::try_from(set.trailing_zeros()).ok().filter(|_| set != 0)?;
        set &= set - 1;
        Some(first)
    })
}

pub(super) fn hash_of(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
