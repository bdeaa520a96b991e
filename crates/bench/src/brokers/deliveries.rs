//! Transactions with one delivery, to a broker or to a service that does nothing.

use std::{
    net::Ipv4Addr,
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

use futures_util::future::try_join_all;
use tokio::net::{TcpListener, TcpStream};

use super::{Bus, start};
use crate::{
    Args, Line, Result, median, node,
    saga::{Ask, CLIENTS, Connection, Gid, HANDFAST, Load, Pace, Service, WARM_UP_SECONDS},
};

/// The node's `open_max` during the outage. The backlog must grow beyond it.
const OPEN_MAX: usize = 40_000;

/// The caller gets its answer when the service has answered.
const TO_SERVICE: Ask = Ask {
    body: |gid, _| {
        let branch = r#"{"name":"tell","resource":"noop","kind":"deliver","do":"POST /deliver"}"#;
        format!(r#"{{"gid":"{gid}","ack":"applied","branches":[{branch}]}}"#)
    },
    ..HANDFAST
};

/// The caller gets its answer when the broker has acknowledged.
const TO_BROKER: Ask = Ask { body: |gid, port| publish(gid, port, "applied"), ..HANDFAST };

/// Each measurement has a service, and a destination that is named after its port.
fn destination(service_port: u16) -> String {
    format!("bench-{}-{service_port}", std::process::id())
}

fn publish(gid: Gid, service_port: u16, ack: &str) -> String {
    let to = destination(service_port);
    let message = format!(r#"{{"type":"OrderPaid","to":"{to}","data":{{"amount":2}}}}"#);
    let branch =
        format!(r#"{{"name":"tell","resource":"bus","kind":"deliver","message":{message}}}"#);
    format!(r#"{{"gid":"{gid}","ack":"{ack}","branches":[{branch}]}}"#)
}

fn settings(service: &Service, broker: &str) -> String {
    let noop = format!("service+http://127.0.0.1:{}", service.port);
    format!("resources.noop.url = '{noop}'\nresources.bus.url = '{broker}'\n")
}

/// Publishing, against deliveries to the service.
pub async fn rate(args: &Args, bus: &Bus) -> Result<Line> {
    let (service, dir) = (Service::start(CLIENTS)?, node::directory()?);
    bus.broker.create(&destination(service.port)).await?;
    let process = start(args, dir.path(), &settings(&service, &bus.url)).await?;
    let loads = [TO_BROKER, TO_SERVICE].map(|ask| Load::new(process.port, ask, &service));
    let mut rates = [Vec::new(), Vec::new()];
    for _ in 0..args.rounds {
        for (load, rates) in loads.iter().zip(&mut rates) {
            rates.push(round(args, load).await?);
        }
    }
    bus.count(&destination(service.port), loads[0].told()).await?;
    check_delivered(&loads[1])?;
    let [ours, yardstick] = rates.map(median);
    let what = format!("publishing, {CLIENTS} clients");
    Ok(Line { what, ours, yardstick, unit: "deliveries/s, against a service", aim: "≥ 0.7" })
}

/// Deliveries to the service while others wait for the broker, and what those cost.
pub async fn outage(args: &Args, bus: &Bus) -> Result<Vec<Line>> {
    let (service, dir, port) = (Service::start(CLIENTS)?, node::directory()?, node::free_port()?);
    bus.broker.create(&destination(service.port)).await?;
    let host = bus.url.rsplit(['/', '@']).next().unwrap_or_default();
    let down = bus.url.replace(host, &format!("127.0.0.1:{port}"));
    let settings = format!("open_max = {OPEN_MAX}\n{}", settings(&service, &down));
    let process = start(args, dir.path(), &settings).await?;
    let others = Load::new(process.port, TO_SERVICE, &service);
    let rounds = async || {
        let mut rates = Vec::new();
        for _ in 0..args.rounds {
            rates.push(round(args, &others).await?);
        }
        Result::Ok(median(rates))
    };
    let (before, empty) = (rounds().await?, process.resident_mib()?);
    let mut waiting = fill(process.port, service.port, OPEN_MAX / 2 - CLIENTS).await?;
    let (meanwhile, full) = (rounds().await?, process.resident_mib()?);
    let (measured, each) = (waiting, (full - empty) * 1024.0 / waiting as f64);
    waiting += fill(process.port, service.port, OPEN_MAX).await?;
    check_delivered(&others)?;

    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
    let (back, forwarding) = (Instant::now(), tokio::spawn(forward(listener, host.to_owned())));
    bus.count(&destination(service.port), waiting as u64).await?;
    forwarding.abort();
    eprintln!("{waiting} deliveries had all been read after {:.1?}", back.elapsed());
    let line = |what: &str, ours, yardstick, unit, aim| Line {
        what: format!("down, {what}"),
        ours,
        yardstick,
        unit,
        aim,
    };
    let (others, cost) = (format!("others while {measured} wait"), "memory of a delivery");
    Ok(vec![
        line(&others, meanwhile, before, "deliveries/s, against before", "about 1"),
        line(cost, each, 1.0, "KiB resident, against 1 KiB", "none"),
        line("deliveries taken", waiting as f64, OPEN_MAX as f64, "against `open_max`", "1.5"),
    ])
}

async fn round(args: &Args, load: &Arc<Load>) -> Result<f64> {
    if load.told() == 0 {
        load.round(CLIENTS, Pace::Done, WARM_UP_SECONDS).await?;
    }
    Ok(load.round(CLIENTS, Pace::Done, args.seconds).await?.turns_per_second)
}

fn check_delivered(load: &Load) -> Result<()> {
    let (told, arrived) = (load.told(), load.service.counts.deliver.load(Ordering::Relaxed));
    if told != arrived {
        return Err(format!("{told} deliveries were done, and {arrived} have arrived").into());
    }
    Ok(())
}

/// Commits up to so many deliveries to the broker, until the node is busy. Returns how many.
async fn fill(port: u16, service_port: u16, most: usize) -> Result<usize> {
    let clients = (0..CLIENTS).map(|client| async move {
        let (mut connection, mut taken) = (Connection::open(port).await?, 0);
        for _ in (client..most).step_by(CLIENTS) {
            let request = publish(Gid::next(client), service_port, "decided");
            match connection.post(HANDFAST.path, request).await {
                Ok(_) => taken += 1,
                Err(refusal) if refusal.to_string().starts_with("503") => break,
                Err(other) => return Err(other),
            }
        }
        Ok(taken)
    });
    Ok(try_join_all(clients).await?.into_iter().sum())
}

/// Lets the broker answer at the address at which it was down.
async fn forward(listener: TcpListener, broker: String) -> Result<()> {
    loop {
        let (mut from, _) = listener.accept().await?;
        let mut to = TcpStream::connect(&broker).await?;
        from.set_nodelay(true)?;
        to.set_nodelay(true)?;
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut from, &mut to).await });
    }
}
