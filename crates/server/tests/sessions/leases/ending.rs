//! Leased transactions that do not commit as planned.

use serde_json::json;

use super::{Block, DECIDING, NEVER_MS, deciding, lease, listed};
use crate::{
    services::{ends, shows},
    sessions::application::{Connection, MYSQL, OTHER_POSTGRES, POSTGRES, Site},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_that_is_asked_for_or_aborted_cannot_come_later() {
    for servers in [[POSTGRES, MYSQL], [MYSQL, POSTGRES]] {
        let Some(site) = deciding(servers).await else { return };
        let lease = lease(&site, NEVER_MS).await;
        for (count, is_operator) in [(0, false), (1, true)] {
            let mut block = Block::new(&lease, count);
            let [mut first, _second] = block.until_decision(&site).await;
            let (answer, status) = match is_operator {
                true => (site.tell(&block.gid, "abort").await, 200),
                false => (block.ask_outcome(&site).await, 409),
            };
            assert_eq!(answer.status, status, "{}", answer.body);
            assert!(block.decide(&mut first).await.is_err());
            ends(&site.world, &block.gid, "aborted").await;
        }
        let mut decided = Block::new(&lease, 2);
        let [mut first, _second] = decided.until_decision(&site).await;
        decided.decide(&mut first).await.unwrap();
        assert_eq!(site.tell(&decided.gid, "abort").await.code(), "wrong_state");
        assert_eq!(decided.ask_outcome(&site).await.body["outcome"], "committed");
        ends(&site.world, &decided.gid, "committed").await;
        assert_eq!(site.rows().await, [1, 1]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_application_that_goes_on_after_an_operators_abort_leaves_nothing() {
    let Some(site) = deciding([POSTGRES, MYSQL]).await else { return };
    let lease = lease(&site, NEVER_MS).await;
    let mut block = Block::new(&lease, 0);
    assert_eq!(site.tell(&block.gid, "abort").await.status, 200);
    for (at, database) in site.databases.iter().enumerate() {
        block.joined = vec![at];
        let begun = super::Application::begin(database, block.session(0)).await;
        assert!(begun.is_err());
    }
    site.commits("next").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_its_database_has_lost_is_shown() {
    let Some(site) = deciding([POSTGRES, OTHER_POSTGRES]).await else { return };
    let lease = lease(&site, NEVER_MS).await;
    // Only the second database has the first; only the application knows of the other.
    let (mut half, none) = (Block::new(&lease, 0), Block::new(&lease, 1));
    let [first, mut second] = half.until_decision(&site).await;
    first.roll_back().await;
    second.commit().await.unwrap();
    let report = json!({ "gid_prefix": lease.gid_prefix, "secret": lease.secret,
        "decided": { "d0": [none.number] } });
    assert_eq!(site.world.post("/v1/session-leases:report", report).await.status, 204);
    for gid in [&half.gid, &none.gid] {
        // It is stuck instead if the server has started in the second of the lease.
        shows(&site.world, gid, |it| it["state"] == "mixed" || it["stuck"] == true).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_leased_blocks_in_opposite_order_the_later_gives_way() {
    let Some(site) = deciding([POSTGRES, MYSQL]).await else { return };
    let lease = lease(&site, NEVER_MS).await;
    let (mut early, mut late) = (Block::new(&lease, 0), Block::new(&lease, 1));
    let (mut held, _lost) = (early.work(&site, 0).await, late.work(&site, 1).await);
    let (mut wins, mut loses) = (early.begin(&site, 1).await, late.begin(&site, 0).await);
    let (won, lost) = tokio::join!(wins.add(1), loses.add(1));
    assert_eq!((won, lost.is_err()), (Ok(()), true));
    listed(&site, &late.gid, "aborted").await;
    let answer = late.tell(&site, "abort", json!({ "leased": late.leased() })).await.body;
    assert_eq!(
        (&answer["reason"]["code"], &answer["reason"]["retryable"]),
        (&json!("deadlock"), &json!(true))
    );
    wins.prepare_and_keep().await;
    early.decide(&mut held).await.unwrap();
    ends(&site.world, &early.gid, "committed").await;
    assert_eq!(site.rows().await, [1, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_victim_that_waits_in_its_first_session_learns_of_the_deadlock() {
    let Some(site) = deciding([POSTGRES, MYSQL]).await else { return };
    let lease = lease(&site, NEVER_MS).await;
    let (mut early, mut late) = (Block::new(&lease, 0), Block::new(&lease, 1));
    let (_held, mut wins) = (early.work(&site, 0).await, early.begin(&site, 1).await);
    let (mut loses, _lost) = (late.begin(&site, 0).await, late.work(&site, 1).await);
    let lose = async {
        loses.add(1).await.unwrap_err();
        late.tell(&site, "abort", json!({ "leased": late.leased() })).await.body
    };
    let (won, answer) = tokio::join!(wins.add(1), lose);
    assert_eq!((won, &answer["reason"]["code"]), (Ok(()), &json!("deadlock")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_commit_asks_whether_its_sessions_are_still_prepared() {
    let Some(site) = Site::new(&[MYSQL, POSTGRES], &[]).await else { return };
    let lease = lease(&site, NEVER_MS).await;
    let mut block = Block::new(&lease, 0);
    let [mut first, mut second] = block.until_decision(&site).await;
    first.prepare_and_keep().await;
    // As a failover would.
    let lose = format!("ROLLBACK PREPARED '{}'", block.session(1).id);
    second.send(&[lose, "SELECT pg_sleep(0.3)".into()]).await.unwrap();
    let answer = block.commit_own(&site).await;
    assert_eq!((answer.status.as_u16(), answer.code()), (409, "not_prepared"), "{}", answer.body);
    drop(first);
    ends(&site.world, &block.gid, "aborted").await;
    assert_eq!(site.rows().await, [0, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_ends_an_application_that_pauses_before_its_commit() {
    let Some(site) = deciding([POSTGRES, MYSQL]).await else { return };
    let lease = lease(&site, NEVER_MS).await;
    let mut block = Block::new(&lease, 0);
    let mut paused = block.work(&site, 0).await;
    let decide: Vec<String> =
        serde_json::from_value(block.fill(&lease.sessions["d0"].decide, 0)).unwrap();
    paused.send(&decide[..1]).await.unwrap();
    let seen = site.world.post("/v1/transactions", super::snapshot(&site)).await.body;
    assert_eq!(seen["outcome"], "committed", "{seen}");
    assert!(paused.send(&decide[1..]).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn no_snapshot_opens_while_the_marks_of_a_database_that_decides_prove_nothing() {
    let Some(site) = deciding([POSTGRES, MYSQL]).await else { return };
    let lease = lease(&site, NEVER_MS).await;
    let cluster = lease.sessions["d0"].session.id.split('_').nth(1).unwrap();
    // As if the table had been dropped, and made anew.
    let younger = format!(
        "UPDATE handfast_marker SET at = now() + interval '1 minute' \
         WHERE branch = 'born_{cluster}'"
    );
    Connection::to(&site.databases[0].url).await.send(&[younger]).await.unwrap();
    let mut body = super::snapshot(&site);
    body["timeout_ms"] = 1_000.into();
    let seen = site.world.post("/v1/transactions", body).await.body;
    assert_ne!(seen["outcome"], "committed", "{seen}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_outlasts_a_start_with_other_names() {
    let Some(mut site) = deciding([POSTGRES, OTHER_POSTGRES]).await else { return };
    let lease = lease(&site, NEVER_MS).await;
    let mut block = Block::new(&lease, 0);
    let [mut first, _second] = block.until_decision(&site).await;
    let urls = [0, 1].map(|at| site.databases[at].url.clone());
    let renamed = [("resources.e0.url", &*urls[0]), ("resources.e1.url", &*urls[1])];
    site.world = site.world.restart_as(&renamed).await;
    block.decide(&mut first).await.unwrap();
    let checked = site.world.post("/v1/resources/e1:check", "").await.body.to_string();
    assert!(checked.contains("decision_unknown"), "{checked}");
    let named = [("resources.d0.url", &*urls[0]), ("resources.d1.url", &*urls[1])];
    site.world = site.world.restart_as(&named).await;
    listed(&site, &block.gid, "committed").await;
    assert_eq!(site.rows().await, [1, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_that_came_too_late_is_aborted_for_its_deadline() {
    let Some(site) = deciding([MYSQL, POSTGRES]).await else { return };
    let lease = lease(&site, NEVER_MS).await;
    let mut block = Block::new(&lease, 0);
    block.work(&site, 0).await.roll_back().await;
    let mut leased = block.leased();
    (leased["is_decide_sent"], leased["deadline"]) = (true.into(), 0.into());
    let answer = block.tell(&site, "commit", json!({ "leased": leased })).await;
    assert_eq!(answer.code(), "deadline", "{}", answer.body);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mark_that_another_database_lacks_proves_nothing() {
    let Some(mut site) = deciding([MYSQL, POSTGRES]).await else { return };
    let urls = [0, 1].map(|at| site.databases[at].url.clone());
    let name = format!("other_{}", site.databases[0].table);
    let other = format!("{}/{name}", urls[0].rsplit_once('/').unwrap().0);
    let mut server = Connection::to(&urls[0]).await;
    server.send(&[format!("CREATE DATABASE {name}")]).await.unwrap();
    let flags = |first| [DECIDING[0], ("resources.d0.url", first), ("resources.d1.url", &*urls[1])];
    // So that its marker table is older than the lease.
    site.world = site.world.restart_as(&flags(&other)).await;
    lease(&site, NEVER_MS).await;
    site.world = site.world.restart_as(&flags(&urls[0])).await;
    let lease = lease(&site, NEVER_MS).await;
    let mut block = Block::new(&lease, 0);
    let [mut first, mut second] = block.until_decision(&site).await;
    site.world = site.world.restart_as(&flags(&other)).await;
    block.decide(&mut first).await.unwrap();
    assert_eq!(block.ask_outcome(&site).await.body["outcome"], "unknown");
    second.commit().await.unwrap();
    site.world.node().close(std::time::Duration::ZERO).await;
    server.send(&[format!("DROP DATABASE {name}")]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_on_mariadb_names_its_second_only_with_its_mark_and_in_its_database() {
    let Some(site) = deciding([MYSQL, POSTGRES]).await else { return };
    let lease = lease(&site, NEVER_MS).await;
    let (mut reset, mut moved) = (Block::new(&lease, 0), Block::new(&lease, 1));
    let [first, _second] = reset.until_decision(&site).await;
    first.roll_back().await;
    // As if a driver had connected again in silence.
    let decide: Vec<String> =
        serde_json::from_value(reset.fill(&lease.sessions["d0"].decide, 0)).unwrap();
    Connection::to(&site.databases[0].url).await.send(&decide).await.unwrap_err();
    assert_eq!(reset.ask_outcome(&site).await.code(), "caller_abort");
    let [mut first, _second] = moved.until_decision(&site).await;
    first.send(&["USE information_schema".into()]).await.unwrap();
    moved.decide(&mut first).await.unwrap();
    listed(&site, &moved.gid, "committed").await;
    assert_eq!(site.rows().await, [1, 1]);
}
