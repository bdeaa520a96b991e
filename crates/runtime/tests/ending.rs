//! The driver's start and end, and what it asks of a log on a network.

use std::{
    ops::Range,
    pin::pin,
    sync::{Arc, mpsc},
    task::{Context, Waker},
};

use handfast_log::{Batch, Entry, Log, LogError, Memory, Position, Sqlite, log::FirstPages};
use handfast_runtime::{Addressed, Driver, Effects, NotTaken, Partition};
use parking_lot::Mutex;

use crate::counter::{self, Counter, Effect, Input, to};

/// A log that notes its round trips.
#[derive(Default)]
struct Remote {
    inner: Memory,
    trips: Arc<Mutex<Vec<String>>>,
    is_deposed: bool,
    announced: Vec<Arc<str>>,
    /// The announced streams that a round trip has taken along.
    read_ahead: Vec<Arc<str>>,
}

impl Remote {
    fn trip(&mut self, name: impl Into<String>) -> Result<(), LogError> {
        self.read_ahead.append(&mut self.announced);
        self.trips.lock().push(name.into());
        if self.is_deposed { Err(LogError::Deposed { location: "test".into() }) } else { Ok(()) }
    }
}

impl Log for Remote {
    fn epoch(&self) -> u32 {
        self.inner.epoch()
    }

    fn append(&mut self, batch: &Batch, now_ms: u64) -> Result<Range<Position>, LogError> {
        self.trip("append").and_then(|()| self.inner.append(batch, now_ms))
    }

    fn page(
        &mut self,
        stream: &str,
        after: Option<&Entry>,
        limit: usize,
    ) -> Result<Vec<Entry>, LogError> {
        if self.needs_round_trip(stream) {
            self.trip("page")?;
        }
        self.inner.page(stream, after, limit)
    }

    fn first_pages(&mut self, streams: &[Arc<str>], limit: usize) -> Result<FirstPages, LogError> {
        if streams.iter().any(|stream| self.needs_round_trip(stream)) {
            self.trip(format!("read {}", streams.len()))?;
        }
        self.inner.first_pages(streams, limit)
    }

    fn read_ahead(&mut self, streams: Vec<Arc<str>>) {
        self.announced = streams;
    }

    fn needs_round_trip(&self, stream: &str) -> bool {
        self.read_ahead.iter().all(|read| **read != *stream)
    }

    fn tail(&mut self, after: Position, limit: usize) -> Result<Vec<(Arc<str>, Entry)>, LogError> {
        self.inner.tail(after, limit)
    }

    fn open_streams(&mut self) -> Result<Vec<Arc<str>>, LogError> {
        self.inner.open_streams()
    }

    fn last_position(&self) -> Position {
        self.inner.last_position()
    }

    fn prune(&mut self, last: Position, limit: usize) -> Result<usize, LogError> {
        self.inner.prune(last, limit)
    }

    fn check(&mut self) -> Result<(), LogError> {
        Ok(())
    }

    fn confirm(&mut self) -> Result<(), LogError> {
        self.trip("confirm")
    }

    fn close(self) -> Result<(), LogError> {
        Ok(())
    }
}

fn trips(partition: &mut Partition<Counter, Remote>) -> Vec<String> {
    std::mem::take(&mut partition.log().trips.lock())
}

/// Polls a future once, so that its job is in the queue.
fn begin<F: Future>(future: std::pin::Pin<&mut F>) {
    assert!(future.poll(&mut Context::from_waker(Waker::noop())).is_pending());
}

#[test]
fn a_turn_reads_once_and_then_appends_or_confirms() {
    let (mut partition, _) = counter::open(Remote::default());
    let many = (0..300).map(|number| to(&number.to_string(), Input::Add(1)));
    counter::turn(&mut partition, many.chain([to("0", Input::Add(2))])).unwrap();
    assert_eq!(trips(&mut partition), ["read 300", "append"]);
    counter::turn(&mut partition, [to("0", Input::Ask), to("1", Input::Ask)]).unwrap();
    assert_eq!(trips(&mut partition), ["confirm"]);
    counter::turn(&mut partition, [to("0", Input::Wait(true))]).unwrap();
    assert_eq!(trips(&mut partition), [""; 0], "nothing leaves");
    let (mut partition, _) = counter::open(std::mem::take(partition.log()));
    assert_eq!(trips(&mut partition), ["read 256", "read 44", "confirm"]);
    partition.log().is_deposed = true;
    let answered = counter::turn(&mut partition, [to("0", Input::Note(2))]);
    assert!(matches!(answered, Err(LogError::Deposed { .. })));
    assert!(matches!(partition.look("0"), Err(LogError::Broken)));
}

#[tokio::test]
async fn a_job_shares_the_round_trip_of_its_turn() {
    for (input, last) in [(Input::Add(1), "append"), (Input::Wait(true), "confirm")] {
        let (driver, starter) = Driver::new();
        driver.try_send(to("a", input)).unwrap();
        let mut job = pin!(driver.ask(trips));
        begin(job.as_mut());
        let opened = Partition::open(Remote::default()).unwrap();
        starter.start(opened, |_, _| {}, |_| {}, |_| {});
        assert_eq!(job.await.unwrap(), ["read 1", last]);
        driver.stop().await;
    }
}

#[tokio::test]
async fn requests_and_looks_for_unread_streams_share_the_round_trips_of_others() {
    let (driver, starter) = Driver::new();
    driver.try_send(Addressed { fresh: true, ..to("fresh", Input::Add(1)) }).unwrap();
    for (stream, by) in [("a", 2), ("b", 2), ("a", 4)] {
        driver.try_send(to(stream, Input::Add(by))).unwrap();
    }
    let look = |stream: &'static str| {
        Box::pin(driver.ask_about(stream.into(), |partition: &mut Partition<Counter, Remote>| {
            partition.look(stream).unwrap().map(|(saved, _)| saved.sum)
        }))
    };
    let (mut looks, mut last) = (["a", "x", "y"].map(look), pin!(driver.ask(trips)));
    looks.iter_mut().for_each(|look| begin(look.as_mut()));
    begin(last.as_mut());
    let (mut partition, recovered) = Partition::open(Remote::default()).unwrap();
    partition.allow_deferred_requests();
    starter.start((partition, recovered), |_, _| {}, |_| {}, |_| {});
    for (look, sum) in looks.into_iter().zip([Some(6), None, None]) {
        assert_eq!(look.await, Ok(sum), "no job overtakes a request for its stream");
    }
    assert_eq!(last.await.unwrap(), ["append", "append"]);
    driver.stop().await;
}

#[tokio::test]
async fn a_deposed_owner_runs_no_job() {
    let (broke, broken) = mpsc::channel();
    let opened = Partition::<Counter, _>::open(Remote::default()).unwrap();
    let driver = Driver::start(opened, |_, _| {}, |_| {}, move |error| broke.send(error).unwrap());
    driver.ask(|partition| partition.log().is_deposed = true).await.unwrap();
    assert_eq!(driver.ask(|_| ()).await, Err(NotTaken::Stopped));
    assert!(matches!(broken.recv(), Ok(LogError::Deposed { .. })));
}

#[tokio::test]
async fn a_panic_ends_only_its_partition() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Sqlite::open(dir.path(), Default::default()).unwrap();
    let (driver, starter) = Driver::<Counter, _>::new();
    driver.try_send(to("a", Input::Note(2))).unwrap();
    let mut panics = pin!(driver.ask::<()>(|_| panic!("on purpose")));
    let mut waits = pin!(driver.ask(|_| ()));
    begin(panics.as_mut());
    begin(waits.as_mut());
    let (broke, broken) = mpsc::channel();
    let on_broken = move |error| {
        broke.send(error).unwrap();
        panic!("this one, too");
    };
    starter.start(Partition::open(open()).unwrap(), |_, _| {}, |_| {}, on_broken);
    assert_eq!((panics.await, waits.await), (Err(NotTaken::Stopped), Err(NotTaken::Stopped)));
    driver.stop().await;
    let errors: Vec<_> = broken.iter().collect();
    assert!(matches!(&errors[..], [LogError::Panicked { message, .. }] if message == "on purpose"));
    assert_eq!(driver.try_send(to("a", Input::Ask)), Err(NotTaken::Stopped));
    assert_eq!(open().last_position(), 0, "memory is not trusted after a panic");
}

#[tokio::test]
async fn after_a_stop_nothing_is_held() {
    for blocks in [false, true] {
        let (held, (sent, effects)) = (Arc::new(()), mpsc::channel());
        let [first, second, third] = [(); 3].map(|()| Arc::clone(&held));
        let (driver, starter) = Driver::new();
        let own = driver.clone();
        let on_effects = move |_: &mut _, turn: Effects<Counter>| {
            // On its own thread, this cannot wait.
            own.stop_blocking();
            sent.send((turn, Arc::strong_count(&first))).unwrap();
        };
        driver.try_send(to("a", Input::Add(1))).unwrap();
        let opened = Partition::open(Memory::default()).unwrap();
        starter.start(opened, on_effects, move |_| drop(second.clone()), move |_| drop(third));
        if blocks {
            driver.stop_blocking()
        } else {
            driver.stop().await
        }
        assert_eq!(Arc::strong_count(&held), 1);
        assert_eq!(effects.try_recv(), Ok((vec![("a".into(), Effect::Tell(1))], 4)));
    }
}

#[tokio::test]
async fn a_driver_that_never_starts_keeps_nobody_waiting() {
    let (driver, starter) = Driver::<Counter, Memory>::new();
    let mut job = pin!(driver.ask(|_| ()));
    begin(job.as_mut());
    drop(starter);
    assert_eq!(job.await, Err(NotTaken::Stopped));
    driver.stop().await;

    let (driver, starter) = Driver::<Counter, Memory>::new();
    driver.try_send(to("a", Input::Ask)).unwrap();
    driver.stop().await;
    let (sent, effects) = mpsc::channel();
    let opened = Partition::open(Memory::default()).unwrap();
    starter.start(opened, move |_, turn| sent.send(turn).unwrap(), |_| {}, |_| {});
    assert_eq!(effects.try_recv(), Err(mpsc::TryRecvError::Disconnected));
    assert_eq!(driver.try_send(to("a", Input::Ask)), Err(NotTaken::Stopped));
}
