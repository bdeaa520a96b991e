//! Defines what a transaction's branch does at the event store: an append, its checks, and an
//! optional read.
//!
//! The coordinator treats this work as opaque JSON, which it logs and passes to the participant. It
//! calls `checked` when the request arrives, so that an invalid branch is refused before any other
//! branch is prepared.

use std::collections::BTreeSet;

use handfast_core::work::Work;
use handfast_events::{
    limits::{self, Invalid},
    store::{Append, Check, Expect, LOCK},
};
use handfast_node_base::problem::{Problem, events::AppendParts};
use handfast_wire::{self as wire, AppendEvents, ReadEvents};
use serde::{Deserialize, Serialize};

use super::rows::Selection;
use crate::events::checks;

/// What [`Work::Events`] has as JSON: the fields of [`AppendEvents`], and those of branches only.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct BranchWork {
    /// The events to append.
    pub events: Vec<wire::NewEvent>,
    /// The version that their stream must have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expect: Option<wire::Expect>,
    /// Further conditions of the append.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<wire::EventCheck>,
    /// The lease that must still be held.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fence: Option<wire::Fence>,
    /// The events that the branch reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read: Option<ReadEvents>,
    /// See [`hold_streams`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub holds_streams: bool,
}

impl From<AppendEvents> for BranchWork {
    fn from(AppendEvents { events, expect, checks, fence }: AppendEvents) -> Self {
        Self { events, expect, checks, fence, ..Self::default() }
    }
}

impl BranchWork {
    /// What it appends and checks, and what it reads.
    pub(crate) fn split(self) -> (AppendEvents, Option<ReadEvents>) {
        let Self { events, expect, checks, fence, read, .. } = self;
        (AppendEvents { events, expect, checks, fence }, read)
    }

    fn text(&self) -> String {
        serde_json::to_string(self).expect("its keys are texts")
    }
}

/// Checks the work of a branch against the limits of the store, and returns it as the log keeps it.
///
/// # Errors
/// The first limit that it breaks.
pub fn checked(work: impl Into<BranchWork>) -> Result<Work, Problem> {
    let work = work.into();
    let text = work.text();
    let (wanted, read) = work.split();
    read.map(Selection::new).transpose()?;
    let of_expect = format!("checks[{}].stream", wanted.checks.len());
    match limits::check_append(&checks::append(wanted, &Default::default())?.0) {
        Ok(_) => Ok(Work::Events(text)),
        // `expect` is a check of the events' stream.
        Err(wrong) if wrong.field == of_expect => {
            Err(Invalid { field: "events[0].stream".into(), ..wrong }.into())
        }
        Err(wrong) => Err(wrong.into()),
    }
}

/// Lets a branch of a serializable transaction lock the streams to which it appends. Otherwise two
/// transactions could get their versions in another order than they have at other resources.
pub fn hold_streams(work: &mut Work) {
    if let Work::Events(text) = work
        && let Ok(read) = serde_json::from_str::<BranchWork>(text)
    {
        *text = BranchWork { holds_streams: true, ..read }.text();
    }
}

/// Adds a lock for each stream of the events.
pub(crate) fn lock_streams(append: &mut Append, parts: &mut AppendParts) {
    let mut streams: BTreeSet<_> = append.events.iter().map(|event| &event.stream).collect();
    for check in &append.checks {
        if let Check::Stream { stream, expect: Expect::Version(_) | Expect::None } = check {
            streams.remove(stream);
        }
    }
    let locks = Vec::from_iter(streams.into_iter().map(|stream| lock_of(stream)));
    for lock in locks {
        append.checks.push(lock);
        parts.add_lock("events");
    }
}

/// The check that locks a stream.
pub(crate) fn lock_of(stream: &str) -> Check {
    Check::Stream { stream: stream.into(), expect: Expect::Version(LOCK) }
}
