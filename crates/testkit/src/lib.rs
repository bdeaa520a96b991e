//! Starts, kills and disturbs processes, for tests and benchmarks.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! A [`Process`] ends when it is dropped. A [`Node`] is a server that can be killed and started
//! again. A [`Relay`] is a network that fails on demand. None of them needs an async runtime.

mod environment;
pub mod http;
mod node;
mod ports;
mod process;
mod relay;
mod wait;

pub use rustix::process::Signal;

pub use self::{
    environment::{NOT_RUN, all_tests_are_required, server_url, server_urls, skip},
    node::Node,
    ports::{free_address, free_port},
    process::{Process, allow_many_files, system_command},
    relay::{Fault, Flow, Relay, host_and_port},
    wait::{PATIENCE, until, within},
};
