//! Changes made-up values, so that expressions do not fail, and conditions go both ways.
//!
//! A condition is never just declared true or false: two conditions about one value would
//! contradict each other, and the flaws of such a run could not happen on a node.

use std::sync::Arc;

use handfast_core::{transaction::Index, vote::Proof};
use handfast_node_coordinator::other_values;
use handfast_saga::{Expression, signals::accepts, template};
use handfast_wire::{Branch, template::Name};
use serde_json::{Value, json};

use super::{
    GID, SagaTest, Scenario, StartValues, StepResult,
    run::Run,
    scenario::Script,
    search::{FreeField, fields_read, search, value_at},
};

/// The value of an expression as JSON; `None` if it needs a value that is not among `values`.
fn evaluate(expression: &Expression, values: &Value) -> Result<Option<String>, String> {
    let is_read = |name: &str| expression.reads().iter().any(|read| name.contains(&read.root));
    let read = values.as_object().into_iter().flatten().filter(|(name, _)| is_read(name));
    let texts = Vec::from_iter(read.map(|(name, value)| (name.as_str(), value.to_string())));
    let (input, outputs): (Vec<_>, Vec<_>) =
        texts.iter().map(|(name, json)| (*name, &**json)).partition(|it| it.0 == Name::INPUT);
    expression.long_json(input.first().map_or("", |(_, json)| json), &outputs)
}

/// `None` if the condition fails.
fn holds(condition: &Expression, values: &Value) -> Option<bool> {
    evaluate(condition, values).ok()??.parse().ok()
}

/// Whether the scenario leaves this field of the input open. The path begins with `input`.
fn is_input_open(scenario: &Scenario, path: &[String]) -> bool {
    let is_open = |given| !scenario.has_exact_input && value_at(given, &path[1..]).is_none();
    path.len() > 1 && scenario.input.as_ref().is_none_or(is_open)
}

/// The name of a wait's signal is no data: it comes with the signal.
fn is_data_of(branch: &Branch, path: &[String]) -> bool {
    path.get(1).is_some_and(|first| branch.signals.is_none() || first == "data")
}

/// A branch's output as a service or the sender of a signal gives it.
fn as_sent(branch: &Branch, output: &Value) -> Value {
    if branch.signals.is_some() { output["data"].clone() } else { output.clone() }
}

impl SagaTest {
    /// Gives made-up values the types that the expressions need, such as a boolean for `if: a.ok`.
    pub(super) fn fitted_to_expressions(&self, input: Value, scenario: &Scenario) -> StartValues {
        let branches = &self.definition.branches;
        let single = || branches.iter().filter(|branch| branch.for_each.is_none());
        let outputs = single().map(|branch| {
            let output = self.needed.output(branch, &branch.name, self.start_ms);
            let output = match branch.signals.iter().flatten().next() {
                Some(signal) => json!({ "signal": signal, "data": output }),
                None => output,
            };
            (branch.name.as_str(), output)
        });
        let first = Value::from_iter(outputs.chain([(Name::INPUT, input)]));
        let (mut values, mut fitted) = (first.clone(), Vec::new());
        let works = |(field, expression): &(&str, Arc<Expression>), values: &Value| {
            let Ok(json) = evaluate(expression, values) else { return false };
            !matches!(*field, "if" | "require") || json.is_none_or(|it| it.parse::<bool>().is_ok())
        };
        for next in branches.iter().flat_map(template::expressions) {
            if !works(&next, &values) {
                let mut fields = fields_read((&next.1, ""), &values, self.start_ms);
                fields.retain(|FreeField { path, .. }| {
                    let is_made_up = match single().find(|branch| branch.name == path[0]) {
                        Some(branch) => is_data_of(branch, path),
                        None => is_input_open(scenario, path),
                    };
                    is_made_up && value_at(&values, path).is_some()
                });
                let found = search(&values, fields, &mut |values| {
                    [&next].into_iter().chain(&fitted).all(|it| works(it, values))
                        && self.schema.field_errors(values[Name::INPUT].clone()).is_empty()
                });
                let Some(found) = found else { continue };
                values = found;
            }
            fitted.push(next);
        }
        let changed = single().filter(|branch| values[&branch.name] != first[&branch.name]);
        let outputs = changed.map(|it| (it.name.clone(), as_sent(it, &values[&it.name]))).collect();
        StartValues { input: values[Name::INPUT].take(), outputs }
    }
}

/// What a run with other made-up values needs.
pub(super) struct Variant {
    pub(super) script: Script,
    pub(super) values: StartValues,
    /// The branches whose outputs differ. `None` stands for the input.
    pub(super) changed: Vec<Option<Index>>,
}

/// The conditions of a branch whose turn has come, and the values that they see.
pub(super) struct Conditions<'r, 'a> {
    pub(super) run: &'r Run<'a>,
    branch: &'a Branch,
    values: Value,
}

impl<'a> Run<'a> {
    /// `None` unless the next effect is the check of a branch.
    pub(super) fn next_conditions(&self) -> Option<Conditions<'_, 'a>> {
        let (at, context) = self.next_check()?;
        let (branches, known) = (self.branches(), self.saved.known.as_ref());
        let branch = &branches[usize::from(at)];
        let name = |at: &Index| branches[usize::from(*at)].name.clone();
        // After an abort, the outputs that never came are null.
        let used = &context.plan.branches.get(usize::from(at))?.uses;
        let nulls = used.iter().map(|at| (name(at), Proof::default()));
        let outputs = context.outputs.iter().map(|(at, output)| (name(at), output.clone()));
        let all = nulls.chain(outputs).chain(other_values(GID, known));
        let all = all.chain([(Name::INPUT.into(), Proof(context.plan.terms.input.clone()))]);
        let parsed = |json: &str| serde_json::from_str::<Value>(json).unwrap_or_default();
        let values = all.map(|(name, Proof(json))| (name, parsed(&json))).collect();
        Some(Conditions { run: self, branch, values })
    }

    /// The data of a signal that the scenario does not give. It passes `accept`, if any data does.
    pub(super) fn signal_data(&self, wait: &Branch, signal: &str, input: &str) -> Value {
        let fitted = self.values.outputs.get(&wait.name).cloned();
        let data = fitted.unwrap_or_else(|| self.test.needed.output(wait, signal, self.now_ms));
        let Some(text) = &wait.accept else { return data };
        let Ok(accept) = Expression::compile(text) else { return data };
        let values = json!({ "data": data });
        let mut fields = fields_read((&accept, text), &values, self.now_ms);
        // Data is often compared with the input, as in `data.order == input.order`.
        let of_input = accept.reads().iter().filter(|read| read.root == Name::INPUT);
        let of_input = of_input.map(|read| value_at(&self.values.input, &read.path).cloned());
        let of_input = Vec::from_iter(of_input);
        fields.retain(|field| field.path[0] == "data");
        for field in &mut fields {
            field.candidates.splice(..0, of_input.iter().cloned());
        }
        let found = search(&values, fields, &mut |values| {
            accepts(text, signal, &values["data"].to_string(), input) == Ok(true)
        });
        found.unwrap_or(values)["data"].take()
    }
}

impl Conditions<'_, '_> {
    /// The result of a condition; `None` if it fails.
    pub(super) fn result(&self, text: &str) -> Option<bool> {
        holds(&*Expression::compile(text).ok()?, &self.values)
    }

    /// Whether the branch has a `require` that holds now, and that other data could make false.
    /// One that asks only which signal came, or which step was refused, needs no other data.
    pub(super) fn has_requirement_on_data(&self) -> bool {
        let Some(require) = &self.branch.require else { return false };
        let Ok(expression) = Expression::compile(&require.that) else { return false };
        let branches = self.run.branches();
        let reads_data = expression.reads().iter().any(|read| {
            let has_signals =
                branches.iter().any(|it| it.name == read.root && it.signals.is_some());
            let is_signal = has_signals && read.path.first().is_some_and(|it| it == "signal");
            !(is_signal || read.path.is_empty() && read.is_test)
        });
        let reads_refusal = expression.refusal_reads().iter().any(|read| !read.path.is_empty());
        (reads_data || reads_refusal || !expression.response_reads().is_empty())
            && self.result(&require.that) == Some(true)
    }

    /// A run in which this condition has the `wanted` result. Only made-up values differ, and none
    /// that `scenario` and `given` have.
    pub(super) fn varied(
        &self,
        (text, wanted): (&str, bool),
        (scenario, given): (&Scenario, &Script),
    ) -> Option<Variant> {
        let (run, condition) = (self.run, Expression::compile(text).ok()?);
        let named = |name: &str| (0..).zip(run.branches()).find(|(_, it)| it.name == name);
        let mut fields = fields_read((&condition, text), &self.values, run.now_ms);
        fields.retain(|FreeField { path, .. }| match named(&path[0]) {
            Some((at, branch)) => {
                let is_single = branch.for_each.is_none() && !self.values[&branch.name].is_null();
                is_single && is_data_of(branch, path) && !given.has_data_of(at, branch)
            }
            None => path[0] == Name::INPUT && is_input_open(scenario, path),
        });
        let schema = run.test.input_schema();
        for field in fields.iter_mut().filter(|field| field.path[0] == Name::INPUT) {
            field
                .candidates
                .splice(..0, schema.suggestions(&field.path[1..]).into_iter().map(Some));
        }
        let found = search(&self.values, fields, &mut |values| {
            let input = &values[Name::INPUT];
            holds(&condition, values) == Some(wanted)
                && (*input == self.values[Name::INPUT] || run.test.begin(input).is_ok())
        })?;
        let (mut script, mut values) = (run.script.clone(), StartValues::clone(&run.values));
        let mut changed = Vec::new();
        for (name, value) in
            found.as_object()?.iter().filter(|(name, it)| self.values[name] != **it)
        {
            changed.push(named(name).map(|(at, _)| at));
            match named(name) {
                Some((at, wait)) if wait.wait => {
                    _ = script.signal_data.insert(at, as_sent(wait, value))
                }
                Some((at, _)) => {
                    _ = script.results.insert((at, None), StepResult::Output(value.clone()))
                }
                None => values.input = value.clone(),
            }
        }
        Some(Variant { script, values, changed })
    }
}
