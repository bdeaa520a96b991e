//! Read-only servers, switch-overs, and settings that hide what a branch must see.

use handfast_core::{
    lease::LeaseId,
    vote::{Ack, Cause::Passing, Vote},
};
use handfast_participants::{Claim, Level, Settings, leasing::LeaseTerms};
use handfast_testkit::{Relay, host_and_port};
use mysql_async::{Conn, prelude::Queryable};

use super::{
    bed::{Mysql, connect},
    marks::servers,
};
use crate::conformance::{AMPLE, Bed, START, ask, branch, commit_work, no, own, plain, work, yes};

/// The server itself would let an administrator write.
#[tokio::test]
async fn a_read_only_server_takes_no_writes_from_any_user() {
    let server = servers(1, &[]).remove(0);
    let bed = Mysql::new(server.url.clone()).await;
    let add = || work([bed.add(1, 1)]);
    let (user, root) = (bed.open(|_| {}), bed.open(Mysql::as_root));
    for (db, value) in [(user, START + 1), (root, START + 2)] {
        commit_work(&*db, &bed, add()).await.unwrap();
        bed.sql("SET GLOBAL read_only = 1").await;
        let marks = format!("SELECT COUNT(*) FROM {}.handfast_marker", bed.db);
        let before = bed.number(&marks).await;
        for _ in 0..2 {
            let prepared = commit_work(&*db, &bed, add()).await.unwrap_err();
            for why in [prepared, no(db.hold(ask(&branch(&bed)), add(), AMPLE).await)] {
                assert_eq!((why.code.as_str(), why.cause), ("permission", Passing), "{why:?}");
            }
        }
        let read = db.prepare(ask(&branch(&bed)), work([bed.read(1)]), AMPLE).await;
        assert_eq!(read.vote, Vote::ReadOnly);
        assert!(db.in_doubt().await.unwrap().read_only);
        let found = db.check().await;
        let errors = found.iter().filter(|one| one.level == Level::Error).map(|one| one.code);
        assert_eq!(errors.collect::<Vec<_>>(), ["read_only"]);
        assert_eq!((own(&*db).await, bed.value(1).await), (Vec::new(), Some(value)));
        assert_eq!(bed.number(&marks).await, before);
        bed.sql("SET GLOBAL read_only = 0").await;
    }
}

/// The node hears nothing of a leased session, so its own statements must notice a switch-over.
#[tokio::test]
async fn an_administrator_commits_no_leased_session_at_a_read_only_server() {
    let server = servers(1, &[]).remove(0);
    let bed = Mysql::new(server.url.clone()).await;
    let db = bed.open(|_| {});
    db.check().await;
    let lease = LeaseId { epoch: 1, count: 1 };
    let terms = LeaseTerms { lease, gid_prefix: "g".into(), lock: Some(1) };
    let leased = db.leasing().unwrap().templates(terms).await.unwrap();
    let deadline = (leased.clock_ms + 600_000).to_string();
    let send = async |app: &mut Conn, number: &str, texts: &[String]| {
        for text in texts {
            let text = text.replace("{{number}}", number).replace("{{deadline}}", &deadline);
            let text = text.replace("{{first}}", "a").replace("{{second}}", "");
            app.query_drop(text.replace("{{index}}", "0")).await.map_err(|it| it.to_string())?;
        }
        Ok::<_, String>(())
    };
    let mut app = connect(&bed.url, Some(bed.db.clone())).await;
    for (number, end) in [("1000", &leased.decide), ("1001", &leased.sql.prepare)] {
        send(&mut app, number, &leased.sql.begin).await.unwrap();
        app.query_drop("UPDATE t SET v = v + 1 WHERE id = 1").await.unwrap();
        bed.sql("SET GLOBAL read_only = 1").await;
        assert!(send(&mut app, number, end).await.unwrap_err().contains("read-only"));
        send(&mut app, number, &leased.sql.rollback).await.unwrap();
        for begin in
            [&leased.sql.begin, &leased.quick_begin].into_iter().filter(|it| !it.is_empty())
        {
            assert!(send(&mut app, "1002", begin).await.unwrap_err().contains("read-only"));
        }
        bed.sql("SET GLOBAL read_only = 0").await;
    }
    assert_eq!(bed.value(1).await, Some(START));
}

#[tokio::test]
async fn work_and_claim_follow_the_address_to_the_new_primary() {
    let both = servers(2, &[]);
    let bed = Mysql::new(both[0].url.clone()).await;
    let twin = bed.twin(both[1].url.clone()).await;
    // A replica has the marker table, too.
    twin.participant(2).check().await;
    let relay = Relay::to(&bed.url);
    let through_relay = |settings: &mut Settings| {
        settings.url = settings.url.replace(host_and_port(&bed.url), &relay.address);
    };
    let (busy, idle) = (bed.open(through_relay), bed.open(through_relay));
    assert_eq!(busy.claim().await.unwrap(), Claim::Ours);
    for db in [&busy, &idle] {
        commit_work(&**db, &bed, work([bed.add(1, 1)])).await.unwrap();
    }
    let id = branch(&bed);
    let proof = yes(busy.hold(ask(&id), work([bed.add(2, 1)]), AMPLE).await);
    commit_work(&*busy, &bed, work([bed.add(1, 1)])).await.unwrap();
    bed.sql("SET GLOBAL read_only = 1").await;
    relay.lead_to(&twin.url);

    commit_work(&*busy, &bed, work([bed.add(1, 1)])).await.unwrap();
    assert_eq!((bed.value(1).await, twin.value(1).await), (Some(START + 3), Some(START + 1)));
    // The old primary refuses the commit of a branch that was open. That needs no operator.
    let ack = busy.commit_one_phase(id, proof).await;
    assert!(matches!(ack, Ack::Heuristic(_)), "{ack:?}");
    assert_eq!(bed.value(2).await, Some(START));
    assert_eq!(busy.claim().await.unwrap(), Claim::Ours);
    assert!(matches!(twin.participant(2).claim().await.unwrap(), Claim::Others(_)));
    // Without work, a search finds the way.
    assert!(idle.in_doubt().await.unwrap().read_only);
    assert!(!idle.in_doubt().await.unwrap().read_only);
}

/// Only a warning says that a value was cut, and MySQL lets no ordinary user keep more of them.
#[tokio::test]
async fn settings_that_hide_warnings_and_waits_are_found() {
    let hiding = ["--max-error-count=0", "--sql-mode=", "--performance-schema=OFF"];
    let server = servers(1, &hiding).remove(0);
    let bed = Mysql::new(server.url.clone()).await;
    let db = bed.participant(2);
    commit_work(&*db, &bed, work([bed.add(1, 1)])).await.unwrap();
    let cut = work([plain("UPDATE t SET v = '7 apples' WHERE id = 1")]);
    let why = commit_work(&*db, &bed, cut).await.unwrap_err();
    let found: Vec<_> = db.check().await.into_iter().map(|one| one.code).collect();
    let wanted = match bed.is_mariadb().await {
        true => ("sql_value", vec!["reachable"]),
        false => ("sql_error", vec!["reachable", "performance_schema_off", "warnings_hidden"]),
    };
    assert_eq!((why.code.as_str(), found), wanted, "{why:?}");
    assert_eq!(bed.value(1).await, Some(START + 1));
}
