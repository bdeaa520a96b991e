//! `handfast cut`: a command that reads one consistent cut of several resources.

use std::{collections::BTreeMap, process::Command};

use tokio::time::sleep;

use super::{
    client,
    job::{self, Job, STOPPED, Signals},
};
use crate::{
    args::Cut,
    exit::{Exit, Failure},
    output::Output,
};

pub async fn run(args: Cut, output: &Output) -> Result<Exit, Failure> {
    job::exit(kept(args, output).await, output)
}

async fn kept(args: Cut, output: &Output) -> Result<u8, Failure> {
    let variables = variables(&args.resources)?;
    // Before the cut, so that no signal ends this process and leaves the cut behind.
    let mut signals = Signals::listen().map_err(|e| Failure::new(Exit::Bug, e.to_string()))?;
    let cut = client(&args.node)?.snapshot(&args.resources, args.keep).await?;
    let (program, arguments) = args.command.split_first().expect("the command line requires it");
    let mut command = Command::new(program);
    command.args(arguments);
    for (variable, resource) in variables {
        let at = cut.at(resource);
        let value = at.and_then(|at| at.snapshot.clone().or(at.position.map(|at| at.to_string())));
        let missing = || Failure::new(Exit::Bug, format!("the cut has nothing for `{resource}`"));
        command.env(variable, value.ok_or_else(missing)?);
    }
    let (code, job) = match Job::start(command, output) {
        Ok(job) => watch(job, &args, &mut signals, output).await,
        Err(code) => (code, None),
    };
    if let Err(error) = cut.release().await {
        output.talk(&format!("warning: the cut is left to expire: {error}"));
    }
    if let Some(job) = job {
        job.interrupt_caller();
    }
    Ok(code)
}

/// The exit status, and the job unless it was killed.
async fn watch(
    mut job: Job,
    args: &Cut,
    signals: &mut Signals,
    output: &Output,
) -> (u8, Option<Job>) {
    let expired = async {
        sleep(args.keep).await;
        if args.outlive {
            output.talk("warning: the cut has expired: no further connection can join it");
            std::future::pending().await
        }
    };
    if let Ok(code) = job.watch(signals, expired, output).await {
        return (code, Some(job));
    }
    job.kill().await;
    output.talk(&format!(
        "error: the cut expired after {}, so the command was killed\n  \
         try: a longer --keep, or --outlive if the command joins the cut at its start",
        humantime::format_duration(args.keep)
    ));
    (STOPPED, None)
}

/// The resource of each variable. Shells read only letters, digits and `_` in a variable's name.
fn variables(resources: &[String]) -> Result<BTreeMap<String, &str>, Failure> {
    let mut variables = BTreeMap::new();
    for resource in resources {
        let name = resource.to_ascii_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        let variable = format!("HANDFAST_SNAPSHOT_{name}");
        if let Some(other) = variables.insert(variable.clone(), resource.as_str()) {
            let message = format!("`{other}` and `{resource}` would both be in {variable}");
            let cure = "name each resource once; if two names map to the same variable, rename one";
            return Err(Failure::new(Exit::Usage, message).cure(cure));
        }
    }
    Ok(variables)
}
