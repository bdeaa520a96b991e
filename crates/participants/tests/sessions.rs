//! Session branches on real servers. The node and the application are two users, each with only
//! the rights that the manual lists.

mod mysql;
mod postgres;

use std::{
    sync::mpsc,
    time::{Duration, Instant},
};

use handfast_core::{
    id::BranchId,
    vote::{Ack, Proof, Vote},
};
use handfast_participants::{
    Branch, Epoch, EpochClaim, Mark, Participant, Party, Preparer, SessionSql, Wait,
};

use crate::conformance::{AMPLE, Bed, START, ask, branch, commit_work, own, work, yes};

/// A database with a user for applications.
trait Shop {
    type App: App;

    fn bed(&self) -> &dyn Bed;

    /// A connection of the application.
    async fn app(&self) -> Self::App;

    /// The same, to another database.
    async fn elsewhere(&self) -> Self::App;

    /// The same, as the user of the node.
    async fn with_the_nodes_user(&self) -> Self::App;

    /// Adds 1 to the value of a key.
    fn add(&self, key: i64) -> String;

    /// Prepares a change of key 9 under an id, without a mark.
    fn stray(&self, id: &BranchId) -> Vec<String>;

    /// Lets the node end connections of the application.
    async fn allow_ending(&self);
}

trait App {
    async fn send(&mut self, text: &str) -> Result<(), String>;

    /// The settings that a session branch changes.
    async fn settings(&mut self) -> String;

    async fn close(self);

    async fn all(&mut self, texts: &[String]) -> Result<(), String> {
        for text in texts {
            self.send(text).await?;
        }
        Ok(())
    }
}

/// An application that has begun a branch and changed key 1.
async fn working<S: Shop>(
    shop: &S,
    db: &dyn Participant,
    within: Duration,
) -> (BranchId, SessionSql, S::App) {
    let (id, mut app) = (branch(shop.bed()), shop.app().await);
    let sql = db.session(ask(&id), within).await.unwrap();
    app.all(&sql.begin).await.unwrap();
    app.send(&shop.add(1)).await.unwrap();
    (id, sql, app)
}

async fn prepared(shop: &impl Shop, db: &dyn Participant) -> (BranchId, SessionSql) {
    let (id, sql, mut app) = working(shop, db, AMPLE).await;
    app.all(&sql.prepare).await.unwrap();
    app.close().await;
    (id, sql)
}

/// The reason why a branch does not count as prepared.
async fn not_prepared(db: &dyn Participant, id: &BranchId) -> String {
    match db.session_vote(ask(id), AMPLE).await.vote {
        Vote::Lost(why) if why.code == "not_prepared" => why.message,
        vote => panic!("expected not_prepared, got {vote:?}"),
    }
}

async fn abort(db: &dyn Participant, id: &BranchId) -> Ack {
    let start = Instant::now();
    loop {
        match db.abort_session(id.clone(), Proof::default()).await {
            ack @ (Ack::InProgress(_) | Ack::Unknown(_)) => {
                assert!(start.elapsed() < AMPLE, "{ack}");
            }
            ack => return ack,
        }
        crate::conformance::pause().await;
    }
}

/// Requires that key 1 is unchanged, and that nobody holds it.
async fn is_untouched(shop: &impl Shop, db: &dyn Participant) {
    let bed = shop.bed();
    commit_work(db, bed, work([bed.add(1, 10)])).await.unwrap();
    assert_eq!((bed.value(1).await, own(db).await), (Some(START + 10), Vec::new()));
}

async fn a_session_commits_once(shop: &impl Shop) {
    let (bed, mut app) = (shop.bed(), shop.app().await);
    let (db, id) = (bed.participant(2), branch(bed));
    let asked = Branch { id: id.clone(), gid: "order-:a:1".into() };
    let sql = db.session(asked.clone(), AMPLE).await.unwrap();
    for text in [&sql.begin, &sql.prepare, &sql.rollback].into_iter().flatten() {
        assert!(!text.replace(": ", "").contains(['%', '?', '$', ':']), "{text}");
    }
    app.all(&[sql.begin.clone(), vec![shop.add(1)], sql.prepare].concat()).await.unwrap();
    app.close().await;
    let proof = yes(db.session_vote(asked.clone(), AMPLE).await);
    assert_eq!(bed.value(1).await, Some(START));
    for db in [&db, &bed.participant(2)] {
        assert_eq!(db.commit(id.clone(), proof.clone()).await, Ack::Finished);
    }
    assert_eq!(bed.value(1).await, Some(START + 1));
    assert_eq!(db.marks(vec![(id.clone(), proof)]).await.unwrap(), [Mark::Present]);
    assert_eq!(db.marks_since(1000, 1).await.unwrap(), [(id.clone(), asked.gid.to_string())]);
    assert!(shop.app().await.all(&sql.begin).await.is_err(), "begun again");
    assert!(matches!(abort(&*db, &id).await, Ack::Heuristic(_)));
    // The node's connections are under their own role again.
    commit_work(&*db, bed, work([bed.add(2, 1)])).await.unwrap();
    let found = db.check().await;
    assert!(found[0].message.contains("session branches work for"), "{found:?}");
}

async fn an_abort_bars_and_leaves_no_mark(shop: &impl Shop) {
    let db = shop.bed().participant(2);
    let (id, sql) = prepared(shop, &*db).await;
    let proof = yes(db.session_vote(ask(&id), AMPLE).await);
    for _ in 0..2 {
        assert_eq!(db.abort_session(id.clone(), proof.clone()).await, Ack::Finished);
    }
    assert!(shop.app().await.all(&sql.begin).await.is_err(), "begun again");
    assert_eq!(db.marks(vec![(id.clone(), proof.clone())]).await.unwrap(), [Mark::Missing]);
    assert_eq!(db.marks_of(ask(&id).gid).await.unwrap(), []);
    assert_eq!(db.marks_since(1000, 10).await.unwrap(), []);
    assert!(matches!(db.commit(id, proof).await, Ack::Heuristic(_) | Ack::Broken(_)));
    is_untouched(shop, &*db).await;
}

async fn nothing_begins_after_an_abort(shop: &impl Shop) {
    let (db, id) = (shop.bed().participant(2), branch(shop.bed()));
    let sql = db.session(ask(&id), AMPLE).await.unwrap();
    assert!(not_prepared(&*db, &id).await.contains("nothing is prepared"));
    assert_eq!(abort(&*db, &id).await, Ack::Finished);
    let why = shop.app().await.all(&sql.begin).await.unwrap_err();
    assert!(why.contains("uplicate"), "{why}");
}

async fn a_late_prepare_is_rolled_back(shop: &impl Shop) {
    let db = shop.bed().participant(2);
    let (id, sql, mut app) = working(shop, &*db, AMPLE).await;
    not_prepared(&*db, &id).await;
    let ack = db.abort_session(id.clone(), Proof::default()).await;
    assert!(matches!(ack, Ack::InProgress(_)), "{ack}");
    app.all(&sql.prepare).await.unwrap();
    app.close().await;
    assert_eq!(abort(&*db, &id).await, Ack::Finished);
    is_untouched(shop, &*db).await;
}

async fn an_abort_ends_a_paused_application(shop: &impl Shop) {
    shop.allow_ending().await;
    let db = shop.bed().participant(2);
    let (id, sql, mut app) = working(shop, &*db, 10 * AMPLE).await;
    assert_eq!(abort(&*db, &id).await, Ack::Finished);
    is_untouched(shop, &*db).await;
    assert!(app.all(&sql.prepare).await.is_err());
}

async fn an_abort_spares_an_application_that_rolls_back(shop: &impl Shop) {
    shop.allow_ending().await;
    let db = shop.bed().participant(2);
    let (id, sql, mut app) = working(shop, &*db, 10 * AMPLE).await;
    // A paused clock stands still while a blocking task runs, so the application is never too slow.
    let (clock_holder, dropped) = mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || dropped.recv());
    tokio::time::pause();
    let (ack, ()) = tokio::join!(db.abort_session(id, Proof::default()), async {
        // Far more round trips than the abort needs to end a connection.
        for _ in 0..1_000 {
            app.send(&shop.add(1)).await.unwrap();
        }
        app.all(&sql.rollback).await.unwrap();
        tokio::time::resume();
        drop(clock_holder);
    });
    assert_eq!(ack, Ack::Finished);
    is_untouched(shop, &*db).await;
    app.send(&shop.add(2)).await.unwrap();
}

async fn the_database_ends_a_paused_application(shop: &impl Shop) {
    let db = shop.bed().participant(2);
    let (_, sql, mut app) = working(shop, &*db, Duration::from_secs(3)).await;
    is_untouched(shop, &*db).await;
    assert!(app.all(&sql.prepare).await.is_err());
    let why = shop.app().await.all(&sql.begin).await.unwrap_err();
    assert!(why.contains("deadline"), "{why}");
}

async fn a_rollback_leaves_the_connection_as_it_was(shop: &impl Shop) {
    let (db, mut app) = (shop.bed().participant(2), shop.app().await);
    let (id, before) = (branch(shop.bed()), app.settings().await);
    let sql = db.session(ask(&id), AMPLE).await.unwrap();
    app.all(&sql.begin).await.unwrap();
    app.send(&shop.add(1)).await.unwrap();
    assert_ne!(app.settings().await, before);
    let why = shop.app().await.all(&sql.begin).await.unwrap_err();
    assert!(why.contains("another connection"), "{why}");
    app.all(&sql.rollback).await.unwrap();
    assert_eq!(app.settings().await, before);
    assert_eq!(db.abort_session(id, Proof::default()).await, Ack::Finished);
    is_untouched(shop, &*db).await;
}

async fn another_database_is_refused(shop: &impl Shop) {
    let db = shop.bed().participant(2);
    let sql = db.session(ask(&branch(shop.bed())), AMPLE).await.unwrap();
    let why = shop.elsewhere().await.all(&sql.begin).await.unwrap_err();
    assert!(why.contains("another server or database"), "{why}");
}

async fn orphans_are_finished_without_a_proof(shop: &impl Shop) {
    let bed = shop.bed();
    let (id, _) = prepared(shop, &*bed.participant(2)).await;
    let db = bed.participant(2);
    assert_eq!(own(&*db).await, std::slice::from_ref(&id));
    let by = db.preparer(id.clone()).await.unwrap();
    assert!(matches!(by, Preparer::Other { can_finish: true, .. }), "{by:?}");
    assert_eq!(db.abort(id.clone(), Proof::default()).await, Ack::Finished);
    assert_eq!(db.preparer(id).await.unwrap(), Preparer::Gone);
    is_untouched(shop, &*db).await;
    let (id, _) = prepared(shop, &*db).await;
    assert_eq!(db.commit(id, Proof::default()).await, Ack::Finished);
    assert_eq!(bed.value(1).await, Some(START + 11));
}

async fn a_stray_is_neither_a_vote_nor_a_node(shop: &impl Shop) {
    let (bed, mut app) = (shop.bed(), shop.app().await);
    let (db, stray, ours) = (bed.participant(2), branch(bed), branch(bed));
    let proof = yes(db.prepare(ask(&ours), work([bed.add(1, 1)]), AMPLE).await);
    app.all(&shop.stray(&stray)).await.unwrap();
    app.close().await;
    assert!(not_prepared(&*db, &stray).await.contains("lacks its mark"));
    assert!(matches!(db.preparer(stray.clone()).await.unwrap(), Preparer::Other { .. }));
    // A copy of the node that has the same start.
    assert_eq!(bed.participant(2).preparer(ours.clone()).await.unwrap(), Preparer::Node);
    assert_eq!(db.abort(ours, proof).await, Ack::Finished);
    bed.finish(stray, false).await;
}

async fn waits_name_sessions(shop: &impl Shop) {
    let bed = shop.bed();
    let (db, other) = (bed.participant(4), branch(bed));
    let (id, sql, mut app) = working(shop, &*db, AMPLE).await;
    let wait = Wait { waiter: Party::Branch(other.clone()), holder: Party::Branch(id) };
    let (voted, ()) = tokio::join!(db.prepare(ask(&other), work([bed.add(1, 1)]), AMPLE), async {
        let start = Instant::now();
        while !db.waits().await.unwrap().contains(&wait) {
            assert!(start.elapsed() < AMPLE / 2, "the wait is not told");
            // The servers refresh their lists only while nobody reads them.
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        app.all(&sql.rollback).await.unwrap();
    });
    assert_eq!(db.abort(other, yes(voted)).await, Ack::Finished);
}

async fn a_new_owner_leaves_sessions_alone(shop: &impl Shop) {
    let (id, mut app) = (branch(shop.bed()), shop.with_the_nodes_user().await);
    let sql = shop.bed().participant(2).session(ask(&id), AMPLE).await.unwrap();
    app.all(&sql.begin).await.unwrap();
    let (next, epoch) = (shop.bed().participant(2), Epoch { number: 2, id: 1, progress: 0 });
    assert_eq!(next.claim_epoch(epoch, Vec::new()).await.unwrap(), EpochClaim::Ours);
    app.all(&sql.prepare).await.unwrap();
    app.close().await;
    let proof = yes(next.session_vote(ask(&id), AMPLE).await);
    assert_eq!(next.commit(id, proof).await, Ack::Finished);
}

/// Makes a test of every case, for the shop that a function makes.
macro_rules! cases {
    ($make:path) => {
        $crate::sessions::cases! { $make =>
            a_session_commits_once
            an_abort_bars_and_leaves_no_mark
            nothing_begins_after_an_abort
            a_late_prepare_is_rolled_back
            an_abort_ends_a_paused_application
            an_abort_spares_an_application_that_rolls_back
            the_database_ends_a_paused_application
            a_rollback_leaves_the_connection_as_it_was
            another_database_is_refused
            orphans_are_finished_without_a_proof
            a_stray_is_neither_a_vote_nor_a_node
            waits_name_sessions
            a_new_owner_leaves_sessions_alone
        }
    };
    ($make:path => $($case:ident)*) => {
        $(
            #[tokio::test]
            async fn $case() {
                if let Some(shop) = $make(stringify!($case)).await {
                    $crate::sessions::$case(&shop).await;
                }
            }
        )*
    };
}
use cases;
