//! A file of cases: scenarios, and what is expected of them.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Number, Value, json};

use super::{DetailedScenario, Report, ReportLine, RunEnd, Scenario, Signal, StepResult};

/// A file of cases.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CaseFile {
    /// The input of each case that has none.
    #[serde(default)]
    pub input: Option<Value>,
    /// The cases.
    pub cases: Vec<TestCase>,
}

/// A scenario, and what is expected of it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TestCase {
    /// What it shows.
    pub name: String,
    #[serde(default)]
    input: Option<Value>,
    #[serde(default)]
    outputs: BTreeMap<String, Value>,
    #[serde(default)]
    refuse: Refusals,
    #[serde(default)]
    timeout: Vec<String>,
    #[serde(default)]
    lose: Vec<String>,
    #[serde(default)]
    signals: Vec<TextOr<Signal>>,
    #[serde(default)]
    respond: BTreeMap<String, Value>,
    #[serde(default)]
    unmet: Vec<String>,
    #[serde(default)]
    expire: Vec<String>,
    expect: Expected,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "a list of steps, or an object with the body of each step's refusal")]
enum Refusals {
    Names(Vec<String>),
    Bodies(BTreeMap<String, Value>),
}

impl Default for Refusals {
    fn default() -> Self {
        Self::Names(Vec::new())
    }
}

#[derive(Clone, Deserialize)]
#[serde(
    untagged,
    expecting = "a text; or a signal with `name`, `after` and `data`, or a `call` with its `body`"
)]
enum TextOr<T> {
    Text(String),
    Object(T),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Expected {
    outcome: RunEnd,
    /// The code of the abort.
    #[serde(default)]
    reason: Option<String>,
    /// All calls, in their order.
    #[serde(default)]
    calls: Option<Vec<TextOr<ExpectedCall>>>,
    /// The steps that may stay done after an abort.
    #[serde(default)]
    not_undone: Vec<String>,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct ExpectedCall {
    /// As `POST /invoices`, or as `undo stock.0`.
    call: String,
    /// Fields that its body has, among others.
    #[serde(default)]
    body: Option<Value>,
}

impl TestCase {
    /// `input` is that of the file.
    pub fn detailed_scenario(&self, input: Option<&Value>) -> DetailedScenario {
        DetailedScenario {
            basic: self.scenario(input),
            responses: self.respond.clone().into_iter().collect(),
            unmet: self.unmet.clone(),
            expired: self.expire.clone(),
        }
    }

    /// As [`Self::detailed_scenario`], without `respond`, `unmet` and `expire`.
    pub fn scenario(&self, input: Option<&Value>) -> Scenario {
        let each = |names: &[String], given: StepResult| {
            Vec::from_iter(names.iter().map(|name| (name.clone(), given.clone())))
        };
        let with = |bodies: &BTreeMap<String, Value>, given: fn(Value) -> StepResult| {
            Vec::from_iter(bodies.iter().map(|(name, body)| (name.clone(), given(body.clone()))))
        };
        let refusals = match &self.refuse {
            Refusals::Names(names) => each(names, StepResult::Refusal(json!({}))),
            Refusals::Bodies(bodies) => with(bodies, StepResult::Refusal),
        };
        let (timeouts, losses) =
            (each(&self.timeout, StepResult::Timeout), each(&self.lose, StepResult::LostResponse));
        let signal = |signal| match signal {
            TextOr::Text(name) => Signal { name, ..Signal::default() },
            TextOr::Object(signal) => signal,
        };
        Scenario {
            input: self.input.as_ref().or(input).cloned(),
            has_exact_input: true,
            results: [with(&self.outputs, StepResult::Output), refusals, timeouts, losses].concat(),
            signals: self.signals.iter().cloned().map(signal).collect(),
        }
    }

    /// How a report differs from what is expected.
    pub fn differences(&self, report: &Report) -> Vec<String> {
        let Expected { outcome, reason, calls, not_undone } = &self.expect;
        let mut differences = Vec::new();
        if report.outcome != *outcome {
            let (found, expected) = (report.outcome.name(), outcome.name());
            differences.push(format!("it is {found}, and not {expected}"));
        }
        let code = report.reason.as_ref().map_or("none", |reason| &reason.code);
        if let Some(reason) = reason.as_ref().filter(|reason| *reason != code) {
            differences.push(format!("the reason is {code}, and not {reason}"));
        }
        differences.extend(report.not_reached.iter().map(|name| format!("{name} is not reached")));
        let is_expected = |name: &&String| {
            *outcome == RunEnd::Stuck || not_undone.iter().any(|step| is_step_or_item(name, step))
        };
        let left = report.not_undone.iter().filter(|name| !is_expected(name));
        differences.extend(left.map(|name| format!("{name} is not undone")));
        differences.extend(calls.as_ref().and_then(|calls| first_other_call(calls, report)));
        differences
    }
}

/// Whether a name is that of this step, or of one of its items.
fn is_step_or_item(name: &str, step: &str) -> bool {
    let item = name.strip_prefix(step).and_then(|rest| rest.strip_prefix('.'));
    name == step || item.is_some_and(|item| item.parse::<usize>().is_ok())
}

fn first_other_call(expected: &[TextOr<ExpectedCall>], report: &Report) -> Option<String> {
    let short = |entry: &ReportLine| format!("{} {}", entry.action, entry.branch);
    let named = |entry: &ReportLine| match &entry.call {
        Some(call) => format!("`{call}` ({})", short(entry)),
        None => format!("`{}`", short(entry)),
    };
    let mut made = report.calls();
    for (number, expected) in (1..).zip(expected.iter().cloned()) {
        let ExpectedCall { call, body } = match expected {
            TextOr::Text(call) => ExpectedCall { call, body: None },
            TextOr::Object(call) => call,
        };
        let Some(entry) = made.next() else {
            return Some(format!("call {number}, `{call}`, is not made"));
        };
        if entry.call.as_ref() != Some(&call) && short(entry) != call {
            return Some(format!("call {number} is {}, and not `{call}`", named(entry)));
        }
        let sent = entry.body.as_ref().unwrap_or(&Value::Null);
        if let Some(body) = body.filter(|body| !contains(sent, body)) {
            return Some(format!("the body of call {number} is {sent}, which lacks {body}"));
        }
    }
    made.next().map(|entry| format!("there is another call: {}", named(entry)))
}

/// Whether a value has all that `part` has. Its objects may have more fields.
fn contains(value: &Value, part: &Value) -> bool {
    match (value, part) {
        (Value::Object(all), Value::Object(some)) => {
            some.iter().all(|(name, part)| all.get(name).is_some_and(|it| contains(it, part)))
        }
        (Value::Array(all), Value::Array(same)) => {
            all.len() == same.len() && all.iter().zip(same).all(|(it, part)| contains(it, part))
        }
        // An expression sends 10.00 as 10.
        (Value::Number(one), Value::Number(other)) => decimal(one) == decimal(other),
        _ => value == part,
    }
}

/// All digits of a number, without an exponent, zeros after its point, or a sign before zero.
fn decimal(number: &Number) -> String {
    let float = number.as_f64().filter(|_| number.is_f64());
    float.map_or_else(|| number.to_string(), |float| (float + 0.0).to_string())
}
