//! Measures the event store beside a bare file that is written and synced in the same way.
//!
//! ```text
//! speed DIR [EVENTS]    EVENTS are appended before the second part; 1,000,000 if not given
//! speed DIR open        only opens the store that is there
//! ```
#![allow(clippy::unwrap_used)]

use std::{
    fs::{self, File},
    ops::ControlFlow,
    os::unix::fs::FileExt,
    path::Path,
    sync::mpsc,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use handfast_events::{
    Engine, Store,
    query::{Filter, Item, Query},
    store::{Append, Check, Command, Event, Expect},
};

/// As in the server.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const ROUND: Duration = Duration::from_secs(3);
/// About what an event of [`Orders`] takes in the journal.
const RECORD: usize = 380;

fn main() {
    let arguments = std::env::args().skip(1).collect::<Vec<_>>();
    let dir = Path::new(arguments.first().expect("speed DIR [EVENTS]"));
    if arguments.get(1).is_some_and(|what| what == "open") {
        drop(open(dir));
        return;
    }
    let events = arguments.get(1).map_or(1_000_000, |count| count.parse().unwrap());
    fs::create_dir_all(dir).unwrap();
    let bare = [0, 1, 64].map(|callers| (callers, bare(&dir.join("bare"), callers.max(1))));
    let store = open(&dir.join("store"));
    let mut orders = Orders::new();
    let mut measure = |callers, what: &str, other: f64| {
        let rate = appends(&store, &mut orders, callers);
        println!("{:.2} of {what} with {other:.0}/s", rate / other);
        rate
    };
    let before = bare.map(|(callers, rate)| measure(callers, "a bare file", rate));
    fill(&store, events);
    for (callers, before) in [0, 1, 64].into_iter().zip(before) {
        measure(callers, "the empty store", before);
    }
    read(&store);
    println!("memory: {} MiB, at most {} MiB", memory("VmRSS"), memory("VmHWM"));
    let started = Instant::now();
    store.close().unwrap();
    println!("closed in {:.3} s", started.elapsed().as_secs_f64());
    drop(open(&dir.join("store")));
}

fn open(dir: &Path) -> Engine {
    let started = Instant::now();
    let store = Engine::open(dir).unwrap();
    let (took, last) = (started.elapsed().as_secs_f64(), store.last_position());
    println!("opened with {last} events in {took:.3} s, memory {} MiB", memory("VmRSS"));
    store
}

/// A figure of this process, in MiB.
fn memory(name: &str) -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with(name)).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() / 1_024
}

/// Records a second if each sync has one for each caller.
fn bare(path: &Path, callers: usize) -> f64 {
    const LENGTH: usize = 64 << 20;
    let file = File::create(path).unwrap();
    file.write_all_at(&vec![0; LENGTH], 0).unwrap();
    file.sync_all().unwrap();
    let bytes = vec![7; RECORD * callers];
    let (mut at, mut count, started) = (0, 0, Instant::now());
    while started.elapsed() < ROUND {
        file.write_all_at(&bytes, at as u64).unwrap();
        file.sync_data().unwrap();
        at = (at + bytes.len()) % (LENGTH - bytes.len());
        count += callers;
    }
    let rate = count as f64 / started.elapsed().as_secs_f64();
    fs::remove_file(path).unwrap();
    rate
}

/// Orders with about five events each.
struct Orders {
    random: u64,
    open: Vec<(String, u64)>,
}

impl Orders {
    fn new() -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        Self { random: now.as_nanos() as u64, open: vec![(String::new(), 5); 1_000] }
    }

    fn random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb)
    }

    fn event(&mut self) -> Event {
        let name = format!("{:016x}", self.random());
        let index = self.random() as usize % self.open.len();
        let order = &mut self.open[index];
        if order.1 == 5 {
            *order = (name, 0);
        }
        order.1 += 1;
        let order = order.0.clone();
        Event {
            stream: format!("order-{order}"),
            id: Some(format!("{:016x}-{:016x}", self.random(), self.random())),
            event_type: format!("OrderEvent{}", self.random() % 20),
            tags: vec![format!("customer:{}", self.random() % 100_000), format!("order:{order}")],
            data: format!("{{\"text\":\"{}\"}}", "x".repeat(200)).into_bytes(),
            ..Event::default()
        }
    }
}

/// Appends of one event a second, with so many under way. 0 is one caller that waits itself.
fn appends(store: &Engine, orders: &mut Orders, callers: usize) -> f64 {
    let (sender, done) = mpsc::channel();
    let command = |events| Command::Append(Append { events, ..Append::default() });
    let (mut took, started) = (Vec::new(), Instant::now());
    while callers == 0 && started.elapsed() < ROUND {
        let (command, submitted) = (command(vec![orders.event()]), Instant::now());
        store.carry_out(command, 1).unwrap();
        took.push(submitted.elapsed());
    }
    let mut submit = || {
        let (sender, submitted) = (sender.clone(), Instant::now());
        let done = move |result: Result<_, _>| {
            result.unwrap();
            let _ = sender.send(submitted.elapsed());
        };
        store.submit(command(vec![orders.event()]), 1, Box::new(done));
    };
    (0..callers).for_each(|_| submit());
    while callers > 0 && started.elapsed() < ROUND {
        took.push(done.recv().unwrap());
        submit();
    }
    took.extend((0..callers).map(|_| done.recv().unwrap()));
    let rate = took.len() as f64 / started.elapsed().as_secs_f64();
    took.sort_unstable();
    let part = |part: f64| took[(took.len() as f64 * part) as usize].as_secs_f64() * 1e3;
    let (half, most) = (part(0.5), part(0.99));
    print!("{callers:>2} callers: {rate:>6.0} appends/s, p50 {half:.2} ms, p99 {most:.2} ms; ");
    rate
}

fn fill(store: &Engine, events: u64) {
    let (mut orders, started) = (Orders::new(), Instant::now());
    for _ in 0..events.div_ceil(500) {
        let events = (0..500).map(|_| orders.event()).collect();
        let append = Command::Append(Append { events, ..Append::default() });
        store.carry_out(append, 1).unwrap();
    }
    let rate = events as f64 / started.elapsed().as_secs_f64();
    println!("{events} events appended, 500 at once: {rate:.0}/s");
}

fn read(store: &Engine) {
    let (mut count, mut bytes, mut after, started) = (0_u64, 0, 0, Instant::now());
    while after < store.last_position() && count < 1_000_000 {
        let read = store.read(after, &Filter::default(), 1_000, &mut |event| {
            (count, bytes) = (count + 1, bytes + event.data.len());
            ControlFlow::Continue(())
        });
        after = read.unwrap();
    }
    let rate = count as f64 / started.elapsed().as_secs_f64();
    println!("{count} events read in order, {} MB of data: {rate:.0}/s", bytes / 1_000_000);

    let (mut count, started) = (0, Instant::now());
    let mut streams = Vec::new();
    let read = store.read(after / 2, &Filter::default(), 1_000, &mut |event| {
        streams.push((event.stream.to_owned(), event.tags[0].to_owned()));
        ControlFlow::Continue(())
    });
    read.unwrap();
    for (stream, _) in &streams {
        let read = store.read_stream(stream, handfast_events::store::From::Up(1), 100, &mut |_| {
            count += 1;
            ControlFlow::Continue(())
        });
        read.unwrap();
    }
    let took = started.elapsed().as_secs_f64() * 1e6 / streams.len() as f64;
    println!("streams of {:.1} events read in {took:.0} µs", f64::from(count) / 1_000.0);

    let started = Instant::now();
    for (stream, tag) in &streams {
        let items = vec![Item { types: vec![], tags: vec![tag.clone()] }];
        let checks = vec![
            Check::Nothing { query: Query { items }, after: store.last_position() - 1 },
            Check::Stream { stream: stream.clone(), expect: Expect::Exists },
        ];
        // Whatever it says: this is the time of the checks.
        let _ = store.carry_out(Command::Append(Append { checks, ..Append::default() }), 1);
    }
    let took = started.elapsed().as_secs_f64() * 1e6 / streams.len() as f64;
    println!("a query and a stream checked in {took:.0} µs");
}
