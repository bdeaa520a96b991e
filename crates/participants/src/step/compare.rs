//! Looks for the marks of steps that have committed, to find those that a database has lost.
//!
//! A missing mark proves a loss only if it cannot have been removed by its age, and cannot be
//! in the table of another `marker_table`, which the cluster's [birth row](crate::marks) tells.

use std::{collections::BTreeSet, time::Duration};

use handfast_core::{
    id::BranchId,
    vote::{Cause, Refusal},
};

use super::{
    Database, Texts,
    marks::{DO, UNDO},
    table,
};
use crate::{
    Mark, Unreachable,
    marks::{PROVES_HOURS, birth},
    service::item_id,
};

/// How many steps one statement looks for.
const AT_ONCE: usize = 1000;
/// The database's times are rounded to seconds, and an age is the difference of two.
const ROUNDING_S: f64 = 2.0;

/// A do, delivery or undo that the log shows as committed.
#[derive(Clone, Debug)]
pub struct EndedStep {
    /// The id under which its mark is stored.
    pub branch: BranchId,
    /// The position of its item, if the branch has `for_each`.
    pub item: Option<u16>,
    /// Whether it is an undo.
    pub is_undone: bool,
    /// The time since it has committed.
    pub age: Duration,
    /// The time since its run may first have been found finished; zero while that is open.
    pub finished_for: Duration,
}

impl EndedStep {
    fn id(&self) -> String {
        self.item.map_or_else(|| self.branch.to_string(), |item| item_id(&self.branch, item))
    }

    /// `table_age_s` is the time for which the cluster has used the marker table.
    fn must_have_mark(&self, table_age_s: Option<f64>) -> bool {
        self.finished_for.as_secs() < PROVES_HOURS.unsigned_abs() * 3600
            && table_age_s.is_some_and(|age_s| age_s + ROUNDING_S >= self.age.as_secs_f64())
    }
}

/// See [`crate::Participant::step_marks`].
pub(crate) async fn compare<D: Database>(
    db: &D,
    steps: Vec<EndedStep>,
) -> Result<Vec<Mark>, Unreachable> {
    match find_marks(db, &steps).await {
        Ok(Some(marks)) => Ok(marks),
        Err(why) if why.cause == Cause::Passing => Err(Unreachable(why.message)),
        // A table that is missing or unfit must not keep prepared branches from being compared.
        Ok(None) | Err(_) => Ok(vec![Mark::Unknown; steps.len()]),
    }
}

/// `None` if there is no table of steps.
async fn find_marks<D: Database>(
    db: &D,
    steps: &[EndedStep],
) -> Result<Option<Vec<Mark>>, Refusal> {
    let Some(table) = table(db, false).await? else { return Ok(None) };
    let ids: Vec<String> = steps.iter().map(EndedStep::id).collect();
    let mut rows = Texts::new();
    for some in ids.chunks(AT_ONCE) {
        // A do with a value is barred.
        let query = format!(
            "SELECT branch, op FROM {table} WHERE branch IN ('{}') \
             AND op IN ('{DO}', '{UNDO}') AND value IS NULL",
            some.join("', '")
        );
        let found = db.steps().ask(db.run_own(&query)).await?;
        rows.extend(found);
    }
    let query = format!(
        "SELECT {}, {} FROM {} WHERE branch = '{}'",
        D::DIALECT.now_s,
        D::DIALECT.at_s,
        db.marker_table(),
        birth(&db.steps().cluster)
    );
    let born = db.steps().ask(db.run_own(&query)).await?;
    Ok(Some(judge(steps, &rows, age_s(&born))))
}

/// The difference of the two times in the first row.
fn age_s(rows: &Texts) -> Option<f64> {
    let [Some(now_s), Some(at_s)] = &rows.first()?[..] else { return None };
    Some(now_s.parse::<f64>().ok()? - at_s.parse::<f64>().ok()?)
}

fn judge(steps: &[EndedStep], rows: &Texts, table_age_s: Option<f64>) -> Vec<Mark> {
    let mut present = BTreeSet::new();
    for row in rows {
        if let [Some(id), Some(op)] = &row[..] {
            present.insert((id.clone(), op.clone()));
        }
    }
    let mark = |step: &EndedStep| {
        let has = |op: &str| present.contains(&(step.id(), op.to_owned()));
        match (step.is_undone, has(DO)) {
            // An undo that has come since the log was read is no loss.
            (false, true) => Mark::Present,
            (true, true) if !has(UNDO) => Mark::Present,
            (true, _) => Mark::Missing,
            (false, false) if step.must_have_mark(table_age_s) => Mark::Missing,
            (false, false) => Mark::Unknown,
        }
    };
    steps.iter().map(mark).collect()
}

#[cfg(test)]
#[test]
fn a_mark_that_may_be_removed_or_in_another_table_is_unknown() {
    let mark = |finished_hours, table_age_s| {
        let step = EndedStep {
            branch: BranchId::parse("hf1_a_1_1_0").expect("it is an id"),
            item: None,
            is_undone: false,
            age: Duration::from_hours(100),
            finished_for: Duration::from_hours(finished_hours),
        };
        judge(&[step], &Texts::new(), table_age_s)[0]
    };
    let (old, new) = (Some(1e6), Some(1e3));
    assert_eq!([mark(0, old), mark(21, old)], [Mark::Missing; 2]);
    assert_eq!([mark(22, old), mark(0, new), mark(0, None)], [Mark::Unknown; 3]);
}
