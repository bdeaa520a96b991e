//! What happens to a run: its input, the results of its calls, and its signals.

use std::collections::{BTreeMap, BTreeSet};

use handfast_core::transaction::{Index, ItemIndex};
use handfast_node_base::config::spelling::nearest;
use handfast_wire::{Branch, SagaDefinition, duration_ms};
use serde::Deserialize;
use serde_json::Value;

use super::{calls_service, responses::HttpResponse};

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

/// A [`Scenario`], and what that cannot say.
#[derive(Clone, Debug, Default)]
pub struct DetailedScenario {
    /// The input, results and signals.
    pub basic: Scenario,
    /// By the name of a branch or item, also with `.undo`, `.poll` or `.confirm`: a status, an
    /// object with `status`, `headers` and `body`, or a list of these, whose last one is repeated.
    pub responses: Vec<(String, Value)>,
    /// The branches whose `require` is false.
    pub unmet: Vec<String>,
    /// The branches or items during which the deadline passes.
    pub expired: Vec<String>,
}

impl From<Scenario> for DetailedScenario {
    fn from(basic: Scenario) -> Self {
        Self { basic, ..Self::default() }
    }
}

/// The result of a step or a wait.
#[derive(Clone, Debug, PartialEq)]
pub enum StepResult {
    /// The service responds with 200 and this body.
    Output(Value),
    /// It refuses, with this body and a status that its rules take for a refusal. If the body is
    /// `{}`, it gets the fields that the rules and the definition read.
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

/// Which call of a branch a response is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CallRole {
    /// Its do or try, or a delivery.
    Action,
    Poll,
    /// Its undo or cancel.
    Undo,
    Confirm,
}

impl CallRole {
    /// What follows the name of the branch.
    pub(super) fn suffix(self) -> &'static str {
        match self {
            Self::Action => "",
            Self::Poll => ".poll",
            Self::Undo => ".undo",
            Self::Confirm => ".confirm",
        }
    }

    fn is_call_of(self, branch: &Branch) -> bool {
        match self {
            Self::Action => true,
            Self::Poll => branch.poll.is_some(),
            Self::Undo => branch.undo.is_some() || branch.cancel.is_some(),
            Self::Confirm => branch.confirm.is_some(),
        }
    }
}

/// A scenario whose names are checked.
#[derive(Clone, Debug, Default)]
pub(super) struct Script {
    pub(super) results: BTreeMap<Target, StepResult>,
    /// The last response of each list is repeated.
    pub(super) responses: BTreeMap<(Target, CallRole), Vec<HttpResponse>>,
    /// Each with its time since the run began, in ms.
    pub(super) signals: Vec<(Option<u64>, Signal)>,
    /// The data of a wait's signal, if that has none of its own.
    pub(super) signal_data: BTreeMap<Index, Value>,
    /// The branches whose `require` is false.
    pub(super) unmet: BTreeSet<Index>,
    /// The deadline passes when one of these begins.
    pub(super) expired: BTreeSet<Target>,
    /// Whether a wait for which there is no signal gets the first of its own.
    pub(super) ends_waits: bool,
}

impl Script {
    pub(super) fn of(
        scenario: &DetailedScenario,
        definition: &SagaDefinition,
    ) -> Result<Self, String> {
        let (branches, mut script) = (&definition.branches, Self::default());
        for (name, given) in &scenario.basic.results {
            script.add_result(branches, name, given)?;
        }
        for (name, json) in &scenario.responses {
            let call @ ((at, _), _) = call(branches, name)?;
            if !calls_service(&branches[usize::from(at)]) {
                return Err(format!("{name} sends no HTTP request, so it gets no response"));
            }
            let wrong = |why| format!("the responses of {name}: {why}");
            script.add_responses(name, call, HttpResponse::list_of(json).map_err(wrong)?)?;
        }
        for name in &scenario.unmet {
            let (at, _) = target(branches, name)?;
            if branches[usize::from(at)].require.is_none() {
                return Err(format!("{name} has no `require`"));
            }
            script.unmet.insert(at);
        }
        for name in &scenario.expired {
            script.expired.insert(target(branches, name)?);
        }
        let names = || branches.iter().flat_map(Branch::signal_names).map(String::as_str);
        for signal in &scenario.basic.signals {
            let Signal { name, after, .. } = signal;
            if names().all(|known| known != name) {
                return Err(unknown("no wait has the signal", name, names()));
            }
            let ms = |after: &String| duration_ms(after).map_err(|why| format!("{after:?} {why}"));
            script.signals.push((after.as_ref().map(ms).transpose()?, signal.clone()));
        }
        Ok(script)
    }

    fn add_result(
        &mut self,
        branches: &[Branch],
        name: &str,
        given: &StepResult,
    ) -> Result<(), String> {
        if let (StepResult::Output(body), Ok(call)) = (given, call(branches, name))
            && call.1 != CallRole::Action
        {
            return self.add_responses(
                name,
                call,
                vec![HttpResponse::new(200, Some(body.clone()))],
            );
        }
        let target = target(branches, name)?;
        if branches[usize::from(target.0)].wait && *given != StepResult::Timeout {
            return Err(format!("{name} is a wait: send it a signal, or let it time out"));
        }
        match self.results.insert(target, given.clone()) {
            Some(_) => Err(format!("{name} is given two results")),
            None => Ok(()),
        }
    }

    fn add_responses(
        &mut self,
        name: &str,
        call @ (target, role): (Target, CallRole),
        responses: Vec<HttpResponse>,
    ) -> Result<(), String> {
        let has_result = role == CallRole::Action && self.results.contains_key(&target);
        match self.responses.insert(call, responses).is_some() || has_result {
            true => Err(format!("{name} is given two results")),
            false => Ok(()),
        }
    }

    /// The result for an item, or else that for its whole branch.
    pub(super) fn result(&self, target @ (branch, _): Target) -> Option<&StepResult> {
        let has_responses = self.responses.contains_key(&(target, CallRole::Action));
        let of_branch = || self.results.get(&(branch, None)).filter(|_| !has_responses);
        self.results.get(&target).or_else(of_branch)
    }

    /// The same for responses.
    pub(super) fn responses(&self, target: Target, role: CallRole) -> Option<&[HttpResponse]> {
        let has_result = role == CallRole::Action && self.results.contains_key(&target);
        let of_branch = || self.responses.get(&((target.0, None), role)).filter(|_| !has_result);
        self.responses.get(&(target, role)).or_else(of_branch).map(Vec::as_slice)
    }

    /// The steps, items and waits that are to fail.
    pub(super) fn failures(&self) -> BTreeSet<Target> {
        let results = self.results.iter().filter(|(_, it)| !matches!(it, StepResult::Output(_)));
        let responses = self.responses.iter().filter(|((_, role), all)| {
            *role == CallRole::Action && all.iter().any(|it| it.status >= 400)
        });
        let responses = responses.map(|((target, _), _)| target);
        results.map(|(target, _)| target).chain(responses).chain(&self.expired).copied().collect()
    }

    /// Whether it gives the output of a branch, so that none is made up.
    pub(super) fn has_data_of(&self, at: Index, branch: &Branch) -> bool {
        let is_its = |it: &Signal| it.data.is_some() && branch.signal_names().contains(&it.name);
        let has_responses = |role| self.responses((at, None), role).is_some();
        self.result((at, None)).is_some()
            || [CallRole::Action, CallRole::Poll].into_iter().any(has_responses)
            || self.signals.iter().any(|(_, signal)| is_its(signal))
    }
}

/// The call that a name such as `card`, `card.undo` or `stock.3.undo` means.
fn call(branches: &[Branch], name: &str) -> Result<(Target, CallRole), String> {
    let with_role = |role: CallRole| {
        let target = target(branches, name.strip_suffix(role.suffix())?).ok()?;
        role.is_call_of(&branches[usize::from(target.0)]).then_some((target, role))
    };
    let found = [CallRole::Undo, CallRole::Poll, CallRole::Confirm].into_iter().find_map(with_role);
    found.map_or_else(|| Ok((target(branches, name)?, CallRole::Action)), Ok)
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
