//! Brokers: publishing against deliveries to a service, a broker that is down, and backlogs.
//!
//! Every message is read from the broker afterwards, and must be there.

mod backlog;
mod bare;
mod deliveries;

use std::{collections::HashSet, path::Path, sync::Arc, time::Duration};

use handfast_brokers::{Broker, Settings, Start};
use tokio::time::timeout;

use crate::{Args, Line, Result, node::Process};

/// The longest time without a message, or without progress. A retry waits up to five minutes.
const PATIENCE: Duration = Duration::from_secs(330);

/// One of the brokers.
struct Bus {
    url: String,
    broker: Arc<dyn Broker>,
}

/// All measurements, on each broker that is named.
pub async fn run(args: &Args) -> Result<Vec<Line>> {
    let mut lines = Vec::new();
    let all = [("nats", &args.nats), ("rabbitmq", &args.rabbitmq), ("kafka", &args.kafka)];
    for (name, url) in all {
        if !args.only.iter().any(|only| only == "brokers" || *only == format!("brokers/{name}")) {
            continue;
        }
        let url = url.clone().ok_or_else(|| format!("--{name} is needed"))?;
        let broker = handfast_brokers::open(Settings { timeout: PATIENCE, ..Settings::new(&url) })?;
        let bus = Bus { url, broker };
        eprintln!("brokers/{name}: publishing, against a service …");
        let mut found = vec![deliveries::rate(args, &bus).await?];
        eprintln!("brokers/{name}: while it is down …");
        found.extend(deliveries::outage(args, &bus).await?);
        found.extend(backlog::run(args, &bus).await?);
        bus.broker.close().await;
        let named = |line: Line| Line { what: format!("{name}: {}", line.what), ..line };
        lines.extend(found.into_iter().map(named));
    }
    Ok(lines)
}

impl Bus {
    /// Creates a destination with safe settings.
    async fn destination(&self) -> Result<String> {
        let name = format!("bench-{}", uuid::Uuid::now_v7().simple());
        self.broker.create(&name).await?;
        Ok(name)
    }

    /// Reads a destination until so many different messages have come.
    async fn count(&self, from: &str, wanted: u64) -> Result<()> {
        let mut consumer = self.broker.subscribe(from, from, Start::Oldest).await?;
        let mut ids = HashSet::new();
        while (ids.len() as u64) < wanted {
            let batch = timeout(PATIENCE, consumer.next(1000)).await;
            let batch = batch.map_err(|_| format!("{} of {wanted} messages came", ids.len()))??;
            ids.extend(batch.into_iter().filter_map(|message| message.id));
            consumer.acknowledge().await?;
        }
        Ok(())
    }
}

/// Starts a node with these settings.
async fn start(args: &Args, dir: &Path, settings: &str) -> Result<Process> {
    let file = dir.join("handfast.toml");
    std::fs::write(&file, settings)?;
    let flags = ["--config".into(), file.display().to_string()];
    Process::start(&args.binary, "serve", &dir.join("node"), &flags).await
}
