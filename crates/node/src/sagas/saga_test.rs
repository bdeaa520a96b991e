//! Runs a definition on the real machine, with the real checks, templates and rules for responses,
//! but with no node, no service and a simulated clock. This is what `handfast saga test` does.

mod calls;
mod cases;
mod conditions;
mod coverage;
mod endings;
mod examples;
mod failures;
mod input;
mod report;
mod responses;
mod run;
mod scenario;
mod search;

use std::{collections::BTreeMap, rc::Rc};

use handfast_core::id::Cluster;
use handfast_node_base::config::Config;
use handfast_node_coordinator::{
    Begin,
    checks::{Rules, Trace, check_bodies, check_times},
    runs_function,
};
use handfast_node_features::events::EVENTS;
use handfast_participants::Start;
use handfast_saga::{Schema, pausing_at_faults, pausing_steps};
use handfast_wire::{Branch, SagaDefinition, SagaFinding};
use serde_json::Value;

pub use self::{
    cases::{CaseFile, TestCase},
    failures::{FailurePath, FailureReport, SearchProgress},
    report::{Report, ReportLine, RunEnd, StuckBranch},
    scenario::{DetailedScenario, Scenario, Signal, StepResult},
};
use self::{examples::NeededValues, responses::ServiceSettings, run::Run, scenario::Script};
use super::lint::{self, ResourceKind};

/// The gid of every run.
const GID: &str = "test";

/// A definition that is ready to be tested.
pub struct SagaTest {
    definition: SagaDefinition,
    schema: Schema,
    rules: Rules,
    needed: NeededValues,
    /// By the name of their resource.
    services: BTreeMap<String, ServiceSettings>,
    /// When each run begins, in ms since 1970.
    start_ms: u64,
}

/// The values that a run begins with.
#[derive(Clone)]
struct StartValues {
    input: Value,
    /// The made-up outputs that had to be changed, because an expression failed with them.
    outputs: BTreeMap<String, Value>,
}

impl SagaTest {
    /// Runs begin at `start_ms`, in ms since 1970.
    ///
    /// # Errors
    /// Why the definition cannot run.
    pub fn new(definition: SagaDefinition, start_ms: u64) -> Result<Self, Vec<SagaFinding>> {
        let rules = lint::check(&definition, start_ms)?;
        let schema = Schema::compile_new(&definition).map_err(|error| vec![error])?;
        let branches = &definition.branches;
        let needed = NeededValues::of(branches);
        let services = branches.iter().map(|it| (it.resource.clone(), ServiceSettings::default()));
        Ok(Self { rules, needed, services: services.collect(), definition, schema, start_ms })
    }

    /// Applies the limits in these settings, and the rules for responses and the `Content-Type` of
    /// their resources.
    pub fn with_settings(mut self, config: &Config) -> Self {
        self.rules.limits = config.limits;
        self.rules.timeout_ms_max = config.timeout_ms_max;
        let resources = config.resources(&cluster(), Start::default());
        self.services.extend(resources.iter().map(|it| (it.name.clone(), it.into())));
        self
    }

    /// Runs one scenario.
    ///
    /// # Errors
    /// It names something that the definition lacks, or a node would refuse its input.
    pub fn run(&self, scenario: &Scenario) -> Result<Report, String> {
        self.run_detailed(&scenario.clone().into())
    }

    /// As [`Self::run`], with whole responses, false conditions and a passed deadline.
    ///
    /// # Errors
    /// As for [`Self::run`].
    pub fn run_detailed(&self, scenario: &DetailedScenario) -> Result<Report, String> {
        let script = Script::of(scenario, &self.definition)?;
        let (values, notes) = self.start_values(&scenario.basic)?;
        let mut run = self.start(script, values)?;
        while run.advance().is_some() {}
        let mut report = run.conclude();
        report.notes.splice(..0, notes);
        Ok(report)
    }

    fn start(&self, script: Script, values: StartValues) -> Result<Run<'_>, String> {
        let begin = self.begin(&values.input)?;
        let has_deadline = begin.terms.as_ref().is_some_and(|terms| terms.deadline_ms.is_some());
        if !script.expired.is_empty() && !has_deadline {
            return Err("no deadline can pass, because the saga has none".into());
        }
        Ok(Run::new(self, script, Rc::new(values), begin))
    }

    /// The checked request of a run.
    fn begin(&self, input: &Value) -> Result<Begin, String> {
        let (gid, input) = (Some(GID.into()), Some(input.clone()));
        let request = handfast_saga::begin(&self.definition, &self.schema, gid, input);
        let request = request.map_err(|findings| {
            Vec::from_iter(findings.into_iter().map(|finding| finding.message)).join("; ")
        })?;
        let begin = self.rules.check_request(request, &Trace::default(), self.start_ms);
        let begin = begin.and_then(|begin| check_times(&begin, self.start_ms).map(|()| begin));
        let mut begin = begin.map_err(|problem| problem.line())?;
        check_bodies(&begin, |name| self.content_type_of(name)).map_err(|it| it.line())?;
        if let Some(terms) = &mut begin.terms {
            terms.saga = Some(format!("{}@{}", self.definition.name, self.definition.version));
            // A step that has used up its retries aborts here, so that its undos are tested.
            terms.pausing_at_faults = pausing_steps(&self.definition);
            terms.pausing_at_faults.extend(pausing_at_faults(&self.definition));
        }
        Ok(begin)
    }

    /// Also returns a note about what was made up for the input.
    fn start_values(&self, scenario: &Scenario) -> Result<(StartValues, Vec<String>), String> {
        let input = match &scenario.input {
            Some(input) if scenario.has_exact_input => input.clone(),
            given => self.completed_input(given.as_ref())?,
        };
        let values = self.fitted_to_expressions(input, scenario);
        let note = match &scenario.input {
            None => format!("The input is made up: {}", values.input),
            Some(given) if *given == values.input => return Ok((values, Vec::new())),
            Some(given) => {
                let added = input::additions(given, &values.input, "").join(", ");
                format!("Made up, as a node would refuse the input without: {added}")
            }
        };
        Ok((values, vec![note]))
    }
}

fn cluster() -> Cluster {
    Cluster::new(GID).expect("this is a name")
}

/// Whether the calls of a branch are HTTP requests.
fn calls_service(branch: &Branch) -> bool {
    ResourceKind::of(branch) == ResourceKind::Service
        && branch.resource != EVENTS
        && !branch.wait
        && !runs_function(branch)
        && handfast_saga::saga_started_by(branch).is_none()
}
