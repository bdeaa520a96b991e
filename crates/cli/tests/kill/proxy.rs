//! Two hundred equal requests at once, while the proxy, the service or the node of the keys dies:
//! one effect and one answer, or all callers are told that it is not known.

use std::{collections::BTreeSet, net::SocketAddr, path::Path, time::Duration};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::{Instant, sleep, timeout},
};

use super::{Result, process::Process, said};

const SERVICE: &str = env!("CARGO_BIN_EXE_handfast-kill-service");
const CALLERS: usize = 200;
const PATIENCE: Duration = Duration::from_secs(90);
/// Short enough to wait for its end.
const SHORT_LEASE_MS: u64 = 3_000;
/// No busy machine lets it end.
const LONG_LEASE_MS: u64 = 600_000;

/// Who dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dies {
    Proxy,
    Service,
    Node,
}

/// What all callers are told in the end.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Told {
    Done(String),
    Unknown,
}

use Dies::{Node, Proxy, Service};

/// The stop, and whether the request is known to be done.
type Case = (Dies, &'static str, bool);

/// Over keys in the proxy's own log. Its first sync is the begin of the run, its second the answer.
/// The first request that it forwards is the test's question whether it is ready.
const OWN: [Case; 10] = [
    (Proxy, "before_sync:1", true),
    (Proxy, "after_sync:1", false),
    (Proxy, "before_forward:2", false),
    (Proxy, "after_forward:2", false),
    (Proxy, "before_complete", false),
    (Proxy, "before_sync:2", false),
    (Proxy, "after_sync:2", true),
    (Proxy, "after_complete", true),
    (Service, "before_effect", false),
    (Service, "after_effect", false),
];

/// Over keys at a node.
const AT_NODE: [Case; 9] = [
    (Node, "before_sync:1", true),
    (Node, "after_sync:1", true),
    (Node, "before_sync:2", true),
    (Node, "after_sync:2", true),
    (Proxy, "before_forward:2", false),
    (Proxy, "after_forward:2", false),
    (Proxy, "before_complete", false),
    (Proxy, "after_complete", true),
    (Service, "after_effect", false),
];

#[test]
fn equal_requests_have_one_effect_whoever_dies() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let own = OWN.map(|case| (case, false));
    let at_node = AT_NODE.map(|case| (case, true));
    let failed: Vec<String> = runtime.block_on(async {
        let mut failed = Vec::new();
        // A few at a time: each has three processes and two hundred connections.
        for some in own.into_iter().chain(at_node).collect::<Vec<_>>().chunks(4) {
            let cases = some.iter().map(|(case, at_node)| tokio::spawn(dies(*case, *at_node)));
            for case in cases.collect::<Vec<_>>() {
                failed.extend(case.await.unwrap().err());
            }
        }
        failed
    });
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

async fn dies((who, stop, is_done): Case, at_node: bool) -> Result<()> {
    let directory = tempfile::tempdir().map_err(said)?;
    let lease_ms = if is_done { LONG_LEASE_MS } else { SHORT_LEASE_MS };
    let mut world = World::new(directory.path(), at_node, lease_ms)?;
    let story = async {
        let told = world.story(who, stop).await?;
        let effects = std::fs::read_to_string(directory.path().join("service/effects"));
        let effects = effects.map_err(said)?.lines().count();
        let is_right = match told.first() {
            _ if told.len() > 1 => false,
            Some(Told::Done(_)) => is_done && effects == 1,
            _ => !is_done && effects <= 1,
        };
        let wrong = || format!("{effects} effects, and callers were told {told:?}");
        is_right.then_some(()).ok_or_else(wrong)
    };
    let ended = story.await;
    ended.map_err(|why: String| format!("{who:?} {stop}, {at_node}: {why}\n{}", world.said()))
}

struct World {
    service: Process,
    node: Option<Process>,
    proxy: Process,
}

impl World {
    fn new(directory: &Path, at_node: bool, lease_ms: u64) -> Result<Self> {
        let rules = directory.join("proxy.toml");
        std::fs::write(&rules, format!("[[rules]]\nlease_ms = {lease_ms}\n")).map_err(said)?;
        let service = Process::of(SERVICE, directory, "service", &["plain"]);
        let node = at_node.then(|| Process::new(directory, "node", &["serve"]));
        let mut proxy = Process::new(directory, "proxy", &["proxy", "--admin", "127.0.0.1:0"]);
        proxy.arg(["--upstream", &service.url]);
        proxy.arg(["--caller", "authorization"]);
        proxy.arg(["--config", rules.to_str().unwrap()]);
        if let Some(node) = &node {
            proxy.arg(["--server", &node.url]);
            proxy.arg(["--scope", "orders"]);
        }
        Ok(Self { service, node, proxy })
    }

    /// Lets a process die at a stop, and starts it again. Returns what the callers were told.
    async fn story(&mut self, who: Dies, stop: &str) -> Result<BTreeSet<Told>> {
        let kill = [("HANDFAST_KILL_AT", stop.to_owned())];
        let at = |one| if who == one { &kill[..] } else { &[] };
        self.service.start(at(Service)).await?;
        if let Some(node) = &mut self.node {
            node.start(at(Node)).await?;
        }
        self.proxy.start(at(Proxy)).await?;
        let address: SocketAddr = self.proxy.url["http://".len()..].parse().map_err(said)?;
        let callers: Vec<_> = (0..CALLERS).map(|_| tokio::spawn(call(address))).collect();
        let victim = match who {
            Proxy => &mut self.proxy,
            Service => &mut self.service,
            Node => self.node.as_mut().expect("the keys are there"),
        };
        victim.died().await?;
        victim.start(&[]).await?;
        let mut told = BTreeSet::new();
        for caller in callers {
            told.insert(caller.await.map_err(said)??);
        }
        // Who asks later is told the same.
        told.insert(call(address).await?);
        Ok(told)
    }

    fn said(&self) -> String {
        let node = self.node.as_ref().map(Process::said).unwrap_or_default();
        format!("{}{}{node}", self.proxy.said(), self.service.said())
    }
}

/// Sends the request again until there is an answer that counts.
async fn call(proxy: SocketAddr) -> Result<Told> {
    let until = Instant::now() + PATIENCE;
    loop {
        let answer = timeout(PATIENCE, ask(proxy)).await.map_err(said)?.unwrap_or_default();
        let status = answer.split(' ').nth(1).unwrap_or("none");
        let body = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body);
        match status {
            "201" => return Ok(Told::Done(body.into())),
            "500" | "504" if body.contains("not known whether") => return Ok(Told::Unknown),
            "none" | "409" | "502" | "503" if Instant::now() < until => {
                sleep(Duration::from_millis(100)).await;
            }
            _ => return Err(format!("a caller was told: {answer}")),
        }
    }
}

async fn ask(proxy: SocketAddr) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(proxy).await?;
    let head =
        "POST /orders HTTP/1.1\r\nhost: a\r\nconnection: close\r\nidempotency-key: \"k\"\r\n";
    stream.write_all(format!("{head}content-length: 7\r\n\r\norder-1").as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    Ok(answer)
}
