//! Deciders, at a real node.

use std::time::{Duration, UNIX_EPOCH};

use futures_util::future::join_all;
use handfast_client::{
    Handfast, Outcome,
    decider::{AsOf, Decider, Error, Snapshots},
    wire::{
        AckWhen, AppendEvents, BeginTransaction, ChangeStream, CutStream, ForgetSubject, NewEvent,
        StoredEvent,
    },
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::barrier::beds::server;

#[derive(Debug, Default, Serialize, Deserialize)]
struct Stock(i64);

#[derive(Serialize, Deserialize)]
enum Event {
    Changed { by: i64 },
    Emptied,
}

impl Decider for Stock {
    type Command = i64;
    type Event = Event;
    type Refusal = i64;

    fn decide(&self, by: &i64) -> Result<Vec<Event>, i64> {
        match self.0 + by {
            ..0 => Err(self.0),
            0 => Ok(vec![Event::Emptied]),
            _ => Ok(vec![Event::Changed { by: *by }]),
        }
    }

    fn evolve(&mut self, event: &Event) {
        self.0 = if let Event::Changed { by } = event { self.0 + by } else { 0 };
    }
}

/// The node that all tests share.
pub fn node() -> Option<Handfast> {
    let url = server("HANDFAST_TEST_NODE", "node", "events")?;
    Some(Handfast::builder(&url).timeout(Duration::from_secs(60)).build().unwrap())
}

pub fn name() -> String {
    uuid::Uuid::now_v7().to_string()
}

#[tokio::test]
async fn commands_at_once_decide_on_each_others_events() {
    let Some(hf) = node() else { return };
    let (stocks, a, b) = (hf.repository::<Stock>(), name(), name());
    let (in_task, stream) = (stocks.clone(), a.clone());
    tokio::spawn(async move { in_task.execute(&name(), &stream, &10).await })
        .await
        .unwrap()
        .unwrap();
    let moves = (0..16).map(async |_| stocks.execute_all(&name(), &[(&b, &1), (&a, &-1)]).await);
    let moves = join_all(moves).await;
    assert_eq!(moves.iter().filter(|one| matches!(one, Err(Error::Refused(0)))).count(), 6);
    let (a, b) = (stocks.load(&a).await.unwrap(), stocks.load(&b).await.unwrap());
    assert_eq!((a.state.0, a.version, b.state.0, b.version), (0, 11, 10, 10));
}

#[tokio::test]
async fn a_command_is_done_once_though_it_would_be_refused_now() {
    let Some(hf) = node() else { return };
    let (stocks, stream, id) = (hf.repository::<Stock>(), name(), name());
    stocks.execute(&name(), &stream, &5).await.unwrap();
    let all = join_all((0..8).map(|_| stocks.execute(&id, &stream, &-4))).await;
    assert_eq!(all.iter().filter(|one| !one.as_ref().unwrap().repeated).count(), 1);
    let again = stocks.execute(&id, &stream, &-4).await.unwrap();
    assert!(again.repeated && again.states[&stream].0 == 1);
    assert!(matches!(stocks.execute(&id, &name(), &1).await, Err(Error::IdTaken(_))));
    let twice = stocks.execute_all(&name(), &[(&stream, &-1), (&stream, &-1)]).await;
    assert!(matches!(twice, Err(Error::Refused(0))));
    hf.close_stream(&stream, &ChangeStream::default()).await.unwrap();
    assert!(matches!(stocks.execute(&name(), &stream, &1).await, Err(Error::Node(_))));
}

#[tokio::test]
async fn a_branch_commits_only_if_its_stream_is_as_it_was_loaded() {
    let Some(hf) = node() else { return };
    let (stocks, stream) = (hf.repository::<Stock>(), name());
    let branches = vec![stocks.load(&stream).await.unwrap().branch("add", &3).unwrap()];
    let begin = BeginTransaction { branches, ack: Some(AckWhen::Applied), ..Default::default() };
    assert!(matches!(hf.begin(&begin).await, Ok(Outcome::Committed(_))));
    let second = hf.begin(&begin).await;
    assert!(matches!(second, Ok(Outcome::Aborted(abort)) if abort.code == "events_conflict"));
    assert_eq!(stocks.load(&stream).await.unwrap().state.0, 3);
}

#[tokio::test]
async fn snapshots_save_reads_and_never_change_a_state() {
    let Some(hf) = node() else { return };
    let (plain, stream) = (hf.repository::<Stock>(), name());
    for by in [1, 2, 4, 8] {
        plain.execute(&name(), &stream, &by).await.unwrap();
    }
    let (hour, at_once) = (Duration::from_secs(3_600), Duration::ZERO);
    for (format, when, read_again) in [
        ("a", Snapshots::EveryEvents(4), 0),
        ("b", Snapshots::EveryEvents(5), 4),
        ("c", Snapshots::Every(at_once), 0),
        ("d", Snapshots::Every(hour), 4),
        ("e", Snapshots::OnDemand, 4),
    ] {
        for read in [4, read_again] {
            let loaded = plain.clone().with_snapshots(format, when).load(&stream).await.unwrap();
            assert_eq!((loaded.state.0, loaded.events_read), (15, read), "{when:?}");
        }
    }
    let stocks = plain.with_snapshots("f", Snapshots::OnDemand);
    let load =
        async || stocks.load(&stream).await.map(|one| (one.state.0, one.events_read)).unwrap();
    stocks.snapshot(&stream).await.unwrap();
    stocks.execute(&name(), &stream, &16).await.unwrap();
    assert_eq!(load().await, (31, 1));

    let as_of = async |as_of| stocks.load_as_of(&stream, as_of).await.unwrap();
    let (first, last) = (as_of(AsOf::Version(1)).await, as_of(AsOf::Version(5)).await);
    let time = |ms| AsOf::Time(UNIX_EPOCH + Duration::from_millis(ms));
    assert_eq!(as_of(AsOf::Position(first.position)).await.state.0, 1);
    assert_eq!(as_of(AsOf::Position(last.position - 1)).await.state.0, 15);
    assert_eq!(as_of(time(first.at_ms - 1)).await.state.0, 0);
    assert_eq!(as_of(time(last.at_ms)).await.state.0, 31);

    stocks.discard_snapshot(&stream).await.unwrap();
    assert_eq!(load().await, (31, 5));
    stocks.snapshot(&stream).await.unwrap();
    hf.cut_stream(&stream, &CutStream { before: 3, ..CutStream::default() }).await.unwrap();
    assert_eq!(load().await, (28, 3));
    stocks.snapshot(&stream).await.unwrap();
    hf.delete_stream(&stream, &ChangeStream::default()).await.unwrap();
    assert_eq!(stocks.execute(&name(), &stream, &7).await.unwrap().states[&stream].0, 7);
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Person(String);

impl Decider for Person {
    type Command = String;
    type Event = String;
    type Refusal = ();
    const SCHEMAS: &[(&str, u32)] = &[("Named", 1)];

    fn decide(&self, name: &String) -> Result<Vec<String>, ()> {
        Ok(vec![name.clone()])
    }

    fn evolve(&mut self, name: &String) {
        self.0.clone_from(name);
    }

    fn write(stream: &str, name: &String) -> serde_json::Result<NewEvent> {
        NewEvent::new(stream, "Named", &())?.personal(stream, &json!({ "name": name }))
    }

    fn read(event: &StoredEvent) -> serde_json::Result<Option<String>> {
        let personal: serde_json::Value = event.personal[&event.stream].read()?;
        Ok(personal["name"].as_str().map(Into::into))
    }
}

#[tokio::test]
async fn neither_forgotten_data_nor_a_later_version_gets_into_a_state() {
    let Some(hf) = node() else { return };
    let schema = r#"{"type": "Named", "versions": [{"schema": {}}, {"schema": {}}]}"#;
    hf.add_schema(&serde_json::from_str(schema).unwrap()).await.unwrap();
    let people = hf.repository::<Person>().with_snapshots("1", Snapshots::OnDemand);
    let stream = name();
    people.execute(&name(), &stream, &"Ada".into()).await.unwrap();
    people.snapshot(&stream).await.unwrap();
    let loaded = people.load(&stream).await.unwrap();
    assert_eq!((&*loaded.state.0, loaded.events_read), ("Ada", 0));
    hf.forget(&stream, &ForgetSubject { reason: "asked".into(), anyway: false }).await.unwrap();
    assert_eq!(people.load(&stream).await.unwrap().state.0, "");

    let events = vec![Person::write(&stream, &"Eve".into()).unwrap()];
    hf.append_events(&mut AppendEvents { events, ..Default::default() }).await.unwrap();
    assert!(matches!(people.load(&stream).await, Err(Error::Unreadable { .. })));
}
