//! Labels, and the time of the last change.

use std::time::UNIX_EPOCH;

use clap::Args;
use handfast_client::wire::whole_ms;

use super::time;

/// The labels of a transaction that is begun.
#[derive(Args)]
pub struct StartLabels {
    /// A label, by which lists and the search find it. Can be repeated.
    #[arg(long = "label", value_name = "NAME=TEXT", value_parser = label)]
    pub pairs: Vec<(String, String)>,
}

pub(super) fn label(given: &str) -> Result<(String, String), &'static str> {
    match given.split_once('=') {
        Some((name, text)) if !name.is_empty() => Ok((name.into(), text.into())),
        _ => Err("give a name and a text, as in customer=ann@example.test"),
    }
}

/// Bounds for the time of the last change. `2h` is turned into a time only once, so a preview and
/// its command have the same bounds.
#[derive(Args, Clone, Copy, Default)]
pub struct TimeRange {
    /// Only those last changed at or after this time, such as 2026-11-21T14:40:00Z, or 2h for two
    /// hours ago.
    #[arg(long = "since", value_name = "TIME", value_parser = time_ms)]
    pub since_ms: Option<u64>,
    /// Only those last changed before this time, written as for --since.
    #[arg(long = "until", value_name = "TIME", value_parser = time_ms)]
    pub until_ms: Option<u64>,
}

impl TimeRange {
    pub fn contains(self, at_ms: u64) -> bool {
        self.since_ms.is_none_or(|since_ms| at_ms >= since_ms)
            && self.until_ms.is_none_or(|until_ms| at_ms < until_ms)
    }

    /// For a list that the node does not filter by time: how many entries to request, if `missing`
    /// are wanted and a page has at most `most`.
    pub fn page_size(self, missing: usize, most: usize) -> usize {
        if self.is_bounded() { most } else { most.min(missing) }
    }

    /// If a page with these times has more than `missing` in the range: the size with which to
    /// request it again, so that its cursor skips none.
    pub fn smaller_page(self, times: impl Iterator<Item = u64>, missing: usize) -> Option<usize> {
        let (index, _) =
            times.enumerate().filter(|(_, at_ms)| self.contains(*at_ms)).nth(missing)?;
        self.is_bounded().then_some(index)
    }

    pub fn is_bounded(self) -> bool {
        self.since_ms.is_some() || self.until_ms.is_some()
    }
}

fn time_ms(text: &str) -> Result<u64, String> {
    Ok(time::since(text)?.duration_since(UNIX_EPOCH).map_or(0, whole_ms))
}
