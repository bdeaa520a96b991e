//! Every store, on real servers: the same cases for all of them.

mod cases;
mod former;
mod leases;

use handfast_client::{
    Handfast,
    idempotency::{Memory, Node, Redis},
};
use sqlx::{Database, MySql, Pool, Postgres, Sqlite, pool::PoolOptions};

use crate::barrier::beds::{self, Bed, server};

/// One test for each case. Every store has `cases`, and one whose runs have leases also `leases`. A
/// function makes the store, together with what must last as long; without a server, it returns
/// `None`.
macro_rules! suite {
    (cases of $store:expr) => {
        suite!(cases of $store; one_effect, one_run, replay, failed, waits, differing, callers,
               retry, unknown, look, look_elsewhere);
        suite!(former of $store; former_caller, former_nobody);
    };
    (leases of $store:expr) => {
        suite!(leases of $store; late_run, late_end, renewal, steps, repeated_end, late_look,
               stays_unknown, stays_unknown_after_a_lease);
        suite!(former of $store; former_steps);
    };
    ($module:ident of $store:expr; $($case:ident),*) => {
        $(#[test]
        fn $case() {
            let runtime = tokio::runtime::Runtime::new().unwrap();
            let _inside = runtime.enter();
            if let Some((store, _keep)) = $store(stringify!($case)) {
                runtime.block_on($module::$case(store));
            }
        })*
    };
}

mod in_memory {
    use super::*;
    suite!(cases of memory);
    suite!(cases of memory; corrected);
    suite!(leases of memory);
}

mod at_a_node {
    use super::*;
    suite!(cases of node);
    suite!(leases of node);
}

mod in_redis {
    use super::*;
    suite!(cases of redis);
    suite!(cases of redis; corrected);
    suite!(leases of redis);
}

mod in_postgres {
    use super::*;
    suite!(cases of pool::<Postgres>(beds::sqlx_postgres));
    suite!(cases of pool::<Postgres>(beds::sqlx_postgres); corrected);
}

mod in_mysql {
    use super::*;
    suite!(cases of pool::<MySql>(beds::sqlx_mysql));
    suite!(cases of pool::<MySql>(beds::sqlx_mysql); corrected);
}

mod in_sqlite {
    use super::*;
    suite!(cases of pool::<Sqlite>(beds::sqlx_sqlite));
    suite!(cases of pool::<Sqlite>(beds::sqlx_sqlite); corrected);
}

fn memory(_: &str) -> Option<(Memory, ())> {
    Some((Memory::new(), ()))
}

fn node(case: &str) -> Option<(Node, ())> {
    let client = Handfast::builder(&server("HANDFAST_TEST_NODE", "keys at a node", case)?);
    Some((Node::new(client.build().unwrap(), format!("tests-{}", std::process::id())), ()))
}

fn redis(case: &str) -> Option<(Redis, ())> {
    let server = server("HANDFAST_TEST_REDIS", "keys in redis", case)?;
    Some((Redis::new(&server, &format!("tests-{}", std::process::id())).unwrap(), ()))
}

fn pool<DB: Database>(bed: fn(&str) -> Option<Bed>) -> impl Fn(&str) -> Option<(Pool<DB>, Bed)> {
    move |case| {
        let bed = bed(&format!("stores, {case}"))?;
        Some((PoolOptions::new().max_connections(10).connect_lazy(&bed.url).unwrap(), bed))
    }
}
