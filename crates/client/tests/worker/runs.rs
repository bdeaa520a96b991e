//! Typed values, failures and the drivers of transaction steps, at a real node.

use std::{
    future::pending,
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use handfast_client::{
    Error, Handfast, Outcome, Retry,
    barrier::{self, Dialect},
    wire::{Branch, Compensation, OnExhausted},
    worker::{Context, Data, Failure, Output, PostgresPool, Saga, WorkerError},
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use sqlx::{
    AssertSqlSafe, MySqlPool, PgPool, postgres::PgConnectOptions, sqlite::SqlitePoolOptions,
};
use tokio::{runtime, sync::mpsc::unbounded_channel, time::timeout};

use crate::{
    barrier::beds::server,
    decider::{name, node},
};

pub(super) const ONCE: Retry =
    Retry { attempts: Some(1), within_ms: None, first_ms: None, cap_ms: None, call_ms: None };

#[derive(Serialize, Deserialize)]
struct Order {
    note: String,
    lines: Vec<u64>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Receipt {
    cents: u128,
    note: String,
}

fn order() -> Order {
    Order { note: "{{gid}}".into(), lines: vec![2, 3] }
}

/// Runs the saga once, and returns when its undos and deliveries have run too.
async fn play(hf: &Handfast, saga: &Saga<Order>) -> Outcome {
    let worker = hf.worker().saga(saga).start().await.unwrap();
    let outcome = saga.run(hf, None, &order()).await.unwrap();
    let gid = &outcome.transaction().unwrap().gid;
    while !["committed", "aborted"].map(|it| json!(it)).contains(&state_of(hf, gid).await) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    worker.stop().await.unwrap();
    outcome
}

async fn state_of(hf: &Handfast, gid: &str) -> serde_json::Value {
    let run = hf.get(gid).await.unwrap();
    assert!(!run.stuck, "{run:?}");
    json!(run.state)
}

fn abort_at_the_end(saga: &mut Saga<Order>) {
    saga.branch(Branch::wait("never").require("size(input.lines) == 0"));
}

#[tokio::test]
async fn outputs_keep_their_types_in_lists_later_steps_and_the_outcome() {
    let Some(hf) = node() else { return };
    let mut saga = Saga::<Order>::new(&name(), 1);
    let double = async |cx: Context<Order>| Ok(2 * cx.item::<u64>()?);
    let prices = saga.external("price", double).compensation(Compensation::Easy);
    let prices = prices.for_each("input.lines").output();
    let gift = saga.external("gift", async |_| Ok(1_u8)).compensation(Compensation::Easy);
    let gift = gift.only_if("size(input.lines) > 5").output();
    let receipt = saga.external("charge", async move |cx| {
        assert_eq!(cx.output(gift.optional())?, None);
        assert!(!cx.output(gift).unwrap_err().is_refusal());
        assert!(!cx.output(Output::<u8>::named("other")).unwrap_err().is_refusal());
        let cents = u128::from(cx.output(prices)?.iter().sum::<u64>()) + (1 << 80);
        Ok(Receipt { cents, note: cx.input.note })
    });
    let receipt = receipt.needs(prices).needs(gift).retry(ONCE).output();
    let outcome = play(&hf, &saga).await;
    assert_eq!(prices.of(&outcome).unwrap(), [4, 6]);
    assert_eq!(
        receipt.of(&outcome).unwrap(),
        Receipt { cents: 10 + (1 << 80), note: "{{gid}}".into() }
    );
}

#[tokio::test]
async fn a_refusal_reaches_the_caller_and_the_function_after_the_abort() {
    let Some(hf) = node() else { return };
    let (mut saga, (reasons, mut seen)) = (Saga::<Order>::new(&name(), 1), unbounded_channel());
    saga.external("charge", async |_| Err::<(), _>(Failure::refusal("declined")));
    saga.after_abort("tell", async move |cx| Ok(reasons.send(cx.reason().cloned())?));
    let Outcome::Aborted(abort) = play(&hf, &saga).await else { panic!("it has not aborted") };
    let reason = seen.try_recv().unwrap().unwrap();
    assert_eq!((abort.body, reason.body), (Some(json!("declined")), Some(json!("declined"))));
}

#[tokio::test]
async fn a_panic_is_a_failure_with_the_name_of_its_function() {
    async fn print_label(_: Context<Order>) -> Result<(), Failure> {
        panic!("out of paper")
    }
    let Some(hf) = node() else { return };
    let mut saga = Saga::new(&name(), 1);
    saga.external("ship", print_label).retry(ONCE).on_exhausted(OnExhausted::Abort);
    let Outcome::Aborted(abort) = play(&hf, &saga).await else { panic!("it has not aborted") };
    let failures = hf.get(&abort.transaction.gid).await.unwrap().step_failures;
    let shown = json!(failures).to_string();
    assert!(shown.contains("out of paper") && shown.contains("print_label"), "{shown}");
}

#[test]
fn the_message_of_a_failure_has_each_cause_once() {
    #[derive(Debug, thiserror::Error)]
    enum Wrapper {
        #[error("db error")]
        Terse(#[source] std::io::Error),
        #[error("db error: {0}")]
        Full(#[source] std::io::Error),
    }
    for wrap in [Wrapper::Terse, Wrapper::Full] {
        let shown = Failure::from(wrap(std::io::Error::other("no such column"))).to_string();
        assert!(shown.ends_with("Wrapper: db error: no such column"), "{shown}");
    }
}

#[tokio::test]
async fn an_input_type_that_is_changed_during_a_run_pauses_it_until_the_fix() {
    #[derive(Serialize, Deserialize)]
    struct OrderWithCurrency {
        currency: String,
    }
    fn declare<I: Data>(name: &str) -> Saga<I> {
        let mut saga = Saga::new(name, 1);
        saga.external("reserve", async |_| Ok(())).compensation(Compensation::Easy).retry(ONCE);
        saga.wait::<u8>("paid", "paid", Duration::from_hours(1));
        saga.external("ship", async |_| Ok(())).retry(ONCE);
        saga
    }
    let Some(hf) = node() else { return };
    let (name, gid) = (name(), name());
    let (saga, changed) = (declare::<Order>(&name), declare::<OrderWithCurrency>(&name));
    let worker = hf.worker().saga(&saga).start().await.unwrap();
    let _running = saga.start(&hf, gid.as_str(), &order()).await.unwrap();
    while matches!(hf.outcome(&gid).await, Ok(Outcome::Unknown(run)) if run.waiting().is_empty()) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    worker.stop().await.unwrap();

    let worker = hf.worker().saga(&changed).start().await.unwrap();
    hf.signal(&gid, "paid", &1).await.unwrap();
    let outcome = saga.run(&hf, gid.as_str(), &order()).await.unwrap();
    let Outcome::Unknown(paused) = outcome else { panic!("{outcome:?}") };
    assert!(paused.why.contains("missing field `currency`"), "{}", paused.why);
    let Outcome::Unknown(at_first) = saga.run(&hf, None, &order()).await.unwrap() else { panic!() };
    assert_eq!(at_first.paused_step().unwrap().name, "reserve");
    assert!(hf.abort(&at_first.gid, "it is not needed").await.unwrap().is_aborted());
    worker.stop().await.unwrap();

    let worker = hf.worker().saga(&saga).start().await.unwrap();
    hf.retry(&gid, "the old type is back").await.unwrap();
    assert!(saga.run(&hf, gid.as_str(), &order()).await.unwrap().is_committed());
    worker.stop().await.unwrap();
}

#[test]
fn a_worker_ends_with_the_runtime_that_has_started_it() {
    let new_runtime = || runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let Some(hf) = node() else { return };
    let mut saga = Saga::<Order>::new(&name(), 1);
    saga.external("ship", async |_| Ok(()));
    let worker = new_runtime().block_on(hf.worker().saga(&saga).start()).unwrap();
    new_runtime().block_on(async {
        timeout(Duration::from_secs(60), worker.ended()).await.unwrap();
        assert!(!worker.is_healthy());
        assert!(matches!(worker.stop().await, Err(WorkerError::RuntimeEnded)));
    });
}

#[tokio::test]
async fn a_function_is_dropped_at_its_timeout_and_before_its_undo() {
    let Some(hf) = node() else { return };
    let (mut saga, (undos, mut seen)) = (Saga::<Order>::new(&name(), 1), unbounded_channel());
    let in_use = Arc::new(tokio::sync::Mutex::new(()));
    let own = Arc::clone(&in_use);
    saga.external("hang", async move |_| {
        let _guard = own.lock().await;
        pending::<Result<u8, Failure>>().await
    })
    .undo(async move |_, output| Ok(undos.send((output, in_use.try_lock().is_ok()))?))
    .timeout(Duration::from_millis(100))
    .on_exhausted(OnExhausted::Abort)
    .retry(ONCE);
    assert!(play(&hf, &saga).await.is_aborted());
    assert_eq!(seen.try_recv(), Ok((None, true)));
}

#[tokio::test]
async fn a_start_with_a_commit_keeps_its_text_and_its_labels() {
    let Some(hf) = node() else { return };
    let (mut saga, gid) = (Saga::<Order>::new(&name(), 1), name());
    let note = saga.external("echo", async |cx| Ok(cx.input.note)).output();
    let worker = hf.worker().saga(&saga).start().await.unwrap();
    let labelled = saga.with_labels([("customer", "{{ann}}")]);
    let starter = labelled.start_with(hf.new_transaction(), &gid, &order()).unwrap();
    assert!(starter.run().await.unwrap().is_committed());
    let outcome = loop {
        match hf.wait(&gid, Duration::from_secs(60)).await {
            Err(Error::NotFound(_)) => tokio::time::sleep(Duration::from_millis(20)).await,
            outcome => break outcome.unwrap(),
        }
    };
    assert_eq!(note.of(&outcome).unwrap(), "{{gid}}");
    assert_eq!(hf.get(&gid).await.unwrap().labels["customer"], "{{ann}}");
    worker.stop().await.unwrap();
}

#[tokio::test]
async fn steps_in_sqlite_are_undone_with_their_outputs_by_both_drivers() {
    const TABLE: &str = "CREATE TABLE entry (amount INTEGER)";
    const ADD: &str = "INSERT INTO entry VALUES (?1)";
    const LIST: &str = "SELECT group_concat(amount) FROM entry";
    let Some(hf) = node() else { return };
    let pool = SqlitePoolOptions::new().max_connections(1).connect(":memory:").await.unwrap();
    sqlx::query(TABLE).execute(&pool).await.unwrap();
    let shared = Arc::new(Mutex::new(rusqlite::Connection::open_in_memory().unwrap()));
    shared.lock().unwrap().execute_batch(TABLE).unwrap();

    let mut saga = Saga::<Order>::new(&name(), 1);
    saga.transaction("a", &pool, async |_, db| {
        sqlx::query(ADD).bind(5).execute(db).await?;
        Ok(5)
    })
    .undo(async |_, db, amount: i64| {
        Ok(sqlx::query(ADD).bind(-amount).execute(db).await.map(drop)?)
    });
    saga.blocking_transaction("b", &shared, |_, db| Ok(db.execute(ADD, [7]).map(|_| 7)?))
        .undo(|_, db, amount: i64| Ok(db.execute(ADD, [-amount]).map(drop)?));
    saga.blocking_transaction("c", &shared, |_, db| {
        db.execute(ADD, [9])?;
        Err::<(), _>(Failure::refusal("sold out"))
    });
    assert!(play(&hf, &saga).await.is_aborted());

    let by_sqlx: String = sqlx::query_scalar(LIST).fetch_one(&pool).await.unwrap();
    let by_rusqlite: String = shared.lock().unwrap().query_row(LIST, [], |row| row.get(0)).unwrap();
    assert_eq!((by_sqlx.as_str(), by_rusqlite.as_str()), ("5,-5", "7,-7"));
}

#[tokio::test]
async fn a_step_that_has_committed_by_itself_and_failed_is_not_repeated() {
    let Some(hf) = node() else { return };
    let shared = Arc::new(Mutex::new(rusqlite::Connection::open_in_memory().unwrap()));
    shared.lock().unwrap().execute_batch("CREATE TABLE entry (amount INTEGER)").unwrap();
    let mut saga = Saga::<Order>::new(&name(), 1).on_exhausted(OnExhausted::Pause);
    saga.blocking_transaction("debit", &shared, |_, db| {
        db.execute_batch("INSERT INTO entry VALUES (5); COMMIT")?;
        Err::<(), _>("the mail server is down".into())
    })
    .retry(Retry { attempts: Some(2), first_ms: Some(10), ..ONCE });
    let worker = hf.worker().saga(&saga).start().await.unwrap();
    let outcome = saga.run(&hf, None, &order()).await.unwrap();
    worker.stop().await.unwrap();

    let count = "SELECT count(*) FROM entry";
    assert_eq!(shared.lock().unwrap().query_row(count, [], |row| row.get(0)), Ok(1));
    let Outcome::Unknown(paused) = outcome else { panic!("{outcome:?}") };
    assert!(paused.why.contains("committed a part of its work by itself"), "{}", paused.why);
    assert!(hf.abort(&paused.gid, "the test is over").await.unwrap().is_aborted());
}

/// It is written as a number, and read as text.
#[derive(Serialize, Deserialize)]
struct ChangedType(#[serde(serialize_with = "write_number")] String);

fn write_number<S: serde::Serializer>(_: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u8(7)
}

#[tokio::test]
async fn an_output_whose_type_has_changed_cancels_no_run_that_pauses() {
    let Some(hf) = node() else { return };
    for on_exhausted in [Some(OnExhausted::Pause), Some(OnExhausted::Abort), None] {
        let saga = Saga::<Order>::new(&name(), 1);
        let mut saga = match on_exhausted {
            Some(_) => saga.on_exhausted(OnExhausted::Pause),
            None => saga,
        };
        let price = saga.external("price", async |_| Ok(ChangedType(String::new())));
        let price = price.compensation(Compensation::Easy).output();
        let charge = saga.external("charge", async |_| Ok(())).needs(price).retry(ONCE);
        if let Some(what) = on_exhausted {
            charge.on_exhausted(what);
        }
        let worker = hf.worker().saga(&saga).start().await.unwrap();
        let outcome = saga.run(&hf, None, &order()).await.unwrap();
        worker.stop().await.unwrap();

        if on_exhausted == Some(OnExhausted::Abort) {
            assert!(format!("{outcome:?}").contains("bad_input"), "{outcome:?}");
            continue;
        }
        let Outcome::Unknown(paused) = outcome else { panic!("{outcome:?}") };
        assert!(paused.why.contains("output of `price` does not fit"), "{}", paused.why);
        assert!(hf.abort(&paused.gid, "the test is over").await.unwrap().is_aborted());
    }
}

#[tokio::test]
async fn a_step_over_tokio_postgres_is_undone_with_its_output() {
    let url = server("HANDFAST_TEST_POSTGRES", "workers", "tokio-postgres");
    let (Some(hf), Some(url)) = (node(), url) else { return };
    let schema = format!("worker_{}", name().replace('-', "_"));
    let enter = format!("CREATE SCHEMA IF NOT EXISTS {schema}; SET search_path = {schema}");
    let connect = async move || {
        let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        client.batch_execute(&enter).await.map(|()| client)
    };
    let (own, pool) = (connect().await.unwrap(), PostgresPool::new(connect, |client| client));
    own.batch_execute("CREATE TABLE entry (amount integer)").await.unwrap();

    let mut saga = Saga::<Order>::new(&name(), 1);
    let add = "INSERT INTO entry VALUES ($1)";
    saga.transaction("a", &pool, async move |_, db| Ok(db.execute(add, &[&5]).await.map(|_| 5)?))
        .undo(async move |_, db, amount: i32| Ok(db.execute(add, &[&-amount]).await.map(drop)?));
    abort_at_the_end(&mut saga);
    assert!(play(&hf, &saga).await.is_aborted());

    let rows = own.query("SELECT amount FROM entry ORDER BY 1", &[]).await.unwrap();
    assert_eq!(rows.iter().map(|row| row.get(0)).collect::<Vec<i32>>(), [-5, 5]);
    own.batch_execute(&format!("DROP SCHEMA {schema} CASCADE")).await.unwrap();
}

/// Plays a worker in another language, which creates the barrier's table under the SDKs' lock.
async fn start_beside_another_installation(url: &str, schema: &str, saga: &Saga<Order>) {
    let Some(hf) = node() else { return };
    let (other, connection) = tokio_postgres::connect(url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    other
        .batch_execute(&format!("CREATE SCHEMA {schema}; SET search_path = {schema}"))
        .await
        .unwrap();
    let lock = "BEGIN; SELECT pg_advisory_xact_lock(hashtext('handfast_install'))";
    other.batch_execute(lock).await.unwrap();

    let mut starting = pin!(hf.worker().saga(saga).start());
    let waiters = "SELECT FROM pg_locks WHERE NOT granted \
                   AND pg_backend_pid() = ANY(pg_blocking_pids(pid))";
    tokio::select! {
        _ = &mut starting => panic!("the worker did not wait for the other installation"),
        () = async { while other.query(waiters, &[]).await.unwrap().is_empty() {} } => {}
    }
    other.batch_execute(&format!("{} COMMIT", barrier::schema(Dialect::Postgres))).await.unwrap();
    starting.await.unwrap().stop().await.unwrap();
    other.batch_execute(&format!("DROP SCHEMA {schema} CASCADE")).await.unwrap();
}

#[tokio::test]
async fn a_worker_creates_the_barrier_after_one_in_another_language() {
    let Some(url) = server("HANDFAST_TEST_POSTGRES", "workers", "both drivers") else { return };
    let schema = format!("worker_{}", name().replace('-', "_"));
    let options = url.parse::<PgConnectOptions>().unwrap().options([("search_path", &schema)]);
    let mut saga = Saga::<Order>::new(&name(), 1);
    saga.transaction("a", &PgPool::connect_lazy_with(options), async |_, _| Ok(()));
    start_beside_another_installation(&url, &schema, &saga).await;

    let mut config: tokio_postgres::Config = url.parse().unwrap();
    config.options(format!("-c search_path={schema}"));
    let connect = async move || {
        let (client, connection) = config.connect(tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        Ok::<_, tokio_postgres::Error>(client)
    };
    let mut saga = Saga::<Order>::new(&name(), 1);
    saga.transaction("a", &PostgresPool::new(connect, |client| client), async |_, _| Ok(()));
    start_beside_another_installation(&url, &schema, &saga).await;
}

#[tokio::test]
async fn a_step_in_mysql_is_undone_with_its_output() {
    let url = server("HANDFAST_TEST_MYSQL", "workers", "sqlx-mysql");
    let (Some(hf), Some(url)) = (node(), url) else { return };
    let (server, database) = (MySqlPool::connect(&url).await.unwrap(), name().replace('-', "_"));
    let create = format!("CREATE DATABASE w{database}; CREATE TABLE w{database}.entry (v integer)");
    sqlx::raw_sql(AssertSqlSafe(create)).execute(&server).await.unwrap();
    let options = server.connect_options().as_ref().clone().database(&format!("w{database}"));
    let pool = MySqlPool::connect_lazy_with(options);

    let mut saga = Saga::<Order>::new(&name(), 1);
    let add = |amount: i32| sqlx::query("INSERT INTO entry VALUES (?)").bind(amount);
    saga.transaction("a", &pool, async move |_, db| Ok(add(5).execute(db).await.map(|_| 5)?))
        .undo(async move |_, db, amount: i32| Ok(add(-amount).execute(db).await.map(drop)?));
    abort_at_the_end(&mut saga);
    assert!(play(&hf, &saga).await.is_aborted());

    let entries = sqlx::query_scalar::<_, i32>("SELECT v FROM entry ORDER BY v").fetch_all(&pool);
    assert_eq!(entries.await.unwrap(), [-5, 5]);
    let remove = AssertSqlSafe(format!("DROP DATABASE w{database}"));
    sqlx::raw_sql(remove).execute(&server).await.unwrap();
}

#[tokio::test]
async fn the_node_gets_only_the_description_of_an_error() {
    let Some(hf) = node() else { return };
    let mut saga = Saga::<Order>::new(&name(), 1);
    let ship = async |_| Err::<(), _>(std::io::Error::other("no street 12 Elm Road").into());
    saga.external("ship", ship).retry(ONCE).on_exhausted(OnExhausted::Abort);
    let describe = |_: &str, message: &str| message.replace("12 Elm Road", "…");
    let worker = hf.worker().saga(&saga).describe_error(describe).start().await.unwrap();
    let outcome = saga.run(&hf, None, &order()).await.unwrap();
    let run = hf.get(&outcome.transaction().unwrap().gid).await.unwrap();
    worker.stop().await.unwrap();
    let shown = json!(run).to_string();
    assert!(shown.contains("no street …") && !shown.contains("Elm"), "{shown}");
}
