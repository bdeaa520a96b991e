//! Merges runs, so that a term is looked for in few files.

use std::{fs, sync::Arc, thread};

use handfast_log::LogError;

use super::{Index, run::Run};

/// How many runs of a size are merged into one.
const MERGED: usize = 6;
/// Up to so many terms a run is of the smallest size. The next size is [`MERGED`] times as large.
const SMALL: u64 = 200_000;

/// Begins to merge in a thread of its own, if there is something to merge and none does.
pub fn start(index: &Arc<Index>) {
    let mut merger = index.merger.lock();
    let is_running = merger.as_ref().is_some_and(|merger| !merger.is_finished());
    if is_running || index.is_damaged() || choose(&index.lists().old.runs) == 0 {
        return;
    }
    let index = Arc::clone(index);
    *merger = Some(thread::spawn(move || {
        #[cfg(target_os = "linux")]
        lower_priority();
        // What fails here has changed nothing, and is tried again after the next flush.
        while index.guard(|| merge(&index)).unwrap_or(false) {}
    }));
}

/// Lets appends come first. If that fails, they are only slower for a time. On other systems than
/// Linux the call would apply to the whole process.
#[cfg(target_os = "linux")]
fn lower_priority() {
    const NICE: i32 = 10;
    let _ = rustix::process::setpriority_process(Some(rustix::thread::gettid()), NICE);
}

/// How many of the newest runs to merge; 0 for none.
fn choose(runs: &[Arc<Run>]) -> usize {
    let mut size = SMALL;
    loop {
        let count = runs.iter().rev().take_while(|run| run.terms <= size).count();
        if count >= MERGED {
            return count;
        }
        if count == runs.len() {
            return 0;
        }
        size *= MERGED as u64;
    }
}

/// Merges once; false if there is nothing to merge.
fn merge(index: &Index) -> Result<bool, LogError> {
    let old = Arc::clone(&index.lists().old);
    let merged = &old.runs[old.runs.len() - choose(&old.runs)..];
    if merged.is_empty() {
        return Ok(false);
    }
    let run = index.write_run(|writer| {
        let cursors = merged.iter().map(|run| index.noted(run.cursor()));
        let mut cursors = cursors.collect::<Result<Vec<_>, _>>()?;
        while !index.is_closing() {
            // The oldest of those with the first term: `min_by` returns the first of equals.
            let parts = cursors.iter().enumerate().filter(|(_, cursor)| cursor.list().is_some());
            let Some((first, _)) = parts.min_by(|a, b| a.1.term().cmp(&b.1.term())) else {
                return Ok(());
            };
            let cursor = &mut cursors[first];
            if let Some(list) = cursor.list() {
                writer.add_list(cursor.term().1, &list)?;
            }
            index.noted(cursor.advance())?;
        }
        Err(LogError::Broken)
    })?;
    index.replace(merged, run, None)?;
    for run in merged {
        // What is left is removed at the next start.
        let _ = fs::remove_file(run.path());
    }
    Ok(true)
}
