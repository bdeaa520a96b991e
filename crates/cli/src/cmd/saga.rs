//! `handfast saga`: definitions of sagas.

pub(super) mod page;
pub(super) mod pending_starts;
mod status;
mod test;

use std::{
    path::Path,
    time::{Duration, Instant},
};

use handfast_client::{
    Handfast, Outcome,
    wire::{FindingLevel, RunSaga, SagaDefinition, SagaFinding, SagaLine, SuspensionRequest, Wait},
};
use handfast_node::sagas::lint;
use handfast_saga::Unreadable;
use serde_json::Value;

use self::pending_starts::{PendingStarts, Removal};
use super::{client, confirm, file, suspensions, tx};
use crate::{
    args::{Destroy, Saga, SagaCommand},
    exit::{Exit, Failure},
    output::{Output, now_ms},
};

/// The duration of `--wait` alone.
const WAIT: Duration = Duration::from_secs(60);
/// How long lint waits for a node.
const NODE_WITHIN: Duration = Duration::from_secs(2);
/// What a pending start means for the deletion of its saga, and for the withdrawal of its version.
const IF_DELETED: &str = "a start of a deleted saga is stuck";
const IF_WITHDRAWN: &str = "a withdrawal stops no such start, so keep the code of that version";

pub async fn run(args: Saga, output: &Output) -> Result<Exit, Failure> {
    let hf = || client(&args.node);
    match args.command {
        SagaCommand::Apply { file, reason } => apply(&hf()?.because(&reason), &file, output).await,
        SagaCommand::Ls(wanted) => {
            let mut sagas = hf()?.sagas().list().await?;
            sagas.truncate(wanted.limit.most());
            output.data(&sagas, |sagas| page::lines(sagas, now_ms()));
            Ok(Exit::Ok)
        }
        SagaCommand::Show { name, version } => {
            let saga = hf()?.sagas().get(&name, version).await?;
            output.data(&saga, page::saga);
            Ok(Exit::Ok)
        }
        SagaCommand::Status { name } => {
            output.data(&hf()?.sagas().runs(&name).await?, status::text);
            Ok(Exit::Ok)
        }
        SagaCommand::Rm { name, destroy } => match name.split_once('@') {
            Some((name, version)) => withdraw(&hf()?, name, version, &destroy, output).await,
            None => delete(&hf()?, &name, &destroy, output).await,
        },
        SagaCommand::Suspend(calls) => {
            let request = SuspensionRequest::of_saga(&calls.name, calls.step.as_deref());
            suspensions::suspend(&hf()?, request, &calls.reason, output).await
        }
        SagaCommand::Resume(calls) => {
            let request = SuspensionRequest::of_saga(&calls.name, calls.step.as_deref());
            suspensions::resume(&hf()?, request, &calls.reason, output).await
        }
        SagaCommand::Lint { file, strict } => lint(hf().ok(), &file, strict, output).await,
        SagaCommand::Test(wanted) => test::run(wanted, output),
        SagaCommand::Run { name, input, gid, version, delay, wait, labels } => {
            let given = input.map(|input| file::given_object("--input", &input)).transpose()?;
            let hf = hf()?.with_labels(labels.pairs);
            let input = match given {
                Some((input, Some(yaml))) => Some(typed(&hf, &name, version, input, &yaml).await?),
                given => given.map(|(input, _)| input),
            };
            let run = RunSaga {
                gid,
                input,
                version,
                delay: delay.map(|delay| format!("{}ms", delay.as_millis())),
                ..Default::default()
            };
            begin(&hf, &name, run, wait.or(WAIT).filter(|wait| !wait.is_zero()), output).await
        }
        SagaCommand::Graph { what, version, tx, output: out } => {
            let svg = match (tx, what) {
                (Some(gid), _) => handfast_saga::graph_of(&hf()?.get(&gid).await?),
                (None, Some(what)) => {
                    let definition = match is_file(&what) {
                        true => file::parsed(Path::new(&what))?,
                        false => hf()?.sagas().get(&what, version).await?.definition,
                    };
                    handfast_saga::graph(&definition).map_err(|found| cannot_run(&found))?
                }
                (None, None) => unreachable!("the parser wants one of them"),
            };
            match out {
                Some(file) => save(&file, &svg, output)?,
                None => output.data(&svg, String::clone),
            }
            Ok(Exit::Ok)
        }
    }
}

/// Writes a picture to a file.
pub(super) fn save(file: &Path, svg: &str, output: &Output) -> Result<(), Failure> {
    std::fs::write(file, svg).map_err(|cause| {
        Failure::new(Exit::No, format!("failed to write to {}: {cause}", file.display()))
    })?;
    output.talk(&format!("the picture is in {}", file.display()));
    Ok(())
}

async fn apply(hf: &Handfast, file: &Path, output: &Output) -> Result<Exit, Failure> {
    let definition: SagaDefinition = file::parsed(file)?;
    // The node reports only the first error.
    let errors = lint::errors(&definition, now_ms());
    if !errors.is_empty() && !handfast_saga::validate(&definition).is_empty() {
        return Err(cannot_run(&errors));
    }
    // A version that is well formed may be stored already, even if no run of it could start today.
    let saga = hf
        .sagas()
        .apply(&definition)
        .await
        .map_err(|error| if errors.is_empty() { error.into() } else { cannot_run(&errors) })?;
    output.data(&saga, page::applied);
    Ok(Exit::Ok)
}

async fn delete(
    hf: &Handfast,
    name: &str,
    destroy: &Destroy,
    output: &Output,
) -> Result<Exit, Failure> {
    let versions =
        |saga: &SagaLine| Vec::from_iter(saga.versions.iter().map(u32::to_string)).join(", ");
    let plan = async {
        let saga = hf.sagas().dry_delete(name).await?;
        let action = format!("delete the saga {name} (versions: {})", versions(&saga));
        let starts = PendingStarts::count(hf, name, None).await;
        let action = starts.after_action(action, name, IF_DELETED);
        Ok((Removal { saga, starts }, action))
    };
    if confirm::proceeds(destroy.confirm, plan, output).await? {
        // A deleted saga has no counts.
        let starts = PendingStarts::count(hf, name, None).await;
        let failed = |error| Failure::of_change(error, "the saga was deleted", "handfast saga ls");
        let saga = hf.because(&destroy.reason).sagas().delete(name).await.map_err(failed)?;
        output.data(&saga, |saga| {
            format!("the saga {name} is deleted (versions: {}); its runs go on", versions(saga))
        });
        starts.warn_after_removal(name, IF_DELETED, output);
    }
    Ok(Exit::Ok)
}

async fn withdraw(
    hf: &Handfast,
    name: &str,
    version: &str,
    destroy: &Destroy,
    output: &Output,
) -> Result<Exit, Failure> {
    let version: u32 = version.parse().map_err(|_| {
        Failure::new(Exit::Usage, format!("the version {version:?} is not a number"))
            .cure("write NAME@VERSION; `handfast saga ls` lists the versions")
    })?;
    let plan = async {
        let saga = hf.sagas().dry_withdraw(name, version).await?;
        let starts = PendingStarts::count(hf, name, Some(version)).await;
        let action = starts.after_action(format!("withdraw {name}@{version}"), name, IF_WITHDRAWN);
        Ok((Removal { saga, starts }, action))
    };
    if confirm::proceeds(destroy.confirm, plan, output).await? {
        let failed = |error| Failure::of_change(error, "it was withdrawn", "handfast saga ls");
        let saga =
            hf.because(&destroy.reason).sagas().withdraw(name, version).await.map_err(failed)?;
        let mut text = format!("{name}@{version} is withdrawn; its runs go on");
        // The withdrawal is done, so a failure of this read does not fail the command.
        if let Ok(last) = hf.sagas().get(name, None).await {
            text = format!("{text}, and starts by name get version {}", last.definition.version);
        }
        output.data(&saga, |_| text.clone());
        PendingStarts::count(hf, name, Some(version)).await.warn_after_removal(
            name,
            IF_WITHDRAWN,
            output,
        );
    }
    Ok(Exit::Ok)
}

/// The warnings that need the settings of a node; none if no node answers, because lint also runs
/// where there is none.
async fn call_limits(hf: Option<Handfast>, definition: &SagaDefinition) -> Vec<SagaFinding> {
    let sets_limits = !handfast_saga::call_limits(definition, |_| Some(0)).is_empty();
    let Some(hf) = hf.filter(|_| sets_limits) else { return Vec::new() };
    let Ok(Ok(resources)) = tokio::time::timeout(NODE_WITHIN, hf.resources()).await else {
        return Vec::new();
    };
    let limit_ms = |name: &str| resources.iter().find(|it| it.name == name)?.call_timeout_ms;
    handfast_saga::call_limits(definition, limit_ms)
}

async fn lint(
    hf: Option<Handfast>,
    file: &Path,
    strict: bool,
    output: &Output,
) -> Result<Exit, Failure> {
    let findings = match file::described::<SagaDefinition>(file)? {
        Ok(definition) => {
            [lint::findings(&definition, now_ms()), call_limits(hf, &definition).await].concat()
        }
        Err(error) => vec![unreadable(&error)],
    };
    output.data(&findings, |findings| page::verdict(&file.display().to_string(), findings));
    let worst = findings.iter().map(|finding| finding.level).max();
    let bad = if strict { FindingLevel::Warning } else { FindingLevel::Error };
    Ok(if worst >= Some(bad) { Exit::No } else { Exit::Ok })
}

/// The finding of lint about a file that cannot be parsed.
pub(super) fn unreadable(error: &Unreadable) -> SagaFinding {
    SagaFinding {
        level: FindingLevel::Error,
        code: "unreadable".into(),
        branch: None,
        message: error.to_string(),
        better: String::new(),
    }
}

/// An input in YAML, with texts where the saga's schema wants them.
async fn typed(
    hf: &Handfast,
    name: &str,
    version: Option<u32>,
    mut input: Value,
    yaml: &str,
) -> Result<Value, Failure> {
    if has_typed_values(&input)
        && let Some(schema) = hf.sagas().get(name, version).await?.definition.input
    {
        handfast_saga::texts_by_schema(&mut input, yaml, &schema);
    }
    Ok(input)
}

/// Whether there is a number or a boolean, which may have been meant as a text.
fn has_typed_values(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.values().any(has_typed_values),
        Value::Array(list) => list.iter().any(has_typed_values),
        value => value.is_number() || value.is_boolean(),
    }
}

async fn begin(
    hf: &Handfast,
    name: &str,
    mut run: RunSaga,
    wait: Option<Duration>,
    output: &Output,
) -> Result<Exit, Failure> {
    let Some(within) = wait else {
        run.wait = Some(Wait::None);
        let outcome = hf.sagas().run(name, &run, Duration::ZERO).await?;
        return Ok(tx::tell_started(hf, outcome, output).await);
    };
    let deadline = Instant::now() + within;
    let mut outcome = hf.sagas().run(name, &run, within).await?;
    if let Outcome::Unknown(unknown) = &outcome {
        let left = deadline.saturating_duration_since(Instant::now());
        outcome = hf.wait(&unknown.gid.clone(), left).await?;
    }
    Ok(tx::tell_of_start(hf, outcome, output).await)
}

/// Whether this is a file and not the name of a saga. A name has no slash. A file without one is
/// recognised by its extension, or because it exists.
fn is_file(what: &str) -> bool {
    let ending = [".yaml", ".yml", ".json"].iter().any(|ending| what.ends_with(ending));
    ending || what == "-" || what.contains('/') || Path::new(what).is_file()
}

fn cannot_run(errors: &[SagaFinding]) -> Failure {
    let what = format!("the saga cannot run\n{}", page::findings(errors).trim_end());
    let failure = Failure::new(Exit::Usage, what);
    failure.cure("docs/reference/lint.md explains what is in [brackets]")
}
