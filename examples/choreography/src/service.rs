//! What the four services share: each is a participant, fed by the event store or by a broker.

use std::{path::Path, time::Duration};

use handfast_brokers::{Broker, Settings, Start};
use handfast_client::{
    Handfast,
    barrier::{self, Dialect},
    participant::{Emit, Incoming, Participant},
    wire::{GroupSettings, TakenEvent},
};
use rusqlite::{Connection, Transaction, TransactionBehavior::Immediate};

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// How many events a service takes at once.
const BATCH: usize = 10;
/// How soon the events of a service that was killed come again.
const LEASE: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(500);

pub struct Service {
    pub name: &'static str,
    /// The SQL that creates its tables.
    pub tables: &'static str,
    /// The types of the events that it reacts to.
    pub events: &'static [&'static str],
    /// Changes its database, and returns the next events. It commits once for each event.
    pub react: fn(&Connection, &Incoming) -> Result<Vec<Emit>>,
}

/// Where all events go at a broker. At RabbitMQ it is an exchange, so that each service gets all.
pub fn destination(broker: &dyn Broker) -> &'static str {
    if broker.kind() == "rabbitmq" { "shop/orders" } else { "orders" }
}

impl Service {
    /// Opens its database, and creates the tables that are missing.
    pub fn database(&self, directory: &Path) -> Result<Connection> {
        let db = Connection::open(directory.join(self.name).with_extension("db"))?;
        db.execute_batch("PRAGMA journal_mode = wal; PRAGMA synchronous = full")?;
        db.execute_batch(barrier::schema(Dialect::Sqlite))?;
        db.execute_batch(self.tables)?;
        Ok(db)
    }

    /// Reacts to events until the process ends.
    pub async fn run(&self, hf: &Handfast, db: &Connection, broker: Option<&str>) -> Result<()> {
        let broker = broker.map(|url| handfast_brokers::open(Settings::new(url))).transpose()?;
        loop {
            let ended = match &broker {
                None => self.read_store(hf, db).await,
                Some(broker) => self.read_broker(hf, db, &**broker).await,
            };
            let Err(error) = ended else { return Ok(()) };
            eprintln!("{error}; trying again");
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// The work is done once, and its events are published if and only if it commits.
    async fn handle(&self, me: &Participant, db: &Connection, event: &Incoming) -> Result<()> {
        let local = Transaction::new_unchecked(db, Immediate)?;
        me.handle(event, local, async |db| (self.react)(db, event)).await
    }

    async fn read_store(&self, hf: &Handfast, db: &Connection) -> Result<()> {
        let (me, group) = (hf.participant(self.name), hf.group(self.name));
        let types = self.events.iter().map(ToString::to_string).collect();
        group
            .create(&GroupSettings { types, stop_loops: true, ..GroupSettings::default() })
            .await?;
        // SQLite has one writer.
        let worker = group.worker("").parallel(1).batch(BATCH).lease(LEASE);
        let handle = async |taken: TakenEvent| self.handle(&me, db, &taken.event.into()).await;
        Ok(worker.run(handle).await?)
    }

    /// Any client of the broker would do. What is not acknowledged comes again.
    async fn read_broker(&self, hf: &Handfast, db: &Connection, broker: &dyn Broker) -> Result<()> {
        let me = hf.participant(self.name).publish_to("bus", destination(broker));
        let mut consumer = broker.subscribe(destination(broker), self.name, Start::Oldest).await?;
        loop {
            for message in consumer.next(BATCH).await? {
                let event = Incoming::read(&message.body, message.headers)?;
                if self.events.contains(&event.event_type.as_str()) {
                    self.handle(&me, db, &event).await?;
                }
            }
            consumer.acknowledge().await?;
        }
    }
}
