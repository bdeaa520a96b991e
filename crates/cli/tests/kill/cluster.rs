//! Clusters. The stories of a single node are told again with a take-over in place of the restart,
//! and the store itself fails. The two longest have a pooler before the store, which saves time.

mod disk;
mod faults;
mod load;
mod refusals;
mod spread;
mod strict;

use super::{
    events, groups, keys, lanes, locks, matrix,
    node::Way,
    outlives::outlives,
    services, store, subjects,
    world::Kind::{PostgresAndMariadb, ShardAndEvents, Shards},
};

#[test]
fn a_standby_finishes_a_transfer_from_every_stop() {
    let Some(store) = store::start() else { return };
    let pooler = store.pooler("").unwrap();
    let way = Way::TakeOver(pooler.url.clone());
    // What two PostgreSQL have is in these.
    matrix::again(&way, &[Shards, PostgresAndMariadb, ShardAndEvents]);
}

#[test]
fn an_owner_that_is_paused_at_any_stop_does_no_harm() {
    let Some(store) = store::start() else { return };
    matrix::again(&Way::Pause(store.url.clone()), &[PostgresAndMariadb]);
}

#[test]
fn a_standby_continues_with_services_from_every_stop() {
    let Some(store) = store::start() else { return };
    let pooler = store.pooler("").unwrap();
    services::again(&Way::TakeOver(pooler.url.clone()));
}

#[test]
fn locks_keys_events_groups_lanes_and_subjects_outlive_their_owner() {
    let Some(store) = store::start() else { return };
    let way = Way::TakeOver(store.url.clone());
    outlives(&way, &locks::STOPS, locks::dies_at);
    outlives(&way, &keys::STOPS, keys::dies_at);
    outlives(&way, &events::STOPS, events::dies_at);
    outlives(&way, &groups::STOPS, groups::dies_at);
    outlives(&way, &subjects::STOPS, subjects::dies_at);
    outlives(&way, &subjects::FORGETS, subjects::dies_unasked);
    lanes::keep_their_order(&way);
}
