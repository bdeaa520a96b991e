//! Nodes that watch, take over and release a store.

use std::{
    sync::{Arc, mpsc},
    thread,
    time::{Duration, Instant},
};

use handfast_log::LogError;
use handfast_postgres::{Member, Observation, Owned, Store, StoreSettings};
use handfast_storage::{Collection, Storage};
use tokio_postgres::{NoTls, SimpleQueryMessage};
use xtask::{
    process::Interrupt,
    servers::{Options, POSTGRES, Servers},
};

mod losses;
mod migration;
mod promotion;
mod refusals;
mod restores;
mod shared_logs;
mod shares;
mod spreading;
mod status;
mod take_over;
mod time_limits;
mod versions;

/// Lets a test write the rows of older nodes.
const ADMIT_OLDER_NODES: &str = "DROP FUNCTION {s}.refuse_unmigrated_node CASCADE";

/// A schema that is dropped at the end.
struct Bed {
    settings: StoreSettings,
    /// A server of its own, if there is no shared one or the test changes the server.
    servers: Option<Servers>,
}

impl Bed {
    fn new() -> Self {
        match std::env::var(POSTGRES.variable) {
            Ok(urls) => Self::at(urls.split(',').next().unwrap(), None),
            Err(_) => Self::with_own_server(),
        }
    }

    fn with_own_server() -> Self {
        let options = Options::of([POSTGRES.in_this_round()]);
        let servers = Servers::start(&options, &Interrupt::default()).unwrap();
        Self::at(&servers.0[0].url.clone(), Some(servers))
    }

    fn at(url: &str, servers: Option<Servers>) -> Self {
        let mut settings = StoreSettings::new(url);
        settings.schema = format!("cluster_{:x}", getrandom::u64().unwrap());
        settings.accept_unreplicated = true;
        Self { settings, servers }
    }

    fn server(&mut self) -> &mut xtask::servers::Server {
        &mut self.servers.as_mut().unwrap().0[0]
    }

    fn settings(&self, change: impl FnOnce(&mut StoreSettings)) -> StoreSettings {
        let mut settings = self.settings.clone();
        change(&mut settings);
        settings
    }

    fn connect(&self) -> Result<Store, LogError> {
        Store::connect(self.settings.clone())
    }

    fn node(&self, name: &str) -> Store {
        self.node_at(name, &self.settings.url)
    }

    fn node_at(&self, name: &str, url: &str) -> Store {
        let store = Store::connect(self.settings(|it| it.url = url.into())).unwrap();
        store.join(member(name)).unwrap();
        store
    }

    /// Runs statements as the administrator; `{s}` stands for the schema.
    fn sql(&self, text: &str) -> String {
        self.try_sql(text).unwrap()
    }

    /// Returns a line for each row, with `|` between its columns.
    fn try_sql(&self, text: &str) -> Result<String, String> {
        let run = async {
            let (client, connection) = tokio_postgres::connect(&self.settings.url, NoTls).await?;
            tokio::spawn(connection);
            client.simple_query(&text.replace("{s}", &self.settings.schema)).await
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let messages = runtime.block_on(run).map_err(|error| format!("{error:?}"))?;
        let lines = messages.iter().filter_map(|message| {
            let SimpleQueryMessage::Row(row) = message else { return None };
            Some(Vec::from_iter((0..row.len()).map(|at| row.get(at).unwrap_or(""))).join("|"))
        });
        Ok(Vec::from_iter(lines).join("\n"))
    }

    /// Waits until the owner has written so many more heartbeats.
    fn await_beats(&self, count: u64) {
        let beat = || self.sql("SELECT {s}.last_beat()").parse::<u64>().unwrap();
        let goal = beat() + count;
        until(|| (beat() >= goal).then_some(()));
    }
}

impl Drop for Bed {
    fn drop(&mut self) {
        if self.servers.is_none() {
            let _ = self.try_sql("DROP SCHEMA IF EXISTS {s} CASCADE");
        }
    }
}

fn member(name: &str) -> Member {
    Member { name: name.into(), address: format!("http://127.0.0.1:1/{name}"), version: "1".into() }
}

#[track_caller]
fn until<T>(mut ask: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "it did not happen");
        thread::sleep(Duration::from_millis(25));
    }
}

/// Watches until the node may take over.
fn turn(node: &Store) -> Observation {
    until(|| node.watch().ok().filter(|seen| seen.may_take_over))
}

fn take_in_turn(node: &Store) -> Owned {
    until(|| node.take_over(&turn(node)).ok().flatten())
}

fn put(owned: &dyn Storage, content: &str) -> Result<(), LogError> {
    owned.documents(Collection::Sagas).put("a.1.json", content.as_bytes())
}

fn get(owned: &dyn Storage) -> Option<String> {
    let content = owned.documents(Collection::Sagas).get("a.1.json").unwrap();
    content.map(|bytes| String::from_utf8(bytes).unwrap())
}

/// Checks that an error is final, and has these words.
#[track_caller]
fn assert_refused<T>(result: Result<T, LogError>, words: &[&str]) {
    let error = result.err().expect("it is refused");
    assert!(matches!(error, LogError::Unusable { .. }), "{error}");
    assert!(words.iter().all(|word| error.to_string().contains(word)), "{error}");
}

/// Runs a call that blocks, and gives its result later.
fn meanwhile<T: Send + 'static>(call: impl FnOnce() -> T + Send + 'static) -> impl FnOnce() -> T {
    let (send, result) = mpsc::channel();
    thread::spawn(move || send.send(call()).is_ok());
    move || result.recv_timeout(Duration::from_secs(60)).unwrap()
}

mod conformance {
    use super::{Arc, Bed, Storage};

    handfast_storage::storage_conformance!({
        let bed = Bed::new();
        move || Ok(Arc::new(bed.connect()?.take_now()?) as Arc<dyn Storage>)
    });
}
