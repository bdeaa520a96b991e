//! Read-only databases, switch-overs, standbys, and rights that were revoked.

use std::time::Duration;

use handfast_core::vote::{Ack, Cause::Passing, Vote};
use handfast_participants::{Claim, Level, try_branch};
use handfast_testkit::{Relay, host_and_port};

use super::{
    bed::{Postgres, ROLE_LASTS, connect},
    server::Server,
};
use crate::conformance::{AMPLE, Bed, START, ask, branch, commit_work, no, own, plain, work, yes};

async fn bed_on(server: &Server) -> Postgres {
    Postgres::new(server.url()).await.with_user().await
}

/// Changes the setting, and waits until all sessions of the bed's user must know it.
async fn set_read_only(bed: &Postgres, scope: &str, on: bool) {
    let setting = "default_transaction_read_only";
    let change = if on { format!("SET {setting} = on") } else { format!("RESET {setting}") };
    for text in [&format!("SET {setting} = off"), &format!("ALTER {scope} {change}"), RELOAD] {
        bed.client.batch_execute(text).await.unwrap();
    }
    let show = format!("SELECT current_setting('{setting}')::bool");
    let url = bed.settings().url;
    while connect(&url).await.query_one_scalar::<bool, _>(&show, &[]).await.unwrap() != on {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    tokio::time::sleep(ROLE_LASTS).await;
}

const RELOAD: &str = "SELECT pg_reload_conf()";

#[tokio::test]
async fn a_read_only_database_takes_no_writes_however_it_was_set() {
    let Some(server) = Server::new("read only", &[]).await else { return };
    let bed = bed_on(&server).await;
    let (user, mut value) = (bed.table(), START);
    let scopes = ["SYSTEM", "DATABASE postgres", &format!("ROLE {user}"), "ROLE ALL"];
    let add = || work([bed.add(1, 1)]);
    for scope in scopes {
        let (preparing, holding) = (bed.participant(2), bed.participant(2));
        for db in [&preparing, &holding] {
            commit_work(&**db, &bed, add()).await.unwrap();
            value += 1;
        }
        set_read_only(&bed, scope, true).await;
        // First on sessions that were open before, then on new ones.
        for write in [add(), add()] {
            let prepared = commit_work(&*preparing, &bed, write.clone()).await.expect_err(scope);
            for why in [prepared, no(holding.hold(ask(&branch(&bed)), write, AMPLE).await)] {
                assert_eq!((why.code.as_str(), why.cause), ("permission", Passing), "{why:?}");
                assert!(why.message.contains("default_transaction_read_only"), "{why:?}");
            }
        }
        let insists = work([plain("SET TRANSACTION READ WRITE"), bed.add(1, 1)]);
        commit_work(&*preparing, &bed, insists).await.expect_err(scope);
        assert_eq!((own(&*preparing).await, bed.value(1).await), (Vec::new(), Some(value)));
        let read = holding.hold(ask(&branch(&bed)), work([bed.read(1)]), AMPLE).await;
        assert_eq!(read.vote, Vote::ReadOnly);
        assert!(holding.in_doubt().await.unwrap().read_only);
        let found = holding.check().await;
        assert!(found.iter().any(|one| (one.level, one.code) == (Level::Error, "read_only")));
        set_read_only(&bed, scope, false).await;
        commit_work(&*preparing, &bed, add()).await.unwrap();
        value += 1;
    }
    // A role's setting wins over that of the database.
    set_read_only(&bed, "DATABASE postgres", true).await;
    let exempt = format!("ALTER ROLE {user} SET default_transaction_read_only = off");
    bed.client.batch_execute(&exempt).await.unwrap();
    commit_work(&*bed.participant(2), &bed, add()).await.unwrap();
}

#[tokio::test]
async fn work_and_claim_follow_the_address_to_the_new_primary() {
    let Some(old) = Server::new("switch-over", &[]).await else { return };
    let bed = bed_on(&old).await;
    let relay = Relay::to(&old.url());
    let at = |url: &str| {
        let moved = |own: &str| own.replace(host_and_port(own), host_and_port(url));
        bed.open(|settings| settings.url = moved(&settings.url))
    };
    let db = at(&relay.url);
    assert_eq!(db.claim().await.unwrap(), Claim::Ours);
    commit_work(&*db, &bed, work([bed.add(1, 1)])).await.unwrap();
    let mut new = old.backup(false);
    new.start().await;
    set_read_only(&bed, "DATABASE postgres", true).await;
    relay.lead_to(&new.url());
    commit_work(&*db, &bed, work([bed.add(1, 1)])).await.unwrap();
    let read = format!("SELECT v FROM {} WHERE id = 1", bed.table());
    let there: i64 = new.client().await.query_one_scalar(&read, &[]).await.unwrap();
    assert_eq!((bed.value(1).await, there), (Some(START + 1), START + 2));
    assert_eq!(db.claim().await.unwrap(), Claim::Ours);
    assert!(matches!(at(&new.url()).claim().await.unwrap(), Claim::Others(_)));
}

/// A standby that takes over could not prove that a commit in one phase did not happen.
#[tokio::test]
async fn a_server_with_standbys_commits_in_two_phases() {
    let Some(server) = Server::new("one phase", &[]).await else { return };
    let bed = bed_on(&server).await;
    let db = bed.participant(2);
    let until = async |one_phase: bool| {
        let seen = async {
            while db.in_doubt().await.is_err() || db.one_phase() != one_phase {
                crate::conformance::pause().await;
            }
        };
        tokio::time::timeout(AMPLE, seen).await.expect("the answer changes");
    };
    until(true).await;
    let mut standby = server.backup(true);
    standby.start().await;
    until(false).await;
    standby.crash();
    until(true).await;
    for text in ["ALTER SYSTEM SET synchronous_standby_names = '*'", RELOAD] {
        bed.client.batch_execute(text).await.unwrap();
    }
    until(false).await;
}

#[tokio::test]
async fn a_server_that_cannot_prepare_commits_in_one_phase_also_with_standbys() {
    let off = ["max_prepared_transactions = 0"];
    let Some(server) = Server::new("cannot prepare", &off).await else { return };
    let bed = bed_on(&server).await;
    let mut standby = server.backup(true);
    standby.start().await;
    let streams = "SELECT EXISTS (SELECT FROM pg_stat_replication)";
    while !bed.client.query_one_scalar::<bool, _>(streams, &[]).await.unwrap() {
        crate::conformance::pause().await;
    }
    let db = bed.participant(2);
    db.in_doubt().await.unwrap();
    assert!(db.one_phase());
}

#[tokio::test]
async fn a_commit_is_proved_without_the_rights_that_everybody_has_by_default() {
    let Some(server) = Server::new("revoked", &[]).await else { return };
    let bed = bed_on(&server).await;
    let revoke = "REVOKE SELECT ON pg_db_role_setting, pg_stat_replication FROM PUBLIC; \
        DO $$ BEGIN EXECUTE (SELECT format('REVOKE EXECUTE ON FUNCTION %s FROM PUBLIC', \
        string_agg(oid::regprocedure::text, ', ')) \
        FROM pg_proc WHERE proname = 'pg_logical_emit_message'); END $$";
    bed.client.batch_execute(revoke).await.unwrap();
    let (db, id) = (bed.participant(2), branch(&bed));
    let proof = yes(db.prepare(ask(&id), work([bed.add(1, 1)]), AMPLE).await);
    for _ in 0..3 {
        assert_eq!(db.commit(id.clone(), proof.clone()).await, Ack::Finished);
    }
    assert_eq!(own(&*db).await, []);
    assert!(db.check().await.iter().any(|one| one.code == "confirmed_by_marks"));
    let unmarked = bed.open(|settings| settings.marker_table = "nowhere.marks".into());
    let found = unmarked.check().await;
    let error = found.iter().find(|one| one.level == Level::Error).expect("it cannot confirm");
    assert!(error.message.contains("pg_logical_emit_message"), "{error:?}");
    bed.client.batch_execute(&error.cure).await.unwrap();
    assert!(unmarked.check().await.iter().all(|one| one.level != Level::Error));
}

/// No look at settings and rights finds this.
#[tokio::test]
async fn a_trial_branch_finds_that_marks_are_refused() {
    let Some(bed) = super::bed::documented("trial").await else { return };
    let forbid = format!("ALTER TABLE {}_marks ADD CHECK (branch NOT LIKE 'hf1%')", bed.table());
    bed.client.batch_execute(&forbid).await.unwrap();
    let db = bed.participant(2);
    let tried = try_branch(&*db, branch(&bed)).await;
    assert_eq!((tried.level, tried.code), (Level::Error, "branch_fails"), "{tried:?}");
    assert!(tried.message.contains("check constraint"), "{tried:?}");
}
