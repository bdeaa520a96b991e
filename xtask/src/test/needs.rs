//! What each suite needs beside its own binary, and which of that this machine lacks.
//!
//! A Rust test asks the test kit for its server, and reports itself as not run if there is none.
//! The tests in [`REQUIRED`], the scripts and the repeated rounds cannot, and are left out here.

use std::collections::BTreeMap;

use super::{
    job::{Job, Round},
    scripts::Script,
};
use crate::{
    Result,
    install::{MANUAL_TOOLS, install},
    prepare::BROWSER,
    process::Interrupt,
    servers::{
        COLLECTOR, DATABASES, ETCD, HANDFAST, KAFKA, Kind, MARIADB, NATS, OPTIONAL, Options,
        POOLER, POSTGRES, Patroni, RABBITMQ, REDIS, Servers, ZOOKEEPER,
    },
};

/// The suites that use no database server.
const WITHOUT_DATABASES: [&str; 12] = [
    "backup-tests",
    "brokers-tests",
    "core-tests",
    "events-tests",
    "flow-tests",
    "log-tests",
    "runtime-tests",
    "saga-tests",
    "schema-tests",
    "sim-tests",
    "storage-tests",
    "xtask unit tests",
];

/// Tests that fail without a server: their suite, a part of their path, and the servers.
const REQUIRED: &[(&str, &str, &[&Kind])] = &[
    ("postgres-tests", "", &[&POSTGRES]),
    ("postgres-tests", "pgbouncer", &[&POOLER]),
    ("crates/postgres unit tests", "", &[&POSTGRES]),
    ("participants-tests", "mysql::", &[&MARIADB]),
    ("participants-tests", "postgres::", &[&POSTGRES]),
    ("participants-tests", "postgres::connections::", &[&POOLER]),
    ("cli-tests", "kill::cluster::", &[&POOLER]),
    ("crates/brokers/clients/check", "test_crashes.py", &[&KAFKA, &RABBITMQ, &NATS]),
];

/// Whether the jobs of a suite get database servers of their own.
pub fn uses_databases(suite: &str) -> bool {
    !WITHOUT_DATABASES.contains(&suite)
}

/// The servers that the jobs of a suite share with all others.
fn shared_servers(suite: &str) -> &'static [&'static Kind] {
    match suite {
        "client-tests" => &[&REDIS, &ZOOKEEPER, &ETCD, &HANDFAST],
        "example-bank-tests" | "example-idempotency-tests" => &[&REDIS, &HANDFAST],
        "node-tests" => &[&KAFKA, &RABBITMQ, &NATS, &COLLECTOR],
        "brokers-tests" | "example-choreography-tests" | "crates/brokers/clients/check" => {
            &[&KAFKA, &RABBITMQ, &NATS]
        }
        _ => &[],
    }
}

/// The programs of other packages that a job starts.
pub fn programs(job: &Job) -> &'static [&'static str] {
    let suite = job.suite.as_str();
    match suite {
        "cli-tests" if job.parts().iter().any(|test| test.starts_with("manual::")) => {
            &["handfast-manual"]
        }
        "sdks/conformance/check" => &["handfast", "handfast-conformance"],
        "examples/booking/rust/start" => &["handfast", "handfast-example-booking"],
        "client-tests" | "histories-tests" => &["handfast"],
        _ if suite.starts_with("example-") || Script::find(suite).is_some() => &["handfast"],
        _ => &[],
    }
}

fn is_optional(kind: &Kind) -> bool {
    OPTIONAL.iter().any(|optional| optional.name == kind.name)
}

/// The shared servers of one test. A test has the name of an [`OPTIONAL`] server in its path.
fn shared_by_test(suite: &str, test: &str) -> impl Iterator<Item = &'static Kind> {
    let is_used = |kind: &&Kind| !is_optional(kind) || test.contains(&kind.name.to_lowercase());
    shared_servers(suite).iter().copied().filter(is_used)
}

/// The servers without which a test must not be started.
fn required_by_test(suite: &str, round: Round, test: &str) -> Vec<&'static Kind> {
    let listed = REQUIRED.iter().filter(|(name, part, _)| *name == suite && test.contains(part));
    let mut kinds: Vec<_> = listed.flat_map(|(.., kinds)| kinds.iter().copied()).collect();
    kinds.extend(shared_by_test(suite, test).filter(|kind| is_optional(kind)));
    kinds.extend(matches!(round, Round::Standby | Round::Spread).then_some(&POSTGRES));
    if Script::find(suite).is_some() {
        kinds.extend(DATABASES);
    }
    kinds
}

fn distinct(kinds: impl Iterator<Item = &'static Kind>) -> Vec<&'static Kind> {
    kinds.map(|kind| (kind.name, kind)).collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Every kind of server that these suites may use. The main tests need no pooler.
pub fn servers(suites: &[&str], only_main_tests: bool) -> Vec<&'static Kind> {
    let mut kinds = distinct(suites.iter().flat_map(|suite| shared_servers(suite)).copied());
    if suites.iter().any(|suite| uses_databases(suite)) {
        kinds.extend(DATABASES);
        kinds.extend((!only_main_tests).then_some(&POOLER));
    }
    kinds
}

/// Installs the system packages that these suites need.
pub fn install_for(suites: &[&str], only_main_tests: bool) -> Result<()> {
    let mut needs: Vec<_> = servers(suites, only_main_tests).iter().map(|it| it.needs).collect();
    if suites.contains(&"cli-tests") && !only_main_tests {
        needs.extend([Patroni::NEEDS, MANUAL_TOOLS]);
    }
    needs.extend(suites.contains(&"web/check").then_some(BROWSER));
    install(&needs)
}

/// The names of the servers that cannot run on this machine, each with the reason.
#[derive(Default)]
pub struct MissingServers(BTreeMap<&'static str, String>);

impl MissingServers {
    /// Looks for the servers' programs. It also starts each database once, because an installed one
    /// may be too old, or confined to the system's directories.
    pub fn among(kinds: &[&'static Kind], interrupt: &Interrupt) -> Result<Self> {
        let mut missing = Self::default();
        for kind in kinds {
            let mut found = kind.needs.check();
            if found.is_ok() && DATABASES.iter().any(|database| database.name == kind.name) {
                found = Servers::start(&Options::of([*kind]), interrupt).map(drop);
            }
            missing.0.extend(found.err().map(|why| (kind.name, why.to_string())));
        }
        interrupt.check()?;
        Ok(missing)
    }

    fn contains(&self, kind: &Kind) -> bool {
        self.0.contains_key(kind.name)
    }

    /// The databases that are not missing.
    pub fn usable_databases(&self) -> Vec<&'static Kind> {
        DATABASES.into_iter().filter(|kind| !self.contains(kind)).collect()
    }

    /// One line for each missing server.
    pub fn left_out(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(name, why)| format!("the tests that need {name}: {why}"))
    }

    /// Removes the tests that require a missing server.
    pub fn remove_their_tests(&self, jobs: &mut Vec<Job>) {
        jobs.retain_mut(|job| {
            let Job { suite, round, .. } = job.clone();
            job.retain_tests(|test| {
                !required_by_test(&suite, round, test).iter().any(|kind| self.contains(kind))
            })
        });
    }

    /// Starts the servers that these jobs share. One that does not start is missing from now on.
    pub fn start_shared(
        &mut self,
        jobs: &[Job],
        keep: bool,
        interrupt: &Interrupt,
    ) -> Result<Servers> {
        let tests = jobs.iter().flat_map(|job| job.parts().iter().map(|test| (&job.suite, test)));
        let used = tests.flat_map(|(suite, test)| shared_by_test(suite, test));
        let kinds = distinct(used.filter(|kind| !self.contains(kind)));
        let wanted = Options { keep, ..Options::for_tests(&kinds) };
        let mut servers = Servers(Vec::new());
        if kinds.is_empty() {
            return Ok(servers);
        }
        for (kind, started) in wanted.kinds.iter().zip(Servers::start_each(&wanted, interrupt)?) {
            match started {
                Ok(server) => servers.0.push(server),
                // That is a fault of the product, and not of the machine.
                Err(why) if kind.name == HANDFAST.name => return Err(why),
                Err(why) => drop(self.0.insert(kind.name, why.to_string())),
            }
        }
        interrupt.check()?;
        Ok(servers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::job::Program;

    fn remaining(missing: &Kind, suite: &str, round: Round, tests: &[&str]) -> Vec<String> {
        let tests = tests.iter().map(|test| (*test).into()).collect();
        let program = Program::Rust { executable: "true".into(), directory: "/".into(), tests };
        let mut jobs = vec![Job { suite: suite.into(), round, program, is_idle_work: false }];
        MissingServers([(missing.name, String::new())].into()).remove_their_tests(&mut jobs);
        jobs.iter().flat_map(Job::parts).cloned().collect()
    }

    #[test]
    fn only_the_tests_of_a_missing_broker_are_left_out() {
        let tests = ["nats::reads", "kafka::reads"];
        assert_eq!(remaining(&NATS, "brokers-tests", Round::First, &tests), ["kafka::reads"]);
        assert_eq!(remaining(&NATS, "saga-tests", Round::First, &tests), tests);
    }

    #[test]
    fn without_postgresql_the_api_is_tested_only_on_a_directory() {
        assert_eq!(remaining(&POSTGRES, "server-tests", Round::First, &["api::a"]), ["api::a"]);
        assert!(remaining(&POSTGRES, "server-tests", Round::Spread, &["api::a"]).is_empty());
    }
}
