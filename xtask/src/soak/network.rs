//! The network: a namespace without an uplink for the servers and the load, and one for each node,
//! joined by a bridge. All addresses are loopback, so that nodes need no tokens or certificates.

use std::{
    env, fs,
    net::{Ipv4Addr, SocketAddr},
    os::unix::process::CommandExt as _,
    process::Command,
};

use handfast_testkit::Process;
use rustix::process::{Signal, geteuid};
use xtask::{
    Result,
    install::find_in_path,
    process::{Interrupt, output},
};

use super::wait_for;

const HUB: &str = "127.40.0.1";
const ROUTE_LOOPBACK: &str = "echo 1 > /proc/sys/net/ipv4/conf/all/route_localnet";
/// A hardware address that nobody has: what is sent to it vanishes without an error.
const NOBODY: &str = "02:00:00:00:00:01";

/// Replaces this process with the same command and further arguments, in a new network namespace.
pub fn run_again_inside(further: impl Iterator<Item = String>) -> Result<()> {
    let unshare = || {
        let mut unshare = Command::new("unshare");
        if !geteuid().is_root() {
            unshare.args(["--user", "--map-current-user", "--keep-caps"]);
        }
        unshare.arg("--net");
        unshare
    };
    output(unshare().arg(ip()?).args(["link", "add", "hub", "type", "bridge"])).map_err(
        |error| {
            format!(
                "cannot make a network namespace with a bridge: {error}\n\
             run it on Linux, as root or with user namespaces allowed"
            )
        },
    )?;
    Err(unshare().arg(env::current_exe()?).args(env::args_os().skip(1)).args(further).exec().into())
}

/// Makes the bridge.
pub fn make_hub() -> Result<()> {
    if !output(Command::new(ip()?).args(["-o", "address"]))?.is_empty() {
        return Err("this network namespace is in use; leave out --inside".into());
    }
    // With all of 127/8 at `lo`, nothing would reach the bridge.
    here(&format!(
        "ip link set lo up; ip address del 127.0.0.1/8 dev lo; ip address add 127.0.0.1/32 dev lo
         ip link add hub address 02:00:00:00:00:02 type bridge; {ROUTE_LOOPBACK}
         ip address add {HUB}/24 dev hub scope link; ip link set hub up"
    ))
}

/// The namespace of one node, which outlives the node's processes.
pub struct Place {
    /// The last part of its address, from 2.
    pub number: u8,
    holder: Process,
}

impl Place {
    /// Makes it, and joins it to the bridge.
    pub fn new(number: u8, interrupt: &Interrupt) -> Result<Self> {
        let mut hold = Command::new("setpriv");
        hold.args(["--pdeathsig=KILL", "unshare", "--net", "sleep", "infinity"]);
        let place = Self { number, holder: Process::spawn_group(&mut hold, Signal::KILL)? };
        let (id, address) = (place.holder.pid().as_raw_nonzero(), place.address().ip());
        let own = fs::read_link("/proc/self/ns/net")?;
        wait_for(interrupt, || match fs::read_link(format!("/proc/{id}/ns/net"))? == own {
            true => Err("a node has no network namespace".into()),
            false => Ok(()),
        })?;
        here(&format!(
            "ip link add n{number} type veth peer name eth0 netns {id}
             ip link set n{number} master hub up"
        ))?;
        place.there(&format!(
            "{ROUTE_LOOPBACK}; ip link set lo up; ip address flush dev lo
             ip address add {address}/24 dev eth0 scope link; ip link set eth0 up
             ip route add 127.0.0.1/32 via {HUB} src {address}"
        ))?;
        Ok(place)
    }

    /// Where its node listens.
    pub fn address(&self) -> SocketAddr {
        (Ipv4Addr::new(127, 40, 0, self.number), 7400).into()
    }

    /// A command that runs in it, and ends with the calling thread.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new("setpriv");
        let target = format!("--target={}", self.holder.pid().as_raw_nonzero());
        command.args(["--pdeathsig=KILL", "nsenter", &target, "--net", program]);
        command
    }

    /// Drops all its packets, or stops that.
    pub fn cut_from_all(&self, is_cut: bool) -> Result<()> {
        let master = if is_cut { "nomaster" } else { "master hub" };
        here(&format!("ip link set n{} {master}", self.number))
    }

    /// Drops what a server sends to it, or stops that. Its own packets still arrive, so statements
    /// are carried out whose answers are lost.
    pub fn cut_from_port(&self, port: u16, is_cut: bool) -> Result<()> {
        let verb = if is_cut { "add" } else { "del" };
        here(&format!("ip rule {verb} to {} sport {port} blackhole", self.address().ip()))
    }

    /// Drops what it sends to another node, or stops that.
    pub fn cut_from(&self, other: &Self, is_cut: bool) -> Result<()> {
        let other = other.address().ip();
        self.there(&match is_cut {
            true => format!("ip neighbour replace {other} lladdr {NOBODY} dev eth0 nud permanent"),
            false => format!("ip neighbour flush to {other} dev eth0 nud permanent"),
        })
    }

    fn there(&self, script: &str) -> Result<()> {
        shell(self.command("sh"), script)
    }
}

fn here(script: &str) -> Result<()> {
    shell(Command::new("sh"), script)
}

fn shell(mut sh: Command, script: &str) -> Result<()> {
    let script = format!("PATH=\"$PATH:/usr/sbin:/sbin\"\n{script}");
    output(sh.args(["-ec", &script])).map(drop)
}

fn ip() -> Result<std::path::PathBuf> {
    Ok(find_in_path("ip").ok_or("the program `ip` is missing")?)
}
