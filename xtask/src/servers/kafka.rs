//! Kafka in KRaft mode: one process that is broker and controller. Neither Debian nor conda-forge
//! has it, so Maven fetches its jars.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
    process::Command,
    time::Duration,
};

use rustix::process::Signal;

use super::{
    free_port,
    kinds::{Kind, Recipe},
};
use crate::{Result, conda, install::Needs, process::output};

const VERSION: &str = "4.4.0";

/// A small heap and a quick start, at the cost of top speed.
const JAVA: [&str; 7] = [
    "-Xms128m",
    "-Xmx384m",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-XX:-UsePerfData",
    "-Djdk.net.hosts.file=hosts",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
];

/// What one broker needs, with short waits and small buffers. After a crash it cannot register
/// again until its session has ended. While idle, it writes no metadata. All that bears on losing
/// messages keeps Kafka's default.
const SETTINGS: &str = "\
process.roles=broker,controller
node.id=1
controller.listener.names=CONTROLLER
log.dirs=data
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0
broker.heartbeat.interval.ms=500
metadata.max.idle.interval.ms=0
broker.session.timeout.ms=4000
log.cleaner.dedupe.buffer.size=2097152
log.index.size.max.bytes=262144
";

/// Kafka. Its settings are in `kafka.properties`. Among the extra ones, `listeners+=NAME` adds a
/// listener on a free port, and `scram+=MECHANISM=[name=…,password=…]` adds a user.
pub const KAFKA: Kind = Kind {
    name: "Kafka",
    variable: "HANDFAST_TEST_KAFKA",
    count: 1,
    needs: Needs { programs: &["java", "mvn"], packages: &["default-jre-headless", "maven"] },
    conda: None,
    recipe: |site| {
        let (port, controller, extra) = (site.port, free_port()?, site.extra());
        let added = |name| extra.lines().filter_map(move |line| line.strip_prefix(name));
        let mut listeners =
            format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}");
        for name in added("listeners+=") {
            listeners += &format!(",{name}://127.0.0.1:{}", free_port()?);
        }
        let settings = format!(
            "{SETTINGS}controller.quorum.voters=1@127.0.0.1:{controller}\n\
             listeners={listeners}\n{extra}\n"
        );
        fs::write(site.directory.join("kafka.properties"), settings)?;
        // With a file of hosts, Java asks no name server.
        fs::write(site.directory.join("hosts"), "127.0.0.1 localhost\n")?;
        let jars = jars()?.join("*");
        let java = || {
            let mut java = site.command("java")?;
            java.args(JAVA).arg(format!("-Djava.io.tmpdir={}", site.directory.display()));
            java.arg("-cp").arg(&jars);
            Result::Ok(java)
        };
        let (mut initialize, mut serve) = (java()?, java()?);
        initialize.args(["kafka.tools.StorageTool", "format", "-c", "kafka.properties"]);
        initialize.args(["-t", "HandfastTestsCluster0A"]);
        initialize.args(added("scram+=").flat_map(|user| ["--add-scram", user]));
        serve.args(["kafka.Kafka", "kafka.properties"]);
        let ask = Box::new(move || coordinates_groups(port).map(|()| VERSION.to_owned()));
        let url = format!("kafka://127.0.0.1:{port}");
        Ok(Recipe { initialize: Some(initialize), serve, stop: Signal::KILL, ask, url })
    },
};

/// Fetches the jars unless they are there, and returns their directory.
pub fn jars() -> Result<PathBuf> {
    let root = conda::root()?;
    let jars = root.join(format!("kafka-{VERSION}"));
    if jars.is_dir() {
        return Ok(jars);
    }
    eprintln!("installing Kafka into {}", jars.display());
    let project = tempfile::tempdir_in(&root)?;
    let pom = format!(
        "<project><modelVersion>4.0.0</modelVersion>\
         <groupId>handfast</groupId><artifactId>kafka</artifactId><version>1</version>\
         <dependencies><dependency><groupId>org.apache.kafka</groupId>\
         <artifactId>kafka_2.13</artifactId><version>{VERSION}</version></dependency>\
         <dependency><groupId>org.slf4j</groupId>\
         <artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>\
         </dependencies></project>"
    );
    fs::write(project.path().join("pom.xml"), pom)?;
    let mut maven = Command::new("mvn");
    maven.current_dir(project.path()).args(["--batch-mode", "--quiet", "--log-file", "log"]);
    maven.args(["dependency:copy-dependencies", "-DoutputDirectory=jars"]);
    output(&mut maven).map_err(|error| {
        format!("{error}\n{}", fs::read_to_string(project.path().join("log")).unwrap_or_default())
    })?;
    // The server may run as another user, who must be able to read the files.
    let fetched = project.path().join("jars");
    fs::set_permissions(&fetched, fs::Permissions::from_mode(0o755))?;
    for jar in fs::read_dir(&fetched)? {
        fs::set_permissions(jar?.path(), fs::Permissions::from_mode(0o644))?;
    }
    // They appear all at once. Another process may have been quicker.
    match fs::rename(fetched, &jars) {
        Err(error) if !jars.is_dir() => Err(error.into()),
        _ => Ok(jars),
    }
}

/// Asks for the coordinator of a group, which is the last thing to be ready.
fn coordinates_groups(port: u16) -> Result<()> {
    // Length, FindCoordinator, version 2, request 1, no client's name, the group `g`.
    const QUESTION: [u8; 18] = [0, 0, 0, 14, 0, 10, 0, 2, 0, 0, 0, 1, 255, 255, 0, 1, b'g', 0];
    let mut socket = TcpStream::connect(("127.0.0.1", port))?;
    socket.set_read_timeout(Some(Duration::from_secs(5)))?;
    socket.write_all(&QUESTION)?;
    // Length, request, time of throttling, error.
    let mut answer = [0; 14];
    socket.read_exact(&mut answer)?;
    match i16::from_be_bytes([answer[12], answer[13]]) {
        0 => Ok(()),
        code => Err(format!("has no coordinator of groups: error {code}").into()),
    }
}
