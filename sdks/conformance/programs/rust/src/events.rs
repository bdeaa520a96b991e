//! Events, consumer groups and read models.

use std::{
    collections::{BTreeMap, BTreeSet},
    marker::PhantomData,
};

use futures_util::TryStreamExt as _;
use handfast_client::{
    Events, Handfast,
    projection::{Connection, Projection},
    wire::{AppendEvents, EventFilter, NewEvent, RawJson, StoredEvent, TakenEvent},
};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Notify;

use crate::{
    Result,
    command::{Command, Event},
    database::{Pools, either, execute},
};

pub async fn append(hf: &Handfast, command: &Command) -> Result<Value> {
    let new = |event: &Event| NewEvent {
        stream: command.stream.clone(),
        event_type: event.event_type.clone(),
        id: event.id.clone(),
        data: event.data.clone(),
        ..NewEvent::default()
    };
    let events = command.events.iter().map(new).collect();
    hf.append_events(&mut AppendEvents { events, ..AppendEvents::default() }).await?;
    Ok(json!({ "appended": true }))
}

pub async fn follow(hf: &Handfast, command: &Command) -> Result<String> {
    let (mut events, mut data) = (hf.follow_events(filter(command)), Vec::new());
    while data.len() < command.count {
        data.push(next(&mut events, command).await?.data);
        command.stop("event").await?;
    }
    told(&data)
}

pub async fn consume(hf: &Handfast, command: &Command) -> Result<String> {
    let (tried, handled) = (Mutex::new(BTreeSet::new()), Mutex::new(BTreeSet::new()));
    let (data, enough) = (Mutex::new(Vec::new()), Notify::new());
    let handler = async |TakenEvent { event, .. }| {
        if tried.lock().insert(event.position) && command.fail_once {
            return Err("the first attempt fails");
        }
        if handled.lock().insert(event.position) {
            data.lock().push(event.data);
        }
        if data.lock().len() >= command.count {
            enough.notify_one();
        }
        Ok(())
    };
    hf.group(&command.group).worker("").run_until(enough.notified(), handler).await?;
    told(&data.into_inner())
}

pub async fn project(hf: &Handfast, pools: &Pools, command: &Command) -> Result<Value> {
    let last = async {
        let mut events = hf.follow_events(filter(command));
        loop {
            let event = next(&mut events, command).await?;
            if event.data.read::<Data>()?.n == command.until {
                return Result::<u64>::Ok(event.position);
            }
        }
    };
    either!(pools.of(&command.database)?, pool => {
        let projector = hf.projector(model(command, &pool), pool);
        let reached = async {
            projector.reached(last.await?).await;
            Ok(json!({ "done": true }))
        };
        tokio::select! {
            done = reached => done,
            ended = projector.run() => Err(format!("the read model has ended: {ended:?}").into()),
        }
    })
}

#[derive(Deserialize)]
struct Data {
    n: u64,
    sql: String,
}

/// Runs the statements in a stream's events.
struct Model<'c, D>(&'c Command, PhantomData<fn() -> D>);

fn model<'c, D: sqlx::Database>(command: &'c Command, _: &sqlx::Pool<D>) -> Model<'c, D> {
    Model(command, PhantomData)
}

macro_rules! model {
    ($database:ty) => {
        impl Projection for Model<'_, $database> {
            type Database = $database;
            // In Rust the name is a constant, so it cannot be that of the command.
            const NAME: &'static str = "conformance_rust";
            const VERSION: u32 = 1;
            const TABLES: &'static [&'static str] = &[];

            fn filter(&self) -> EventFilter {
                filter(self.0)
            }

            async fn create(&self, _: &mut Connection<Self>) -> Result<()> {
                Ok(())
            }

            async fn apply(&self, db: &mut Connection<Self>, all: &[StoredEvent]) -> Result<()> {
                for event in all.iter().filter(|event| event.stream == self.0.stream) {
                    let Data { sql, .. } = event.data.read()?;
                    execute!(db, [sql]);
                    self.0.stop("applied").await?;
                }
                Ok(())
            }
        }
    };
}
model!(sqlx::Postgres);
model!(sqlx::MySql);

fn filter(command: &Command) -> EventFilter {
    EventFilter { prefix: command.stream.clone(), after: Some(0), ..EventFilter::default() }
}

/// The next event of the command's stream. The filter also passes streams with longer names.
async fn next(events: &mut Events, command: &Command) -> Result<StoredEvent> {
    loop {
        let event = events.try_next().await?.ok_or("the events have ended")?;
        if event.stream == command.stream {
            return Ok(event);
        }
    }
}

fn told(data: &[RawJson]) -> Result<String> {
    Ok(serde_json::to_string(&BTreeMap::from([("data", data)]))?)
}
