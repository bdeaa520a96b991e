//! Participants, at a real node and with SQLite.

use futures_util::TryStreamExt as _;
use handfast_client::{
    Handfast,
    barrier::{Dialect, Verdict, schema},
    participant::{Emit, Incoming, Participant, Reply},
    wire::{
        AppendEvents, EventFilter, GroupSettings, NewEvent, ReadStream, StoredEvent, TakenEvent,
    },
};
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, SqlitePool, sqlite::SqlitePoolOptions};

use crate::{
    decider::{name, node},
    script::{Script, answer, problem, transaction},
};

type Failure = Box<dyn std::error::Error + Send + Sync>;

const NO_HEADERS: [(&str, &str); 0] = [];
/// The tests of the other SDKs expect the same key and stored form for this event.
const PLACED: &str = r#"{"specversion": "1.0", "id": "ö-1", "source": "/shop", "type": "Placed",
    "correlationid": "order-1", "data": "{{text}}"}"#;
const GID: &str = "event-3a416b7844af9b5ec045e69c10d3f797";

async fn database() -> SqlitePool {
    let pool = SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:");
    let pool = pool.await.unwrap();
    let tables = format!("{}; CREATE TABLE work (id text)", schema(Dialect::Sqlite));
    sqlx::raw_sql(AssertSqlSafe(tables)).execute(&pool).await.unwrap();
    pool
}

async fn works(pool: &SqlitePool) -> i64 {
    sqlx::query_scalar("SELECT count(*) FROM work").fetch_one(pool).await.unwrap()
}

async fn pay(
    by: &Participant,
    pool: &SqlitePool,
    event: &Incoming,
    to: &str,
) -> Result<(), Failure> {
    by.handle(event, pool.begin().await?, async |db| {
        sqlx::query("INSERT INTO work VALUES (?)").bind(&event.id).execute(db).await?;
        Ok(vec![Emit::new(to, "Paid", event.data.read::<Value>()?)])
    })
    .await
}

#[tokio::test]
async fn events_that_were_committed_but_not_published_are_published_once() {
    let Some(hf) = node() else { return };
    let (pool, me, from, to) = (database().await, name(), name(), name());
    let events = vec![NewEvent::new(&from, "Placed", &7).unwrap()];
    let mut append = AppendEvents { events, ..AppendEvents::default() };
    hf.append_events(&mut append).await.unwrap();
    let placed = hf.events_of(&from, ReadStream::default()).try_next().await.unwrap().unwrap();
    let placed = Incoming::from(placed);

    let refusing = Script::new(vec![answer(401, problem(401, "unauthorized"))]).await;
    let error = pay(&refusing.client().participant(&me), &pool, &placed, &to).await.unwrap_err();
    assert!(error.to_string().starts_with("the work has committed"), "{error}");
    assert_eq!(works(&pool).await, 1);

    let group = hf.group(&me);
    let payment = hf.participant(&me);
    let settings = GroupSettings { prefix: from, ..GroupSettings::default() };
    assert!(payment.create_group(&settings).await.unwrap().settings.stop_loops);
    let end = async {
        let filter = EventFilter { prefix: to.clone(), ..Default::default() };
        hf.follow_events(filter).try_next().await.unwrap();
    };
    let handler =
        async |taken: TakenEvent| pay(&payment, &pool, &taken.event.into(), "not-stored").await;
    let run = group.worker("").run_until(end, handler);
    tokio::time::timeout(std::time::Duration::from_secs(60), run).await.unwrap().unwrap();
    // In a task, as the consumer of a broker would.
    let (db, event) = (pool.clone(), placed.clone());
    let again = tokio::spawn(async move { pay(&payment, &db, &event, "not-stored").await });
    again.await.unwrap().unwrap();

    let paid: Vec<StoredEvent> =
        hf.events_of(&to, ReadStream::default()).try_collect().await.unwrap();
    assert_eq!((works(&pool).await, paid.len(), paid[0].data.text()), (1, 1, "7"));
    let about = json!({ "causationid": placed.id, "correlationid": placed.id, "source": me });
    assert_eq!(paid[0].metadata.read::<Value>().unwrap(), about);
    assert_eq!(Incoming::from(paid[0].clone()).correlationid, Some(placed.id));
}

#[tokio::test]
async fn a_broker_gets_the_same_deliveries_for_both_modes_of_an_event() {
    let node = Script::new(vec![answer(200, transaction("committed", "committed"))]).await;
    let payment = node.client().participant("payment").publish_to("bus", "payments");
    let pool = database().await;
    let headers = [
        ("ce-specversion", "1.0"),
        ("CE-ID", "%C3%B6-1"),
        ("ce_source", "/shop"),
        ("cloudEvents:type", "Placed"),
        ("cloudEvents_correlationid", "order-1"),
    ];
    let binary = Incoming::read(br#""{{text}}""#, headers).unwrap();
    let structured = Incoming::read(PLACED.as_bytes(), NO_HEADERS).unwrap();
    assert_eq!(binary, structured);
    assert!(pay(&payment, &pool, &binary, "").await.is_err());
    let long = Incoming::new("/shop", &"x".repeat(30_000), "Placed", binary.data.clone());
    assert!(pay(&payment, &pool, &long, "pay-1").await.is_err());
    assert_eq!(works(&pool).await, 0);
    for event in [binary, structured] {
        pay(&payment, &pool, &event, "pay-1").await.unwrap();
    }

    let row =
        sqlx::query_as("SELECT gid, branch, CAST(begun_answer AS text) FROM handfast_barrier");
    let row: (String, String, String) = row.fetch_one(&pool).await.unwrap();
    let stored = r#"[{"stream":"pay-1","type":"Paid","data":"{{text}}"}]"#;
    assert_eq!((&*row.0, &*row.1, &*row.2, works(&pool).await), (GID, "payment", stored, 1));
    let events: Value = serde_json::from_str(stored).unwrap();
    let sent = json!({
        "gid": GID,
        "input": { "causationid": "ö-1", "correlationid": "order-1", "events": events },
        "branches": [{
            "name": "0", "resource": "bus", "kind": "deliver", "order_key": "pay-1",
            "message": {
                "to": "payments",
                "type": "{{input.events.0.type}}",
                "subject": "{{input.events.0.stream}}",
                "data": "{{input.events.0.data}}",
                "causationid": "{{input.causationid}}",
                "correlationid": "{{input.correlationid}}",
            },
        }],
    });
    assert_eq!(node.heard().into_iter().map(|h| h.body).collect::<Vec<_>>(), [sent.clone(), sent]);
}

#[test]
fn a_message_without_an_identity_is_refused() {
    for field in ["specversion", "id", "source", "type"] {
        let body = PLACED.replace(&format!("\"{field}\""), "\"other\"");
        let error = Incoming::read(body.as_bytes(), NO_HEADERS).unwrap_err();
        assert!(error.to_string().contains(&format!("no `{field}`")), "{error}");
    }
    for end in 0..PLACED.len() {
        assert!(Incoming::read(&PLACED.as_bytes()[..end], NO_HEADERS).is_err());
    }
}

#[tokio::test]
async fn a_command_is_done_once_and_not_after_its_undo() {
    let payment = Handfast::builder("http://127.0.0.1:1").build().unwrap().participant("payment");
    let pool = database().await;
    let send = async |gid: &str, call: &str, verdict: Verdict| -> Option<Reply> {
        let headers = [
            ("Handfast-Transaction", gid),
            ("Handfast-Branch", "b"),
            ("Handfast-Call", call),
            ("Handfast-Attempt", "1"),
            ("Handfast-Reply-To", "replies"),
            ("Idempotency-Key", "k"),
        ];
        let command = Incoming::read(PLACED.as_bytes(), headers).unwrap();
        let reply = payment.answer(&command, pool.begin().await.unwrap(), async |db| {
            sqlx::query("INSERT INTO work VALUES ('')").execute(db).await?;
            Ok::<_, Failure>(verdict)
        });
        reply.await.unwrap()
    };
    let done = |answer: &str| Verdict::Done(answer.into());
    let reply = send("a", "do", done("1")).await.unwrap();
    let copied = [("handfast-transaction", "a"), ("handfast-branch", "b"), ("handfast-call", "do")];
    assert_eq!(reply.headers, copied.map(|(name, value)| (name, value.to_owned())));
    assert_eq!((&*reply.to, &*reply.body), ("replies", &b"1"[..]));
    assert_eq!(send("a", "do", done("2")).await, Some(reply));

    let refused = send("b", "do", Verdict::Refused("0".into())).await.unwrap();
    assert_eq!(refused.headers[3], ("handfast-answer", "refused".into()));
    assert_eq!(send("c", "undo", done("3")).await.unwrap().headers.len(), 3);
    assert_eq!(send("c", "do", done("4")).await, None);
    assert_eq!(works(&pool).await, 1);
}
