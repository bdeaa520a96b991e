//! `handfast check`: runs the production state machines in a small model, in every schedule.

mod published;
mod single;
mod world;

use std::{fmt::Display, fs::File, io::Write as _, path::Path};

use handfast_sim::{
    check,
    coverage::{Coverage, Goal},
    explore::{Counterexample, Explored, Options, Progress, Verdict},
    groups, keys, locks,
    trace::Trace,
    world::{Action, Setup},
};
use serde::Serialize;

use super::ticker::Ticker;
use crate::{
    args::{Check, What},
    exit::{Exit, Failure},
    output::Output,
};

pub fn run(args: Check, output: &Output) -> Result<Exit, Failure> {
    world::all_flags_matter(&args)?;
    match args.what {
        What::Locks => {
            let cases = locks::CASES.iter().map(|case| (case.name, case.clone()));
            return single::run(&args, cases, output);
        }
        What::Keys => {
            let cases = keys::CASES.iter().map(|case| (case.name, case.clone()));
            return single::run(&args, cases, output);
        }
        What::Groups => {
            let cases = groups::CASES.iter().map(|case| (case.name, case.clone()));
            return single::run(&args, cases, output);
        }
        What::Published => return published::run(&args, output),
        What::TwoPhase | What::Shards | What::ThreePhase | What::Paxos => {}
    }
    let setup = world::setup(&args)?;
    let options = Options { states_max: args.states, settles: true };
    let covers = world::covers(&setup);
    let saved = args.save.as_deref().map(Saved::open).transpose()?;
    let mut ticker = Ticker::of_walk(output, args.time_limit())?;
    output.talk(&format!("checking: {covers}"));
    let watch = |progress: &Progress| ticker.tick(|| how_far(progress));
    let run = if args.refines { check::run_refining } else { check::run };
    let check::Report { explored, coverage, unfolded: stand_for } =
        run(setup.clone(), options, watch);
    let (reached, never_reached) =
        if args.refines { Default::default() } else { names(&setup, coverage) };
    let report = Report {
        stand_for,
        reached,
        never_reached,
        ..Report::new(covers, &explored, ticker.finish())
    };
    // Print the result first, because writing the file may fail.
    output.data(&report, Report::text);
    if let (Some(saved), Verdict::Violated(found)) = (saved, &explored.verdict) {
        saved.write(&setup, found, output)?;
    }
    Ok(report.verdict.exit())
}

/// The file for a schedule. It is opened before the check, which may take long, so that a wrong
/// path is reported at once. If the file is new and nothing is written to it, it is removed again,
/// however the check ends.
struct Saved<'a> {
    path: &'a Path,
    file: File,
    is_needless: bool,
}

impl<'a> Saved<'a> {
    fn open(path: &'a Path) -> Result<Self, Failure> {
        let is_needless = !path.exists();
        // The old content stays until there is a schedule to write.
        let file = File::options().write(true).create(true).truncate(false).open(path);
        let file = file.map_err(|cause| unwritten(path, &cause, Exit::Usage))?;
        Ok(Self { path, file, is_needless })
    }

    fn write(
        mut self,
        setup: &Setup,
        found: &Counterexample<Action>,
        output: &Output,
    ) -> Result<(), Failure> {
        let Counterexample { violation, actions } = found;
        let text = Trace { setup, violation, actions }.to_string();
        let written = self.file.set_len(0).and_then(|()| self.file.write_all(text.as_bytes()));
        written.map_err(|cause| unwritten(self.path, &cause, Exit::No))?;
        self.is_needless = false;
        output.talk(&format!("the schedule is in {}", self.path.display()));
        Ok(())
    }
}

impl Drop for Saved<'_> {
    fn drop(&mut self) {
        if self.is_needless {
            let _ = std::fs::remove_file(self.path);
        }
    }
}

/// The situations that were reached, and those that this model could reach and the check did not.
fn names(setup: &Setup, coverage: Coverage) -> (Vec<&'static str>, Vec<&'static str>) {
    let others = Goal::ALL.iter().filter(|goal| !coverage.has(**goal) && setup.may_reach(**goal));
    (coverage.iter().map(Goal::name).collect(), others.map(|goal| goal.name()).collect())
}

fn unwritten(path: &Path, cause: &std::io::Error, exit: Exit) -> Failure {
    Failure::new(exit, format!("failed to write to {}: {cause}", path.display()))
}

fn how_far(progress: &Progress) -> String {
    let Progress { distinct, depth, waiting, .. } = progress;
    format!("{distinct} states, {depth} deep, {waiting} still to explore")
}

/// The result of a check.
#[derive(Serialize)]
struct Report {
    /// The model, in one line.
    covers: String,
    verdict: Found,
    states: usize,
    /// The number of states that these represent, if symmetric states are merged.
    stand_for: usize,
    steps: u64,
    depth: usize,
    seconds: f64,
    /// What is violated.
    #[serde(skip_serializing_if = "Option::is_none")]
    violation: Option<String>,
    /// A shortest schedule that leads there.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    trace: Vec<String>,
    /// The situations that were reached. The check proves nothing about others.
    reached: Vec<&'static str>,
    /// The situations that this model could reach, and this check did not.
    never_reached: Vec<&'static str>,
}

/// The verdict.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Found {
    Holds,
    Violated,
    NotFinished,
}

impl Found {
    fn exit(self) -> Exit {
        match self {
            Self::Holds => Exit::Ok,
            Self::Violated => Exit::No,
            Self::NotFinished => Exit::NOT_FINISHED,
        }
    }
}

impl Report {
    fn new<A: Display>(covers: String, explored: &Explored<A>, seconds: f64) -> Self {
        let (verdict, violation, trace) = match &explored.verdict {
            Verdict::Holds => (Found::Holds, None, Vec::new()),
            Verdict::NotFinished => (Found::NotFinished, None, Vec::new()),
            Verdict::Violated(found) => {
                let trace = found.actions.iter().map(ToString::to_string).collect();
                (Found::Violated, Some(found.violation.to_string()), trace)
            }
        };
        let Progress { distinct: states, generated: steps, depth, .. } = explored.progress;
        let stand_for = states;
        Self {
            covers,
            verdict,
            states,
            stand_for,
            steps,
            depth,
            seconds,
            violation,
            trace,
            reached: Vec::new(),
            never_reached: Vec::new(),
        }
    }

    fn text(&self) -> String {
        let Self { states, stand_for, steps, depth, seconds, .. } = self;
        let for_all = match stand_for == states {
            true => String::new(),
            false => format!(" (for {stand_for})"),
        };
        let mut lines = vec![
            self.covers.clone(),
            format!("{states} states{for_all}, {steps} steps, {depth} deep, {seconds:.1} s"),
        ];
        if !self.reached.is_empty() {
            lines.push(format!("reached: {}", self.reached.join("; ")));
        }
        if !self.never_reached.is_empty() && self.violation.is_none() {
            lines.push(format!("never reached: {}", self.never_reached.join("; ")));
        }
        if let Some(violation) = &self.violation {
            lines.push(format!("violated: {violation}"));
            lines.extend(self.trace.iter().map(|action| format!("> {action}")));
        }
        lines.push(match self.verdict {
            Found::Holds => "holds in every state".into(),
            Found::Violated => format!("violated after {} steps", self.trace.len()),
            Found::NotFinished => "not finished: holds in every state that was seen".into(),
        });
        lines.join("\n")
    }
}
