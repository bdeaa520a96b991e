//! The last decided runs of a saga, from the log. Each look reads only what is new.

use std::{
    collections::{HashMap, HashSet},
    time::Instant,
};

use handfast_core::transaction::{Decision, Reason, Record};
use handfast_log::{Line, ListQuery, LogError, LogReader, Position};
use handfast_node_base::platform::list_scans::SETTLED_AFTER;
use handfast_node_coordinator::reason_in_brief;
use handfast_wire as wire;

/// Most runs in the window.
const RUNS_MAX: usize = 500;
/// Most pages of one look. A page walks over at most 20,000 records.
const PAGES_MAX: usize = 5;
/// The states of runs that are decided.
const DECIDED: [&str; 7] = [
    "committing",
    "committing-waiting",
    "committed",
    "aborting",
    "aborting-waiting",
    "aborted",
    "mixed",
];

/// The decided runs of one saga that changed last, without a gap.
#[derive(Clone, Default)]
pub(super) struct Window {
    /// The newest first.
    pub runs: Vec<Decided>,
    /// The log was read up to this position.
    seen: Position,
    /// With several writers: the end of the log at an earlier look, below which more may appear.
    settling: Option<(Position, Instant)>,
    /// Whether the log may have older runs.
    is_cut: bool,
}

/// A run in the window.
#[derive(Clone)]
pub(super) struct Decided {
    pub gid: String,
    pub version: u32,
    pub how: How,
    /// The first word of the label. Unlike a gid, it is never used again.
    mark: String,
    changed_at_ms: u64,
}

/// How a run was decided.
#[derive(Clone)]
pub(super) enum How {
    Committed,
    /// With the cause. Its `runs` are empty.
    Aborted(wire::RunFailure),
    Mixed,
}

impl Window {
    /// Adds what the log has got since the last look. After an error, nothing has changed. Blocks.
    pub(super) fn look(
        &mut self,
        reader: &dyn LogReader,
        saga: &str,
        is_spread: bool,
    ) -> Result<(), LogError> {
        let newest = reader.list(&ListQuery { limit: 1, ..ListQuery::default() })?;
        let head = newest.lines.first().map_or(0, |line| line.last_position);
        let began = Instant::now();
        if head == self.seen {
            return Ok(());
        }
        let (lines, is_joined) = self.new_lines(reader, saga)?;
        let before: HashMap<_, _> = self.runs.iter().map(|run| (&*run.mark, &run.how)).collect();
        let mut runs = Vec::with_capacity(lines.len());
        for line in lines {
            let Some(version) = version_in(&line.label, saga) else { continue };
            let mark = line.label.split(' ').next().unwrap_or_default().to_owned();
            let how = match (line.state.as_str(), before.get(&*mark)) {
                ("committing" | "committing-waiting" | "committed", _) => How::Committed,
                ("mixed", _) => How::Mixed,
                (_, Some(known @ How::Aborted(_))) => (*known).clone(),
                _ => How::Aborted(cause(reader, &line.name)?),
            };
            let Line { name: gid, changed_at_ms, .. } = line;
            runs.push(Decided { gid, version, how, mark, changed_at_ms });
        }
        if is_joined {
            let new: HashSet<_> = runs.iter().map(|run| run.mark.clone()).collect();
            runs.extend(self.runs.drain(..).filter(|run| !new.contains(&run.mark)));
        }
        self.is_cut |= !is_joined || runs.len() > RUNS_MAX;
        runs.truncate(RUNS_MAX);
        self.runs = runs;
        match self.settling {
            _ if !is_spread => self.seen = head,
            Some((_, since)) if began < since + SETTLED_AFTER => {}
            settled => {
                self.seen = settled.map_or(self.seen, |(end, _)| end);
                self.settling = Some((head, began));
            }
        }
        Ok(())
    }

    /// The runs that changed since the last look, and whether these are all of them.
    fn new_lines(&self, reader: &dyn LogReader, saga: &str) -> Result<(Vec<Line>, bool), LogError> {
        let mut query = ListQuery {
            states: DECIDED.map(String::from).to_vec(),
            starts: Some(format!("!saga={saga}@")),
            ..ListQuery::default()
        };
        let mut lines = Vec::new();
        for _ in 0..PAGES_MAX {
            // One more shows whether the window holds all.
            query.limit = RUNS_MAX + 1 - lines.len();
            let page = reader.list(&query)?;
            lines.extend(page.lines.into_iter().filter(|line| line.last_position > self.seen));
            query.before = page.next.filter(|next| *next > self.seen);
            if query.before.is_none() || lines.len() > RUNS_MAX {
                break;
            }
        }
        Ok((lines, query.before.is_none()))
    }

    pub(super) fn view(&self) -> wire::RunsWindow {
        wire::RunsWindow {
            runs: self.runs.len() as u64,
            runs_max: RUNS_MAX as u64,
            since_ms: self.runs.last().map(|run| run.changed_at_ms),
            complete: !self.is_cut,
        }
    }
}

/// The version in a label, if it is that of a run of `saga`.
pub(super) fn version_in(label: &str, saga: &str) -> Option<u32> {
    let named = label.split(' ').find_map(|word| word.strip_prefix("!saga="))?;
    named.strip_prefix(saga)?.strip_prefix('@')?.parse().ok()
}

/// Why a run was aborted. A damaged run does not hide the others.
fn cause(reader: &dyn LogReader, gid: &str) -> Result<wire::RunFailure, LogError> {
    let entries = match reader.stream(gid) {
        Err(LogError::DamagedStream { .. }) => Vec::new(),
        read => read?,
    };
    // From the end, so that the plan need not be parsed.
    let reason = entries.iter().rev().find_map(|entry| match serde_json::from_str(&entry.body) {
        Ok(Record::Decided { decision: Decision::Abort(reason), .. }) => Some(reason),
        _ => None,
    });
    let failure = |reason: Reason| wire::RunFailure {
        message: reason_in_brief(&reason, &entries),
        branch: reason.branch,
        code: reason.refusal.code,
        ..Default::default()
    };
    let unreadable = || wire::RunFailure {
        code: "unreadable".into(),
        message: "the records of the run are damaged or removed".into(),
        ..Default::default()
    };
    Ok(reason.map_or_else(unreadable, failure))
}
