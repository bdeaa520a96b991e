//! One machine and a few clients, in every schedule.

use std::{fmt::Display, time::Instant};

use handfast_sim::{
    explore::{self, Options},
    single::{self, Subject},
};

use super::{super::ticker::Ticker, Found, Report, how_far};
use crate::{
    args::Check,
    exit::{Exit, Failure},
    output::Output,
};

/// Checks all cases, each with its name.
pub fn run<C>(
    args: &Check,
    cases: impl IntoIterator<Item = (&'static str, C)>,
    output: &Output,
) -> Result<Exit, Failure>
where
    C: Subject<Message: Display, Deed: Display>,
{
    let options = Options { states_max: args.states, settles: false };
    let mut ticker = Ticker::of_walk(output, args.time_limit())?;
    let mut reports = Vec::new();
    output.talk(&format!("checking {}", args.what));
    for (name, case) in cases {
        let begun = Instant::now();
        let watch = |progress: &_| ticker.tick(|| format!("{name}: {}", how_far(progress)));
        let explored = explore::explore(&single::Check::new(case), options, watch);
        reports.push(Report::new(name.into(), &explored, begun.elapsed().as_secs_f64()));
        if ticker.broke_off() {
            break;
        }
    }
    ticker.finish();
    output.data(&reports, |reports| {
        reports.iter().map(Report::text).collect::<Vec<_>>().join("\n\n")
    });
    let has = |verdict| reports.iter().any(|report| report.verdict == verdict);
    let verdict = [Found::Violated, Found::NotFinished].into_iter().find(|verdict| has(*verdict));
    Ok(verdict.unwrap_or(Found::Holds).exit())
}
