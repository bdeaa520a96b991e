//! The services as real processes, which can be killed, and their printer.

use std::{process::Command, time::Duration};

use handfast_client::{
    Call,
    testing::{Answer, Services, Unanswered},
};
use handfast_example_kit::{Book, process::wait_until_ready};
use handfast_testkit::{Node, free_address, server_url};
use serde_json::json;
use tempfile::TempDir;
use tokio::{
    io::AsyncReadExt as _,
    net::{TcpListener, TcpStream},
};

/// A service with one of the patterns.
pub struct Shop {
    node: Node,
    directory: TempDir,
}

impl Shop {
    pub async fn open(pattern: &str, printer: Option<&Printer>) -> Self {
        let (directory, address) = (tempfile::tempdir().unwrap(), free_address());
        let mut command = Command::new(env!("CARGO_BIN_EXE_handfast-example-idempotency"));
        command.args([pattern, "--listen", &address, "--data"]);
        command.arg(directory.path().join("shop.db"));
        if let Some(printer) = printer {
            command.args(["--printer", &printer.address()]);
        }
        if let Ok(redis) = std::env::var("HANDFAST_TEST_REDIS") {
            command.args(["--redis", redis.split(',').next().unwrap()]);
        }
        let mut shop = Self { node: Node::new(command, &address), directory };
        shop.crash().await;
        shop
    }

    /// Kills it with SIGKILL if it runs, and starts it.
    pub async fn crash(&mut self) {
        self.node.launch(&[]).unwrap();
        let ready = wait_until_ready(&self.node.url, Duration::from_secs(30)).await;
        ready.unwrap_or_else(|why| panic!("{why}\n{}", self.node.log_tail()));
    }

    pub fn url(&self) -> String {
        self.node.url.clone()
    }

    /// Sends Alice's payment; in a task, so that the test can go on.
    pub fn pay(&self, key: &str, amount: i64) -> Paying {
        let services = Services::new().unwrap().at("shop", &self.url()).unwrap();
        let body = json!({ "account": "alice", "amount": amount });
        let request = Call::post("/payments").header("Idempotency-Key", key).body(body);
        tokio::spawn(async move { services.request("shop", &request).await })
    }

    /// One number from its books.
    pub fn count(&self, query: &str) -> i64 {
        let books = Book::open(self.directory.path(), "shop").unwrap();
        books.rows::<(i64,)>(query).unwrap()[0].0
    }
}

pub type Paying = tokio::task::JoinHandle<Result<Answer, Unanswered>>;

/// A printer that prints when the test says so.
pub struct Printer(TcpListener);

/// A text that has arrived. To drop it tells the shop that it is printed.
pub struct Sheet {
    pub text: String,
    _shop: TcpStream,
}

impl Printer {
    pub async fn new() -> Self {
        Self(TcpListener::bind("127.0.0.1:0").await.unwrap())
    }

    fn address(&self) -> String {
        self.0.local_addr().unwrap().to_string()
    }

    /// Waits for the next text.
    pub async fn next(&self) -> Sheet {
        let (mut shop, _) = self.0.accept().await.unwrap();
        let mut text = String::new();
        shop.read_to_string(&mut text).await.unwrap();
        Sheet { text, _shop: shop }
    }
}

/// Without a server the test does not run, which is no success where it must.
pub fn has_redis() -> bool {
    server_url("HANDFAST_TEST_REDIS").is_some()
}
