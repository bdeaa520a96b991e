//! A system, and how the cases reach its servers.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use handfast_client::{
    lock::system::{LockSystem, Wanted},
    wire::LockMode,
};
use handfast_testkit::{Relay, host_and_port, server_url};

const TIMEOUT: Duration = Duration::from_secs(60);
/// For clients whose servers are cut off, because cases wait until they give up.
const SHORT_TIMEOUT: Duration = Duration::from_secs(2);

pub type System = Arc<dyn LockSystem>;

/// A system that keeps locks, and what it can do besides exclusive ones.
pub struct Bed {
    /// Has the addresses of its servers.
    pub variable: &'static str,
    /// Creates a client for servers at these addresses, with this timeout if it takes one.
    pub connect: fn(&[String], Duration) -> System,
    pub shares: bool,
    pub delays: bool,
    pub has_permits: bool,
}

impl Bed {
    /// Without servers the case does not run, which is no success where it must.
    pub fn is_there(&self) -> bool {
        server_url(self.variable).is_some()
    }

    pub fn client(&self) -> System {
        (self.connect)(&self.addresses(), TIMEOUT)
    }

    /// A client for servers that are all at this address.
    pub fn client_at(&self, there: &str) -> System {
        let addresses = self.addresses();
        let there = |address: &String| address.replace(host_and_port(address), there);
        (self.connect)(&addresses.iter().map(there).collect::<Vec<_>>(), SHORT_TIMEOUT)
    }

    /// A client with a relay to each server.
    pub fn client_through_relays(&self) -> (System, Vec<Relay>) {
        let relays: Vec<_> = self.addresses().iter().map(|address| Relay::to(address)).collect();
        let urls: Vec<_> = relays.iter().map(|relay| relay.url.clone()).collect();
        ((self.connect)(&urls, SHORT_TIMEOUT), relays)
    }

    fn addresses(&self) -> Vec<String> {
        std::env::var(self.variable).unwrap().split(',').map(Into::into).collect()
    }
}

/// A request for a lock that no other test uses. The TTL is so long that it is never over.
pub fn lock(case: &str) -> Wanted {
    Wanted {
        lock: format!("{case}/.a/+@=:/{}/{}", std::process::id(), number()),
        request: format!("first-{}", number()),
        owner: "the first owner".into(),
        mode: LockMode::Exclusive,
        ttl: Duration::from_secs(20),
        delay: Duration::ZERO,
    }
}

/// Another request for the same lock.
pub fn another(wanted: &Wanted) -> Wanted {
    let request = format!("other-{}", number());
    Wanted { request, owner: "another owner".into(), ..wanted.clone() }
}

fn number() -> u64 {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    NUMBER.fetch_add(1, Relaxed)
}
