//! Converts the refusals and errors of the event store's engine to the API's `Problem`.
//!
//! The engine knows nothing of error codes or requests. This file chooses the code, and the "cure"
//! that tells the caller what to do, such as how to read past a damaged event. The event store's
//! requests and its participant both use it.

mod parts;

use handfast_events::{
    limits::Invalid,
    store::{Conflict, Found, Part, ReadError, Refusal},
};
use handfast_wire::FailedCheck;

pub use self::parts::{AppendParts, stream_state};
use super::{Problem, codes};

/// What to do if events are damaged. The rest of the data directory must stay: an old copy of the
/// log would undo transactions.
const DAMAGED_CURE: &str = "Put back a copy of the directory `events`: see \"The event store is \
                            lost or damaged\" in docs/how-to/recover.md.";

/// What to do if it is not known whether events were appended.
const UNKNOWN_CURE: &str = "Wait for the node's next start. If each event has an `id`, repeat \
                            the request: each event is appended once. Otherwise read the stream \
                            first.";

const TOKEN_CURE: &str = "The newer token is far above those of Handfast's locks. If that is a \
                          mistake, an operator can run `handfast stream reset-fence`.";

impl From<Invalid> for Problem {
    fn from(Invalid { field, why }: Invalid) -> Self {
        Self::new(&codes::BAD_EVENTS, format!("`{}` {why}", field_as_sent(&field)))
    }
}

impl From<ReadError> for Problem {
    fn from(error: ReadError) -> Self {
        let problem = Self::new(&codes::EVENTS_UNREADABLE, error.to_string());
        match error {
            ReadError::Damaged { next: Some(next), .. } => {
                let after = next - 1;
                problem.cure(format!(
                    "{DAMAGED_CURE} To go on without them, read with `after={after}`."
                ))
            }
            ReadError::DamagedStream { version, .. } => {
                let (next, before) = (version + 1, version.saturating_sub(1));
                problem.cure(format!(
                    "{DAMAGED_CURE} To go on without it, read with `from={next}`, or backwards \
                     with `from={before}`."
                ))
            }
            ReadError::DamagedState { kind: "stream", name } => problem.cure(format!(
                "{DAMAGED_CURE} To list the streams after it, ask with `after={name}`, or with \
                 `--after` on the command line."
            )),
            ReadError::Damaged { next: None, .. } | ReadError::DamagedState { .. } => problem,
            ReadError::Log(error) => {
                tracing::error!(%error, "the event store could not be read");
                problem
            }
        }
    }
}

/// For appends of the node itself, which have no parts to name.
impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        refused(refusal, &AppendParts::new(0, &[], &[]))
    }
}

/// Why an append was not carried out.
pub fn refused(refusal: Refusal, parts: &AppendParts) -> Problem {
    let detail = refusal.to_string();
    match refusal {
        Refusal::Invalid(invalid) => invalid.into(),
        Refusal::Conflict(conflicts) => {
            let failed = parts.failed(&conflicts);
            let problem =
                Problem::new(code(&conflicts), in_one_line(&failed)).failed_checks(failed);
            match conflicts.iter().find_map(cure) {
                _ if conflicts.iter().any(has_impossible_token) => problem.or_cure(TOKEN_CURE),
                Some(cure) if code(&conflicts).name == codes::EVENTS_CONFLICT.name => {
                    problem.cure(cure)
                }
                _ => problem,
            }
        }
        Refusal::Busy(_) => Problem::new(&codes::BUSY, detail),
        Refusal::Unwritten(error) => {
            tracing::error!(%error, "events were not appended");
            Problem::new(&codes::EVENTS_NOT_WRITTEN, detail)
        }
        Refusal::Damaged(_) => Problem::new(&codes::EVENTS_UNREADABLE, detail).cure(DAMAGED_CURE),
        Refusal::Unknown(_) => Problem::new(&codes::NOT_WRITTEN, detail).cure(UNKNOWN_CURE),
        // Only branches of transactions get this.
        Refusal::Branch(_) => Problem::new(&codes::BUG_HERE, detail),
    }
}

/// The tokens of Handfast's locks are about the time in microseconds.
fn has_impossible_token(conflict: &Conflict) -> bool {
    matches!(conflict.found, Found::Token(token) if token / 2_000 > handfast_runtime::now_ms())
}

/// What to do about a conflict that a new decision does not solve.
fn cure(conflict: &Conflict) -> Option<&'static str> {
    match (conflict.part, &conflict.found) {
        (_, Found::Id(_)) => Some(
            "Look at the event that has this id. If it records the same fact, do not append it \
             again. Use a new id only for a different fact.",
        ),
        (Part::Event(_), Found::Stream(_)) => {
            Some("A closed stream never takes events again. New facts belong in another stream.")
        }
        (Part::Check(_), Found::Stream(stream)) if stream.last > 0 && !stream.has_events() => Some(
            "A stream whose events are all deleted has no version to expect. Decide again, and \
             expect `none`.",
        ),
        _ => None,
    }
}

/// The code of a conflict. Repeating the request helps only if all conflicts are with prepared
/// branches.
fn code(conflicts: &[Conflict]) -> &'static codes::Code {
    let mut found = conflicts.iter().map(|conflict| &conflict.found);
    if found.clone().any(|found| matches!(found, Found::Token(_))) {
        &codes::FENCED_OFF
    } else if found.all(|found| matches!(found, Found::Prepared(_))) {
        &codes::EVENTS_PREPARED
    } else {
        &codes::EVENTS_CONFLICT
    }
}

/// The failed conditions as one line of text.
pub fn in_one_line(failed: &[FailedCheck]) -> String {
    let each =
        failed.iter().map(|FailedCheck { field, detail, .. }| format!("`{field}`: {detail}"));
    each.collect::<Vec<_>>().join("; ")
}

/// The field as the request names it. The engine's queries have a field `items` around their list.
pub fn field_as_sent(field: &str) -> String {
    field.replace(".items[", "[")
}
