//! The draining of an outbox table, and known mistakes in it. The numbers are tables in
//! docs/internals/proof.md.

mod database;
mod drain;
mod mistake;
mod outages;
mod world;

use handfast_sim::explore::Violation;

use self::{
    mistake::Mistake,
    world::{ABOVE_FLOOR, Faults, IN_ORDER, ONCE, ONLY_COMMITTED, Outbox, STORED_FIRST},
};
use crate::tables;

const NONE: Faults =
    Faults { crashes: 0, failed_stores: 0, database_restores: 0, table_restores: 0 };
const CRASH: Faults = Faults { crashes: 1, ..NONE };
const FULL: Faults = Faults { failed_stores: 1, ..NONE };
const DATABASE: Faults = Faults { database_restores: 1, ..NONE };
const TABLE: Faults = Faults { table_restores: 1, ..NONE };

/// The middle row shares a lane with each of the others.
const fn three(page_rows: usize, faults: Faults) -> Outbox {
    Outbox { lanes: &[&['a'], &['a', 'b'], &['b']], page_rows, faults, mistake: None }
}

const fn two(faults: Faults) -> Outbox {
    Outbox { lanes: &[&['a'], &['a']], ..three(2, faults) }
}

#[test]
fn rows_take_effect_once_and_in_order_in_any_schedule() {
    let failures = Faults { crashes: 2, failed_stores: 2, ..NONE };
    let all = Faults { crashes: 1, failed_stores: 1, database_restores: 1, table_restores: 1 };
    let four = Outbox { lanes: &[&['a'], &['b'], &['a', 'b'], &['a']], ..three(2, NONE) };
    tables::configurations(
        "outbox configurations",
        &[
            ("three rows, pages of one: two crashes, two failed stores", three(1, failures)),
            ("three rows, pages of three: two crashes, two failed stores", three(3, failures)),
            ("four rows, pages of two", four),
            ("three rows, pages of two: a restore of the database", three(2, DATABASE)),
            ("three rows, pages of two: a restore of the table", three(2, TABLE)),
            ("two rows, pages of two: one fault of each kind", two(all)),
        ],
    );
}

#[test]
fn rows_take_effect_once_and_in_order_in_random_schedules_of_twelve_rows() {
    const LANES: [&[char]; 4] = [&['a'], &['b'], &['a', 'b'], &[]];
    let lanes = LANES.repeat(3).leak();
    for table_restores in [0, 2] {
        let faults = Faults { crashes: 3, failed_stores: 4, database_restores: 2, table_restores };
        let world = Outbox { lanes, page_rows: 3, faults, mistake: None };
        assert_eq!(tables::first_failure(&world, 2_000), None);
        let mutant = Outbox { mistake: Some(Mistake::NumberAsIdentity), ..world };
        assert!(tables::first_failure(&mutant, 2_000).is_some());
    }
}

#[test]
fn every_known_mistake_is_found() {
    use Mistake::*;
    let with = |mistake, faults| Outbox { mistake: Some(mistake), ..three(3, faults) };
    let short_pages = Outbox { page_rows: 1, ..with(FloorPassesFullPage, NONE) };
    let no_survey = Outbox { mistake: Some(NoSurvey), ..two(TABLE) };
    let mutants = [
        ("Rows are deleted before they are stored.", with(DeleteFirst, NONE), STORED_FIRST),
        ("A refused row is deleted with its page.", with(LeftRowDeleted, FULL), STORED_FIRST),
        ("Rows are deleted by number alone.", with(DeleteByNumber, TABLE), STORED_FIRST),
        ("The gid is made from the number.", with(NumberAsIdentity, DATABASE), STORED_FIRST),
        ("Each attempt has a new gid.", with(NoIdentity, CRASH), ONCE),
        ("A read returns uncommitted rows.", with(DirtyRead, NONE), ONLY_COMMITTED),
        ("The floor follows the highest number seen.", with(FloorAtHighest, NONE), ABOVE_FLOOR),
        (
            "Writers are listed before a number is seen.",
            with(WritersListedEarly, NONE),
            ABOVE_FLOOR,
        ),
        ("The settled number is taken after the read.", with(SettledAfterRead, NONE), ABOVE_FLOOR),
        ("The floor passes a refused row.", with(FloorPassesLeftRow, FULL), ABOVE_FLOOR),
        ("The floor passes the end of a full page.", short_pages, ABOVE_FLOOR),
        ("A new connection keeps the floor.", with(NoReset, DATABASE), ABOVE_FLOOR),
        ("There is no survey.", no_survey, Violation::SETTLES),
        ("All rows of a page are stored at once.", with(OneWave, NONE), IN_ORDER),
        ("A refused row does not hold up its lane.", with(LaneNotBlocked, FULL), IN_ORDER),
        ("A row behind it holds up no other lane.", with(BlockedRowBlocksNothing, FULL), IN_ORDER),
    ];
    tables::mutants("outbox mutants", mutants);
}
