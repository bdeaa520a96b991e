//! Sends one query to all nodes of a spread cluster, and collects their responses. Lists, searches
//! and counts need this, because each *share* (partition) knows only the transactions of its own
//! *blocks* (hash slots). Blocks can move during a query, so each response names the blocks that it
//! covers. The result reports the blocks without a response, so that an incomplete list never
//! passes for a complete one.

use std::time::Duration;

use futures_util::future::join_all;
use handfast_core::share::{BLOCKS, Blocks, Share};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::value::{RawValue, to_raw_value};
use tokio::time::{Instant, timeout_at};

use crate::{
    platform::cluster::node_calls::{Call, Members, To},
    problem::Problem,
};

/// How long a list or a count waits for a share.
pub const PATIENCE: Duration = Duration::from_secs(3);
/// The pauses before all shares are asked again. They outlast a planned move, but not a take-over.
const PAUSES_MS: [u64; 4] = [100, 200, 400, 800];

/// The answer of one share.
#[derive(Serialize, Deserialize)]
pub struct Part {
    /// The blocks that the share held both before and after it ran the query.
    blocks: Blocks,
    found: Box<RawValue>,
}

/// The answers of the shares.
pub struct Gathered<T> {
    /// Each response, with the epoch of its share.
    pub parts: Vec<(u32, T)>,
    /// The wanted blocks for which nobody has answered.
    pub missing: Blocks,
}

impl<T> Gathered<T> {
    /// The responses, without the epochs of their shares.
    pub fn found(self) -> impl Iterator<Item = T> {
        self.parts.into_iter().map(|(_, found)| found)
    }

    /// A warning that `what` is missing for some blocks; `None` if the result is complete.
    pub fn unchecked(&self, what: &str) -> Option<String> {
        let count = self.missing.len();
        (count > 0)
            .then(|| format!("{what} in {count} of {BLOCKS} blocks: their node is unavailable"))
    }
}

/// The share's side: runs the query `find`, and adds the blocks that its result covers.
pub async fn part<T: Serialize>(
    members: &Members,
    find: impl Future<Output = Result<T, Problem>>,
) -> Result<Part, Problem> {
    let before = members.holding.blocks();
    let found = to_raw_value(&find.await?).expect("answers have text keys only");
    let gone = before.without(members.holding.blocks());
    Ok(Part { blocks: before.without(gone), found })
}

/// Asks all shares.
pub async fn gather<C, T>(members: &Members, call: C) -> Gathered<T>
where
    C: Call<Response = Part> + Clone,
    T: DeserializeOwned,
{
    gather_of(members, Blocks::ALL, call, PATIENCE).await
}

/// Asks the shares that hold the `wanted` blocks. While a block moves, no share or two shares may
/// answer for it; then all are asked again.
pub async fn gather_of<C, T>(
    members: &Members,
    wanted: Blocks,
    call: C,
    patience: Duration,
) -> Gathered<T>
where
    C: Call<Response = Part> + Clone,
    T: DeserializeOwned,
{
    let end = Instant::now() + patience;
    let mut pauses = PAUSES_MS.into_iter();
    loop {
        let map = members.spread.map();
        let mut calls = Vec::new();
        let holds_wanted =
            |it: &&Share| wanted == Blocks::ALL || wanted.without(it.blocks) != wanted;
        for &Share { epoch, .. } in map.shares.iter().filter(holds_wanted) {
            let answer = timeout_at(end, members.call(To::Share(epoch), call.clone()));
            calls.push(async move { Some((epoch, answer.await.ok()?.ok()?)) });
        }
        let (gathered, overlaps) =
            merge_responses(wanted, join_all(calls).await.into_iter().flatten());
        // The next round needs time, too, or its silence would replace these answers.
        let pause = pauses.next().map(Duration::from_millis);
        match pause.filter(|pause| Instant::now() + *pause + patience / 4 < end) {
            Some(pause) if overlaps || !gathered.missing.is_empty() => {
                tokio::time::sleep(pause).await;
            }
            _ => return gathered,
        }
    }
}

/// Merges the responses. Also returns whether two shares have answered for one block.
fn merge_responses<T: DeserializeOwned>(
    wanted: Blocks,
    parts: impl Iterator<Item = (u32, Part)>,
) -> (Gathered<T>, bool) {
    let mut all = Vec::new();
    let mut answered = Blocks::NONE;
    let mut overlaps = false;
    for (epoch, Part { blocks, found }) in parts {
        let Ok(found) = serde_json::from_str(found.get()) else { continue };
        overlaps |= answered.without(blocks) != answered;
        answered = answered.with(blocks);
        all.push((epoch, found));
    }
    (Gathered { parts: all, missing: wanted.without(answered) }, overlaps)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joined(parts: &[(std::ops::RangeInclusive<u8>, &str)]) -> (Gathered<u8>, bool) {
        let part = |(blocks, found): &(std::ops::RangeInclusive<u8>, &str)| {
            let found = RawValue::from_string((*found).into()).unwrap();
            (1, Part { blocks: blocks.clone().collect(), found })
        };
        merge_responses(Blocks::ALL, parts.iter().map(part))
    }

    #[test]
    fn a_block_without_a_readable_answer_is_missing() {
        let (whole, overlaps) = joined(&[(0..=99, "1"), (100..=255, "2")]);
        assert_eq!((whole.unchecked("runs"), overlaps), (None, false));
        let (half, _) = joined(&[(0..=99, "1"), (100..=200, "[]")]);
        assert_eq!(
            half.unchecked("runs").unwrap(),
            "runs in 156 of 256 blocks: their node is unavailable"
        );
        assert_eq!(half.found().collect::<Vec<_>>(), [1]);
        assert!(joined(&[(0..=100, "1"), (100..=255, "2")]).1);
    }
}
