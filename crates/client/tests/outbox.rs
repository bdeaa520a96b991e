//! The outbox table on real databases, with each driver.

use std::{collections::BTreeMap, time::Duration};

use handfast_client::{
    Call, Handfast, Message, Outcome, Retry,
    outbox::{self, Error, MYSQL_SCHEMA, POSTGRES_SCHEMA, Request, WithCommit},
    template,
    wire::{
        Responses,
        limits::{DEPTH_MAX, INPUT_BYTES_MAX, REQUEST_BYTES_MAX, SIGNAL_DATA_BYTES_MAX},
    },
    worker::Saga,
};
use handfast_testkit::free_address;
use serde_json::{Value, json};
use sqlx::{Connection as _, MySqlConnection, PgConnection, raw_sql};

use crate::{
    barrier::beds::{self, Bed},
    queue::booking,
    script::{Script, answer, problem, transaction},
};

const TEXT: &str = "{{input.x}} ' \\ \0 😀";
const MINUTE: Duration = Duration::from_secs(60);

fn client_without_node() -> Handfast {
    let hf = Handfast::builder(&format!("http://{}", free_address())).build().unwrap();
    hf.with_literal_strings().with_labels([("shop", "north")])
}

/// It is a task, because the handler of a web server must be sendable too.
fn run(test: impl Future<Output = ()> + Send + 'static) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(runtime.spawn(test)).unwrap();
}

async fn write_each_kind(mut outbox: WithCommit<'_>) {
    let saga = booking().with_labels([("shop", "south")]).with_delay(MINUTE);
    outbox.start_saga(&saga, "b-1", &json!({ "note": TEXT })).await.unwrap();
    let input = BTreeMap::from([("n", u128::MAX)]);
    let start = outbox.start_saga("ship", "s-1", &input);
    start.version(3).delay(MINUTE).label("by", "ann").await.unwrap();
    outbox.signal("b-1", "paid", &TEXT).await.unwrap();
    outbox.cancel("b-1", TEXT).await.unwrap();
    let mail = outbox.deliver("mail", Call::post("/send").body(TEXT)).gid("m-1").order_key("ann");
    let retry = Retry { attempts: Some(2), ..Retry::default() };
    mail.delay(MINUTE).retry(retry).responses(Responses::default().done(409)).await.unwrap();
    let message = outbox.message("bus", Message::new("Booked", TEXT).to("bookings"));
    message.until("2030-01-01T00:00:00Z").label("shop", "west").await.unwrap();
}

fn assert_each_kind(requests: &[Request]) {
    let Request::Start(ship) = &requests[1] else { panic!("{requests:?}") };
    assert_eq!(ship.input.as_ref().unwrap().text(), format!("{{\"n\":{}}}", u128::MAX));
    let mut written: Value =
        serde_json::from_str(&serde_json::to_string(requests).unwrap()).unwrap();
    written[1]["input"].take();
    let expected = json!([
        { "start": "booking", "gid": "b-1", "input": { "note": TEXT }, "version": 2,
          "labels": { "shop": "south" }, "delay_ms": 60_000 },
        { "start": "ship", "gid": "s-1", "input": null, "version": 3,
          "labels": { "by": "ann", "shop": "north" }, "delay_ms": 60_000 },
        { "signal": "paid", "gid": "b-1", "data": TEXT },
        { "cancel": "b-1", "reason": TEXT },
        { "deliver": "mail", "gid": "m-1", "do": { "call": "POST /send", "body": TEXT },
          "order_key": "ann", "delay_ms": 60_000, "retry": { "attempts": 2 },
          "responses": { "done": [409] }, "labels": { "shop": "north" } },
        { "deliver": "bus", "message": { "type": "Booked", "data": TEXT, "to": "bookings" },
          "until": "2030-01-01T00:00:00Z", "labels": { "shop": "west" } },
    ]);
    assert_eq!(written, expected);
}

macro_rules! sqlx_case {
    ($driver:ident, $connection:ty, $schema:expr) => {
        #[test]
        fn $driver() {
            let Some(bed) = beds::$driver("outbox") else { return };
            let url = bed.url.clone();
            run(async move {
                let hf = client_without_node();
                let mut db = <$connection>::connect(&url).await.unwrap();
                raw_sql("BEGIN").execute(&mut db).await.unwrap();
                let missing = hf.with_commit(&mut db).cancel("b-1", "").await;
                assert!(matches!(missing, Err(Error::MissingTable(_))), "{missing:?}");
                raw_sql("ROLLBACK").execute(&mut db).await.unwrap();
                raw_sql($schema).execute(&mut db).await.unwrap();
                let alone = hf.with_commit(&mut db).cancel("b-1", "").await;
                assert!(matches!(alone, Err(Error::NoTransaction)), "{alone:?}");

                let mut tx = db.begin().await.unwrap();
                write_each_kind(hf.with_commit(&mut tx)).await;
                assert_each_kind(&outbox::requests(&mut tx).await.unwrap());
                tx.rollback().await.unwrap();
                assert_eq!(outbox::requests(&mut db).await.unwrap(), []);

                let mut tx = db.begin().await.unwrap();
                write_each_kind(hf.with_commit(&mut *tx)).await;
                tx.commit().await.unwrap();
                assert_each_kind(&outbox::requests(&mut db).await.unwrap());
                assert_eq!(db.cached_statements_size(), 0);
            });
        }
    };
}

sqlx_case!(sqlx_postgres, PgConnection, POSTGRES_SCHEMA);
sqlx_case!(sqlx_mysql, MySqlConnection, MYSQL_SCHEMA);

#[test]
fn tokio_postgres() {
    let Some(bed) = beds::tokio_postgres("outbox") else { return };
    let url = bed.url.split('?').next().unwrap().to_owned();
    let search_path = format!("SET search_path TO {}", bed.name());
    run(async move {
        let hf = client_without_node();
        let (mut db, socket) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(socket);
        db.batch_execute(&search_path).await.unwrap();
        db.batch_execute("BEGIN").await.unwrap();
        let missing = hf.with_commit(&db).cancel("b-1", "").await;
        assert!(matches!(missing, Err(Error::MissingTable(_))), "{missing:?}");
        db.batch_execute("ROLLBACK").await.unwrap();
        db.batch_execute(POSTGRES_SCHEMA).await.unwrap();
        let alone = hf.with_commit(&db).cancel("b-1", "").await;
        assert!(matches!(alone, Err(Error::NoTransaction)), "{alone:?}");

        let tx = db.transaction().await.unwrap();
        write_each_kind(hf.with_commit(&tx)).await;
        assert_each_kind(&outbox::requests(&tx).await.unwrap());
        tx.rollback().await.unwrap();
        assert_eq!(outbox::requests(&db).await.unwrap(), []);

        let tx = db.transaction().await.unwrap();
        write_each_kind(hf.with_commit(tx.client())).await;
        tx.commit().await.unwrap();
        assert_each_kind(&outbox::requests(&db).await.unwrap());
    });
}

/// The address of a PostgreSQL schema that has the table.
fn url_with_table(bed: &Bed) -> String {
    bed.sql(POSTGRES_SCHEMA);
    bed.url.clone()
}

#[track_caller]
fn assert_invalid<T: std::fmt::Debug>(result: Result<T, Error>, cause: &str) {
    assert!(matches!(&result, Err(Error::Invalid(why)) if why.contains(cause)), "{result:?}");
}

#[test]
fn a_bad_request_is_refused_and_leaves_the_transaction_usable() {
    let Some(bed) = beds::sqlx_postgres("outbox checks") else { return };
    let url = url_with_table(&bed);
    run(async move {
        let mut db = PgConnection::connect(&url).await.unwrap();
        let mut tx = db.begin().await.unwrap();
        let mut outbox = client_without_node().with_commit(&mut tx);
        assert_invalid(outbox.start_saga("a b", "g", &()).await, "the saga");
        assert_invalid(outbox.start_saga("s", "a/b", &()).await, "the gid");
        assert_invalid(outbox.start_saga("s", "g", &[1]).await, "an object");
        assert_invalid(outbox.start_saga("s", "g", &()).version(0).await, "version");
        assert_invalid(outbox.start_saga("s", "g", &()).label("a b", "c").await, "the label");
        let long_label = outbox.start_saga("s", "g", &()).label("a", "é".repeat(129));
        assert_invalid(long_label.await, "258 bytes");
        let start = outbox.start_saga("s", "g", &());
        let many_labels = (0..8).fold(start, |start, name| start.label(name.to_string(), "x"));
        assert_invalid(many_labels.await, "9 labels");
        let typed = Saga::<BTreeMap<String, f64>>::new("s", 1);
        let nan = BTreeMap::from([("price".to_owned(), f64::NAN)]);
        assert_invalid(outbox.start_saga(&typed, "g", &nan).await, "cannot hold");
        assert_invalid(outbox.signal("g", "", &()).await, "the signal");
        assert_invalid(outbox.signal("g", "paid", &template("{{input.x}}")).await, "`template`");
        assert_invalid(outbox.cancel(&"g".repeat(65), "").await, "the gid");
        assert_invalid(outbox.deliver("", "POST /").await, "the resource");
        assert_invalid(outbox.deliver("r", "POST /").order_key("\n").await, "order_key");
        assert_invalid(outbox.deliver("r", "POST /").delay(MINUTE).until("x").await, "both");
        assert_invalid(outbox.message("r", Message::new("", 1)).await, "`type`");

        let deep = (0..DEPTH_MAX).fold(json!(1), |inner, _| json!([inner]));
        assert_invalid(outbox.signal("g", "paid", &deep).await, "recursion");
        let long_delay = outbox.start_saga("s", "g", &()).delay(MINUTE * 60 * 24 * 367);
        assert_invalid(long_delay.await, "the delay");
        let data = "x".repeat(SIGNAL_DATA_BYTES_MAX - 1);
        assert_invalid(outbox.signal("g", "paid", &data).await, "the signal's data");
        let input = |bytes| json!({ "a": "x".repeat(bytes - r#"{"a":""}"#.len()) });
        assert_invalid(outbox.start_saga("s", "g", &input(INPUT_BYTES_MAX + 1)).await, "the input");
        let body = Call::post("/").body("é".repeat(REQUEST_BYTES_MAX / 6));
        assert_invalid(outbox.deliver("r", body).await, "bytes");

        outbox.start_saga("s", "g", &input(INPUT_BYTES_MAX)).await.unwrap();
        outbox.signal("g", "paid", &deep[0]).await.unwrap();
        outbox.cancel("g", &"€".repeat(REQUEST_BYTES_MAX)).await.unwrap();
        drop(outbox);
        let requests = outbox::requests(&mut tx).await.unwrap();
        let [_, _, Request::Cancel(cancel)] = &requests[..] else { panic!("{}", requests.len()) };
        assert_eq!(cancel.reason, Some("€".repeat(341)));
        let texts = sqlx::query_scalar::<_, String>("SELECT request FROM handfast_outbox");
        assert!(texts.fetch_all(&mut *tx).await.unwrap().iter().all(|text| text.is_ascii()));
    });
}

#[test]
fn a_wait_allows_for_a_run_that_has_not_appeared_and_a_node_that_is_down() {
    let Some(bed) = beds::sqlx_postgres("outbox wait") else { return };
    let url = url_with_table(&bed);
    run(async move {
        let mut db = PgConnection::connect(&url).await.unwrap();
        raw_sql("BEGIN").execute(&mut db).await.unwrap();
        let run = client_without_node().with_commit(&mut db).start_saga("s", None, &()).await;
        let run = run.unwrap();
        assert_eq!(json!(outbox::requests(&mut db).await.unwrap())[0]["gid"], run.gid());
        assert!(matches!(run.wait(Duration::ZERO).await, Ok(Outcome::Unknown(_))));

        let absent = answer(404, problem(404, "no_such_transaction"));
        let committed = answer(200, transaction("committed", "committed"));
        let refused = answer(403, problem(403, "forbidden"));
        let node = Script::new(vec![absent.clone(), absent, committed, refused]).await;
        let run = node.client().with_commit(&mut db).start_saga("s", "t-1", &()).await.unwrap();
        assert!(node.heard().is_empty());
        assert!(matches!(run.wait(Duration::ZERO).await, Ok(Outcome::Unknown(_))));
        assert!(run.wait(MINUTE).await.unwrap().is_committed());
        assert!(matches!(run.wait(MINUTE).await, Err(handfast_client::Error::Refused(_))));
    });
}
