//! The number of connections and requests that a process can handle: as many as configured, or as
//! its limit of open files allows.

use handfast_node::config::Config;
use rustix::process::{Resource, getrlimit, setrlimit};

/// The maximum number of concurrent requests of shards and nodes, besides those of callers.
const PEERS_MAX: usize = 256;
/// Connections for monitoring, besides all others.
const WATCHERS: usize = 16;
/// The files that a process needs besides connections: its log, its directories, its output.
/// A node at rest has about 60, and opens more for a moment, as for a new segment.
const OWN_FILES: usize = 128;

/// There are fewer requests than connections. So if all connections are taken, some of them have no
/// running request, and can be closed for new ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Room {
    /// The maximum number of connections.
    pub connections: usize,
    /// The maximum number of concurrent requests of callers.
    pub requests: usize,
    /// The maximum number of concurrent requests of shards and nodes.
    pub peers: usize,
    /// The maximum number of requests that wait for other callers, such as for a lock. They are not
    /// among `requests`.
    pub waiting: usize,
}

impl Room {
    /// The capacity of a node.
    pub fn of(config: &Config) -> Self {
        let outwards = config.resources.iter().map(|resource| resource.connections_max).sum();
        Self::new(config.limits.connections_max, config.limits.requests_max, outwards)
    }

    /// The capacity of a node of a cluster. A request that it forwards takes a second file.
    pub(crate) fn in_cluster(config: &Config) -> Self {
        let outwards: usize = config.resources.iter().map(|one| one.connections_max).sum();
        let files = OWN_FILES + open_files().saturating_sub(OWN_FILES + outwards) / 2;
        Self::within(files, config.limits.connections_max, config.limits.requests_max, 0)
    }

    /// The capacity for callers in the same process, who need no files.
    pub(crate) fn in_process(config: &Config) -> Self {
        Self::within(usize::MAX, config.limits.connections_max, config.limits.requests_max, 0)
    }

    /// The capacity if callers may have these numbers of connections and requests. `outwards` is
    /// the number of connections that the process opens itself.
    pub fn new(connections: usize, requests: usize, outwards: usize) -> Self {
        Self::within(open_files(), connections, requests, outwards)
    }

    fn within(files: usize, connections: usize, requests: usize, outwards: usize) -> Self {
        // At least a quarter, because the resources do not use all their connections at the same
        // time.
        let most = files.saturating_sub(OWN_FILES + outwards).max(files / 4);
        let peers = PEERS_MAX.min(most / 8).max(1);
        let callers = connections.min(most.saturating_sub(peers + WATCHERS)).max(1);
        // An eighth at least is left for requests that wait.
        let requests = requests.min(callers - callers / 8);
        // A quarter of the other connections can always be closed for new ones.
        let waiting = ((callers - requests) / 4 * 3).max(1);
        Self { connections: callers + peers + WATCHERS, requests, peers, waiting }
    }

    /// Logs a warning if the system allows less than is configured.
    pub(crate) fn warn(self, connections_wanted: usize) {
        let connections = self.connections - self.peers - WATCHERS;
        if connections < connections_wanted {
            tracing::warn!(
                connections,
                connections_wanted,
                "the system allows this process too few open files: raise its hard limit \
                 (`ulimit -Hn`, or `LimitNOFILE=` of a systemd unit)"
            );
        }
    }
}

/// The process's limit of open files.
fn open_files() -> usize {
    let files = getrlimit(Resource::Nofile).current;
    files.map_or(usize::MAX, |max| usize::try_from(max).unwrap_or(usize::MAX))
}

/// Raises the limit of open files to the maximum that the system grants. Shells and service
/// managers start programs with a low limit, for old ones that cannot handle many files.
pub(crate) fn raise_open_files() {
    let mut limit = getrlimit(Resource::Nofile);
    // macOS reports no maximum, but may refuse more than its `OPEN_MAX`.
    let most = limit.maximum.or(cfg!(target_vendor = "apple").then_some(10_240));
    if limit.current.is_some_and(|current| most.is_none_or(|most| current < most)) {
        limit.current = most;
        if let Err(error) = setrlimit(Resource::Nofile, limit) {
            tracing::warn!(%error, "failed to raise the number of open files");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_never_take_all_connections() {
        for files in [1, 64, 256, 1_024, 20_000, usize::MAX] {
            for (connections, requests) in [(1, 1), (8_192, 4_096), (100, 100_000)] {
                let room = Room::within(files, connections, requests, 64);
                let taken = room.requests + room.peers + room.waiting;
                assert!(taken < room.connections, "{files}: {room:?}");
                assert!(files < 256 || room.connections <= files - 64, "{files}: {room:?}");
            }
        }
        let ample = Room::within(20_000, 8_192, 4_096, 64);
        assert_eq!(ample, Room { connections: 8_464, requests: 4_096, peers: 256, waiting: 3_072 });
    }
}
