//! The prepared statements of one connection: a bounded cache, least recently used out first.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::work::Statement as Asked;
use tokio_postgres::Statement;

use super::params::is_exact;

/// How long the types of exact parameters are trusted. A migration cannot change their values, but
/// it can change how they compare, as from `text` to `citext`.
const TYPES_LAST: Duration = Duration::from_secs(1);

/// Most statements that one connection keeps prepared.
const STATEMENTS_MAX: usize = 128;
const _: () = assert!(STATEMENTS_MAX >= super::work::TOGETHER_MAX);

/// Prepared statements by their text.
#[derive(Default)]
pub(super) struct Statements {
    known: HashMap<String, Known>,
    /// Counts uses.
    clock: u64,
}

/// A statement from the cache.
pub(super) struct Cached {
    pub(super) parsed: Statement,
    /// Its name on the server, where the connection tells it.
    pub(super) name: Option<Arc<str>>,
    /// Whether it must be checked that its parameters still have the same types. After a
    /// migration the server plans a statement again, but reads the parameters as before: a time as
    /// a `date`, or 5000000000 as an `integer`.
    pub(super) is_doubtful: bool,
}

struct Known {
    statement: Statement,
    name: Option<Arc<str>>,
    /// When the types of its parameters were last checked.
    checked: Instant,
    used: u64,
    /// How often it has run.
    runs: u32,
    /// Whether its last run did not meet an expectation, such as a count of rows.
    missed: bool,
    /// Whether it calls a function that may do more than read.
    has_effects: bool,
}

impl Statements {
    /// Finds a statement and marks it as used.
    pub(super) fn reuse(&mut self, ask: &Asked) -> Option<Cached> {
        self.clock += 1;
        let known = self.known.get_mut(&ask.text)?;
        known.used = self.clock;
        let mut params = ask.params.iter().zip(known.statement.params());
        let is_old = !ask.params.is_empty() && known.checked.elapsed() > TYPES_LAST;
        let is_doubtful = is_old || !params.all(|(param, ty)| is_exact(param, ty));
        if is_doubtful {
            known.checked = Instant::now();
        }
        Some(Cached { parsed: known.statement.clone(), name: known.name.clone(), is_doubtful })
    }

    /// Whether the last run met the expectations, or there was none.
    pub(super) fn is_trusted(&self, text: &str) -> bool {
        self.known.get(text).is_none_or(|known| !known.missed)
    }

    /// Whether the statement calls a function that may do more than read.
    pub(super) fn has_effects(&self, text: &str) -> bool {
        self.known.get(text).is_none_or(|known| known.has_effects)
    }

    /// Whether it is here.
    pub(super) fn knows(&self, text: &str) -> bool {
        self.known.contains_key(text)
    }

    /// Remembers whether a run did not meet an expectation.
    pub(super) fn note_run(&mut self, text: &str, missed: bool) {
        if let Some(known) = self.known.get_mut(text) {
            (known.missed, known.runs) = (missed, known.runs.saturating_add(1));
        }
    }

    /// Its table is as when it was parsed, which is as good as a check of its parameters' types.
    pub(super) fn note_unchanged(&mut self, text: &str, at: Instant) {
        if let Some(known) = self.known.get_mut(text) {
            known.checked = at;
        }
    }

    /// How often it has run since it was parsed.
    pub(super) fn runs(&self, text: &str) -> u32 {
        self.known.get(text).map_or(0, |known| known.runs)
    }

    /// Has it parsed again at its next use.
    pub(super) fn forget(&mut self, text: &str) {
        self.known.remove(text);
    }

    /// Keeps a statement; dropping the one that gives way closes it on the server.
    pub(super) fn put(
        &mut self,
        text: &str,
        (statement, name): (Statement, Option<Arc<str>>),
        has_effects: bool,
    ) {
        if self.known.len() >= STATEMENTS_MAX {
            let oldest = self.known.iter().min_by_key(|(_, known)| known.used);
            let oldest = oldest.map(|(text, _)| text.clone()).expect("the cache is full");
            self.known.remove(&oldest);
        }
        self.clock += 1;
        let (checked, used) = (Instant::now(), self.clock);
        let known = Known { statement, name, checked, used, runs: 0, missed: false, has_effects };
        self.known.insert(text.into(), known);
    }
}
