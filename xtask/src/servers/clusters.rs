//! Clusters of three brokers.

use std::fmt::Write as _;

use super::{KAFKA, Kind, NATS, Options, Servers, free_port, rabbitmq::PORT_MAPPER};
use crate::{Result, process::Interrupt};

const SIZE: usize = 3;

/// Starts a cluster of one of the brokers. RabbitMQ's has its port mapper as a fourth server.
pub fn start(kind: &'static Kind, keep: bool, interrupt: &Interrupt) -> Result<Servers> {
    let inner_ports = (0..SIZE).map(|_| free_port()).collect::<std::io::Result<Vec<u16>>>()?;
    let mut helpers = Servers(Vec::new());
    let own_files = if kind.name == KAFKA.name {
        (0..SIZE).map(|number| kafka(number, &inner_ports)).collect()
    } else if kind.name == NATS.name {
        (0..SIZE).map(|number| nats(number, &inner_ports)).collect()
    } else {
        helpers = Servers::start(&Options::of([&PORT_MAPPER]), interrupt)?;
        (0..SIZE).map(|number| rabbitmq(number, &helpers.0[0].url)).collect()
    };
    let options = Options { own_files, keep, ..Options::of([kind; SIZE]) };
    let mut servers = Servers::start(&options, interrupt)?;
    servers.0.append(&mut helpers.0);
    Ok(servers)
}

/// Each broker is also a controller. Its id is its place in the cluster's address.
fn kafka(number: usize, controller_ports: &[u16]) -> Vec<(String, String)> {
    let voter = |(id, port)| format!("{id}@127.0.0.1:{port}");
    let voters: Vec<_> = controller_ports.iter().enumerate().map(voter).collect();
    let extra = format!(
        "node.id={number}\ncontroller.quorum.voters={}\n\
         listeners=PLAINTEXT://127.0.0.1:{{port}},CONTROLLER://127.0.0.1:{}\n\
         offsets.topic.replication.factor={SIZE}\nmin.insync.replicas=2\n",
        voters.join(","),
        controller_ports[number]
    );
    vec![("extra".into(), extra)]
}

fn nats(number: usize, route_ports: &[u16]) -> Vec<(String, String)> {
    let routes: Vec<_> =
        route_ports.iter().map(|port| format!("nats://127.0.0.1:{port}")).collect();
    let extra = format!(
        "server_name: n{number}\n\
         cluster {{ name: tests, listen: \"127.0.0.1:{}\", routes: {routes:?} }}\n",
        route_ports[number]
    );
    vec![("extra".into(), extra)]
}

fn rabbitmq(number: usize, mapper_port: &str) -> Vec<(String, String)> {
    let mut extra = "cluster_formation.peer_discovery_backend = classic_config\n".to_owned();
    for peer in 0..SIZE {
        writeln!(extra, "cluster_formation.classic_config.nodes.{} = n{peer}@localhost", peer + 1)
            .expect("a string takes it");
    }
    // The nodes trust each other by one cookie. Their idle threads must not spin on two cores.
    let environment = format!(
        "[ -f .erlang.cookie ] || (umask 277 && echo tests > .erlang.cookie)\n\
         export RABBITMQ_NODENAME=n{number}@localhost ERL_EPMD_PORT={mapper_port} \
         ERL_AFLAGS=\"$ERL_AFLAGS +sbwt none +sbwtdcpu none +sbwtdio none\"\n"
    );
    vec![("extra".into(), extra), ("extra-environment".into(), environment)]
}
