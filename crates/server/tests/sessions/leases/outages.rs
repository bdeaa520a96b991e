//! Leased transactions at a database that is switched over, or is down for a while.

use handfast_testkit::{Flow, Relay};
use serde_json::json;

use super::{Block, DECIDING, NEVER_MS, lease, listed};
use crate::{
    deadlocks::Database,
    requests::World,
    sessions::application::{Connection, MYSQL, POSTGRES, Site},
};

const READ_ONLY: &str = "default_transaction_read_only";

/// Sends each form of the block's `begin`: guarded, unguarded, and with parameters.
async fn assert_begins(block: &Block<'_>, connection: &mut Connection, is_refused: bool) {
    let unguarded = block.fill(&block.lease.sessions["d0"].unguarded, 0);
    let bound = &unguarded["bound"]["begin"][1];
    let params: Vec<String> = serde_json::from_value(bound["params"].clone()).unwrap();
    let with_params = vec![
        "BEGIN".to_owned(),
        format!("PREPARE bound AS {}", bound["text"].as_str().unwrap()),
        format!("EXECUTE bound('{}')", params.join("', '")),
    ];
    let without_guard = serde_json::from_value(unguarded["begin"].clone()).unwrap();
    for begin in [block.session(0).begin, without_guard, with_params] {
        match connection.send(&begin).await {
            Ok(()) => assert!(!is_refused, "it has begun: {begin:?}"),
            Err(why) => assert!(is_refused && why.contains("the database is read-only"), "{why}"),
        }
        connection.send(&["ROLLBACK; DEALLOCATE ALL".into()]).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_session_begins_at_a_database_that_is_read_only_for_a_switch_over() {
    let Some(server) = Database::new(POSTGRES.0, POSTGRES.1).await else { return };
    let name = format!("old_{}", server.table);
    server.run(&format!("CREATE DATABASE {name}")).await;
    let url = format!("{}/{name}", server.url.rsplit_once('/').unwrap().0);
    let site = Site {
        world: World::new(&[("resources.d0.url", &*url)]),
        databases: vec![Database { url: url.clone(), table: String::new() }],
    };
    let lease = lease(&site, NEVER_MS).await;
    let block = Block { joined: vec![0], ..Block::new(&lease, 0) };
    let mut pooled = Connection::to(&url).await;
    assert_begins(&block, &mut pooled, false).await;

    // As after `ALTER SYSTEM`, on a connection that has set its own default.
    let mut overriding = Connection::to(&format!("{url}?options=-c{READ_ONLY}%3Don")).await;
    overriding.send(&[format!("SET {READ_ONLY} = off")]).await.unwrap();
    assert_begins(&block, &mut overriding, true).await;

    server.run(&format!("ALTER DATABASE {name} SET {READ_ONLY} = on")).await;
    assert_begins(&block, &mut pooled, true).await;
    server.run(&format!("ALTER ROLE CURRENT_USER IN DATABASE {name} SET {READ_ONLY} = off")).await;
    assert_begins(&block, &mut pooled, false).await;

    pooled.send(&["REVOKE SELECT ON pg_db_role_setting FROM PUBLIC".into()]).await.unwrap();
    let refused = site.world.post("/v1/session-leases", json!({ "resources": ["d0"] })).await;
    assert_eq!(refused.code(), "no_session_lease");
    drop(site);
    server.run(&format!("DROP DATABASE {name} WITH (FORCE)")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_that_was_down_at_its_commit_is_asked_again_when_it_is_back() {
    for [decider, other] in [[POSTGRES, MYSQL], [MYSQL, POSTGRES]] {
        let Some(decider) = Database::new(decider.0, decider.1).await else { return };
        let Some(other) = Database::new(other.0, other.1).await else { return };
        let relay = Relay::to(&decider.url);
        let flags =
            [DECIDING[0], ("resources.d0.url", &*relay.url), ("resources.d1.url", &*other.url)];
        let site = Site { world: World::new(&flags), databases: vec![decider, other] };
        let lease = lease(&site, NEVER_MS).await;
        let [mut alone, mut pair, mut decided] = [0, 1, 2].map(|count| Block::new(&lease, count));
        alone.work(&site, 0).await.roll_back().await;
        let [first, second] = pair.until_decision(&site).await;
        first.roll_back().await;
        drop(second);
        let mut only = decided.work(&site, 0).await;

        relay.set(Flow::Cut);
        decided.decide(&mut only).await.unwrap();
        for block in [&alone, &pair, &decided] {
            assert_eq!(block.ask_outcome(&site).await.body["outcome"], "unknown");
        }
        relay.set(Flow::Open);

        for (block, state) in [(&alone, "aborted"), (&pair, "aborted"), (&decided, "committed")] {
            listed(&site, &block.gid, state).await;
        }
        assert_eq!(pair.ask_outcome(&site).await.code(), "caller_abort");
        site.commits("next").await;
        assert_eq!(site.rows().await, [2, 1]);
    }
}
