//! The task `tidy`: the project's rules that no compiler checks.
//!
//! Each finding is `path:line: message`. There is no list of exceptions.

mod crates;
mod docs;
mod features;
mod figures;
mod modules;
mod parts;
mod paths;
mod quotes;
mod source;

use crate::{Result, repo};

/// Runs the task.
pub fn run() -> Result<()> {
    let files = repo::files()?;
    let mut findings = Vec::new();
    for file in &files {
        source::check(file, &mut findings);
        docs::check(file, &files, &mut findings);
    }
    figures::check(&files, &mut findings);
    quotes::check(&files, &mut findings);
    modules::check(&files, &mut findings);
    parts::check(&files, &mut findings);
    crates::check_walls(&mut findings)?;
    features::check(&mut findings)?;
    crates::check_lints(&files, &mut findings);
    crates::check_unit_tests(&files, &mut findings);
    for finding in &findings {
        println!("{finding}");
    }
    println!("tidy: {} files checked", files.len());
    if findings.is_empty() { Ok(()) } else { Err(format!("{} findings", findings.len()).into()) }
}
