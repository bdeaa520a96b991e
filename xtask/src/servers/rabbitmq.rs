//! RabbitMQ, with an Erlang port mapper of its own.

use std::{
    fmt::Write as _,
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    path::Path,
    time::Duration,
};

use rustix::process::Signal;

use super::{
    free_port,
    kinds::{Kind, Recipe, Site},
};
use crate::{Result, conda::Conda, install::Needs};

/// RabbitMQ. `sh ctl`, in its directory, is its `rabbitmqctl`.
pub const RABBITMQ: Kind = Kind {
    name: "RabbitMQ",
    variable: "HANDFAST_TEST_RABBITMQ",
    count: 1,
    needs: Needs { programs: &["setpriv"], packages: &["util-linux"] },
    // Debian's is older than the default limit of deliveries, which the tests are about.
    conda: Some(Conda { name: "rabbitmq", packages: &["rabbitmq-server"] }),
    recipe,
};

/// The port mapper that the nodes of a cluster share. Its address is its port.
pub(super) const PORT_MAPPER: Kind = Kind {
    name: "Erlang's port mapper",
    variable: "HANDFAST_TEST_PORT_MAPPER",
    recipe: |site| {
        let (port, mut serve) = (site.port, site.command("epmd")?);
        serve.args(["-address", "127.0.0.1", "-port", &port.to_string()]);
        let ask =
            Box::new(move || Ok(TcpStream::connect(("127.0.0.1", port)).map(|_| String::new())?));
        Ok(Recipe { initialize: None, serve, stop: Signal::KILL, ask, url: port.to_string() })
    },
    ..RABBITMQ
};

/// The shell becomes the server, and the kernel kills the port mapper when that ends. Without
/// `RUNNING_UNDER_SYSTEMD`, RabbitMQ's script would run the server as a child that survives it.
const SERVE: &str = r#"
. ./environment
if ! epmd -names >/dev/null 2>&1; then setpriv --pdeathsig=KILL -- epmd & fi
until epmd -names >/dev/null 2>&1; do kill -0 $! || exit; sleep 0.02; done
RUNNING_UNDER_SYSTEMD=true exec rabbitmq-server "$@"
"#;

/// Erlang looks up no name.
const NAMES: &str = "{host, {127,0,0,1}, [\"localhost\"]}.\n{lookup, [file]}.\n";

fn recipe(site: &Site) -> Result<Recipe> {
    let Site { directory, port, .. } = *site;
    let programs = site.programs.ok_or("RabbitMQ is not installed")?;
    for (name, text) in [
        ("environment", environment(programs, directory, port)?.as_str()),
        ("ctl", ". ./environment\nexec rabbitmqctl \"$@\"\n"),
        ("names", NAMES),
        ("plugins", "[rabbitmq_auth_mechanism_ssl].\n"),
        ("rabbitmq.conf", &site.extra()),
    ] {
        fs::write(directory.join(name), text)?;
    }
    let mut serve = site.user.command(Path::new("/bin/sh"));
    serve.current_dir(directory).args(["-c", SERVE, "rabbitmq"]);
    let url = format!("amqp://guest:guest@127.0.0.1:{port}");
    let ask = Box::new(move || version(port));
    Ok(Recipe { initialize: None, serve, stop: Signal::KILL, ask, url })
}

/// The variables of the server and its tools, as a script.
fn environment(programs: &Path, directory: &Path, port: u16) -> Result<String> {
    let (programs, here) = (programs.display(), directory.display());
    let mut script =
        format!("export PATH='{programs}/../lib/rabbitmq/sbin:{programs}':\"$PATH\"\n");
    for (name, value) in [
        ("HOME", here.to_string()),
        ("LC_ALL", "C.UTF-8".into()),
        ("ERL_AFLAGS", "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}".into()),
        ("ERL_EPMD_ADDRESS", "127.0.0.1".into()),
        ("ERL_EPMD_PORT", free_port()?.to_string()),
        ("ERL_INETRC", format!("{here}/names")),
        ("RABBITMQ_NODENAME", "handfast@localhost".into()),
        ("RABBITMQ_NODE_IP_ADDRESS", "127.0.0.1".into()),
        ("RABBITMQ_NODE_PORT", port.to_string()),
        ("RABBITMQ_DIST_PORT", free_port()?.to_string()),
        ("RABBITMQ_MNESIA_BASE", format!("{here}/data")),
        ("RABBITMQ_LOG_BASE", here.to_string()),
        ("RABBITMQ_LOGS", "-".into()),
        ("RABBITMQ_ENABLED_PLUGINS_FILE", format!("{here}/plugins")),
        ("RABBITMQ_CONF_ENV_FILE", format!("{here}/none")),
        ("RABBITMQ_CONFIG_FILE", format!("{here}/rabbitmq")),
        // Unbound, its threads do not wait for a processor that another server uses.
        ("RABBITMQ_SCHEDULER_BIND_TYPE", "u".into()),
    ] {
        writeln!(script, "export {name}='{value}'")?;
    }
    Ok(script + "if [ -f extra-environment ]; then . ./extra-environment; fi\n")
}

/// The version in the server's greeting.
fn version(port: u16) -> Result<String> {
    const FIELD: &[u8] = b"\x07versionS\0\0\0";
    let mut socket = TcpStream::connect(("127.0.0.1", port))?;
    socket.set_read_timeout(Some(Duration::from_secs(5)))?;
    socket.write_all(b"AMQP\0\0\x09\x01")?;
    let mut head = [0; 7];
    socket.read_exact(&mut head)?;
    let mut greeting = vec![0; u16::from_be_bytes([head[5], head[6]]).into()];
    socket.read_exact(&mut greeting)?;
    let found = greeting.windows(FIELD.len()).position(|bytes| bytes == FIELD).and_then(|at| {
        let (length, rest) = greeting[at + FIELD.len()..].split_first()?;
        rest.get(..usize::from(*length))
    });
    Ok(String::from_utf8_lossy(found.ok_or("greets without a version")?).into())
}
