//! NATS with JetStream.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    net::TcpStream,
    time::Duration,
};

use rustix::process::Signal;

use super::kinds::{Kind, Recipe};
use crate::{Result, install::Needs};

/// NATS with JetStream.
pub const NATS: Kind = Kind {
    name: "NATS",
    variable: "HANDFAST_TEST_NATS",
    count: 1,
    needs: Needs { programs: &["nats-server"], packages: &["nats-server"] },
    conda: None,
    recipe: |site| {
        let (port, data) = (site.port, site.directory.join("data"));
        let (data, extra) = (data.display(), site.extra());
        let settings = format!(
            "listen: \"127.0.0.1:{port}\"\njetstream {{ store_dir: \"{data}\" }}\n{extra}\n"
        );
        fs::write(site.directory.join("nats.conf"), settings)?;
        let mut serve = site.command("nats-server")?;
        serve.args(["--config", "nats.conf"]);
        let (ask, url) = (Box::new(move || version(port)), format!("nats://127.0.0.1:{port}"));
        Ok(Recipe { initialize: None, serve, stop: Signal::KILL, ask, url })
    },
};

/// From its greeting, which comes before TLS and any login, and after its streams are read.
fn version(port: u16) -> Result<String> {
    let socket = TcpStream::connect(("127.0.0.1", port))?;
    socket.set_read_timeout(Some(Duration::from_secs(5)))?;
    let mut line = String::new();
    BufReader::new(socket).read_line(&mut line)?;
    let greeting: serde_json::Value = serde_json::from_str(line.trim_start_matches("INFO"))?;
    Ok(greeting["version"].as_str().ok_or_else(|| format!("says `{line}`"))?.into())
}
