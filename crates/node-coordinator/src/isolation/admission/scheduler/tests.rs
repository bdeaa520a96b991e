//! Tests the order in which the scheduler gives out rows and connections. The tests move the clock
//! themselves, so no result depends on real time.

use std::hash::BuildHasher as _;

use super::*;

const MS: Duration = Duration::from_millis(1);
const NONE: [TicketNumber; 0] = [];

/// A scheduler with two resources, and a clock that the test moves.
struct Bed {
    scheduler: Scheduler,
    now: Instant,
}

impl Bed {
    fn new(connections: usize) -> Self {
        let mut scheduler = Scheduler::default();
        (0..2).for_each(|resource| scheduler.set_capacity(resource, connections));
        Self { scheduler, now: Instant::now() }
    }

    /// Negative rows are shared.
    fn add(
        &mut self,
        number: TicketNumber,
        rows: &[i64],
        connections: &[ResourceIndex],
    ) -> Vec<TicketNumber> {
        let row = |id: &i64| Row { id: id.unsigned_abs(), is_shared: *id < 0 };
        let needs = (rows.iter().map(row).collect(), connections.to_vec());
        self.scheduler.add(number, needs, Some(self.now + 5_000 * MS), self.now);
        self.admitted()
    }

    fn end(&mut self, number: TicketNumber) -> Vec<TicketNumber> {
        self.scheduler.remove(number);
        self.admitted()
    }

    fn admitted(&mut self) -> Vec<TicketNumber> {
        self.scheduler.settle(self.now);
        let admitted = self.scheduler.events.extract_if(.., |e| matches!(e, Event::Admitted(_)));
        admitted.map(|(Event::Admitted(number) | Event::TooLate(number, ..))| number).collect()
    }
}

#[test]
fn waiting_for_a_hot_row_holds_nothing() {
    let mut bed = Bed::new(2);
    assert_eq!(bed.add(1, &[1, 11], &[0, 1]), [1]);
    for number in 2..100 {
        assert_eq!(bed.add(number, &[1, 12], &[0, 1]), NONE);
    }
    assert_eq!(bed.add(100, &[2, 12], &[0, 1]), [100], "row 12 and a connection are free");
    assert_eq!(bed.scheduler.position(9), Some(Position { blocker: Blocker::Row(1, 1), ahead: 7 }));
    assert_eq!(bed.end(1), NONE, "the first one needs row 12");
    assert_eq!(bed.add(101, &[12], &[0]), NONE);
    assert_eq!(bed.end(100), [2], "and is not passed again");
}

#[test]
fn readers_share_a_row_and_do_not_pass_a_writer() {
    let mut bed = Bed::new(10);
    assert_eq!([bed.add(1, &[-1], &[0]), bed.add(2, &[-1], &[0])], [[1], [2]]);
    for (number, row) in [(3, 1), (4, -1), (5, -1), (6, 1)] {
        assert_eq!(bed.add(number, &[row], &[0]), NONE);
    }
    assert_eq!([bed.end(1), bed.end(2), bed.end(3)], [vec![], vec![3], vec![4, 5]]);
}

#[test]
fn a_full_resource_delays_only_its_own_transactions() {
    let mut bed = Bed::new(3);
    for number in 1..50 {
        bed.add(number, &[], if number <= 3 { &[1] } else { &[0, 1] });
    }
    assert_eq!([bed.add(50, &[], &[0]), bed.add(51, &[], &[0])], [[50], [51]]);
    assert_eq!(bed.add(52, &[], &[0]), NONE, "one connection is kept for the older line");
    assert_eq!(bed.scheduler.position(4).map(|at| at.blocker), Some(Blocker::Connection(1)));
    bed.scheduler.release_connection(1, 1);
    assert_eq!(bed.admitted(), [4]);
}

#[test]
fn only_those_are_refused_whose_turn_would_come_too_late() {
    // 2 ms a turn, and one stall. Turns until 5 s are possible for 2,000 transactions.
    let mut bed = Bed::new(2);
    let start = bed.now;
    for number in 1..=3_000 {
        bed.add(number, &[1], &[0]);
    }
    let mut running = 1;
    while bed.now < start + 2_200 * MS {
        bed.now += if running == 20 { 1_002 * MS } else { 2 * MS };
        running = bed.end(running)[0];
    }
    let refused = bed.scheduler.events.drain(..).map(|event| match event {
        Event::TooLate(number, ..) => number,
        Event::Admitted(_) => unreachable!(),
    });
    let refused: Vec<_> = refused.collect();
    assert!((990..=1_000).contains(&refused.len()), "{}", refused.len());
    assert!(refused.iter().all(|number| *number > 2_000));
    assert_eq!(bed.add(4_000, &[1], &[0]), NONE);
    assert_eq!(bed.scheduler.events, [], "a new one has more time");
}

/// Transactions arrive, leave and end at random.
#[test]
fn no_row_has_two_writers_and_every_transaction_gets_its_turn() {
    for mut seed in 0..300_u64 {
        let mut below = |bound: u64| {
            seed = foldhash::quality::FixedState::default().hash_one(seed);
            seed % bound
        };
        let mut bed = Bed::new(3);
        let mut all: BTreeMap<TicketNumber, (Vec<i64>, Connections, bool)> = BTreeMap::new();
        for step in 1.. {
            let running: Vec<_> = all.iter().filter(|(_, one)| one.2).map(|(n, _)| *n).collect();
            assert!(all.is_empty() || !running.is_empty(), "all wait");
            let admitted = if step <= 200 && (all.is_empty() || below(5) < 3) {
                let signed = |id: i64| [id, id, -id].get(below(9) as usize).copied();
                let rows: Vec<_> = (1..=5).filter_map(signed).collect();
                let connections = [&[][..], &[0], &[1], &[0, 1], &[0, 0, 1]][below(5) as usize];
                all.insert(step, (rows.clone(), connections.to_vec(), false));
                bed.add(step, &rows, connections)
            } else if all.is_empty() {
                break;
            } else {
                let any: Vec<_> =
                    if below(6) == 0 { all.keys().copied().collect() } else { running };
                let number = any[below(any.len() as u64) as usize];
                all.remove(&number);
                bed.end(number)
            };
            admitted.iter().for_each(|number| all.get_mut(number).unwrap().2 = true);
            let running = || all.values().filter(|one| one.2);
            let users = |row: i64| running().filter(|one| one.0.contains(&row)).count();
            assert!((1..=5).all(|id| users(id) == 0 || users(id) + users(-id) == 1));
            let used = |at| running().flat_map(|one| &one.1).filter(|one| **one == at).count();
            assert!(used(0) <= 3 && used(1) <= 3);
            assert_eq!(bed.scheduler.has_row_lines(), bed.scheduler.counts().0 > 0);
        }
        let Scheduler { rows, lines, pools, .. } = &bed.scheduler;
        assert!(rows.is_empty() && lines.is_empty() && *pools == [(0, 3); 2]);
    }
}
