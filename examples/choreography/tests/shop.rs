//! A running shop, driven by its own commands.

use std::{
    env, fs,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use handfast_client::{Handfast, wire::EventFilter};
use handfast_testkit::{Process, free_port};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_choreography");
/// Only a test that fails waits so long.
const PATIENCE: Duration = Duration::from_secs(180);

pub struct Shop {
    pub hf: Handfast,
    /// Before the directory, so that all processes have ended when that is removed.
    up: Process,
    port: u16,
    directory: TempDir,
}

impl Shop {
    pub async fn up(broker: Option<&str>) -> Self {
        let (directory, port) = (TempDir::new().unwrap(), free_port().unwrap());
        let beside = Path::new(PROGRAM).with_file_name("handfast");
        let log = fs::File::create(directory.path().join("up.log")).unwrap();
        let mut up = command(directory.path(), port);
        up.env("HANDFAST_BINARY", env::var_os("HANDFAST_BINARY").unwrap_or(beside.into()));
        up.arg("up").args(broker.into_iter().flat_map(|url| ["--broker", url]));
        let up =
            Process::spawn_group(up.stdout(log.try_clone().unwrap()).stderr(log), Signal::TERM);
        let hf = Handfast::builder(&format!("http://127.0.0.1:{port}")).build().unwrap();
        let mut shop = Self { hf, up: up.unwrap(), port, directory };
        shop.until("the start", async |shop| shop.file("up.log").contains("ready at")).await;
        shop
    }

    /// Asks until the answer is yes. Fails with the logs if that takes too long, or the shop ends.
    pub async fn until(&mut self, what: &str, mut is_so: impl AsyncFnMut(&mut Self) -> bool) {
        let began = Instant::now();
        while !is_so(self).await {
            if self.up.ended().unwrap().is_some() || began.elapsed() > PATIENCE {
                for name in ["up", "node", "order", "payment", "inventory", "shipping"] {
                    let log = self.file(&format!("{name}.log"));
                    let lines: Vec<_> = log.lines().collect();
                    println!("--- {name}\n{}", lines[lines.len().saturating_sub(15)..].join("\n"));
                }
                panic!("waited in vain for {what}; the books say: {}", self.books());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Begins to order. The result says whether that is done, and repeats it if it has failed.
    pub fn customer<A: Iterator<Item = String>>(
        &self,
        arguments: A,
    ) -> impl AsyncFnMut(&mut Self) -> bool + use<A> {
        let mut order = command(self.directory.path(), self.port);
        let mut running = Process::spawn_group(order.args(arguments), Signal::KILL).unwrap();
        async move |_: &mut Self| {
            let Some(status) = running.ended().unwrap() else { return false };
            if !status.success() {
                running = Process::spawn_group(&mut order, Signal::KILL).unwrap();
            }
            status.success()
        }
    }

    /// Kills these processes, and returns when they run again.
    pub async fn kill(&mut self, names: &str) {
        let pid =
            |shop: &Self, name: &str| shop.file(&format!("{name}.pid")).trim().parse::<i32>().ok();
        let killed = names.split(' ').map(|name| (name, pid(self, name).unwrap()));
        let killed: Vec<_> = killed.collect();
        for (_, old) in &killed {
            kill_process(Pid::from_raw(*old).unwrap(), Signal::KILL).unwrap();
        }
        for (name, old) in killed {
            self.until(name, async |shop| pid(shop, name).is_some_and(|new| new != old)).await;
        }
        self.until("the node", async |shop| shop.hf.ready().await.is_ok()).await;
    }

    /// How many events of this type the store has.
    pub async fn count(&self, event_type: &str) -> usize {
        let mut filter = EventFilter { types: vec![event_type.into()], ..EventFilter::default() };
        let mut count = 0;
        loop {
            let page = self.hf.read_events(&filter).await.unwrap();
            count += page.events.len();
            if filter.after.replace(page.next) == Some(page.next) {
                return count;
            }
        }
    }

    /// What the audit says, on one line.
    pub fn books(&self) -> String {
        let said = command(self.directory.path(), self.port).arg("books").output().unwrap();
        let said = String::from_utf8([said.stdout, said.stderr].concat()).unwrap();
        said.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    fn file(&self, name: &str) -> String {
        fs::read_to_string(self.directory.path().join(name)).unwrap_or_default()
    }
}

fn command(directory: &Path, port: u16) -> Command {
    let mut command = Command::new(PROGRAM);
    command.arg("--data").arg(directory).args(["--port", &port.to_string()]);
    command.env_remove("SHOP_BROKER").stdin(Stdio::null());
    command
}
