//! Parses and runs the statements of callers, each in a request of its own.

use std::{
    pin::pin,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use futures_util::{
    TryStreamExt,
    future::{join, join_all, join3},
};
use handfast_core::{
    vote::Cause::Business,
    work::{Rows, Statement as Asked},
};
use tokio::sync::Notify;
use tokio_postgres::Statement;

use crate::{
    output::{Output, Returns},
    postgres::{
        effects::Effects,
        errors::Fault,
        params::{self, Bound},
        session::Session,
        statements::Cached,
        text,
        values::{self, Returned},
    },
    refusal,
    sql::{RESULT_BYTES_MAX, excerpt},
};

/// Where rows go.
pub(super) struct Room<'a> {
    /// How many bytes of rows may still be returned.
    bytes: AtomicUsize,
    /// Notified when they are exceeded.
    pub(super) exceeded: Notify,
    pub(super) output: Option<&'a Output>,
}

/// How far the statements of a branch are prepared.
#[derive(Default)]
pub(super) struct ParsingProgress {
    pub(super) done: usize,
    has_changed_meanings: bool,
}

/// The count of a statement's rows, the rows if they are asked for, and its part of the output.
pub(super) type Fetched = (u64, Option<Rows>, Option<Returns>);

impl<'a> Room<'a> {
    pub(super) fn new(output: Option<&'a Output>) -> Self {
        Self { bytes: RESULT_BYTES_MAX.into(), exceeded: Notify::new(), output }
    }
}

impl Session {
    /// The prepared forms of the next statements of `all`, behind those that are `done`: of at
    /// least one, and at most `together`.
    ///
    /// The server reads names, literals and the types of parameters when it parses. So behind a
    /// statement that may change their meaning, as `SET` does, each is parsed in its turn, and is
    /// not shared with other branches.
    pub(super) async fn prepare_next(
        &mut self,
        begin: &mut Option<&str>,
        all: &[Asked],
        ParsingProgress { done, has_changed_meanings }: &mut ParsingProgress,
        together: usize,
    ) -> Result<Vec<Cached>, Fault> {
        let rest = &all[*done..];
        if *has_changed_meanings {
            let parsed = self.client().prepare(&rest[0].text).await?;
            *done += 1;
            return Ok(vec![Cached { parsed, name: None, is_doubtful: false }]);
        }
        let mut chunk = &rest[..rest.len().min(together)];
        if let Some(at) = self.first_change_of_meanings(chunk) {
            chunk = &chunk[..=at];
        }
        let mut known = self.prepare_statements(begin, chunk).await?;
        // Only now are the functions of new statements known.
        if let Some(at) = self.first_change_of_meanings(chunk) {
            known.truncate(at + 1);
            *has_changed_meanings = true;
        }
        *done += known.len();
        Ok(known)
    }

    fn first_change_of_meanings(&self, chunk: &[Asked]) -> Option<usize> {
        chunk.iter().position(|ask| self.statements.may_change_meanings(&ask.text))
    }

    /// The prepared form of each statement. What is new to this connection is parsed inside the
    /// block, in the same trip as its BEGIN.
    async fn prepare_statements(
        &mut self,
        begin: &mut Option<&str>,
        chunk: &[Asked],
    ) -> Result<Vec<Cached>, Fault> {
        let known: Vec<_> = chunk.iter().map(|ask| self.statements.reuse(ask)).collect();
        let unknown = chunk.iter().zip(&known).filter(|(_, known)| known.is_none());
        let mut new: Vec<&str> = unknown.map(|(ask, _)| ask.text.as_str()).collect();
        new.sort_unstable();
        new.dedup();
        if !new.is_empty() {
            let all = Box::pin(join3(
                self.batch(begin.take()),
                join_all(new.iter().map(|text| self.client().prepare(text))),
                self.acting(&new),
            ));
            let ((begun, parsed, acting), mut names) = self.pipelines().with_names(all).await;
            begun?;
            self.answered = true;
            let parsed = parsed.into_iter().collect::<Result<Vec<_>, _>>()?;
            let acting = acting?;
            for (text, parsed) in new.into_iter().zip(parsed) {
                let effects = text::calls(text).filter_map(|name| acting.get(&name).copied()).max();
                let effects = text::updates_settings(text).then_some(Effects::Any).or(effects);
                let name = names.remove(text).map(Into::into);
                self.statements.put(text, (parsed, name), effects.unwrap_or_default());
            }
        }
        let known = known
            .into_iter()
            .zip(chunk)
            .map(|(known, ask)| known.unwrap_or_else(|| self.statements.just_parsed(&ask.text)));
        Ok(known.collect())
    }

    /// As [`Session::fetch`]. If the types of its parameters are in doubt, the statement is parsed
    /// again in the same round trip, and fails if they have changed.
    pub(super) async fn run(
        &self,
        ask: &Asked,
        known: &Cached,
        room: &Room<'_>,
    ) -> Result<Fetched, Fault> {
        let fetch = self.fetch(ask, &known.parsed, room);
        if !known.is_doubtful {
            return fetch.await;
        }
        let (parsed, fetched) = join(self.client().prepare(&ask.text), fetch).await;
        params::check_unchanged(ask, &known.parsed, parsed.map_err(Fault::from))?;
        fetched
    }

    /// Runs one statement.
    async fn fetch(
        &self,
        ask: &Asked,
        known: &Statement,
        room: &Room<'_>,
    ) -> Result<Fetched, Fault> {
        let columns = || known.columns().iter().map(|column| column.name().into()).collect();
        let mut rows = ask.returns.then(|| Rows { columns: columns(), rows: Vec::new() });
        let is_output = room.output.is_some() && !known.columns().is_empty();
        let mut returns = is_output.then(|| Returns::new(columns()));
        let params = ask.params.iter().map(Bound);
        let mut stream = pin!(self.client().query_raw(known, params).await?);
        while let Some(row) = stream.try_next().await? {
            if let Some(returns) = &mut returns {
                returns.push(|| values::cells(&row));
            }
            let Some(rows) = &mut rows else { continue };
            let take = |left: usize| left.checked_sub(row.raw_size_bytes());
            if room.bytes.try_update(Relaxed, Relaxed, take).is_err() {
                room.exceeded.notify_one();
                return Err(Fault::too_large());
            }
            let values = (0..row.len()).map(|at| Ok(row.try_get::<_, Returned>(at)?.0));
            rows.rows.push(values.collect::<Result<_, tokio_postgres::Error>>()?);
        }
        let count = stream.rows_affected().unwrap_or(0);
        check_count(ask, count)?;
        Ok((count, rows, returns))
    }
}

pub(super) fn check_count(ask: &Asked, count: u64) -> Result<(), Fault> {
    match ask.rows {
        Some(wanted) if wanted != count => Err(Fault::ours(
            refusal::ROWS_MISMATCH,
            Business,
            format!("row count {count}, expected {wanted}, from: {}", excerpt(&ask.text)),
        )),
        _ => Ok(()),
    }
}
