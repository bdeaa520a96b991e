//! Stateless statements: those that can leave nothing on their connection, so that it needs no
//! cleaning. To clean costs the server a third of a short branch.
//!
//! Such a statement has the grammar of [keyed](crate::keyed) ones, and its table runs no code of
//! users. A migration can change that at any time, so each has a *watch*: a prepared query that
//! names the same table, and answers when it was last analysed. The server analyses it again after
//! every change of the table, as it does the statement itself. If the watch answers the same
//! behind the statement as before the catalog was read, the statement ran as the catalog said.
//! The watch of a branch's first statement also writes the mark, which saves a command.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, Instant},
};

use handfast_core::work::Sql;
use tokio_postgres::{SimpleQueryMessage, SimpleQueryRow, types::Type};

use super::{
    catalog::quoted,
    errors::Fault,
    marker::{insert_row, rows},
    session::Session,
    work::texts,
};
use crate::keyed::{self, TableName};

/// How often a statement runs before the catalog is read for it. That takes milliseconds.
const RUNS_BEFORE: u32 = 32;
/// Most statements of a branch that are watched. More watches would cost more than the cleaning.
const TOGETHER_MAX: usize = 4;
/// Most watches of one connection.
const WATCHES_MAX: usize = 128;
/// When the catalog is read again for a statement that was not stateless.
const AGAIN_AFTER: Duration = Duration::from_secs(60);
/// The same after a change of a table, which may come often.
const AFTER_CHANGE: Duration = Duration::from_secs(1);

/// Whether a statement could leave state although its table is one for keyed statements: by a
/// partition's key, a sequence, a built-in function such as `set_config`, a domain's check, or an
/// operator or cast that a user has written. `$2` says whether it may use defaults.
const MAY_LEAVE_STATE: &str = "SELECT (SELECT relispartition FROM pg_class \
        WHERE oid = to_regclass($1)) IS NOT FALSE \
    OR EXISTS (SELECT FROM pg_attribute \
        WHERE attrelid = to_regclass($1) AND attidentity <> '' AND $2) \
    OR EXISTS (SELECT FROM (SELECT conbin::text FROM pg_constraint \
            WHERE conrelid = to_regclass($1) UNION ALL SELECT adbin::text FROM pg_attrdef \
            WHERE adrelid = to_regclass($1) AND $2) AS expression (tree) \
        WHERE tree LIKE '%{COERCETODOMAIN %' \
        OR EXISTS (SELECT FROM regexp_matches(tree, 'funcid ([0-9]+)', 'g') AS id \
            JOIN pg_proc p ON p.oid = id[1]::oid \
            WHERE (provolatile = 'v' OR proname LIKE '%to_xml%') \
            AND proname NOT IN ('clock_timestamp', 'gen_random_uuid', 'uuidv4', 'uuidv7'))) \
    OR EXISTS (SELECT FROM pg_proc p JOIN pg_language l ON l.oid = p.prolang \
        WHERE lanname <> 'c' AND p.oid IN (SELECT oprcode::oid FROM pg_operator \
        WHERE oid >= 16384 UNION ALL SELECT castfunc FROM pg_cast WHERE oid >= 16384))";

/// The watches of one connection.
#[derive(Default)]
pub(super) struct Watches {
    by_text: HashMap<String, Watch>,
    /// The numbers of those of the current work, with what they are to answer. Empty unless all its
    /// statements are stateless.
    chosen: Vec<(usize, Stamp)>,
    /// Whether one has answered something else.
    has_changed: AtomicBool,
}

/// The answer of a watch: when it was analysed, and the table that the name means now.
type Stamp = String;

struct Watch {
    /// In the name of its prepared statements.
    number: usize,
    is_prepared: bool,
    verdict: Verdict,
}

enum Verdict {
    Stateless(Stamp),
    /// It may leave state, and is judged again from this time on.
    Doubtful(Instant),
}

impl Watches {
    pub(super) fn are_chosen(&self) -> bool {
        !self.chosen.is_empty()
    }

    /// After they were answered: whether no table of the current work has changed.
    pub(super) fn have_held(&self) -> bool {
        self.are_chosen() && !self.has_changed.load(Relaxed)
    }

    /// The prepared statement that writes the mark, with the first of the chosen watches.
    pub(super) fn mark_name(&self) -> String {
        self.chosen
            .first()
            .map_or_else(|| "handfast_mark".into(), |(number, _)| marking_name(*number))
    }

    /// The prepared queries of the other chosen watches.
    pub(super) fn further_names(&self) -> impl Iterator<Item = String> {
        self.chosen.iter().skip(1).map(|(number, _)| watch_name(*number))
    }

    /// Whether the answers to a mark and to the chosen watches prove that nothing was left.
    pub(super) fn are_unchanged(&self, answers: &[SimpleQueryMessage]) -> bool {
        let stamps = rows(answers).map(stamp);
        let are_unchanged = stamps.eq(self.chosen.iter().map(|(_, stamp)| Some(stamp.as_str())));
        self.has_changed.store(!are_unchanged, Relaxed);
        are_unchanged
    }

    fn is_due(&self, text: &str) -> bool {
        match self.by_text.get(text).map(|watch| &watch.verdict) {
            None => self.by_text.len() < WATCHES_MAX,
            Some(Verdict::Stateless(_)) => false,
            Some(Verdict::Doubtful(until)) => *until <= Instant::now(),
        }
    }

    fn expect(&mut self, sql: &Sql) {
        for text in texts(sql) {
            let Some(Watch { number, verdict: Verdict::Stateless(stamp), .. }) =
                self.by_text.get(text)
            else {
                return self.chosen.clear();
            };
            self.chosen.push((*number, stamp.clone()));
        }
    }
}

impl Session {
    /// Chooses the watches for the next work. Must be called outside of a block.
    pub(super) async fn choose_watches(&mut self, sql: &Sql, prepares: bool) -> Result<(), Fault> {
        self.watches.chosen.clear();
        if std::mem::take(self.watches.has_changed.get_mut()) {
            let until = Instant::now() + AFTER_CHANGE;
            for watch in self.watches.by_text.values_mut() {
                watch.verdict = Verdict::Doubtful(until);
            }
        }
        if !prepares || !self.has_prepared || sql.statements.len() > TOGETHER_MAX {
            return Ok(());
        }
        for text in texts(sql) {
            if self.watches.is_due(text) && self.statements.runs(text) >= RUNS_BEFORE {
                // Boxed, because every branch's future would carry its state.
                Box::pin(self.judge(text)).await?;
            }
        }
        self.watches.expect(sql);
        Ok(())
    }

    async fn judge(&mut self, text: &str) -> Result<(), Fault> {
        let number = self.watches.by_text.len();
        let new = Watch { number, is_prepared: false, verdict: Verdict::Doubtful(Instant::now()) };
        let mut watch = self.watches.by_text.remove(text).unwrap_or(new);
        watch.verdict = match self.stamp_if_stateless(text, &mut watch).await {
            Ok(Some(stamp)) => {
                // Its names may have meant something else when it was parsed.
                self.statements.forget(text);
                Verdict::Stateless(stamp)
            }
            Ok(None) | Err(Fault::Refused { .. }) => {
                Verdict::Doubtful(Instant::now() + AGAIN_AFTER)
            }
            Err(broken) => return Err(broken),
        };
        self.watches.by_text.insert(text.into(), watch);
        Ok(())
    }

    async fn stamp_if_stateless(
        &self,
        text: &str,
        watch: &mut Watch,
    ) -> Result<Option<Stamp>, Fault> {
        let (Some((table, columns)), Ok(marks)) = (keyed::postgres_names(text), &self.table) else {
            return Ok(None);
        };
        let (name, marking) = (watch_name(watch.number), marking_name(watch.number));
        if std::mem::take(&mut watch.is_prepared) {
            self.batch(Some(&format!("DEALLOCATE {marking}; DEALLOCATE {name}"))).await?;
        }
        let (mark, value) = (insert_row(marks, "VALUES ($1, $2)"), stamp_expression(&table, marks));
        // In one transaction, so that both have the same stamp. And before the catalog is read, so
        // that no change falls in between.
        let prepare = format!(
            "PREPARE {marking} AS {mark}, {value}; PREPARE {name} AS SELECT {value}; EXECUTE {name}"
        );
        let answers = self.client().simple_query(&prepare).await?;
        watch.is_prepared = true;
        let lower = text.to_ascii_lowercase();
        let uses_defaults = lower.contains("insert") || lower.contains("default");
        let is_stateless = self.is_stateless_at(&quoted(&table), &columns, uses_defaults).await?
            && self.is_stateless_at(marks, &[], true).await?;
        Ok(rows(&answers).next().and_then(stamp).filter(|_| is_stateless).map(str::to_owned))
    }

    async fn is_stateless_at(
        &self,
        table: &str,
        columns: &[String],
        uses_defaults: bool,
    ) -> Result<bool, Fault> {
        let Some(described) = self.describe(table).await? else { return Ok(false) };
        // Another name may be a function: PostgreSQL reads `t.f` as `f(t)`.
        if !columns.iter().all(|name| described.columns.contains_key(name)) {
            return Ok(false);
        }
        let found = self
            .client()
            .query_typed(MAY_LEAVE_STATE, &[(&table, Type::TEXT), (&uses_defaults, Type::BOOL)])
            .await?;
        Ok(found.first().is_some_and(|row| matches!(row.try_get(0), Ok(false))))
    }
}

/// The literal `'now'` is read when the query is analysed, and a `regclass` literal makes the query
/// depend on its table. A new table earlier in the search path changes neither, so a name without a
/// schema is also looked up at each run. The planner makes a constant of the rest.
fn stamp_expression(name: &TableName, marks: &str) -> String {
    let [table, marks] = [quoted(name).as_str(), marks]
        .map(|name| format!("E'{}'", name.replace('\\', r"\\").replace('\'', "''")));
    let analysed = format!(
        "CASE WHEN {table}::pg_catalog.regclass IS NOT NULL \
         AND {marks}::pg_catalog.regclass IS NOT NULL \
         THEN pg_catalog.encode(pg_catalog.timestamptz_send('now'::pg_catalog.timestamptz), 'hex') \
         END"
    );
    match name.schema {
        Some(_) => analysed,
        None => format!(
            "pg_catalog.concat({analysed}, pg_catalog.to_regclass({table})::pg_catalog.oid)"
        ),
    }
}

fn marking_name(number: usize) -> String {
    watch_name(number) + "_mark"
}

fn watch_name(number: usize) -> String {
    format!("handfast_watch_{number}")
}

fn stamp(row: &SimpleQueryRow) -> Option<&str> {
    row.get(row.len().checked_sub(1)?)
}
