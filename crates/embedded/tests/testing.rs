//! The node for tests of sagas.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use handfast_client::{prelude::*, wire::State};
use handfast_embedded::{Settings, testing::TestNode};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

#[derive(Serialize, Deserialize)]
struct Booking {
    seat: String,
}

#[tokio::test]
async fn an_unconfirmed_booking_is_refunded() -> Result<(), BoxError> {
    let charges = Arc::new(Mutex::new(BTreeSet::new()));
    let (charged, refunded) = (Arc::clone(&charges), Arc::clone(&charges));
    let mut saga = Saga::<Booking>::new("booking", 1);
    saga.external("charge", async move |cx| {
        charged.lock().await.insert(cx.key().to_owned());
        if cx.attempt() < 3 { Err("the response is lost".into()) } else { Ok(()) }
    })
    .undo(async move |cx, _| {
        refunded.lock().await.remove(cx.key());
        Ok(())
    });
    saga.wait::<()>("confirmed", "confirmed", Duration::from_mins(30));

    let node = TestNode::open(Settings::in_memory()).await?;
    let hf = node.client();
    let worker = hf.worker().saga(&saga).start().await?;
    let _running = saga.start(&hf, "monday", &Booking { seat: "A1".into() }).await?;

    assert_eq!(node.settle("monday").await?.state, State::Running);
    assert_eq!(charges.lock().await.len(), 1);
    assert_eq!(node.fast_forward("monday").await?.state, State::Aborted);
    assert!(charges.lock().await.is_empty());
    Ok(worker.stop().await?)
}

#[test]
fn the_manual_shows_that_test() {
    let (_, code) = include_str!("testing.rs").split_once("\n\n").unwrap();
    let (code, _) = code.split_once("\n#[test]").unwrap();
    assert!(include_str!("../../../docs/reference/rust.md").contains(code));
}

#[tokio::test]
async fn all_retries_of_a_failing_step_pass_until_it_pauses() -> Result<(), BoxError> {
    let mut saga = Saga::<Booking>::new("booking", 1);
    saga.external("charge", async |_| Err::<(), _>("a bug".into()));
    let node = TestNode::open(Settings::in_memory()).await?;
    let worker = node.client().worker().saga(&saga).start().await?;
    let _running = saga.start(&node.client(), "run", &Booking { seat: "A1".into() }).await?;
    assert!(node.settle("run").await?.branches[0].is_paused());
    Ok(worker.stop().await?)
}

#[tokio::test]
async fn a_queued_run_waits_for_its_delay_and_for_the_run_ahead() -> Result<(), BoxError> {
    let (hour, seat) = (Duration::from_hours(1), Booking { seat: "A1".into() });
    let mut saga = Saga::<Booking>::new("booking", 1).queue_concurrency(1);
    saga.branch(Branch::wait("rest").delay(2 * hour));
    saga.external("ship", async |_| Ok(()));
    let node = TestNode::open(Settings::in_memory()).await?;
    let hf = node.client();
    let worker = hf.worker().saga(&saga).start().await?;
    let _running = saga.start(&hf, "first", &seat).await?;
    let _queued = saga.with_delay(hour).start(&hf, "second", &seat).await?;
    assert!(node.settle("second").await?.queued.is_some());
    node.advance(hour).await?;
    assert!(node.settle("second").await?.queued.is_some());
    assert_eq!(node.fast_forward("second").await?.state, State::Committed);
    assert_eq!(hf.get("first").await?.state, State::Committed);
    Ok(worker.stop().await?)
}

#[tokio::test]
async fn the_client_has_literal_strings_unless_an_option_wins() -> Result<(), BoxError> {
    let unknown = TestNode::open(Settings::in_memory().edition(2026)).await.unwrap_err();
    assert!(unknown.to_string().contains("use 2027"), "{unknown}");

    let node = TestNode::open(Settings::in_memory()).await?;
    let explicit = node.node().client_builder().literal_strings(false).build()?;
    for (hf, gid, stored) in [(node.client(), "a", "{{input.x}}"), (explicit, "b", "filled")] {
        let noted = hf.transaction(gid).input(serde_json::json!({ "x": "filled" }));
        let noted = noted.event("note", gid, "Noted", serde_json::json!("{{input.x}}"));
        assert!(noted.run().await?.is_committed());
        node.settle(gid).await?;
        let filter = EventFilter { prefix: gid.into(), after: Some(0), ..EventFilter::default() };
        assert_eq!(hf.read_events(&filter).await?.events[0].data.read::<String>()?, stored);
    }
    Ok(())
}

#[tokio::test]
async fn a_run_that_is_still_in_the_outbox_table_is_awaited() -> Result<(), BoxError> {
    // Here, because the manual quotes the imports above.
    use handfast_client::wire::outbox::POSTGRES_SCHEMA;
    use sqlx::{AssertSqlSafe, Connection as _, PgConnection, raw_sql};

    let Some(server) = handfast_testkit::server_url("HANDFAST_TEST_POSTGRES") else {
        return Ok(());
    };
    let schema = format!("hf_settle_{}", std::process::id());
    let mut db = PgConnection::connect(&server).await?;
    let setup = format!("CREATE SCHEMA {schema}; SET search_path = {schema}; {POSTGRES_SCHEMA}");
    raw_sql(AssertSqlSafe(setup)).execute(&mut db).await?;
    let settings = Settings::in_memory().resource("shop", format!("{server}?schema={schema}"));
    let node = TestNode::open(settings.set("resources.shop.outbox", true)).await?;
    let mut saga = Saga::<Booking>::new("sale", 1);
    saga.external("charge", async |_| Ok(()));
    let worker = node.client().worker().saga(&saga).start().await?;

    let start = r#"{"start": "sale", "gid": "own", "input": {"seat": "A1"}}"#;
    let insert = format!("INSERT INTO handfast_outbox (request) VALUES ('{start}')");
    raw_sql(AssertSqlSafe(insert)).execute(&mut db).await?;
    assert_eq!(node.settle("own").await?.state, State::Committed);

    worker.stop().await?;
    node.node().close().await;
    raw_sql(AssertSqlSafe(format!("DROP SCHEMA {schema} CASCADE"))).execute(&mut db).await?;
    Ok(())
}
