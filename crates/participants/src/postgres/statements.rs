//! The prepared statements of one connection: a bounded cache, least recently used out first.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::work::Statement as Asked;
use tokio_postgres::Statement;

use super::{effects::Effects, params::is_exact, text};

/// How long a statement is used before it is parsed again. The server does not notice that a new
/// table hides another in the search path, or that a parameter should now compare as `citext`.
const PARSED_LASTS: Duration = Duration::from_secs(1);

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

/// A statement that is ready to run.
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
    /// When it was parsed, or last known to mean the same as then.
    checked: Instant,
    /// Whether it has a literal such as `'now'`, which the server reads only when it parses.
    reads_clock: bool,
    used: u64,
    /// How often it has run.
    runs: u32,
    /// Whether its last run did not meet an expectation, such as a count of rows.
    missed: bool,
    /// Of the functions that it calls.
    effects: Effects,
}

impl Statements {
    /// Finds a statement that need not be parsed again, and marks it as used.
    pub(super) fn reuse(&mut self, ask: &Asked) -> Option<Cached> {
        self.clock += 1;
        let known = self.known.get_mut(&ask.text)?;
        known.used = self.clock;
        if known.reads_clock || known.checked.elapsed() > PARSED_LASTS {
            return None;
        }
        let mut params = ask.params.iter().zip(known.statement.params());
        let is_doubtful = !params.all(|(param, ty)| is_exact(param, ty));
        Some(Cached { parsed: known.statement.clone(), name: known.name.clone(), is_doubtful })
    }

    /// A statement that was just put here.
    pub(super) fn just_parsed(&self, text: &str) -> Cached {
        let known = self.known.get(text).expect("the cache holds a whole chunk");
        Cached { parsed: known.statement.clone(), name: known.name.clone(), is_doubtful: false }
    }

    /// Whether the last run met the expectations, or there was none.
    pub(super) fn is_trusted(&self, text: &str) -> bool {
        self.known.get(text).is_none_or(|known| !known.missed)
    }

    /// Whether the statement calls a function that may do more than read.
    pub(super) fn has_effects(&self, text: &str) -> bool {
        self.known.get(text).is_none_or(|known| known.effects != Effects::None)
    }

    /// Whether the statement is known to be one that may change how the server reads later ones.
    pub(super) fn may_change_meanings(&self, text: &str) -> bool {
        match self.known.get(text) {
            _ if !text::is_plain(text) => !text::locks_table(text),
            Some(known) => known.effects == Effects::Any,
            None => text::calls(text).any(|name| name == "set_config"),
        }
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

    /// Its table is as when it was parsed, which is as good as parsing it again.
    pub(super) fn note_unchanged(&mut self, text: &str, at: Instant) {
        if let Some(known) = self.known.get_mut(text) {
            known.checked = at;
        }
    }

    /// How often it has run since it came here.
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
        effects: Effects,
    ) {
        let (runs, missed) = self.known.remove(text).map_or((0, false), |it| (it.runs, it.missed));
        if self.known.len() >= STATEMENTS_MAX {
            let oldest = self.known.iter().min_by_key(|(_, known)| known.used);
            let oldest = oldest.map(|(text, _)| text.clone()).expect("the cache is full");
            self.known.remove(&oldest);
        }
        self.clock += 1;
        let (checked, used, reads_clock) = (Instant::now(), self.clock, text::reads_clock(text));
        let known = Known { statement, name, checked, reads_clock, used, runs, missed, effects };
        self.known.insert(text.into(), known);
    }
}
