//! The order of branches.

use handfast_wire::{Branch, BranchKind};

/// The maximum number of branches in a transaction.
pub const BRANCHES_MAX: usize = 64;

/// A set of branches: one bit for each position in the list.
type Set = u64;
const _: () = assert!(BRANCHES_MAX <= Set::BITS as usize);

/// The order of a transaction's branches, as `after` defines it. Without `after`, a step comes
/// after the step before it in the list, a branch that prepares comes after all steps except those
/// that come after itself, and a delivery comes after no branch. A wait is ordered as a step. The
/// point of no return comes after all steps except those that come after itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// The branches right before each branch, as defined.
    direct: Vec<Set>,
    /// All branches before each branch.
    before: Vec<Set>,
}

/// Why branches have no valid order. The texts are names of branches.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Misplaced {
    /// There are more than [`BRANCHES_MAX`].
    #[error("there are {0} branches; the limit is {BRANCHES_MAX}")]
    TooMany(usize),
    /// Two branches have the same name.
    #[error("two branches are called {0:?}")]
    SameName(String),
    /// `after` names a branch that does not exist.
    #[error("it must come after {after:?}, but no branch has that name")]
    Unknown {
        /// The branch with this `after`.
        branch: String,
        /// The unknown name.
        after: String,
    },
    /// A branch that is done before the decision would come after a delivery, which leaves after
    /// it.
    #[error("it cannot come after {after:?}: deliveries leave after the decision")]
    AfterDelivery {
        /// The branch.
        branch: String,
        /// The delivery.
        after: String,
    },
    /// Branches wait for each other.
    #[error("{}", in_a_circle(.0))]
    Cycle(Vec<String>),
    /// A branch waits for branches that wait for each other.
    #[error("it can never run: it comes after {}, which wait for each other", quoted(.cycle))]
    Unreachable {
        /// The branch.
        branch: String,
        /// The branches that wait for each other.
        cycle: Vec<String>,
    },
}

impl Misplaced {
    /// The branch with the error; `None` if it does not concern one.
    pub fn branch(&self) -> Option<&str> {
        match self {
            Self::TooMany(_) => None,
            Self::SameName(branch)
            | Self::Unknown { branch, .. }
            | Self::AfterDelivery { branch, .. }
            | Self::Unreachable { branch, .. } => Some(branch),
            Self::Cycle(branches) => branches.first().map(String::as_str),
        }
    }
}

fn in_a_circle(names: &[String]) -> String {
    match names {
        [name] => format!("{name:?} comes after itself"),
        names => format!("{} wait for each other", quoted(names)),
    }
}

fn quoted(names: &[String]) -> String {
    let names: Vec<_> = names.iter().map(|name| format!("{name:?}")).collect();
    names.join(", ")
}

/// The members of a set, in ascending order.
fn members(set: Set) -> impl Iterator<Item = usize> {
    (0..BRANCHES_MAX).filter(move |index| set >> index & 1 == 1)
}

impl Order {
    /// Determines the order of branches.
    ///
    /// # Errors
    /// All reasons why there is none.
    pub fn of(branches: &[Branch]) -> Result<Self, Vec<Misplaced>> {
        if branches.len() > BRANCHES_MAX {
            return Err(vec![Misplaced::TooMany(branches.len())]);
        }
        let mut faults = Vec::new();
        let mut direct = said(branches, &mut faults);
        let mut before = closed(&direct);
        faults.extend(cycles(branches, &before));
        if !faults.is_empty() {
            return Err(faults);
        }
        let steps = members_of(branches, BranchKind::Step);
        for (index, branch) in branches.iter().enumerate() {
            if kind(branch) == BranchKind::Prepare && branch.after.is_none() || branch.no_return {
                let others = members(steps & !(1 << index));
                let free = others.filter(|step| before[*step] >> index & 1 == 0);
                direct[index] |= free.fold(0, |set, step| set | 1 << step);
                // `before` is updated after each branch, so that two of these defaults never make a
                // cycle.
                before = closed(&direct);
            }
        }
        Ok(Self { direct, before })
    }

    /// All branches that come before a branch, in ascending order.
    pub fn before(&self, index: usize) -> impl Iterator<Item = usize> {
        members(self.before[index])
    }

    /// Whether `first` comes before `second`. If neither comes before the other, they run at the
    /// same time.
    pub fn is_before(&self, first: usize, second: usize) -> bool {
        self.before[second] >> first & 1 == 1
    }

    /// The branches that come right before a branch, with none between, in ascending order.
    pub fn right_before(&self, index: usize) -> impl Iterator<Item = usize> {
        let far = self.before(index).fold(0, |far, near| far | self.before[near]);
        members(self.direct[index] & !far)
    }

    /// All branches, each after those that come before it.
    pub fn sequence(&self) -> Vec<usize> {
        let mut sequence: Vec<usize> = (0..self.before.len()).collect();
        // A branch has more predecessors than each of its predecessors.
        sequence.sort_by_key(|index| self.before[*index].count_ones());
        sequence
    }
}

/// What a branch does before and after the decision.
pub(crate) fn kind(branch: &Branch) -> BranchKind {
    branch.kind.unwrap_or_default()
}

/// The name of a kind, as definitions write it.
pub fn kind_word(kind: BranchKind) -> &'static str {
    match kind {
        BranchKind::Prepare => "prepare",
        BranchKind::Step => "step",
        BranchKind::Deliver => "deliver",
    }
}

fn members_of(branches: &[Branch], wanted: BranchKind) -> Set {
    let kinds = branches.iter().enumerate();
    kinds.filter(|(_, b)| kind(b) == wanted).fold(0, |set, (index, _)| set | 1 << index)
}

/// The branches right before each branch, by its `after` or by the default order of steps.
fn said(branches: &[Branch], faults: &mut Vec<Misplaced>) -> Vec<Set> {
    let deliveries = members_of(branches, BranchKind::Deliver);
    let mut step_before = None;
    let mut direct = Vec::new();
    for (index, branch) in branches.iter().enumerate() {
        if branches[..index].iter().any(|other| other.name == branch.name) {
            faults.push(Misplaced::SameName(branch.name.clone()));
        }
        let mut set = 0;
        for after in branch.after.iter().flatten() {
            let (branch_name, after_name) = (branch.name.clone(), after.clone());
            match branches.iter().position(|other| other.name == *after) {
                None => faults.push(Misplaced::Unknown { branch: branch_name, after: after_name }),
                Some(at) if deliveries >> at & 1 == 1 && kind(branch) != BranchKind::Deliver => {
                    faults
                        .push(Misplaced::AfterDelivery { branch: branch_name, after: after_name });
                }
                Some(at) => set |= 1 << at,
            }
        }
        if kind(branch) == BranchKind::Step {
            let default = step_before.filter(|_| branch.after.is_none());
            set |= default.map_or(0, |step: usize| 1 << step);
            step_before = Some(index);
        }
        direct.push(set);
    }
    direct
}

/// The transitive closure: all branches before each branch.
fn closed(direct: &[Set]) -> Vec<Set> {
    let mut before = direct.to_vec();
    for middle in 0..before.len() {
        for index in 0..before.len() {
            if before[index] >> middle & 1 == 1 {
                before[index] |= before[middle];
            }
        }
    }
    before
}

/// Each group of branches that wait for each other, and each branch that waits for such a group.
fn cycles(branches: &[Branch], before: &[Set]) -> Vec<Misplaced> {
    let round = |index: &usize| before[*index] >> index & 1 == 1;
    let group = |index: usize| -> Vec<String> {
        let mutual = |other: &usize| before[*other] >> index & 1 == 1;
        members(before[index]).filter(mutual).map(|at| branches[at].name.clone()).collect()
    };
    let mut faults = Vec::new();
    for index in 0..branches.len() {
        if round(&index) {
            let cycle = Misplaced::Cycle(group(index));
            if !faults.contains(&cycle) {
                faults.push(cycle);
            }
        } else if let Some(at) = members(before[index]).find(round) {
            let branch = branches[index].name.clone();
            faults.push(Misplaced::Unreachable { branch, cycle: group(at) });
        }
    }
    faults
}
