//! Remembers the events and checks of an append, so that its response can name them. The store
//! reports them only by their index.

use handfast_events::store::{Check, Conflict, Event, Found, Part, Receipt, Stream};
use handfast_wire as wire;

/// The parts of an append, as its request names them.
pub struct AppendParts {
    /// How many of the checks are in the list `checks`. `expect` and `fence` follow.
    given: usize,
    checks: Vec<CheckTarget>,
    /// The stream of each event.
    events: Vec<String>,
}

/// What a check is about.
enum CheckTarget {
    Stream(String),
    Lock(String),
    Query,
    /// A lock of a branch, for this field.
    BranchLock(&'static str),
}

impl AppendParts {
    /// Notes what the checks and events refer to, before the append moves them to the store.
    pub fn new(given: usize, checks: &[Check], events: &[Event]) -> Self {
        let about = |check: &Check| match check {
            Check::Stream { stream, .. } => CheckTarget::Stream(stream.clone()),
            Check::Fence { lock, .. } => CheckTarget::Lock(lock.clone()),
            Check::Nothing { .. } => CheckTarget::Query,
        };
        let checks = checks.iter().map(about).collect();
        Self { given, checks, events: events.iter().map(|event| event.stream.clone()).collect() }
    }

    /// Takes note of a lock that was added to the checks for a field.
    pub fn add_lock(&mut self, field: &'static str) {
        self.checks.push(CheckTarget::BranchLock(field));
    }

    /// The answer to an append that was carried out.
    pub fn appended(self, receipt: Receipt) -> wire::AppendedEvents {
        let Receipt { first, versions, is_repeated } = receipt;
        wire::AppendedEvents {
            position: (first + versions.len() as u64).saturating_sub(1),
            // The last version of each stream stays.
            versions: self.events.into_iter().zip(versions).collect(),
            repeated: is_repeated,
        }
    }

    /// The conditions that are not met.
    pub fn failed(&self, conflicts: &[Conflict]) -> Vec<wire::FailedCheck> {
        conflicts.iter().map(|conflict| self.failed_check(conflict)).collect()
    }

    fn failed_check(&self, Conflict { part, found }: &Conflict) -> wire::FailedCheck {
        let (field, name) = match part {
            Part::Check(index) => {
                let (field, name) = match self.checks.get(*index) {
                    Some(CheckTarget::Lock(name)) => ("fence", &**name),
                    Some(CheckTarget::Stream(name)) => ("expect", &**name),
                    Some(CheckTarget::BranchLock(field)) => (*field, ""),
                    Some(CheckTarget::Query) | None => ("", ""),
                };
                let is_given = *index < self.given;
                (if is_given { format!("checks[{index}]") } else { field.into() }, name)
            }
            Part::Event(index) => {
                let id = if matches!(found, Found::Id(_)) { ".id" } else { "" };
                let stream = self.events.get(*index).map_or("", |stream| stream);
                (format!("events[{index}]{id}"), stream)
            }
            // Only requests for one stream change it.
            Part::Change(_) => ("stream".into(), ""),
        };
        let (mut stream, mut position) = (None, None);
        let detail = match found {
            Found::Stream(state) => {
                stream = Some(stream_state(name.into(), *state));
                let is = if matches!(part, Part::Event(_)) {
                    "is closed".into()
                } else {
                    in_words(*state)
                };
                format!("stream `{name}` {is}")
            }
            Found::Event(at) => {
                position = Some(*at);
                format!("the query finds the event at position {at}")
            }
            Found::Id(at) => {
                position = Some(*at);
                format!("the event at position {at} has this id, and came in another append")
            }
            Found::Token(token) => format!("lock `{name}` was used here with newer token {token}"),
            Found::Prepared(branch) => format!("branch `{branch}` is prepared, and must end first"),
        };
        wire::FailedCheck { field, detail, stream, position }
    }
}

/// The state of a stream, as the end of a sentence about it.
fn in_words(stream: Stream) -> String {
    match stream.last {
        0 => "has no events".into(),
        last if stream.has_events() => format!("is at version {last}"),
        last => format!("has no events any more: all up to version {last} are deleted"),
    }
}

/// The state of a stream, as answers show it.
pub fn stream_state(name: String, stream: Stream) -> wire::StreamState {
    let Stream { first, last, is_closed } = stream;
    wire::StreamState { name, first, last, closed: is_closed }
}
