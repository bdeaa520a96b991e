//! The checked labels and times of a list's filter, and whether lines show their current steps.
//! Lists and bulk commands check them here.
//!
//! The log applies the labels and times to its own lines. Lines from other sources, such as memory,
//! must pass [`ListOptions::selects`], so that a page obeys one filter throughout.

use handfast_core::{labels, transaction::Saved};
use handfast_node_base::{
    platform::list_scans::LogSelection,
    problem::{Problem, codes},
};
use handfast_saga::labels::LABELS_MAX;
use handfast_wire as wire;

use crate::{api::details::NOT_MIGRATED, model::view::details::recorded_steps};

#[derive(Clone, Default)]
pub(crate) struct ListOptions {
    pub(crate) selection: LogSelection,
    /// Whether the lines need their steps, which costs a read for each run that is not in memory.
    pub(crate) has_steps: bool,
    /// Whether it lists only transactions that are aborting or aborted.
    pub(crate) only_aborted: bool,
    /// Whether the log's lines are in the order of their gids, unless a cursor says otherwise.
    pub(crate) is_by_gid: bool,
}

impl ListOptions {
    pub(crate) fn new(wanted: &wire::ListFilter, is_migrated: bool) -> Result<Self, Problem> {
        let bad_query = |detail: String| Problem::new(&codes::BAD_QUERY, detail);
        let wire::ListFilter { ref label, since_ms, until_ms, .. } = *wanted;
        if since_ms.zip(until_ms).is_some_and(|(since, until)| since > until) {
            return Err(bad_query("`since_ms` is after `until_ms`".into()).cure("Swap the times."));
        }
        if label.len() > LABELS_MAX {
            let count = label.len();
            return Err(bad_query(format!(
                "`label` is given {count} times; the limit is {LABELS_MAX}"
            )));
        }
        if !label.is_empty() && !is_migrated {
            return Err(bad_query(format!("`label` cannot be used, because {NOT_MIGRATED}")));
        }
        let mut words = Vec::new();
        for filter in label {
            words.push(label_word(filter).map_err(|why| {
                bad_query(format!("`label`: {why}")).cure("Write it as in `customer=ann`.")
            })?);
        }
        let selection = LogSelection { words, since_ms, until_ms };
        let is_by_gid = wanted.order == Some(wire::ListOrder::Gid);
        Ok(Self { selection, is_by_gid, ..Self::default() })
    }

    /// Whether a line fits these options. This is for lines that the log has not filtered.
    pub(crate) fn selects(&self, line: &wire::TransactionLine) -> bool {
        let LogSelection { words, since_ms, until_ms } = &self.selection;
        let has_label = |word: &String| {
            line.labels.iter().any(|(name, text)| labels::word(name, text) == *word)
        };
        let is_aborted = matches!(line.state, wire::State::Aborting | wire::State::Aborted);
        words.iter().all(has_label)
            && since_ms.is_none_or(|since_ms| line.changed_at_ms >= since_ms)
            && until_ms.is_none_or(|until_ms| line.changed_at_ms < until_ms)
            && (is_aborted || !self.only_aborted)
    }

    /// Adds the labels and steps to a line whose records have been read.
    pub(crate) fn add_details(&self, line: &mut wire::TransactionLine, saved: &Saved) {
        if let Some(known) = &saved.known {
            line.labels.extend(known.labels().iter().cloned());
            line.restarted = known.next_try().is_some();
        }
        if self.has_steps {
            line.steps = recorded_steps(saved);
        }
    }
}

/// The log's word for `NAME=TEXT`. The error never has the text.
pub(crate) fn label_word(filter: &str) -> Result<String, String> {
    let pair = filter.split_once('=').filter(|(_, text)| !text.is_empty());
    let (name, text) = pair.ok_or("it needs a name, `=` and a text")?;
    handfast_saga::labels::checked(wire::Labels::from([(name.into(), text.into())]))?;
    Ok(labels::word(name, text))
}
