//! `handfast saga test`.

mod page;

use std::path::Path;

use handfast_client::wire::SagaDefinition;
use handfast_node::{
    Config,
    saga_test::{
        CaseFile, DetailedScenario, FailureReport, Report, RunEnd, SagaTest, Scenario, Signal,
        StepResult,
    },
};
use serde::Serialize;
use serde_json::{Value, json};

use super::cannot_run;
use crate::{
    args::TestSaga,
    cmd::{file, settings, ticker::Ticker},
    exit::{Exit, Failure},
    output::{Output, now_ms},
};

/// What has come of a case.
#[derive(Serialize)]
struct CaseResult {
    name: String,
    /// How it differs from what it expects; empty if it has passed.
    differences: Vec<String>,
    /// Absent if it could not begin.
    report: Option<Report>,
}

pub fn run(args: TestSaga, output: &Output) -> Result<Exit, Failure> {
    let definition: SagaDefinition = file::parsed(&args.file)?;
    let scenario = detailed_scenario(&args, &definition)?;
    let mut test = SagaTest::new(definition, now_ms()).map_err(|errors| cannot_run(&errors))?;
    if let Some(file) = &args.config {
        let loaded = Config::load_with_store(Some(file), settings(), &[]);
        let (config, _) = loaded.map_err(|error| Failure::new(Exit::Usage, error.to_string()))?;
        test = test.with_settings(&config);
    }
    let is_well = if let Some(file) = &args.cases {
        let results = run_cases(&test, file)?;
        output.data(&results, |results| page::cases(results));
        results.iter().all(|result| result.differences.is_empty())
    } else if args.every_failure {
        let found = every_failure(&test, &scenario, output).map_err(cannot_begin)?;
        output.data(&found, page::failures);
        found.flawed.is_empty() && found.is_complete
    } else {
        let report = test.run_detailed(&scenario).map_err(cannot_begin)?;
        output.data(&report, page::report);
        let has_ended = matches!(report.outcome, RunEnd::Committed | RunEnd::Aborted);
        has_ended && !report.has_flaw() && report.not_reached.is_empty()
    };
    Ok(if is_well { Exit::Ok } else { Exit::No })
}

fn every_failure(
    test: &SagaTest,
    scenario: &DetailedScenario,
    output: &Output,
) -> Result<FailureReport, String> {
    let mut ticker = Ticker::new(output);
    let found = test.every_failure_with_progress(scenario, &mut |progress| {
        _ = ticker.tick(|| format!("{} of {} paths tried", progress.tried, progress.known));
    });
    ticker.finish();
    found
}

fn cannot_begin(why: String) -> Failure {
    Failure::new(Exit::Usage, format!("the run cannot begin: {why}"))
        .cure("`handfast saga test --help` has the flags")
}

fn run_cases(test: &SagaTest, file: &Path) -> Result<Vec<CaseResult>, Failure> {
    let CaseFile { input, cases } = file::parsed(file)?;
    if cases.is_empty() {
        return Err(Failure::new(Exit::Usage, format!("{} has no case", file.display())));
    }
    let results = cases.into_iter().map(|case| {
        let (differences, report) = match test.run_detailed(&case.detailed_scenario(input.as_ref()))
        {
            Ok(report) => (case.differences(&report), Some(report)),
            Err(why) => (vec![format!("it cannot begin: {why}")], None),
        };
        CaseResult { name: case.name, differences, report }
    });
    Ok(results.collect())
}

fn detailed_scenario(
    args: &TestSaga,
    definition: &SagaDefinition,
) -> Result<DetailedScenario, Failure> {
    let mut detailed = DetailedScenario::from(scenario(args, definition)?);
    for given in &args.respond {
        detailed.responses.push(with_required_json("--respond", given)?);
    }
    (detailed.unmet, detailed.expired) = (args.unmet.clone(), args.expire.clone());
    Ok(detailed)
}

fn scenario(args: &TestSaga, definition: &SagaDefinition) -> Result<Scenario, Failure> {
    let mut scenario = Scenario::default();
    if let Some(given) = &args.input {
        let (mut input, yaml) = file::given_object("--input", given)?;
        if let Some((yaml, schema)) = yaml.zip(definition.input.as_ref()) {
            handfast_saga::texts_by_schema(&mut input, &yaml, schema);
        }
        scenario.input = Some(input);
    }
    for given in &args.refuse {
        let (step, body) = with_json("--refuse", given)?;
        scenario.results.push((step.into(), StepResult::Refusal(body.unwrap_or(json!({})))));
    }
    for given in &args.output {
        let (step, body) = with_required_json("--output", given)?;
        scenario.results.push((step, StepResult::Output(body)));
    }
    scenario.results.extend(args.timeout.iter().map(|step| (step.clone(), StepResult::Timeout)));
    scenario.results.extend(args.lose.iter().map(|step| (step.clone(), StepResult::LostResponse)));
    for given in &args.signal {
        let (name, data) = with_json("--signal", given)?;
        let (name, after) =
            name.split_once('@').map_or((name, None), |(it, at)| (it, Some(at.into())));
        scenario.signals.push(Signal { name: name.into(), after, data });
    }
    Ok(scenario)
}

/// Splits `NAME=JSON`.
fn with_json<'a>(flag: &str, given: &'a str) -> Result<(&'a str, Option<Value>), Failure> {
    let Some((name, json)) = given.split_once('=') else { return Ok((given, None)) };
    Ok((name, Some(file::given(flag, json)?)))
}

fn with_required_json(flag: &str, given: &str) -> Result<(String, Value), Failure> {
    let (step, json) = with_json(flag, given)?;
    let lacks_json = || Failure::new(Exit::Usage, format!("{flag} {step}: write {step}=JSON"));
    Ok((step.into(), json.ok_or_else(lacks_json)?))
}
