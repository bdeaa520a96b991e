//! What happens to a run: its input, the results of its calls, and its signals.

use std::collections::BTreeMap;

use handfast_core::transaction::{Index, ItemIndex};
use handfast_wire::{Branch, SagaDefinition, duration_ms};
use serde::Deserialize;
use serde_json::Value;

use crate::config::spelling::nearest;

/// What happens to a run. A call that it does not name succeeds.
#[derive(Clone, Debug, Default)]
pub struct Scenario {
    /// If absent, one is made up.
    pub input: Option<Value>,
    /// Otherwise fields that the input lacks are made up.
    pub has_exact_input: bool,
    /// By the name of a branch, or of an item: `stock.3`. An output can also be that of the
    /// branch's undo or cancel: `stock.undo`.
    pub results: Vec<(String, StepResult)>,
    /// In the order in which they are sent.
    pub signals: Vec<Signal>,
}

/// The result of a step or a wait.
#[derive(Clone, Debug, PartialEq)]
pub enum StepResult {
    /// The service responds with 200 and this body.
    Output(Value),
    /// It refuses, with this body.
    Refusal(Value),
    /// It never responds, and does nothing. A wait gets no signal.
    Timeout,
    /// It does the work, and every response is lost.
    LostResponse,
    /// The wait gets this signal, and accepts it.
    Signal(String),
}

/// A signal to send.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Signal {
    /// Its name.
    pub name: String,
    /// The time since the run began, such as `2d`. If absent, it is sent when a wait wants it.
    #[serde(default)]
    pub after: Option<String>,
    /// If absent, what the definition uses of it is made up.
    #[serde(default)]
    pub data: Option<Value>,
}

/// A branch, or one of its items.
pub(super) type Target = (Index, Option<ItemIndex>);

/// A scenario whose names are checked.
#[derive(Clone, Default)]
pub(super) struct Script {
    pub(super) results: BTreeMap<Target, StepResult>,
    /// The outputs of undos and cancels.
    pub(super) undo_results: BTreeMap<Index, StepResult>,
    /// Each with its time since the run began, in ms.
    pub(super) signals: Vec<(Option<u64>, Signal)>,
    /// Whether a wait for which there is no signal gets the first of its own.
    pub(super) ends_waits: bool,
}

impl Script {
    pub(super) fn of(scenario: &Scenario, definition: &SagaDefinition) -> Result<Self, String> {
        let (branches, mut script) = (&definition.branches, Self::default());
        for (name, given) in &scenario.results {
            if let (StepResult::Output(_), Some(branch)) = (given, undone_branch(branches, name)) {
                if script.undo_results.insert(branch, given.clone()).is_some() {
                    return Err(format!("{name} is given two results"));
                }
                continue;
            }
            let target = target(branches, name)?;
            if branches[usize::from(target.0)].wait && *given != StepResult::Timeout {
                return Err(format!("{name} is a wait: send it a signal, or let it time out"));
            }
            if script.results.insert(target, given.clone()).is_some() {
                return Err(format!("{name} is given two results"));
            }
        }
        let names = || branches.iter().flat_map(Branch::signal_names).map(String::as_str);
        for signal in &scenario.signals {
            let Signal { name, after, .. } = signal;
            if names().all(|known| known != name) {
                return Err(unknown("no wait has the signal", name, names()));
            }
            let ms = |after: &String| duration_ms(after).map_err(|why| format!("{after:?} {why}"));
            script.signals.push((after.as_ref().map(ms).transpose()?, signal.clone()));
        }
        Ok(script)
    }

    /// The result for an item, or else that for its whole branch.
    pub(super) fn result(&self, (branch, item): Target) -> Option<&StepResult> {
        self.results.get(&(branch, item)).or_else(|| self.results.get(&(branch, None)))
    }
}

/// The branch whose undo or cancel a name such as `card.undo` means.
fn undone_branch(branches: &[Branch], name: &str) -> Option<Index> {
    let name = name.strip_suffix(".undo")?;
    let (at, branch) = (0..).zip(branches).find(|(_, branch)| branch.name == name)?;
    (branch.undo.is_some() || branch.cancel.is_some()).then_some(at)
}

fn target(branches: &[Branch], name: &str) -> Result<Target, String> {
    let find = |name: &str| (0..).zip(branches).find(|(_, branch)| branch.name == name);
    let item = || {
        let (branch, item) = name.rsplit_once('.')?;
        let (at, _) = find(branch).filter(|(_, branch)| branch.for_each.is_some())?;
        Some((at, Some(item.parse().ok()?)))
    };
    let names = branches.iter().map(|branch| branch.name.as_str());
    let found = find(name).map(|(at, _)| (at, None)).or_else(item);
    found.ok_or_else(|| unknown("no branch or item is called", name, names))
}

/// The name of a branch or an item.
pub(super) fn name_of(branches: &[Branch], (branch, item): Target) -> String {
    let name = &branches[usize::from(branch)].name;
    item.map_or_else(|| name.clone(), |item| format!("{name}.{item}"))
}

fn unknown<'a>(what: &str, name: &str, names: impl Iterator<Item = &'a str>) -> String {
    let names = Vec::from_iter(names);
    match nearest(name, names.iter().copied()) {
        Some(near) => format!("{what} {name:?}; did you mean `{near}`?"),
        None => format!("{what} {name:?}; there are: {}", names.join(", ")),
    }
}
