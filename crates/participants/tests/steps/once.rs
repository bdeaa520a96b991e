//! Each step happens exactly once.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use handfast_core::{
    id::BranchId,
    plan::Verb,
    vote::{Ack, Reply, RetryAfter, Vote},
    work::{Isolation, Statement},
};
use handfast_participants::{Epoch, EpochClaim, Participant, SqlStep};
use handfast_testkit::{Fault, Relay};
use tokio::task::JoinHandle;

use super::{StepBed, act, code, done, open, settled, step, undo};
use crate::conformance::{AMPLE, START, ask, branch, no, plain, work, yes};

/// The output of reading a value.
fn read(value: i64) -> Reply {
    done(&format!(r#"{{"v":{value},"rows":[{{"v":{value}}}]}}"#))
}

pub async fn a_repeat_gives_the_first_output_whatever_its_statements(bed: &dyn StepBed) {
    let (db, id) = (bed.participant(2), branch(bed));
    let first = act(&id, [bed.add(1, -30), bed.read(1)]);
    assert_eq!(db.run_step(first.clone()).await, read(70));
    assert_eq!(db.run_step(first).await, read(70));
    let restarted = bed.participant(2);
    for edited in [bed.add(1, -1), bed.add(1, -1000), plain("COMMIT"), plain("nonsense")] {
        let mut again = act(&id, [edited]);
        again.refusal_is_final = true;
        assert_eq!(restarted.run_step(again).await, read(70));
    }
    let (quiet, delivery) = (branch(bed), branch(bed));
    for _ in 0..2 {
        assert_eq!(db.run_step(act(&quiet, [bed.add(1, -7)])).await, done("{}"));
        let deliver = step(Verb::Deliver, &delivery, [bed.add(1, -3), bed.read(1)]);
        assert_eq!(db.run_step(deliver).await, done(""));
    }
    assert_eq!(bed.value(1).await, Some(60));
}

pub async fn an_undo_runs_once_and_only_after_its_do(bed: &dyn StepBed) {
    let (db, id, early) = (bed.participant(2), branch(bed), branch(bed));
    assert_eq!(db.run_step(act(&id, [bed.add(1, -30)])).await, done("{}"));
    assert_eq!(code(db.run_step(undo(&id, [bed.add(1, -1000)])).await), "constraint");
    for _ in 0..2 {
        assert_eq!(db.run_step(undo(&id, [bed.add(1, 31)])).await, done(""));
        assert_eq!(db.run_step(undo(&early, [bed.add(1, 500)])).await, done(""));
        for late in [&id, &early] {
            assert_eq!(code(db.run_step(act(late, [bed.add(1, -30)])).await), "step_barred");
        }
    }
    assert_eq!(bed.value(1).await, Some(START + 1));
}

pub async fn a_refusal_leaves_nothing_and_bars_only_if_it_is_final(bed: &dyn StepBed) {
    let db = bed.participant(2);
    for (wrong, wanted) in [
        (Statement { rows: Some(1), ..bed.add(-1, 1) }, "rows_mismatch"),
        (bed.add(2, -1000), "constraint"),
        (bed.insert(2, 0), "constraint"),
        (plain("COMMIT"), "sql_not_allowed"),
        (plain("nonsense"), "sql_syntax"),
    ] {
        let id = branch(bed);
        let mut refused = act(&id, [bed.add(1, -1), wrong]);
        assert_eq!(code(db.run_step(refused.clone()).await), wanted);
        assert_eq!(db.run_step(act(&id, [bed.add(3, 1)])).await, done("{}"), "edited");
        let id = branch(bed);
        (refused.branch, refused.refusal_is_final) = (ask(&id), true);
        let why = db.run_step(refused).await;
        assert_eq!(db.run_step(act(&id, [bed.add(1, -1)])).await, why);
        assert_eq!(code(why), wanted);
        assert_eq!(db.run_step(undo(&id, [bed.add(1, 1)])).await, done(""));
    }
    let id = branch(bed);
    let mut paused = act(&id, [plain("nonsense")]);
    (paused.refusal_is_final, paused.pauses_at_fault) = (true, true);
    assert_eq!(code(db.run_step(paused).await), "sql_syntax");
    assert_eq!(db.run_step(act(&id, [bed.add(3, 1)])).await, done("{}"), "mended");
    assert_eq!((bed.value(1).await, bed.value(3).await), (Some(START), Some(START + 6)));
}

pub async fn tries_of_several_nodes_count_once(bed: &dyn StepBed) {
    let nodes = [bed.participant(4), bed.participant(4)];
    let levels = [Isolation::ReadCommitted, Isolation::RepeatableRead, Isolation::Serializable];
    for (key, isolation) in (1..=6).zip(levels.into_iter().cycle()) {
        let at = |mut step: SqlStep| {
            step.sql.isolation = Some(isolation);
            step
        };
        let all = |steps: [SqlStep; 4]| {
            let tries = steps.into_iter().zip(nodes.iter().cycle());
            join_all(tries.map(|(step, db)| settled(&**db, at(step))))
        };
        let take = |id: &BranchId| act(id, [bed.add(key, -10), bed.read(key)]);
        let id = branch(bed);
        assert_eq!(all([(); 4].map(|()| take(&id))).await, [(); 4].map(|()| read(90)));
        let id = branch(bed);
        let back = || undo(&id, [bed.add(key, 10)]);
        let replies = all([take(&id), back(), back(), take(&id)]).await;
        assert_eq!(replies[1..3], [done(""), done("")]);
        assert_eq!(bed.value(key).await, Some(90), "{replies:?}");
    }
}

/// Starts a do that changes key 1, and then waits for key 2 until the future is awaited.
async fn waiting_do<'a>(
    bed: &'a dyn StepBed,
    db: Arc<dyn Participant>,
    id: &BranchId,
) -> (JoinHandle<Reply>, impl Future<Output = ()> + use<'a>) {
    let (other, holder) = (bed.participant(2), branch(bed));
    let proof = yes(other.prepare(ask(&holder), work([bed.add(2, 1)]), AMPLE).await);
    let waits = act(id, [bed.add(1, -30), bed.add(2, 0)]);
    let running = tokio::spawn(async move { db.run_step(waits).await });
    bed.blocked().await;
    (running, async move { assert_eq!(other.abort(holder, proof).await, Ack::Finished) })
}

pub async fn an_undo_waits_for_a_do_that_is_under_way(bed: &dyn StepBed) {
    let (db, id) = (bed.participant(2), branch(bed));
    let (running, release) = waiting_do(bed, bed.participant(2), &id).await;
    let (undone, ()) = tokio::join!(settled(&*db, undo(&id, [bed.add(1, 31)])), release);
    assert_eq!((running.await.unwrap(), undone), (done("{}"), done("")));
    assert_eq!(bed.value(1).await, Some(START + 1));
}

pub async fn a_try_that_hangs_is_ended_by_the_next(bed: &dyn StepBed) {
    let db = open(bed, |settings| settings.lock_timeout = Duration::from_millis(200));
    for verb in [Verb::Undo, Verb::Deliver] {
        let id = branch(bed);
        let (hanging, release) = waiting_do(bed, bed.participant(2), &id).await;
        assert_eq!(settled(&*db, step(verb, &id, [bed.add(1, 5)])).await, done(""));
        let ended = hanging.await.unwrap();
        assert!(matches!(ended, Reply::Unsent(_) | Reply::RetryAfter(_)), "{ended:?}");
        release.await;
    }
    assert_eq!(bed.value(1).await, Some(START + 5));
}

pub async fn a_lock_timeout_is_tried_again(bed: &dyn StepBed) {
    let (db, id, holder) = (bed.participant(4), branch(bed), branch(bed));
    let proof = yes(db.prepare(ask(&holder), work([bed.add(2, 1)]), AMPLE).await);
    let mut waits = act(&id, [bed.add(1, -30), bed.add(2, 1)]);
    (waits.sql.lock_timeout_ms, waits.refusal_is_final) = (Some(50), true);
    let reply = db.run_step(waits.clone()).await;
    let Reply::RetryAfter(RetryAfter { detail, may_be_done: false, .. }) = reply else {
        panic!("{reply:?}")
    };
    assert!(detail.starts_with("lock_timeout: "), "{detail}");
    assert_eq!(db.abort(holder, proof).await, Ack::Finished);
    assert_eq!(settled(&*db, waits).await, done("{}"));
    assert_eq!(bed.value(1).await, Some(70));
}

pub async fn a_commit_without_an_answer_is_unknown(bed: &dyn StepBed) {
    for (key, arrives) in [(1, true), (2, false)] {
        let relay = Relay::to(&bed.settings().url);
        let fault = if arrives { Fault::LoseResponse } else { Fault::LoseRequest };
        relay.plan(bed.commit_text(), fault);
        let url = relay.url.clone();
        let (db, id) = (open(bed, |settings| settings.url = url), branch(bed));
        let reply = db.run_step(act(&id, [bed.add(key, -30), bed.read(key)])).await;
        assert!(matches!(reply, Reply::Unknown(_)), "{reply:?}");
        let value = if arrives { 70 } else { 99 };
        assert_eq!(settled(&*db, act(&id, [bed.add(key, -1), bed.read(key)])).await, read(value));
        assert_eq!(bed.value(key).await, Some(value));
    }
}

pub async fn too_many_rows_are_left_out_and_the_step_is_done_once(bed: &dyn StepBed) {
    let db = bed.participant(2);
    let rows = |bytes| {
        let text =
            format!("SELECT id, repeat('x', {bytes}) AS x FROM {} ORDER BY id", bed.values());
        Statement { returns: true, ..plain(&text) }
    };
    for (bytes, has_rows) in [(30_000, true), (50_000, false)] {
        let step = act(&branch(bed), [bed.add(1, -1), rows(bytes)]);
        let reply = db.run_step(step.clone()).await;
        assert!(db.run_step(step).await == reply, "the repeat differs");
        let Reply::Done(output) = reply else { panic!("{reply:?}") };
        let output: serde_json::Value = serde_json::from_str(&output.0).unwrap();
        let has = |name| output.get(name).is_some();
        assert_eq!((has("rows"), has("handfast.omitted"), has("x")), (has_rows, !has_rows, true));
        assert_eq!(output["id"], 1);
    }
    assert_eq!(bed.value(1).await, Some(START - 2));
}

pub async fn a_branch_that_prepares_has_an_output(bed: &dyn StepBed) {
    let (db, id) = (bed.participant(2), branch(bed));
    let quiet = Statement { returns: false, ..bed.read(1) };
    let (prepared, output) =
        db.prepare_with_output(ask(&id), work([bed.add(1, -30), quiet]), AMPLE).await;
    assert_eq!((done(&output), prepared.rows.len()), (read(70), 0));
    assert_eq!(db.commit(id, yes(prepared)).await, Ack::Finished);
    let prepare = |work| db.prepare_with_output(ask(&branch(bed)), work, AMPLE);
    let (prepared, output) = prepare(work([bed.read(1)])).await;
    assert_eq!((done(&output), prepared.rows.len(), prepared.vote), (read(70), 1, Vote::ReadOnly));
    let (prepared, output) = prepare(work([bed.read(1), bed.add(1, -1000)])).await;
    assert_eq!((&*no(prepared).code, &*output), ("constraint", ""));
}

pub async fn a_claim_leaves_our_own_step_of_an_older_run_alone(bed: &dyn StepBed) {
    let db = open(bed, |settings| settings.start.number = 2);
    let claim = || db.claim_epoch(Epoch { number: 2, id: 7, progress: 0 }, Vec::new());
    assert_eq!(claim().await.unwrap(), EpochClaim::Ours);
    let (running, release) = waiting_do(bed, db.clone(), &branch(bed)).await;
    assert_eq!(claim().await.unwrap(), EpochClaim::Ours);
    release.await;
    assert_eq!(running.await.unwrap(), done("{}"));
}
