//! What `handfast saga test` prints.

use std::fmt::Write as _;

use handfast_node::saga_test::{FailurePath, FailureReport, Report, ReportLine, RunEnd};
use handfast_saga::span;

use super::CaseResult;
use crate::output::{clean, table};

/// The most steps that are named in one sentence.
const NAMES_MAX: usize = 8;

pub fn report(report: &Report) -> String {
    let rows = Vec::from_iter(report.entries.iter().map(row));
    let mut text = notes(&report.notes) + &table(&["AFTER", "WHAT", "BRANCH", "DETAILS"], &rows);
    let because = report.reason.as_ref().map(|reason| {
        let branch = reason.branch.as_ref().map(|name| format!("{name}: ")).unwrap_or_default();
        format!("{branch}{} [{}]", clean(&reason.message), reason.code)
    });
    let _ = match (report.outcome, because) {
        (RunEnd::Stuck, Some(because)) => writeln!(text, "\nSTUCK while it aborts: {because}"),
        (RunEnd::Stuck, None) => writeln!(text, "\nSTUCK"),
        (RunEnd::Waiting, _) => writeln!(text, "\nwaiting for ever: send its signal with --signal"),
        (_, Some(because)) => writeln!(text, "\naborted: {because}"),
        (outcome, None) => writeln!(text, "\n{}", outcome.name()),
    };
    for name in &report.not_reached {
        let _ = writeln!(text, "  {name} was to fail, but is not reached");
    }
    text + &problems(report)
}

fn row(
    ReportLine { after_ms, action, branch, call, body, result, attempts }: &ReportLine,
) -> Vec<String> {
    let body = body.as_ref().map(|body| format!(" {body}")).unwrap_or_default();
    let times = if *attempts > 1 { format!(" ({attempts} attempts)") } else { String::new() };
    let details = match call {
        Some(call) => format!("{call}{body} → {result}{times}"),
        None => format!("{result}{body}"),
    };
    let after = if *after_ms == 0 { "0".into() } else { span(*after_ms) };
    vec![after, (*action).into(), branch.clone(), details]
}

fn notes(notes: &[String]) -> String {
    let lines: String = notes.iter().map(|note| clean(note) + "\n").collect();
    if lines.is_empty() { lines } else { lines + "\n" }
}

/// The branches that need an operator, and the effects that are left.
fn problems(Report { stuck, not_undone, .. }: &Report) -> String {
    let lines =
        stuck.iter().map(|it| format!("  {} needs an operator: {}\n", it.branch, clean(&it.why)));
    let mut text: String = lines.collect();
    if !not_undone.is_empty() {
        let names = not_undone[..not_undone.len().min(NAMES_MAX)].join(", ");
        let more = not_undone.len().saturating_sub(NAMES_MAX);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let _ = writeln!(text, "  not undone: {names}{more}");
    }
    text
}

pub(super) fn cases(results: &[CaseResult]) -> String {
    let mut text = String::new();
    for CaseResult { name, differences, report } in results {
        let verdict = if differences.is_empty() { "ok    " } else { "FAILED" };
        let _ = writeln!(text, "{verdict}  {}", clean(name));
        differences.iter().for_each(|it| text += &format!("        {}\n", clean(it)));
        if let Some(report) = report.as_ref().filter(|_| !differences.is_empty()) {
            text.push('\n');
            self::report(report).lines().for_each(|line| text += &format!("        {line}\n"));
            text.push('\n');
        }
    }
    let failed = results.iter().filter(|result| !result.differences.is_empty()).count();
    text + &format!("\n{} passed, {failed} failed", results.len() - failed)
}

pub fn failures(found: &FailureReport) -> String {
    let FailureReport { tried, is_complete, flawed, accepted, not_reached, .. } = found;
    let flags = |path: &FailurePath| match path.flags.join(" ") {
        flags if flags.is_empty() => "without any failure".into(),
        flags => flags,
    };
    let mut text = notes(&found.notes);
    for path in flawed {
        let _ = writeln!(text, "FLAW  {}\n{}", flags(path), problems(&path.report));
    }
    let mut names =
        Vec::from_iter(accepted.iter().flat_map(|it| &it.report.stuck).map(|it| &*it.branch));
    names.sort_unstable();
    names.dedup();
    let _ = writeln!(text, "{tried} paths tried, {} with a flaw.", flawed.len());
    if !flawed.is_empty() {
        text += "Play one with its flags. `saga lint` says what helps, such as `without_output: \
                 continue`, an `undo`, or `no_return`.\n";
    }
    if !accepted.is_empty() {
        let (paths, names) = (accepted.len(), names.join(", "));
        let _ = writeln!(
            text,
            "{paths} need an operator only where the definition accepts that: {names}."
        );
    }
    if !not_reached.is_empty() {
        let names = not_reached.join(", ");
        let _ = writeln!(
            text,
            "Not reached, so not tried: {names}. Give --input, --output or --signal."
        );
    }
    if !is_complete {
        text += "NOT ALL PATHS WERE TRIED: that is the limit. Fix some results with flags.\n";
    }
    text
}
