//! Removes the marks of steps whose runs are over.
//!
//! A mark's age says nothing: its run may last a year. So one pass notes in `ended_s` when it has
//! found the run finished, and a pass a day later removes the mark. That day is for what comes
//! late: a try of an earlier owner, or a restart whose log lacks the run's end.

use handfast_core::{id::BranchId, vote::Refusal};

use super::{Database, IsOpen, table};
use crate::marks::KEPT_HOURS;

/// How many rows are looked at together.
const PAGE: usize = 1000;

/// The branch in the id of a branch or an item. Nothing else may be written into a statement.
fn branch_of(id: &str) -> Option<BranchId> {
    let (branch, item) = id.split_once('.').unwrap_or((id, "0"));
    item.parse::<u16>().ok().and(BranchId::parse(branch))
}

/// One pass. Where no step has ever run, there is no table, and none is made.
pub(crate) async fn prune<D: Database>(db: &D, is_open: IsOpen) -> Result<(), Refusal> {
    let Some(table) = table(db, false).await? else { return Ok(()) };
    let (steps, now_s) = (db.steps(), D::DIALECT.now_s);
    let is_old = format!("ended_s < {now_s} - {}", KEPT_HOURS * 3600);
    let mut behind = String::from("1 = 1");
    loop {
        let page = format!(
            "SELECT ended_s, branch FROM {table} WHERE {is_old} AND {behind} \
             AND branch LIKE '{}{}|_%' ESCAPE '|' ORDER BY ended_s, branch LIMIT {PAGE}",
            BranchId::PREFIX,
            steps.cluster
        );
        let rows = steps.ask(db.run_own(&page)).await?;
        let read = |row: &Vec<Option<String>>| match &row[..] {
            [Some(ended_s), Some(id)] => {
                Some((ended_s.parse::<i64>().ok()?, id.clone(), branch_of(id)?))
            }
            _ => None,
        };
        let marks: Vec<_> = rows.iter().filter_map(read).collect();
        let (mut ended, mut reopened, mut gone) = (Vec::new(), Vec::new(), Vec::new());
        // Of the runs of a later start, this one knows nothing.
        let last = steps.starts.last().number;
        let is_known = |id: &BranchId| id.cluster == steps.cluster && id.run.epoch <= last;
        for (ended_s, id, branch) in marks.iter().filter(|(.., branch)| is_known(branch)) {
            match (is_open(branch.run), *ended_s == 0) {
                (true, true) => {}
                (true, false) => reopened.push(format!("'{id}'")),
                (false, true) => ended.push(format!("'{id}'")),
                (false, false) => gone.push(format!("'{id}'")),
            }
        }
        for (branches, change) in [
            (ended, format!("UPDATE {table} SET ended_s = {now_s} WHERE")),
            (reopened, format!("UPDATE {table} SET ended_s = 0 WHERE")),
            (gone, format!("DELETE FROM {table} WHERE ended_s > 0 AND {is_old} AND")),
        ] {
            if !branches.is_empty() {
                let change = format!("{change} branch IN ({})", branches.join(", "));
                steps.ask(db.run_own(&change)).await?;
            }
        }
        match marks.last().filter(|_| rows.len() == PAGE) {
            Some((ended_s, id, _)) => behind = (D::DIALECT.behind)(*ended_s, id),
            None => return Ok(()),
        }
    }
}
