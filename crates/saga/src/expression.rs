//! Expressions in CEL over the input and the outputs of earlier branches, for conditions and
//! templates.
//!
//! The crate `cel` parses them. They are evaluated here, because its interpreter has no limit on
//! cost, and calculates in floating point, where `0.1 + 0.2` is more than `0.3`.

pub(crate) mod evaluate;
pub(crate) mod functions;
pub(crate) mod number;
mod pattern;
mod rounding;
pub(crate) mod search;
mod syntax;
mod times;
pub(crate) mod tree;
pub(crate) mod value;
mod zones;

use std::{
    collections::HashMap,
    sync::{Arc, LazyLock},
};

use handfast_wire::template::Name;
use parking_lot::Mutex;

pub use self::value::ABSENT_FIELDS;
use self::{evaluate::Run, tree::Node, value::Value};
use crate::{guesses::grounds::Grounds, long_texts::LongTexts};

/// The maximum length of an expression, in bytes.
pub const EXPRESSION_BYTES_MAX: usize = 2048;
/// With an output of this name, texts that are amounts are joined and compared as any other texts.
/// No branch can have it.
pub const AMOUNTS_AS_TEXTS: &str = "amounts(texts)";
/// The maximum number of steps of an evaluation.
const STEPS_MAX: usize = 500_000;
/// The steps that are spent on foreseeing a result. A request can have 128 expressions.
const FORESEEING_STEPS_MAX: usize = 10_000;
/// The same for an expression in a template. A call can have many.
const TEMPLATE_STEPS_MAX: usize = 100_000;
/// Roughly the most memory that compiled expressions are kept in.
const KEPT_BYTES_MAX: usize = 16 << 20;

/// Parsing takes far longer than evaluating, and every run of a saga has the same expressions.
static KEPT: LazyLock<Mutex<Kept>> = LazyLock::new(Mutex::default);

static PARSED: LazyLock<LongTexts<Value>> = LazyLock::new(LongTexts::default);

#[derive(Default)]
struct Kept {
    by_text: HashMap<String, Arc<Expression>>,
    bytes: usize,
}

/// A compiled expression.
#[derive(Debug)]
pub struct Expression {
    root: Node,
    reads: Vec<Read>,
    key_tests: Vec<Read>,
    response_reads: Vec<Read>,
    refusal_reads: Vec<Read>,
    ran_reads: Vec<Read>,
    /// Each `result(step)` that it reads. [`Self::reads`] has these as reads of the step's output.
    results: Vec<String>,
    decodes_urls: bool,
    /// An estimate of its memory.
    bytes: usize,
}

/// A value that an expression reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read {
    /// `input`, or the name of a branch.
    pub root: String,
    /// The fields and positions after it, as far as they are written out.
    pub path: Vec<String>,
    /// Whether it only asks if the value is there: with `has`, or by comparing it with null.
    pub is_test: bool,
    /// Where it is in the expression, such as `column 7`.
    pub place: String,
}

/// How the expression of a template is evaluated.
#[derive(Clone, Copy, Debug, Default)]
pub struct TemplateOptions {
    /// Whether a field or item that is not there gives no value, instead of an error.
    pub is_optional: bool,
    /// Whether texts that are amounts are joined and compared as any other texts.
    pub takes_amounts_as_texts: bool,
}

/// What the expression of a template gives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Calculated {
    /// Its value.
    Json(String),
    /// It is optional, and a field or item is not there.
    Absent,
    /// It needs an output that is not given.
    NeedsOutput,
}

impl Calculated {
    fn json(self) -> Option<String> {
        if let Self::Json(json) = self { Some(json) } else { None }
    }
}

/// Why an evaluation has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// A field or position is not there.
    Missing(String),
    /// The values do not fit the operations.
    Failed(String),
    /// It needs the output of this branch, which was not given.
    NotGiven(String),
    /// It takes too many steps.
    TooCostly,
}

impl Expression {
    /// Compiles a condition, or finds it among those that were compiled lately.
    ///
    /// # Errors
    /// What is wrong, where, and what may be meant.
    pub fn compile(text: &str) -> Result<Arc<Self>, String> {
        let expression = Self::compile_value(text)?;
        expression.root.check_is_condition().map(|()| expression)
    }

    /// As [`Self::compile`], for an expression of any type.
    pub fn compile_value(text: &str) -> Result<Arc<Self>, String> {
        if let Some(known) = KEPT.lock().by_text.get(text) {
            return Ok(Arc::clone(known));
        }
        let expression = Arc::new(syntax::compile(text)?);
        let mut kept = KEPT.lock();
        if kept.bytes + expression.bytes > KEPT_BYTES_MAX {
            *kept = Kept::default();
        }
        kept.bytes += expression.bytes;
        kept.by_text.insert(text.into(), Arc::clone(&expression));
        Ok(expression)
    }

    /// The values that it reads, in the order of the text.
    pub fn reads(&self) -> &[Read] {
        &self.reads
    }

    /// The keys that it asks for, as in `"error" in pay`. [`Self::reads`] has only `pay`, since
    /// that may as well be a list.
    pub fn key_tests(&self) -> &[Read] {
        &self.key_tests
    }

    /// What it reads of `response(step)`, with the name of the step as root.
    pub fn response_reads(&self) -> &[Read] {
        &self.response_reads
    }

    /// The same for `refusal(step)` and `refused(step)`.
    pub fn refusal_reads(&self) -> &[Read] {
        &self.refusal_reads
    }

    /// Whether it has `ran(step)` for this step.
    pub(crate) fn asks_whether_ran(&self, step: &str) -> bool {
        self.ran_reads.iter().any(|read| read.root == step)
    }

    /// Whether its value is the result of `raw`.
    pub(crate) fn is_raw(&self) -> bool {
        matches!(self.root, Node::Call(functions::Function::Raw, _))
    }

    /// Whether it calls `urlDecode`.
    pub fn decodes_urls(&self) -> bool {
        self.decodes_urls
    }

    /// Whether its value is the result of `join`.
    pub fn is_joined_list(&self) -> bool {
        matches!(self.root, Node::Call(functions::Function::Join, _))
    }

    /// Whether it reads the response, the refusal or the result of a step.
    pub(crate) fn is_about_steps(&self) -> bool {
        !self.response_reads.is_empty()
            || !self.refusal_reads.is_empty()
            || !self.ran_reads.is_empty()
            || !self.results.is_empty()
    }

    /// Evaluates it. `input` and the `outputs`, by name of their branch, are JSON. An empty text
    /// stands for null, and for an input without fields.
    ///
    /// # Errors
    /// Why it is neither true nor false. The text has no values in it, since they may be secrets.
    pub fn evaluate(&self, input: &str, outputs: &[(&str, &str)]) -> Result<bool, String> {
        self.run(input, outputs, STEPS_MAX).map_err(|stop| stop.explained(STEPS_MAX))
    }

    /// As [`Self::evaluate`], as a rule for a response: see [`crate::guesses::null_fields`].
    pub(crate) fn evaluate_rule(
        &self,
        input: &str,
        values: &[(&str, &str)],
    ) -> Result<bool, String> {
        self.result_of(self.start_rule(input, values)).map_err(|stop| stop.explained(STEPS_MAX))
    }

    /// Why it is true, as a rule for a response.
    pub(crate) fn grounds(&self, input: &str, values: &[(&str, &str)]) -> Result<Grounds, String> {
        let grounds = self.start_rule(input, values).grounds(&self.root, true);
        grounds.map_err(|stop| stop.explained(STEPS_MAX))
    }

    /// Its value as JSON; `None` if it needs an output that is not given.
    ///
    /// # Errors
    /// As for [`Self::evaluate`].
    pub fn json(&self, input: &str, outputs: &[(&str, &str)]) -> Result<Option<String>, String> {
        self.calculate(input, outputs, TemplateOptions::default()).map(Calculated::json)
    }

    /// Its value in a template.
    ///
    /// # Errors
    /// As for [`Self::evaluate`].
    pub fn calculate(
        &self,
        input: &str,
        outputs: &[(&str, &str)],
        options: TemplateOptions,
    ) -> Result<Calculated, String> {
        self.calculate_within(input, outputs, options, TEMPLATE_STEPS_MAX)
    }

    /// As [`Self::json`], with as many steps as a condition has.
    ///
    /// # Errors
    /// As for [`Self::evaluate`].
    pub fn long_json(
        &self,
        input: &str,
        outputs: &[(&str, &str)],
    ) -> Result<Option<String>, String> {
        let calculated = self.calculate_within(input, outputs, Default::default(), STEPS_MAX);
        calculated.map(Calculated::json)
    }

    fn calculate_within(
        &self,
        input: &str,
        outputs: &[(&str, &str)],
        options: TemplateOptions,
        steps: usize,
    ) -> Result<Calculated, String> {
        let (mut run, mut json) = (self.start(input, outputs, steps), String::new());
        run.takes_amounts_as_texts |= options.takes_amounts_as_texts;
        match run.value(&self.root).and_then(|value| value.write_json(&mut json, &mut run)) {
            Ok(()) => Ok(Calculated::Json(json)),
            Err(Stop::NotGiven(_)) => Ok(Calculated::NeedsOutput),
            Err(Stop::Missing(_)) if options.is_optional => Ok(Calculated::Absent),
            Err(stop) => Err(stop.explained(steps)),
        }
    }

    /// The result that the input alone decides, whatever the outputs will be.
    pub(crate) fn foresee(&self, input: &str) -> Result<bool, Stop> {
        self.run(input, &[], FORESEEING_STEPS_MAX)
    }

    fn run(&self, input: &str, outputs: &[(&str, &str)], steps: usize) -> Result<bool, Stop> {
        self.result_of(self.start(input, outputs, steps))
    }

    fn result_of(&self, mut run: Run<'_>) -> Result<bool, Stop> {
        match run.value(&self.root)? {
            Value::Bool(result) => Ok(result),
            other => Err(Stop::Failed(format!("it gives {}, not true or false", other.kind()))),
        }
    }

    fn start_rule<'a>(&'a self, input: &str, values: &[(&'a str, &str)]) -> Run<'a> {
        let mut run = self.start(input, values, STEPS_MAX);
        run.rule = Some(&self.root);
        run
    }

    fn start<'a>(&'a self, input: &str, outputs: &[(&'a str, &str)], steps: usize) -> Run<'a> {
        let input = (Name::INPUT, if input.is_empty() { "{}" } else { input });
        let is_read = |name: &str| {
            if let Some(step) = step_of_ran(name) {
                return self.asks_whether_ran(step);
            }
            let (reads, root) = match (step_of_response(name), step_of_refusal(name)) {
                (Some(step), _) => (&self.response_reads, step),
                (_, Some(step)) => (&self.refusal_reads, step),
                (None, None) => (&self.reads, name),
            };
            reads.iter().any(|read| read.root == root)
        };
        let given = [input].into_iter().chain(outputs.iter().copied());
        let results = self.results.iter().filter_map(|result| {
            let named = |name: &str| outputs.iter().find(|(other, _)| *other == name);
            let (_, json) = named(result).or_else(|| named(step_of_result(result)?))?;
            Some((result.as_str(), *json))
        });
        let given = given.filter(|(name, _)| is_read(name)).chain(results);
        let roots = given.map(|(name, json)| (name, PARSED.get(json, Value::of_json)));
        let mut run = Run::new(roots.collect(), steps);
        run.takes_amounts_as_texts = outputs.iter().any(|(name, _)| *name == AMOUNTS_AS_TEXTS);
        run
    }
}

impl Stop {
    fn explained(self, steps_max: usize) -> String {
        match self {
            Self::Missing(why) | Self::Failed(why) => why,
            Self::NotGiven(name) => format!("the output of {name} is not known"),
            Self::TooCostly => format!("it takes more than {steps_max} steps"),
        }
    }
}

/// The name under which the response of a step is among the outputs. No branch can have it.
pub fn response_name(step: &str) -> String {
    format!("response({step})")
}

fn step_of_response(name: &str) -> Option<&str> {
    name.strip_prefix("response(")?.strip_suffix(')')
}

/// The same for the refusal after which a run went on.
pub fn refusal_name(step: &str) -> String {
    format!("refusal({step})")
}

fn step_of_refusal(name: &str) -> Option<&str> {
    name.strip_prefix("refusal(")?.strip_suffix(')')
}

/// The same for whether a step was done.
pub fn ran_name(step: &str) -> String {
    format!("ran({step})")
}

fn step_of_ran(name: &str) -> Option<&str> {
    name.strip_prefix("ran(")?.strip_suffix(')')
}

/// The same for the result of a step's job. If it is not given, it is the step's output.
pub fn result_name(step: &str) -> String {
    format!("result({step})")
}

fn step_of_result(name: &str) -> Option<&str> {
    name.strip_prefix("result(")?.strip_suffix(')')
}

/// The candidate that was probably meant by a mistyped word.
pub(crate) fn nearest<'a>(
    word: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    let far = (word.chars().count() / 3).max(2);
    // The distance takes time and memory by the product of both lengths.
    let is_near = |it: &&str| word.len() <= 256 && it.len() <= 256;
    let distances = candidates
        .into_iter()
        .filter(is_near)
        .map(|it| (strsim::damerau_levenshtein(word, it), it));
    distances.filter(|(distance, _)| *distance <= far).min().map(|(_, candidate)| candidate)
}
