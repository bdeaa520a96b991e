//! Ports for the servers of tests, which run in many processes at once.

use std::{
    io,
    net::{TcpListener, UdpSocket},
    ops::Range,
};

use parking_lot::Mutex;

/// Below the ports of outgoing connections: a client that calls a dead server could be given the
/// server's own port there, and keep it from starting again. The demos use the ports above these.
const PORTS: Range<u16> = 10_000..18_000;
/// How many ports a process claims at once.
const BLOCK_SIZE: u16 = 20;

/// The ports that no other process of the tests will use while this one lives.
struct ClaimedPorts {
    /// A block belongs to the process that has bound its first port for UDP.
    claims: Vec<UdpSocket>,
    unused: Range<u16>,
}

static CLAIMED: Mutex<ClaimedPorts> = Mutex::new(ClaimedPorts { claims: Vec::new(), unused: 0..0 });

/// A port on which nobody listens. No other test gets it, even while its server is down.
pub fn free_port() -> io::Result<u16> {
    let mut claimed = CLAIMED.lock();
    loop {
        let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
        if let Some(port) = claimed.unused.find(is_free) {
            return Ok(port);
        }
        let (claim, block) =
            claim_block().ok_or_else(|| io::Error::other("all ports are claimed"))?;
        claimed.claims.push(claim);
        claimed.unused = block;
    }
}

/// A [`free_port`] on the loopback interface, as `host:port`.
pub fn free_address() -> String {
    format!("127.0.0.1:{}", free_port().expect("a port is free"))
}

fn claim_block() -> Option<(UdpSocket, Range<u16>)> {
    let blocks = PORTS.step_by(BLOCK_SIZE.into());
    // Not always the first block, whose last owner may have left clients that still call.
    let skipped = std::process::id() as usize % blocks.len();
    blocks.clone().cycle().skip(skipped).take(blocks.len()).find_map(|first| {
        let claim = UdpSocket::bind(("127.0.0.1", first)).ok()?;
        Some((claim, first..first + BLOCK_SIZE))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_port_is_given_twice_or_from_a_block_of_another_process() {
        let (_claim, foreign) = claim_block().unwrap();
        let count = usize::from(3 * BLOCK_SIZE);
        let ports: BTreeSet<u16> = (0..count).map(|_| free_port().unwrap()).collect();
        assert_eq!(ports.len(), count);
        assert!(ports.iter().all(|port| PORTS.contains(port) && !foreign.contains(port)));
    }
}
