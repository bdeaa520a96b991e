//! Finds the *stuck* branches of a transaction, which wait for an operator because retries do not
//! help. Lists and the table of troubles show each with its last answer, so that the cause is
//! visible without opening the transaction. The answers are shortened, since a page may have
//! hundreds of lines.

use handfast_core::transaction::{Index, Known, KnownBranch, Live, Saved};
use handfast_log::Entry;
use handfast_wire::StuckAt;

use super::shortened;
use crate::model::functions::without_stack;

/// Longest answer in a list, which may have hundreds of lines on a page.
const ANSWER_BYTES_MAX: usize = 256;

/// The state after these records. A record that cannot be read is skipped.
pub(crate) fn saved(entries: &[Entry]) -> Saved {
    let mut saved = Saved::default();
    for record in entries.iter().filter_map(|entry| serde_json::from_str(&entry.body).ok()) {
        saved.apply(&record);
    }
    saved
}

/// The stuck branches, with the answers from memory, which are newer than those in the log.
pub(crate) fn stuck_at(known: &Known, live: &Live) -> Vec<StuckAt> {
    if known.finished {
        return Vec::new();
    }
    let branch = |(at, branch): (Index, &KnownBranch)| {
        let answer = known.needs_operator(live, at)?;
        Some(StuckAt {
            branch: Some(branch.name.clone()),
            resource: branch.resource.clone(),
            last_answer: short_answer(without_stack(known, at, answer)),
        })
    };
    let branches = (0..).zip(&known.branches).filter_map(branch);
    branches.chain(asking(known, live)).collect()
}

/// The beginning of an answer, as a list shows it.
pub(crate) fn short_answer(answer: &str) -> String {
    shortened(answer.into(), ANSWER_BYTES_MAX)
}

/// The service that was asked in vain whether its caller's local transaction committed.
fn asking(known: &Known, live: &Live) -> Option<StuckAt> {
    let recorded = known.ask_stuck.as_ref().filter(|_| known.decision.is_none())?;
    let ask = known.plan.as_ref()?.terms.ask.as_ref()?;
    let answer = live.ask_answer.as_ref().unwrap_or(recorded).clone();
    Some(StuckAt {
        branch: None,
        resource: ask.resource.clone(),
        last_answer: shortened(answer, ANSWER_BYTES_MAX),
    })
}

#[cfg(test)]
mod tests {
    use handfast_core::transaction::{Decision, Record};

    use super::*;

    #[test]
    fn the_log_tells_what_is_stuck_and_the_beginning_of_its_answer() {
        let branch = |name| serde_json::json!({ "name": name, "resource": "r", "vote": "yes" });
        let case = serde_json::json!({ "run": { "epoch": 1, "number": 1 }, "fingerprint": "f",
            "branches": [branch("a"), branch("b"), branch("c")] });
        let case = serde_json::from_value(case).unwrap();
        let stuck = Record::stuck;
        let records = [
            Record::Decided { decision: Decision::Commit, case: Some(case) },
            stuck(0, "gone".into()),
            stuck(1, "é".repeat(200)),
            Record::Resolved { branch: 0, committed: true, open: false, reason: "seen".into() },
        ];
        let entry = |record| Entry {
            position: 1,
            version: 1,
            at_ms: 0,
            body: serde_json::to_string(record).unwrap(),
        };
        let mut entries: Vec<_> = records.iter().map(entry).collect();
        let told = |entries: &[Entry]| stuck_at(&saved(entries).known.unwrap(), &Live::default());
        let [one] = told(&entries).try_into().unwrap();
        let StuckAt { branch, resource, last_answer } = one;
        assert_eq!((branch.as_deref(), &*resource), (Some("b"), "r"));
        assert!(last_answer.len() <= ANSWER_BYTES_MAX && last_answer.ends_with("é…"));
        entries.push(entry(&Record::Finished));
        assert_eq!(told(&entries), []);
    }
}
