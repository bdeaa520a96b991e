//! What the log holds of a run.

use handfast_wire::FlowState;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{Rules, TEXT_BYTES_MAX, index::LazyIndex, judge::Judged};

/// An event of the store, without its data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Its id; its position if it has none.
    pub id: String,
    /// Its type.
    #[serde(rename = "type")]
    pub kind: String,
    /// The service that it comes from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Its stream.
    pub stream: String,
    /// Its position in the store.
    pub position: u64,
    /// When the node stored it, in milliseconds since 1970.
    pub at_ms: u64,
    /// The id of its cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub causationid: Option<String>,
}

impl Event {
    /// Whether one is a copy of the other. Ids of different services may be the same by chance.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        (&self.id, &self.kind, &self.source) == (&other.id, &other.kind, &other.source)
    }

    /// Shortens what services may make as long as they like. Different texts stay different.
    pub(crate) fn bounded(mut self) -> Self {
        let texts = [Some(&mut self.id), self.source.as_mut(), self.causationid.as_mut()];
        for text in texts.into_iter().flatten().filter(|text| text.len() > TEXT_BYTES_MAX) {
            let end = format!("…{}", fingerprint(text));
            *text = text[..text.floor_char_boundary(TEXT_BYTES_MAX - end.len())].to_owned() + &end;
        }
        self
    }
}

/// The first 128 bits of SHA-256, as hexadecimal digits.
fn fingerprint(text: &str) -> String {
    Sha256::digest(text).iter().take(16).map(|byte| format!("{byte:02x}")).collect()
}

/// Where a run stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// `None` until its start event has come.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<FlowState>,
    /// Its next deadline, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due_at_ms: Option<u64>,
}

impl Standing {
    /// Whether the run has started, and not ended.
    pub fn is_open(self) -> bool {
        matches!(self.state, Some(FlowState::Running | FlowState::Overdue | FlowState::Looping))
    }
}

/// The events of a flow that share a correlation id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// `None` before the first event.
    pub(crate) rules: Option<Rules>,
    pub(crate) correlationid: String,
    /// By position.
    pub(crate) events: Vec<Event>,
    pub(crate) standing: Standing,
    /// When it was last found overdue. Deadlines up to then have passed.
    pub(crate) passed_ms: Option<u64>,
    pub(crate) left_out: u64,
    /// The position of the last event that was left out. The store is read in order, so one that
    /// is not after it has been counted.
    pub(crate) last_left_out: Option<u64>,
    pub(crate) duty: Option<Box<Duty>>,
    #[serde(skip)]
    pub(crate) index: LazyIndex,
}

/// The action of an overdue run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Duty {
    pub reason: Reason,
    pub is_done: bool,
    pub error: Option<String>,
}

/// Why there is an action. Later events do not change it, so that every try is the same.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    pub(crate) gid: String,
    pub(crate) missing: Vec<String>,
    pub(crate) after: String,
    pub(crate) causationid: String,
    pub(crate) start_stream: String,
    pub(crate) start_position: u64,
}

impl Run {
    /// Where it stands.
    pub fn standing(&self) -> Standing {
        self.standing
    }

    /// The deadline for which its action was made, in milliseconds since 1970. Later events do not
    /// change it.
    pub fn action_due_at_ms(&self) -> Option<u64> {
        let reason = &self.duty.as_ref()?.reason;
        let is_cause = |it: &&Event| it.id == reason.causationid && it.kind == reason.after;
        let cause = self.events.iter().find(is_cause)?;
        let expectation = self.rules.as_ref()?.definition().expect.get(&cause.kind)?;
        Some(cause.at_ms.saturating_add(expectation.within_ms?))
    }

    /// `None` without a start event.
    pub(crate) fn judged(&self, passed_ms: Option<u64>) -> Option<Judged<'_>> {
        Judged::of(self.rules.as_ref()?, self.events.iter(), passed_ms)
    }

    /// Adds an event, in place of a later copy of it.
    pub(crate) fn add(&mut self, event: &Event) {
        if let Some(rules) = &self.rules {
            self.index.join(rules, &self.events, event);
        }
        let place = self.events.partition_point(|kept| kept.position <= event.position);
        self.events.extract_if(place.., |later| later.is_same(event)).for_each(drop);
        self.events.insert(place, event.clone());
    }

    /// The reason for the action that the definition asks for, if something is overdue.
    pub(crate) fn reason(&self, judged: &Judged) -> Option<Reason> {
        let definition = self.rules.as_ref()?.definition();
        definition.on_overdue.as_ref()?;
        let after = judged.causes.events[judged.open.first()?.after];
        // The name of a flow has no `/`.
        let run = fingerprint(&format!("{}/{}", definition.flow, self.correlationid));
        Some(Reason {
            gid: format!("flow-{run}"),
            missing: judged.missing(true),
            after: after.kind.clone(),
            causationid: after.id.clone(),
            start_stream: judged.start.stream.clone(),
            start_position: judged.start.position,
        })
    }

    /// The action, until it is done.
    pub(crate) fn pending(&self) -> Option<&Duty> {
        self.duty.as_deref().filter(|duty| !duty.is_done)
    }
}
