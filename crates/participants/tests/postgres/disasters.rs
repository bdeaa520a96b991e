//! What is told after a crash, a restore and a fail-over of the server.

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::{BranchId, Cluster, RunId},
    vote::{Ack, Proof},
    work::Work,
};
use handfast_participants::{Mark, Participant, Settings, TlsMode};

use super::server::Server;
use crate::conformance::{AMPLE, ask, own, plain, until_known, work, yes};

const TABLE: &str = "CREATE TABLE t (a int)";

fn open(url: String) -> Arc<dyn Participant> {
    let settings = Settings {
        name: "test".into(),
        url,
        secret: None,
        ca_file: None,
        tls: TlsMode::Off,
        connections_max: 6,
        connect_timeout: Duration::from_secs(1),
        statement_timeout: Duration::from_secs(1),
        lock_timeout: Duration::from_secs(1),
        marker_table: "handfast_marker".into(),
        service: Default::default(),
        cluster: Cluster::new("disaster").unwrap(),
        start: Default::default(),
    };
    handfast_participants::open(settings).unwrap()
}

fn id(number: u64) -> BranchId {
    let cluster = Cluster::new("disaster").unwrap();
    BranchId { cluster, run: RunId { epoch: 1, number }, index: 0 }
}

fn insert() -> Work {
    work([plain("INSERT INTO t VALUES (1)")])
}

async fn prepare(db: &Arc<dyn Participant>, number: u64) -> (BranchId, Proof) {
    (id(number), yes(db.prepare(ask(&id(number)), insert(), AMPLE).await))
}

async fn hold(db: &Arc<dyn Participant>, number: u64) -> (BranchId, Proof) {
    (id(number), yes(db.hold(ask(&id(number)), insert(), AMPLE).await))
}

/// Asks until the answer is known: right after a crash, connections of the pool are dead.
async fn commit(db: &Arc<dyn Participant>, (id, proof): &(BranchId, Proof)) -> Ack {
    until_known(async || db.commit(id.clone(), proof.clone()).await).await
}

async fn commit_held(db: &Arc<dyn Participant>, (id, proof): &(BranchId, Proof)) -> Ack {
    until_known(async || db.commit_one_phase(id.clone(), proof.clone()).await).await
}

async fn abort(db: &Arc<dyn Participant>, (id, proof): &(BranchId, Proof)) -> Ack {
    until_known(async || db.abort(id.clone(), proof.clone()).await).await
}

async fn rows(server: &Server) -> i64 {
    server.client().await.query_one_scalar("SELECT count(*) FROM t", &[]).await.unwrap()
}

/// Commits wait for a standby only once the checkpointer has read that setting. The server accepts
/// a connection only when it has told all its processes of a reload.
async fn checkpointer_has_reloaded(server: &Server) {
    server.client().await.batch_execute("CHECKPOINT").await.unwrap();
}

/// Others commit until every transaction id that was given out before is given out again.
async fn use_ids(server: &Server) {
    let client = server.client().await;
    client.batch_execute("CREATE TABLE IF NOT EXISTS other (a int)").await.unwrap();
    for _ in 0..50 {
        client.batch_execute("INSERT INTO other VALUES (1)").await.unwrap();
    }
}

#[tokio::test]
async fn a_commit_lost_in_a_crash_is_not_taken_for_that_of_another_client() {
    let Some(mut server) = Server::new("crash", &[]).await else { return };
    server.client().await.batch_execute(TABLE).await.unwrap();
    let db = open(server.url());
    let prepared = prepare(&db, 1).await;
    let done = hold(&db, 2).await;
    assert_eq!(commit_held(&db, &done).await, Ack::Finished);
    let lost = hold(&db, 3).await;
    server.crash();
    server.start().await;
    use_ids(&server).await;
    for db in [db, open(server.url())] {
        assert!(matches!(commit_held(&db, &lost).await, Ack::Heuristic(_)));
        assert_eq!(commit_held(&db, &done).await, Ack::Finished);
        assert_eq!(commit(&db, &prepared).await, Ack::Finished);
    }
    assert_eq!(rows(&server).await, 2);
}

#[tokio::test]
async fn a_restored_server_proves_no_rollback() {
    let Some(mut server) = Server::new("restore", &[]).await else { return };
    server.client().await.batch_execute(TABLE).await.unwrap();
    let db = open(server.url());
    let before = prepare(&db, 1).await;
    assert_eq!(commit(&db, &before).await, Ack::Finished);
    let since = db.in_doubt().await.unwrap().server;
    let mut restored = server.backup(false);
    let after = hold(&db, 2).await;
    assert_eq!(commit_held(&db, &after).await, Ack::Finished);
    let (done, undone) = (prepare(&db, 3).await, prepare(&db, 4).await);
    assert_eq!(commit(&db, &done).await, Ack::Finished);
    let held = hold(&db, 5).await;
    server.crash();
    restored.take_address_of(&server);
    restored.start().await;
    // In vain, and however often it is asked.
    for _ in 0..2 {
        for lost in [&after, &done, &held] {
            let ack = commit_held(&db, lost).await;
            assert!(matches!(&ack, Ack::Broken(why) if why.contains("older data")), "{ack:?}");
        }
        use_ids(&restored).await;
    }
    assert_eq!(commit(&db, &before).await, Ack::Finished);
    assert_eq!(abort(&db, &undone).await, Ack::Finished, "nothing of it is there");
    let marks = db.marks(vec![before, after, done]).await.unwrap();
    assert_eq!(marks, [Mark::Present, Mark::Missing, Mark::Missing]);
    assert_ne!(db.in_doubt().await.unwrap().server, since);
    assert_eq!(rows(&restored).await, 1);
}

#[tokio::test]
async fn a_fail_over_to_a_synchronous_standby_ends_by_itself() {
    let Some(mut server) = Server::new("synchronous", &[]).await else { return };
    let client = server.client().await;
    client.batch_execute(TABLE).await.unwrap();
    let mut standby = server.backup(true);
    standby.start().await;
    let wait = "ALTER SYSTEM SET synchronous_standby_names = '*'";
    client.batch_execute(wait).await.unwrap();
    client.batch_execute("SELECT pg_reload_conf()").await.unwrap();
    while client
        .query_one_scalar::<i64, _>(
            "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'",
            &[],
        )
        .await
        .unwrap()
        == 0
    {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    checkpointer_has_reloaded(&server).await;
    // One address names both, and the primary is found.
    let (first, second) = (server.port(), standby.port());
    let db = open(format!("postgres://postgres@127.0.0.1:{first},127.0.0.1:{second}/postgres"));
    let (open_branch, done, undone) =
        (prepare(&db, 1).await, prepare(&db, 2).await, prepare(&db, 3).await);
    assert_eq!(commit(&db, &done).await, Ack::Finished);
    let held = hold(&db, 4).await;
    assert_eq!(commit_held(&db, &held).await, Ack::Finished);
    server.crash();
    standby.promote().await;
    for committed in [&open_branch, &done] {
        assert_eq!(commit(&db, committed).await, Ack::Finished);
    }
    assert_eq!(commit_held(&db, &held).await, Ack::Finished);
    assert_eq!(abort(&db, &undone).await, Ack::Finished);
    assert_eq!((own(&*db).await, rows(&standby).await), (Vec::new(), 3));
}

#[tokio::test]
async fn what_a_fail_over_has_lost_is_told() {
    let Some(mut server) = Server::new("asynchronous", &[]).await else { return };
    server.client().await.batch_execute(TABLE).await.unwrap();
    let db = open(server.url());
    let again = prepare(&db, 1).await;
    let mut standby = server.backup(true);
    // It is behind from here on.
    let lost = prepare(&db, 2).await;
    for branch in [&again, &lost] {
        assert_eq!(commit(&db, branch).await, Ack::Finished);
    }
    server.crash();
    standby.take_address_of(&server);
    standby.start().await;
    standby.promote().await;
    use_ids(&standby).await;
    let ack = commit(&db, &lost).await;
    assert!(matches!(&ack, Ack::Broken(why) if why.contains("fail-over")), "{ack:?}");
    let marks = async || db.marks(vec![again.clone(), lost.clone()]).await.unwrap();
    assert_eq!(marks().await, [Mark::Unknown, Mark::Missing], "the first is prepared again");
    assert_eq!(commit(&db, &again).await, Ack::Finished);
    assert_eq!(marks().await, [Mark::Present, Mark::Missing]);
    assert_eq!(rows(&standby).await, 1);
}

/// Where commits are not synced by default, those of branches are.
#[tokio::test]
async fn a_commit_is_on_disk_whatever_the_server_defaults_to() {
    let off = ["synchronous_commit = off", "wal_writer_delay = 10s", "fsync = on"];
    let Some(mut server) = Server::new("unsynced", &off).await else { return };
    server.client().await.batch_execute(TABLE).await.unwrap();
    let db = open(server.url());
    for number in 1..=5 {
        let held = hold(&db, number).await;
        assert_eq!(commit_held(&db, &held).await, Ack::Finished);
    }
    let weak = work([plain("SET synchronous_commit = off"), plain("INSERT INTO t VALUES (1)")]);
    let proof = yes(db.hold(ask(&id(6)), weak, AMPLE).await);
    assert_eq!(commit_held(&db, &(id(6), proof)).await, Ack::Finished);
    server.crash();
    server.start().await;
    assert_eq!(rows(&server).await, 6);
}

/// What no standby has confirmed may be gone after a fail-over, though everybody sees it.
#[tokio::test]
async fn a_commit_that_waits_for_its_standby_is_unknown() {
    let Some(server) = Server::new("standbys", &[]).await else { return };
    let client = server.client().await;
    client.batch_execute(TABLE).await.unwrap();
    let db = open(server.url());
    let (held, prepared) = (hold(&db, 1).await, prepare(&db, 2).await);
    let wait = async |names: &str| {
        let set = format!("ALTER SYSTEM SET synchronous_standby_names = '{names}'");
        client.batch_execute(&set).await.unwrap();
        client.batch_execute("SELECT pg_reload_conf()").await.unwrap();
    };
    wait("nobody").await;
    while client.query_one_scalar::<String, _>("SHOW synchronous_standby_names", &[]).await.unwrap()
        != "nobody"
    {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    checkpointer_has_reloaded(&server).await;
    for _ in 0..2 {
        let ack = db.commit_one_phase(held.0.clone(), held.1.clone()).await;
        assert!(matches!(ack, Ack::Unknown(_)), "{ack:?}");
        let ack = db.commit(prepared.0.clone(), prepared.1.clone()).await;
        assert!(matches!(ack, Ack::Unknown(_)), "{ack:?}");
    }
    // An impatient administrator ends the waits; the commits are seen, and not safe yet.
    const END: &str = "SELECT count(pg_cancel_backend(pid)) FROM pg_stat_activity \
                       WHERE wait_event = 'SyncRep'";
    assert!(client.query_one_scalar::<i64, _>(END, &[]).await.unwrap() >= 2);
    let ack = db.commit_one_phase(held.0.clone(), held.1.clone()).await;
    assert!(matches!(ack, Ack::Unknown(_)), "{ack:?}");
    wait("").await;
    assert_eq!(commit_held(&db, &held).await, Ack::Finished);
    assert_eq!(commit(&db, &prepared).await, Ack::Finished);
    assert_eq!(rows(&server).await, 2);
}
