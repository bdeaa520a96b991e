//! Tests whether everything is undone when a saga fails, at any of its steps.
//!
//! Each step fails in turn, in two ways: its call never arrived, or it was done and the answer was
//! lost. Handfast cannot tell these apart, so it undoes the step in both cases. Every do and every
//! undo that is answered is sent twice. At the end, every do is sent once more, as a duplicate that
//! was on its way for a long time.

use std::fmt;

use super::{
    Answer, Reply, Request, Unanswered,
    run::{Run, kinds, named, short, unfit},
};
use crate::wire::{BeginTransaction, Branch, BranchKind};

/// A kind of defect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Dirt {
    /// The branch is not done although nothing has failed yet. The branches after it were not
    /// tested.
    NotDone,
    /// The second do gets another answer, or changes something.
    DoTwice,
    /// The branch has no undo, so it cannot be undone when the saga fails.
    NoUndo,
    /// The undo uses an output that is missing if the answer to the do was lost.
    UndoUnfilled,
    /// The undo of a branch that was done is not answered with success.
    UndoFails,
    /// The second undo is not answered with success, or changes something.
    UndoTwice,
    /// The undo of a branch that was never done is not answered with success, or changes something.
    EmptyUndo,
    /// After everything was undone, the state differs from the state before.
    Leftover,
    /// A do that arrives after its undo changes something.
    LateDo,
}

/// A defect that the test found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// How the saga failed.
    pub failure: String,
    /// The branch, if the defect concerns one.
    pub branch: Option<String>,
    /// The kind of defect.
    pub dirt: Dirt,
    /// The answer, or the difference in the state.
    pub detail: String,
}

/// The result of a test.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The number of ways in which the saga was made to fail.
    pub failures: usize,
    /// The defects.
    pub findings: Vec<Finding>,
}

/// Why a saga cannot be tested.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("failed to test the saga: {0}")]
pub struct Unfit(pub String);

impl Report {
    /// Whether the saga was tested and no defect was found.
    pub fn is_clean(&self) -> bool {
        self.failures > 0 && self.findings.is_empty()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "failed in {} ways, {} findings", self.failures, self.findings.len())?;
        self.findings.iter().try_for_each(|finding| writeln!(f, "{finding}"))
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let branch = self.branch.as_ref().map(|name| format!(" `{name}`")).unwrap_or_default();
        write!(f, "{}:{branch} {}: {}", self.failure, self.dirt, self.detail)
    }
}

impl fmt::Display for Dirt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotDone => "is not done",
            Self::DoTwice => "is done twice",
            Self::NoUndo => "cannot be undone",
            Self::UndoUnfilled => "cannot be undone without its output",
            Self::UndoFails => "is not undone",
            Self::UndoTwice => "is undone twice",
            Self::EmptyUndo => "is undone though it was never done",
            Self::Leftover => "something is left",
            Self::LateDo => "is done after its undo",
        })
    }
}

/// Makes every step and every reservation of a saga fail in turn, and reports the defects that this
/// shows.
///
/// `call` sends a call to its service, as [`Services::call`](super::Services::call) does. It can
/// also be a function of the test itself. `snapshot` returns the state that the saga changes;
/// nothing else may change it during the test. Databases and deliveries are not called. A step
/// without an undo is reported, unless it is the last. Waits and conditions are left out, and the
/// test ends at the point of no return.
///
/// If a branch has `absent_is_undone`, a 404 to its undo counts as a node counts it: as success if
/// the do was answered. Without that answer the do may still arrive, so a node would repeat the
/// undo.
///
/// # Errors
/// The saga is not valid, or has no step and no reservation.
pub async fn check<F, S, T>(saga: &BeginTransaction, call: F, snapshot: S) -> Result<Report, Unfit>
where
    F: AsyncFn(Request) -> Result<Answer, Unanswered>,
    S: AsyncFn() -> T,
    T: PartialEq + fmt::Debug,
{
    let mut branches = in_order(saga)?;
    let mut report = Report::default();
    // Nothing can fail after a last step, so it needs no undo. Branches that prepare come after all
    // steps, and `after` may let others run beside it.
    let is_last = |branch: &Branch| {
        let others = saga.branches.iter().filter(|other| other.name != branch.name);
        let all_before = others.clone().all(|other| other.after.is_none() && !prepares(other));
        named(branch, kinds(branch)[1]).is_none() && all_before && branch.after.is_none()
    };
    let last = branches.pop_if(|last| last.no_return || is_last(last)).filter(is_at_service);
    branches.retain(is_at_service);
    let branches = &branches[..];
    if let Some(last) = last {
        let (run, failure) = (Run::new(&call, &saga.input), "nothing failed".into());
        let mut unwinding = Unwinding { run, snapshot: &snapshot, failure, found: Vec::new() };
        unwinding.end(branches, last).await;
        report.findings.append(&mut unwinding.found);
    }
    for failing in 0..=branches.len() {
        let (done, rest) = branches.split_at(failing);
        let ways = match rest.first() {
            Some(branch) => vec![
                (format!("`{}` never arrived", branch.name), Some((*branch, false))),
                (format!("`{}` lost its answer", branch.name), Some((*branch, true))),
            ],
            None => vec![("aborted when all was done".into(), None)],
        };
        for (failure, lost) in ways {
            let run = Run::new(&call, &saga.input);
            let mut unwinding = Unwinding { run, snapshot: &snapshot, failure, found: Vec::new() };
            unwinding.unwind(done, lost).await;
            report.failures += 1;
            report.findings.append(&mut unwinding.found);
        }
    }
    Ok(report)
}

struct Unwinding<'a, F, S> {
    run: Run<'a, F>,
    snapshot: &'a S,
    failure: String,
    found: Vec<Finding>,
}

impl<F, S, T> Unwinding<'_, F, S>
where
    F: AsyncFn(Request) -> Result<Answer, Unanswered>,
    S: AsyncFn() -> T,
    T: PartialEq + fmt::Debug,
{
    /// `lost` is the step whose answer is lost, and whether its call arrived.
    async fn unwind(&mut self, done: &[&Branch], lost: Option<(&Branch, bool)>) {
        let before = (self.snapshot)().await;
        let mut begun = Vec::new();
        for branch in done {
            if !self.do_twice(branch).await {
                break;
            }
            begun.push((*branch, true));
        }
        // If a step is refused although nothing has failed, this run ends early.
        let lost = lost.filter(|_| begun.len() == done.len());
        if let Some((branch, arrives)) = lost {
            if arrives {
                self.run.send(branch, kinds(branch)[0], 1).await;
            }
            begun.push((branch, arrives));
        }
        for (branch, was_done) in begun.iter().rev() {
            self.undo_twice(branch, *was_done).await;
        }
        let mut after = self.compare(None, Dirt::Leftover, &before).await;
        for (branch, _) in begun {
            self.run.send(branch, kinds(branch)[0], 3).await;
            after = self.compare(Some(branch), Dirt::LateDo, &after).await;
        }
    }

    /// Does all steps, and the last one twice. It stays done; the others are undone.
    async fn end(&mut self, before: &[&Branch], last: &Branch) {
        for branch in before {
            let done = self.run.send(branch, kinds(branch)[0], 1).await;
            self.run.learn(branch, &done);
        }
        self.do_twice(last).await;
        for branch in before.iter().rev() {
            self.run.send(branch, kinds(branch)[1], 1).await;
        }
    }

    async fn do_twice(&mut self, branch: &Branch) -> bool {
        let kind = kinds(branch)[0];
        let first = self.run.send(branch, kind, 1).await;
        if !first.is_done() {
            self.find(Some(branch), Dirt::NotDone, first.to_string());
            return false;
        }
        self.run.learn(branch, &first);
        let state = (self.snapshot)().await;
        let second = self.run.send(branch, kind, 2).await;
        if first != second {
            let detail = format!("first {first}, then {second}");
            self.find(Some(branch), Dirt::DoTwice, detail);
        }
        self.compare(Some(branch), Dirt::DoTwice, &state).await;
        true
    }

    async fn undo_twice(&mut self, branch: &Branch, was_done: bool) {
        let kind = kinds(branch)[1];
        if named(branch, kind).is_none() {
            return self.find(Some(branch), Dirt::NoUndo, "and one after it failed".into());
        }
        let before = (self.snapshot)().await;
        let first = self.run.send(branch, kind, 1).await;
        let dirt = match (&first, was_done) {
            (Reply::Done(_), true) => None,
            (Reply::Done(_), false) => {
                self.compare(Some(branch), Dirt::EmptyUndo, &before).await;
                None
            }
            (Reply::Unfilled(_), _) => Some(Dirt::UndoUnfilled),
            (_, true) => Some(Dirt::UndoFails),
            (_, false) => Some(Dirt::EmptyUndo),
        };
        if let Some(dirt) = dirt {
            return self.find(Some(branch), dirt, first.to_string());
        }
        let state = (self.snapshot)().await;
        let second = self.run.send(branch, kind, 2).await;
        if !second.is_done() {
            self.find(Some(branch), Dirt::UndoTwice, second.to_string());
        }
        self.compare(Some(branch), Dirt::UndoTwice, &state).await;
    }

    /// Compares the state with the expected one, and returns it.
    async fn compare(&mut self, branch: Option<&Branch>, dirt: Dirt, expected: &T) -> T {
        let state = (self.snapshot)().await;
        if state != *expected {
            let [expected, state] = [expected, &state].map(|s| short(&format!("{s:?}")));
            self.find(branch, dirt, format!("{expected} became {state}"));
        }
        state
    }

    fn find(&mut self, branch: Option<&Branch>, dirt: Dirt, detail: String) {
        let (failure, branch) = (self.failure.clone(), branch.map(|branch| branch.name.clone()));
        self.found.push(Finding { failure, branch, dirt, detail });
    }
}

/// The steps and reservations, in an order in which they may run.
fn in_order(saga: &BeginTransaction) -> Result<Vec<&Branch>, Unfit> {
    let is_called = |branch: &&Branch| is_step(branch) || branch.attempt.is_some();
    let called: Vec<&Branch> = saga.branches.iter().filter(is_called).collect();
    if let Some(why) = called.iter().copied().filter(is_at_service).find_map(unfit) {
        return Err(Unfit(why));
    }
    let mut names = called.iter().flat_map(|branch| branch.after.iter().flatten());
    let is_there = |name: &&String| saga.branches.iter().any(|branch| branch.name == **name);
    if let Some(unknown) = names.find(|name| !is_there(name)) {
        return Err(Unfit(format!("there is no branch `{unknown}` to come after")));
    }
    let mut waiting: Vec<usize> = (0..called.len()).collect();
    let mut order = Vec::new();
    while !waiting.is_empty() {
        let is_ready = |at: &usize| !waiting.iter().any(|other| comes_after(&called, *at, *other));
        let next = waiting.iter().position(is_ready);
        let next = next.ok_or_else(|| Unfit("its steps wait for each other".into()))?;
        order.push(called[waiting.remove(next)]);
    }
    if let Some(at) = order.iter().position(|branch| branch.no_return) {
        order.truncate(at + 1);
    }
    match order.iter().any(is_at_service) {
        true => Ok(order),
        false => Err(Unfit("it has no step and no reservation".into())),
    }
}

fn is_at_service(branch: &&Branch) -> bool {
    !branch.wait && branch.statements().next().is_none()
}

fn comes_after(called: &[&Branch], at: usize, other: usize) -> bool {
    let (branch, before) = (called[at], called[other]);
    match &branch.after {
        Some(names) => names.contains(&before.name),
        // By default, a step comes after the one before it in the list, and a reservation after all
        // steps.
        None => is_step(before) && (!is_step(branch) || other < at),
    }
}

fn is_step(branch: &Branch) -> bool {
    branch.kind == Some(BranchKind::Step)
}

fn prepares(branch: &Branch) -> bool {
    !matches!(branch.kind, Some(BranchKind::Step | BranchKind::Deliver))
}
