//! The samples of `docs/reference/rust.md`, which must compile with the imports that it prints.
#![allow(dead_code, unused_variables, reason = "the samples only have to compile")]

use std::time::Duration;

use axum::{
    Router,
    extract::State,
    http::{Request, StatusCode},
    routing::post,
};
use futures_util::TryStreamExt as _;
use handfast_client::prelude::*;
use serde_json::json;
use sqlx::{MySqlPool, PgConnection, PgPool, query, query_scalar};

const DAY: Duration = Duration::from_hours(24);

#[derive(serde::Serialize, serde::Deserialize)]
struct Booking {
    card: String,
}

#[derive(serde::Serialize, serde::Deserialize)]
struct OrderPaid {
    amount: u32,
}

#[derive(Clone)]
struct User {
    id: String,
}

struct Service {
    url: String,
}

#[derive(Clone)]
struct Provider;

impl Provider {
    async fn charge(&self, _: &str, _: &str, _: i32) -> Result<Option<String>, BoxError> {
        Ok(None)
    }

    async fn refund(&self, _: &str) -> Result<(), BoxError> {
        Ok(())
    }
}

struct FreeSeats;

impl Projection for FreeSeats {
    type Database = sqlx::Postgres;
    const NAME: &str = "free_seats";
    const VERSION: u32 = 1;
    const TABLES: &[&str] = &[];

    async fn create(&self, _: &mut PgConnection) -> Result<(), BoxError> {
        Ok(())
    }

    async fn apply(&self, _: &mut PgConnection, _: &[StoredEvent]) -> Result<(), BoxError> {
        Ok(())
    }
}

async fn quote(_: Context<Booking>, _: &mut PgConnection) -> Result<i32, Failure> {
    Ok(30)
}

async fn books() {}

#[test]
fn each_sample_is_compiled() {
    // The formatter changes only these characters.
    let bare = |code: &str| code.replace(|c: char| c.is_whitespace() || ",{}".contains(c), "");
    let compiled = bare(include_str!("page.rs"));
    for rest in include_str!("../../../docs/reference/rust.md").split("```rust\n").skip(1) {
        let (sample, _) = rest.split_once("```").unwrap();
        // The tests of the embedded node run the sample that needs it.
        assert!(sample.contains("TestNode") || compiled.contains(&bare(sample)), "{sample}");
    }
}

async fn addresses() -> Result<(), BoxError> {
    let hf = Handfast::builder("https://a:7400,https://b:7400").build()?;
    Ok(())
}

async fn node_down(url: &str, saga: Saga<Booking>) -> Result<(), BoxError> {
    let hf = Handfast::builder(url).fail_fast(true).build()?;
    let worker = hf.worker().saga(&saga).start().await?;
    Ok(())
}

async fn declaration(pool: &PgPool, provider: Provider) -> Result<(), BoxError> {
    let mut saga = Saga::<Booking>::new("booking", 1)
        .lock("seat/{{input.seat}}")
        .release_locks(ReleaseLocks::BeforeDeliveries)
        .label("customer", "{{input.customer}}")
        .deadline(Duration::from_hours(24));

    let price = saga.transaction("quote", pool, quote).compensation(Compensation::Easy).output();

    let refunds = provider.clone();
    let charge = saga
        .needs(price)
        .external("charge", async move |cx, price| {
            let charge = provider.charge(cx.key(), &cx.input.card, price).await?;
            charge.ok_or_else(|| Failure::refusal("card declined"))
        })
        .undo(async move |cx, _id| Ok(refunds.refund(cx.key()).await?))
        .output();
    Ok(())
}

async fn error_type(mut saga: Saga<Booking>) -> Result<(), BoxError> {
    async fn check(cx: Context<Booking>) -> anyhow::Result<()> {
        anyhow::ensure!(!cx.input.card.is_empty(), Refusal::new("no card"));
        Ok(())
    }

    saga.errors::<anyhow::Error>().external("check", check);
    Ok(())
}

async fn shutdown(
    hf: Handfast,
    saga: Saga<Booking>,
    listener: tokio::net::TcpListener,
    app: Router,
) -> Result<(), BoxError> {
    let worker = hf.worker().saga(&saga).run_until(shutdown_signal());
    let server = axum::serve(listener, app).with_graceful_shutdown(shutdown_signal());
    tokio::try_join!(async { worker.await.map_err(BoxError::from) }, async { Ok(server.await?) })?;
    Ok(())
}

async fn outbox(
    hf: Handfast,
    pool: PgPool,
    saga: Saga<Booking>,
    id: i64,
    input: Booking,
) -> Result<(), BoxError> {
    let mut tx = pool.begin().await?;
    query("INSERT INTO booking (id) VALUES ($1)").bind(id).execute(&mut *tx).await?;
    let run =
        hf.with_commit(&mut tx).start_saga(&saga, format!("booking-{id}").as_str(), &input).await?;
    tx.commit().await?;
    let outcome = run.wait(Duration::from_secs(5)).await?;
    Ok(())
}

/// The guide's page on the outbox table quotes this.
async fn message_with_commit(hf: Handfast, pool: PgPool) -> Result<(), BoxError> {
    let mut db = pool.begin().await?;
    query("INSERT INTO orders VALUES (4)").execute(&mut *db).await?;
    let placed = Message::new("OrderPlaced", json!({ "order": 4 }));
    hf.with_commit(&mut db).message("mailer", placed).order_key("ann").await?;
    db.commit().await?;
    Ok(())
}

async fn transaction() -> Result<(), BoxError> {
    let hf = Handfast::builder("http://127.0.0.1:7400").build()?;
    let outcome = hf
        .transaction("order-42")
        .input(json!({ "room": 7 }))
        .step(
            "book",
            "hotel",
            Call::post("/bookings").body(json!({ "room": template("{{input.room}}") })),
        )
        .undo(Call::delete("/bookings"))
        .reserve("card", "bank", "POST /try", "POST /confirm", "POST /cancel")
        .sql(
            "debit",
            "checking",
            "UPDATE account SET v = v - 100 WHERE booking = $1",
            params![template("{{book.id}}")],
        )
        .expect_rows(1)
        .deliver(
            "mail",
            "post",
            Call::post("/mail").body(json!({ "booking": template("{{book.id}}") })),
        )
        .run()
        .await?;
    let booking: Booking = outcome.output("book")?;
    Ok(())
}

async fn templates(customer: String, note: &str) -> Result<(), BoxError> {
    let path = format!("/customers/{}/mails/{}", path_segment(&customer), template("{{book.id}}"));
    let mail = Call::post(&path)
        .body(json!({ "text": format!("{note} (room {})", template("{{book.room}}")) }));
    Ok(())
}

async fn waits(hf: Handfast) -> Result<(), BoxError> {
    let started = hf
        .transaction("order-45")
        .step(
            "hold",
            "stock",
            Call::sql("UPDATE item SET free = free - 1 WHERE id = $1 RETURNING price", params![7]),
        )
        .expect_rows(1)
        .undo(Call::sql("UPDATE item SET free = free + 1 WHERE id = $1", params![7]))
        .wait("review")
        .only_if("hold.price > 1000")
        .signal("approved")
        .within(3 * DAY)
        .step("ship", "depot", "POST /parcels")
        .reply_within(DAY)
        .no_return()
        .deliver("survey", "mailer", "POST /ask")
        .delay(7 * DAY)
        .start()
        .await?;

    hf.signal("order-45", "approved", &json!({ "by": "ann" })).await?;
    let outcome = hf.wait("order-45", Duration::from_secs(60)).await?;
    Ok(())
}

async fn labels(hf: Handfast, run: RunSaga) -> Result<(), BoxError> {
    let started =
        hf.sagas().with_labels([("customer", "ann@example.test")]).start("booking", &run).await?;

    let label = vec!["customer=ann@example.test".into()];
    for line in hf.list(&ListFilter { label, ..Default::default() }).await?.transactions {
        let failures = hf.get(&line.gid).await?.step_failures;
    }
    Ok(())
}

async fn open(hf: Handfast) -> Result<Outcome, BoxError> {
    let open = hf.transaction("order-43").deadline(Duration::from_secs(30)).open().await?;
    let booking =
        open.step("book", "hotel", Call::post("/bookings")).undo("DELETE /bookings").await?;
    if booking["price"].as_u64() > Some(500) {
        return Ok(open.abort("too dear").await?);
    }
    open.sql(
        "debit",
        "checking",
        "UPDATE account SET v = v - $1",
        params![booking["price"].clone()],
    )
    .await?;
    let outcome = open.commit().await?;
    Ok(outcome)
}

async fn start(tx: &Open, id: i64, input: serde_json::Value) -> Result<(), BoxError> {
    let run =
        RunSaga { gid: Some(format!("booking-{id}")), input: Some(input), ..RunSaga::default() };
    tx.start_saga("start", "booking", &run).await?;
    Ok(())
}

async fn keys(
    store: handfast_client::idempotency::Memory,
    app: Router,
    authentication: axum::Extension<User>,
) -> Result<(), BoxError> {
    let keys = Idempotency::new(store)
        .user(|request| request.extensions.get::<User>().map(|user| user.id.clone()))
        .exempt("POST /login")?;
    let app = app.layer(keys).layer(authentication);
    Ok(())
}

async fn append(hf: Handfast) -> Result<(), BoxError> {
    let paid =
        NewEvent::new("order-42", "OrderPaid", &OrderPaid { amount: 100 })?.tag("customer:7");
    let mut append =
        AppendEvents { events: vec![paid], expect: Some(Expect::Version(7)), ..Default::default() };
    hf.append_events(&mut append).await?;
    Ok(())
}

async fn follow(hf: Handfast, position: u64) -> Result<(), BoxError> {
    let mut events = hf.follow_events(EventFilter { after: Some(position), ..Default::default() });
    while let Some(event) = events.try_next().await? {
        let paid: OrderPaid = event.data.read()?;
        // Write the result and `event.position` in one local transaction.
    }
    Ok(())
}

async fn projector(hf: Handfast, pool: PgPool) -> Result<(), BoxError> {
    let free_seats = tokio::spawn(hf.projector(FreeSeats, pool).run_until(shutdown_signal()));
    Ok(())
}

async fn participant(hf: Handfast, pool: PgPool) -> Result<(), BoxError> {
    let payment = hf.participant("payment");
    let consumer = hf.group("payment").worker("").wait_for_database(&pool);
    let handler = async move |taken: TakenEvent| -> Result<(), BoxError> {
        let event = Incoming::from(taken.event);
        payment
            .handle(&event, pool.begin().await?, async |db| {
                query("INSERT INTO paid VALUES ($1)").bind(&event.subject).execute(db).await?;
                Ok(vec![Emit::new("payments", "PaymentCompleted", event.subject.clone())])
            })
            .await
    };
    let payments = tokio::spawn(consumer.consume_until(shutdown_signal(), handler));
    Ok(())
}

async fn flows(hf: Handfast) -> Result<(), BoxError> {
    let overdue = FlowRunFilter { state: Some(FlowState::Overdue), ..Default::default() };
    for run in hf.flows().runs("order", &overdue).await?.runs {
        println!("{} waits for {:?}", run.correlationid, run.missing);
    }
    Ok(())
}

async fn services(
    saga: handfast_client::wire::BeginTransaction,
    hotel: Service,
    bank: Service,
) -> Result<(), BoxError> {
    let services = Services::new()?.at("hotel", &hotel.url)?.at("bank", &bank.url)?;
    let report =
        unwind::check(&saga, |request| services.call(request), async || books().await).await?;
    assert!(report.is_clean(), "{report}");
    Ok(())
}

/// In these samples, `Failure` is the program's own error type.
mod blocks {
    use hyper_util::client::legacy::{Client, connect::HttpConnector};

    use super::*;

    type Failure = BoxError;
    type Http = Client<HttpConnector, String>;

    async fn savepoint(
        tx: &Open,
        mut shop: Box<sqlx::MySqlConnection>,
        order: i64,
    ) -> Result<(), BoxError> {
        let gift = tx
            .savepoint(&mut *shop, async |db| -> Result<(), Failure> {
                tx.message("gift", "mailer", Message::new("GiftAdded", order)).await?;
                query("INSERT INTO gift VALUES (?)").bind(order).execute(db).await?;
                Ok(())
            })
            .await;
        Ok(())
    }

    async fn transfer(
        hf: &Handfast,
        ledger: &PgPool,
        shop: &MySqlPool,
    ) -> Result<Ran<i64, Failure>, Error> {
        let order = hf.transaction("order-44").deadline(Duration::from_secs(30));
        let block = async |tx: &Open| {
            let mut from = tx.join("pay", "ledger", ledger).await?;
            let read = "SELECT v FROM account WHERE id = 7 FOR UPDATE";
            let balance: i64 = query_scalar(read).fetch_one(&mut *from).await?;
            if balance < 10 {
                return Err("no credit".into());
            }
            query("UPDATE account SET v = v - 10 WHERE id = 7").execute(&mut *from).await?;
            from.prepare().await?;

            let mut to = tx.join("book", "shop", shop).await?;
            query("UPDATE account SET v = v + 10 WHERE id = 7").execute(&mut *to).await?;
            to.prepare().await?;
            Ok(balance - 10)
        };
        order.run_with(block).await
    }

    async fn pay(hf: &Handfast, ledger: &PgPool) -> Result<Ran<(), Failure>, Error> {
        let block = async |tx: &Open| {
            let mut db = tx.join("pay", "ledger", ledger).await?;
            query("UPDATE account SET v = v - 10 WHERE id = 7").execute(&mut *db).await?;
            Ok(db.prepare().await?)
        };
        hf.transaction("order-46").session("pay", "ledger").run_with_retries(block).await
    }

    async fn audit(hf: &Handfast, banks: &[(&str, &PgPool)]) -> Result<i64, Failure> {
        let cut = hf.snapshot(banks.iter().map(|bank| bank.0), Duration::from_secs(60)).await?;
        let mut total = 0;
        for &(resource, pool) in banks {
            let mut db = cut.join(resource, pool).await?;
            let sum = query_scalar::<_, i64>("SELECT sum(v)::bigint FROM account");
            total += sum.fetch_one(&mut *db).await?;
        }
        cut.release().await?;
        Ok(total)
    }

    async fn order(tx: &Open, shop: &MySqlPool, http: &Http, url: &str) -> Result<(), Failure> {
        let mut db = tx.join("book", "shop", shop).await?;
        query("UPDATE account SET v = v + 60 WHERE id = 7").execute(&mut *db).await?;

        let mut request = Request::post(url).body(String::new())?;
        let headers = tx.headers_for(request.method())?;
        request.headers_mut().extend(headers);
        let response = http.request(request).await?;
        tx.joined(response.status(), response.headers())?;
        if !response.status().is_success() {
            return Err(format!("the ledger says {}", response.status()).into());
        }
        Ok(db.prepare().await?)
    }

    fn routes(hf: Handfast, ledger: PgPool) -> Router {
        Router::new().route("/debit", post(debit)).layer(JoinLayer::new(hf)).with_state(ledger)
    }

    async fn debit(tx: Callee, State(ledger): State<PgPool>) -> StatusCode {
        let work = async {
            let mut db = tx.join("pay", "ledger", &ledger).await?;
            let take = query("UPDATE account SET v = v - 60 WHERE id = 7 AND v >= 60");
            if take.execute(&mut *db).await?.rows_affected() == 0 {
                return Ok(StatusCode::PAYMENT_REQUIRED);
            }
            db.prepare().await?;
            Ok(StatusCode::OK)
        };
        work.await.unwrap_or_else(|error: Failure| {
            tx.note_error(&*error);
            StatusCode::INTERNAL_SERVER_ERROR
        })
    }
}
