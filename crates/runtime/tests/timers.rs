//! Timers at a time of day, on a clock that the tests set.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
        mpsc,
    },
    time::Duration,
};

use handfast_log::Memory;
use handfast_runtime::{
    Clock, Driver, Effects, Partition, Starter,
    driver::{TIMERS_PER_TURN, TURN_MAX},
};

use crate::counter::{Counter, Input, to};

const NOON: u64 = 1_800_000_000_000;
const DAY: u64 = 86_400_000;

type Streams = Vec<String>;

/// A driver, its time of day, and the streams that had effects in each turn.
struct Bed {
    driver: Driver<Counter, Memory>,
    starter: Option<(Starter<Counter, Memory>, mpsc::Sender<Streams>)>,
    time: Arc<AtomicU64>,
    turns: mpsc::Receiver<Streams>,
}

impl Bed {
    fn new() -> Self {
        let (time, (sent, turns)) = (Arc::new(AtomicU64::new(NOON)), mpsc::channel());
        let read = Arc::clone(&time);
        let (driver, starter) = Driver::with_clock(Clock::reading(move || read.load(SeqCst)));
        Self { driver, starter: Some((starter, sent)), time, turns }
    }

    fn start(&mut self) {
        let (starter, sent) = self.starter.take().unwrap();
        let on_effects = move |_: &mut _, turn: Effects<Counter>| {
            drop(sent.send(turn.iter().map(|(stream, _)| stream.to_string()).collect()));
        };
        let opened = Partition::open(Memory::default()).unwrap();
        starter.start(opened, on_effects, |_| {}, |error| panic!("{error}"));
    }

    fn turn(&self) -> Streams {
        self.turns.recv().unwrap()
    }
}

#[tokio::test]
async fn a_timer_is_never_early_when_the_clock_is_set_back() {
    let mut bed = Bed::new();
    bed.driver.arm_at(NOON + 1, "noon".into(), Input::Ask);
    bed.time.store(NOON - DAY, SeqCst);
    bed.driver.arm(20, "more time has passed".into(), Input::Ask);
    bed.start();
    assert_eq!(bed.turn(), ["more time has passed"]);
    bed.time.store(NOON, SeqCst);
    bed.driver.try_send(to("not yet", Input::Ask)).unwrap();
    assert_eq!(bed.turn(), ["not yet"]);
    bed.time.store(NOON + 1, SeqCst);
    assert_eq!(bed.turn(), ["noon"]);
    bed.driver.stop().await;
}

#[tokio::test]
async fn an_idle_partition_notices_a_jump_forward() {
    let mut bed = Bed::new();
    bed.driver.arm_at(NOON + 366 * DAY, "year".into(), Input::Ask);
    bed.driver.arm_pause(DAY, "pause".into(), Input::Ask);
    bed.driver.arm(1, "asleep".into(), Input::Ask);
    bed.start();
    assert_eq!(bed.turn(), ["asleep"]);
    bed.time.store(NOON + 400 * DAY, SeqCst);
    assert_eq!(bed.turn(), ["year"]);
    bed.driver.stop().await;
}

#[tokio::test]
async fn overdue_timers_fire_in_order_and_leave_room_for_requests() {
    let mut bed = Bed::new();
    let timers = 20 * TIMERS_PER_TURN as u64;
    for number in (0..timers).rev() {
        bed.driver.arm_at(NOON - DAY + number, number.to_string().into(), Input::Ask);
    }
    (0..TURN_MAX).for_each(|_| bed.driver.send_internal(to("answer", Input::Ask)));
    bed.driver.try_send(to("request", Input::Ask)).unwrap();
    bed.start();
    let (mut fired, mut turn) = (Vec::new(), bed.turn());
    assert_eq!((turn.len(), turn.last().unwrap().as_str()), (TURN_MAX, "request"));
    loop {
        let numbers: Vec<u64> = turn.iter().filter_map(|stream| stream.parse().ok()).collect();
        assert_eq!(numbers.len(), TIMERS_PER_TURN);
        fired.extend(numbers);
        if fired.len() as u64 == timers {
            break;
        }
        turn = bed.turn();
    }
    assert!(fired.into_iter().eq(0..timers));
    bed.driver.stop().await;
}

#[tokio::test]
async fn skipped_time_ends_pauses_but_no_timeouts_and_dates_records() {
    let (mut bed, other) = (Bed::new(), Bed::new());
    bed.start();
    bed.driver.arm(DAY, "timeout".into(), Input::Ask);
    bed.driver.arm_pause(DAY, "pause".into(), Input::Ask);
    bed.driver.arm_at(NOON + 2 * DAY, "at".into(), Input::Add(1));
    let later = bed.driver.arm_at(NOON + 3 * DAY, "later".into(), Input::Ask);
    bed.driver.skip(2 * DAY);
    let mut fired = bed.turn();
    while fired.len() < 2 {
        fired.extend(bed.turn());
    }
    fired.sort();
    assert_eq!(fired, ["at", "pause"]);
    assert!(!bed.driver.has_due());
    assert_eq!(later.left_on(bed.driver.clock()).as_millis(), DAY.into());
    let entries = bed.driver.ask(|it| handfast_log::Log::read(it.log(), "at")).await.unwrap();
    assert_eq!(entries.unwrap()[0].at_ms, NOON + 2 * DAY);
    assert_eq!(other.driver.clock().now_ms(), NOON);
    bed.driver.stop().await;
}

#[tokio::test]
async fn held_timers_stay_due_until_the_hold_is_lifted_or_runs_out() {
    for last_hold in [Duration::ZERO, Duration::from_millis(1)] {
        let mut bed = Bed::new();
        bed.start();
        bed.driver.arm_pause(DAY, "pause".into(), Input::Ask);
        bed.driver.arm_at(NOON + DAY, "at".into(), Input::Ask);
        bed.driver.hold_timers(Duration::from_millis(DAY));
        bed.driver.skip(2 * DAY);
        bed.driver.arm(1, "timeout".into(), Input::Ask);
        assert_eq!(bed.turn(), ["timeout"]);
        assert!(bed.driver.has_due());
        bed.driver.hold_timers(last_hold);
        assert_eq!(bed.turn(), ["pause", "at"]);
        bed.driver.stop().await;
    }
}
