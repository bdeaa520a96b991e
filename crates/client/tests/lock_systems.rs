//! Every system that keeps locks, on real servers: the same cases for all of them.
//!
//! Variables such as `HANDFAST_TEST_ETCD` say where they are; `cargo xtask test` starts them.

mod bed;
mod cases;
mod etcd_keys;
mod switch_over;

use std::sync::Arc;

use handfast_client::{
    Handfast,
    lock::{Etcd, Postgres, Redis, ZooKeeper},
};
use tokio_postgres::NoTls;

use bed::Bed;

/// One test for each system and case.
macro_rules! suite {
    ($($system:ident: $bed:expr,)*) => {
        $(mod $system {
            use super::*;
            suite!(cases of $bed; one_holder, release_wakes_a_waiter, repeated_release,
                   repeated_request, given_up_wait, lost_holder, shared, unsupported, absent,
                   silent);
        })*
    };
    (cases of $bed:expr; $($case:ident),*) => {
        $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $case() {
            let bed: Bed = $bed;
            if bed.is_there() {
                cases::$case(&bed).await;
            }
        })*
    };
}

suite! {
    handfast: Bed {
        variable: "HANDFAST_TEST_NODE",
        connect: |nodes, timeout| {
            let client = Handfast::builder(&nodes[0]).timeout(timeout);
            Arc::new(client.build().unwrap().lock_system())
        },
        shares: true,
        delays: true,
        has_permits: true,
    },
    etcd: Bed {
        variable: "HANDFAST_TEST_ETCD",
        connect: |members, _| Arc::new(Etcd::new(members).unwrap()),
        shares: true,
        delays: true,
        has_permits: false,
    },
    postgres: Bed {
        variable: "HANDFAST_TEST_POSTGRES",
        connect: |servers, _| Arc::new(Postgres::new(servers[0].parse().unwrap(), NoTls)),
        shares: true,
        delays: false,
        has_permits: false,
    },
    redis: Bed {
        variable: "HANDFAST_TEST_REDIS",
        connect: |servers, _| Arc::new(Redis::new(servers).unwrap()),
        shares: false,
        delays: true,
        has_permits: false,
    },
    zookeeper: Bed {
        variable: "HANDFAST_TEST_ZOOKEEPER",
        connect: |servers, _| Arc::new(ZooKeeper::new(servers.join(","))),
        shares: true,
        delays: false,
        has_permits: false,
    },
}
