//! The table of steps: what goes from it, and what is said if it is not as it should be.

use std::sync::Arc;

use handfast_core::{id::RunId, vote::Reply};
use handfast_participants::Level;

use super::{StepBed, act, done, open, undo};
use crate::conformance::{START, branch};

fn broken(reply: Reply) -> String {
    let Reply::Broken(why) = reply else { panic!("expected a case for an operator: {reply:?}") };
    why
}

pub async fn marks_go_a_day_after_their_run_is_found_finished(bed: &dyn StepBed) {
    let db = open(bed, |settings| settings.start.number = 1);
    let (table, cluster) = (bed.steps(), bed.cluster());
    let [waits, reopened, ended] = [(); 3].map(|()| branch(bed));
    let mut of_successor = branch(bed);
    of_successor.run.epoch = 2;
    let take = |id| act(id, [bed.add(1, -1), bed.read(1)]);
    for id in [&waits, &reopened, &ended, &of_successor] {
        assert!(matches!(db.run_step(take(id)).await, Reply::Done(_)));
    }
    // More than two pages, of which every second run is open; and the mark of another cluster.
    let names = (0..2100).map(|number| format!("hf1_{cluster}_0_1{number}_0"));
    let rows = names.chain(["hf1_other_0_1_0".into()]).map(|id| format!("('{id}', 'do', 'g')"));
    let rows = rows.collect::<Vec<_>>().join(",");
    bed.admin(&format!("INSERT INTO {table} (branch, op, gid) VALUES {rows}")).await;
    bed.admin(&format!("UPDATE {table} SET at = '2001-01-01'")).await;
    let prune = async |open: Vec<RunId>| {
        let is_open =
            move |run: RunId| open.contains(&run) || (run.epoch, run.number % 2) == (0, 0);
        db.prune_steps(Arc::new(is_open)).await.unwrap();
        bed.count(&format!("SELECT COUNT(*) FROM {table} WHERE op = 'do'")).await
    };
    let hours_pass = async |hours| {
        let earlier = format!("ended_s = ended_s - {hours} * 3600 WHERE ended_s > 0");
        bed.admin(&format!("UPDATE {table} SET {earlier}")).await;
    };
    assert_eq!(prune(vec![waits.run]).await, 2105);
    hours_pass(23).await;
    assert_eq!(prune(vec![waits.run]).await, 2105);
    hours_pass(2).await;
    assert_eq!(prune(vec![waits.run, reopened.run]).await, 1054);
    assert_eq!(prune(vec![]).await, 1054, "their day begins only now");
    let left = format!("SELECT COUNT(*) FROM {table} WHERE branch = '{ended}'");
    assert_eq!(bed.count(&left).await, 0);
    for id in [&waits, &reopened, &of_successor] {
        assert!(matches!(db.run_step(take(id)).await, Reply::Done(_)));
    }
    assert_eq!(bed.value(1).await, Some(START - 4));
}

pub async fn a_missing_or_foreign_mark_needs_an_operator(bed: &dyn StepBed) {
    let (db, id) = (bed.participant(2), branch(bed));
    let mut back = undo(&id, [bed.add(1, 30)]);
    back.is_known_done = true;
    assert!(broken(db.run_step(back.clone()).await).contains("lacks its mark"));
    let mut take = act(&id, [bed.add(1, -30)]);
    assert_eq!(db.run_step(take.clone()).await, done("{}"));
    take.branch.gid = "another".into();
    assert!(broken(db.run_step(take).await).contains("another log"));
    assert_eq!(db.run_step(back).await, done(""));
    assert_eq!(bed.value(1).await, Some(START));
}

pub async fn an_unfit_table_is_not_used(bed: &dyn StepBed) {
    let (db, table) = (bed.participant(2), bed.steps());
    let found = async || {
        let mut found = db.check().await;
        found.retain(|one| one.code.starts_with("sql_steps"));
        found.pop()
    };
    assert_eq!(found().await.map(|one| (one.level, one.code)), Some((Level::Ok, "sql_steps_work")));
    bed.admin(&format!("ALTER TABLE {table} RENAME COLUMN op TO other")).await;
    let off = found().await.unwrap();
    assert_eq!((off.level, off.code), (Level::Warning, "sql_steps_off"));
    let why = broken(db.run_step(act(&branch(bed), [bed.add(1, -30)])).await);
    assert!(why.contains("with the key (branch, op)"), "{why}");
    // Who runs no steps needs no table, and gets none.
    bed.admin(&format!("DROP TABLE {table}")).await;
    db.prune_steps(Arc::new(|_| false)).await.unwrap();
    assert_eq!((found().await, bed.value(1).await), (None, Some(START)));
}
