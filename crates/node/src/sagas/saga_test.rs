//! Runs a definition on the real machine, with the real checks and templates, but with no node, no
//! service and a simulated clock. This is what `handfast saga test` does.

mod answers;
mod cases;
mod examples;
mod failures;
mod report;
mod run;
mod scenario;

use handfast_core::id::Cluster;
use handfast_saga::{Schema, messages_of};
use handfast_wire::{Branch, SagaDefinition, SagaFinding, fence::Dialect};
use serde_json::Value;

pub use self::{
    cases::{CaseFile, TestCase},
    failures::{FailurePath, FailureReport},
    report::{Report, ReportLine, RunEnd, StuckBranch},
    scenario::{Scenario, Signal, StepResult},
};
use self::{run::Run, scenario::Script};
use crate::{
    config::{BranchContent, Config},
    coordinator::{
        Begin,
        checks::{Rules, Trace, check_times},
    },
    events::EVENTS,
};

/// The gid of every run.
const GID: &str = "test";

/// A definition that is ready to be tested.
pub struct SagaTest {
    definition: SagaDefinition,
    schema: Schema,
    rules: Rules,
    /// When each run begins, in ms since 1970.
    start_ms: u64,
}

impl SagaTest {
    /// Runs begin at `start_ms`, in ms since 1970.
    ///
    /// # Errors
    /// Why the definition cannot run.
    pub fn new(definition: SagaDefinition, start_ms: u64) -> Result<Self, Vec<SagaFinding>> {
        let errors = handfast_saga::validate(&definition);
        if !errors.is_empty() {
            return Err(errors);
        }
        let schema = Schema::of_new(&definition).map_err(|error| vec![error])?;
        Ok(Self { rules: rules_for(&definition.branches), definition, schema, start_ms })
    }

    /// Runs one scenario.
    ///
    /// # Errors
    /// It names something that the definition lacks, or a node would refuse its input.
    pub fn run(&self, scenario: &Scenario) -> Result<Report, String> {
        let (begin, notes) = self.begin(scenario)?;
        let mut report = Run::new(self, &Script::of(scenario, &self.definition)?).play(begin).0;
        report.notes.splice(..0, notes);
        Ok(report)
    }

    /// The checked request of a run, and what was made up for it.
    fn begin(&self, scenario: &Scenario) -> Result<(Begin, Vec<String>), String> {
        let (input, notes) = self.input(scenario);
        let request =
            handfast_saga::begin(&self.definition, &self.schema, Some(GID.into()), Some(input));
        let request = request.map_err(|findings| {
            Vec::from_iter(findings.into_iter().map(|finding| finding.message)).join("; ")
        })?;
        let begin = self.rules.begin(request, &Trace::default(), self.start_ms);
        let begin = begin.and_then(|begin| check_times(&begin, self.start_ms).map(|()| begin));
        Ok((begin.map_err(|problem| problem.line())?, notes))
    }

    fn input(&self, scenario: &Scenario) -> (Value, Vec<String>) {
        let mut input = match &scenario.input {
            Some(input) if scenario.has_exact_input => return (input.clone(), Vec::new()),
            Some(input) => input.clone(),
            None => serde_json::json!({}),
        };
        let mut added = examples::add_required(&mut input, self.definition.input.as_ref());
        added.extend(examples::complete_input(&mut input, &self.definition, self.start_ms));
        let note = match &scenario.input {
            None => format!("The input is made up: {input}"),
            Some(_) if added.is_empty() => return (input, Vec::new()),
            Some(_) => {
                format!("Made up, as a node would refuse the input without: {}", added.join(", "))
            }
        };
        (input, vec![note])
    }
}

/// The rules of a node with default settings, whose resources fit what the branches do.
fn rules_for(branches: &[Branch]) -> Rules {
    let config = Config::load(None, std::iter::empty(), &[]).expect("the defaults are valid");
    let mut rules = Rules::new(&config, &Cluster::new(GID).expect("this is a name"));
    for branch in branches.iter().filter(|branch| !branch.wait && branch.resource != EVENTS) {
        let speaks = match branch {
            _ if branch.statements().next().is_some() => BranchContent::Sql(Dialect::Mysql),
            Branch { keys: Some(_), .. } => BranchContent::Keys,
            _ => BranchContent::Service,
        };
        rules.resources.insert(branch.resource.clone(), speaks);
        if messages_of(branch).any(|(_, message)| message.to.is_some()) {
            rules.brokers.insert(branch.resource.clone(), true);
        }
    }
    rules
}
