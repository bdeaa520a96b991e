//! A real node for tests of commands.

use handfast_testkit::free_address;
use tempfile::TempDir;

use crate::{ended, handfast};

/// A node in a directory of its own. Dropped, it is killed.
pub struct Node {
    pub server: handfast_testkit::Node,
    pub url: String,
    pub directory: TempDir,
}

impl Node {
    pub fn start() -> Self {
        Self::with(&[])
    }

    /// With more flags of `serve`.
    pub fn with(flags: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut serve = handfast(&["serve", "--listen", &free_address(), "--data-dir"]);
        serve.arg(directory.path().join("data")).args(flags);
        let server = handfast_testkit::Node::start(serve);
        Self { url: server.url.clone(), server, directory }
    }

    /// Kills it, and starts it again at the same address.
    pub fn restart(&mut self) {
        self.server.restart().unwrap();
    }

    pub fn metrics(&self) -> String {
        self.server.send("GET /metrics", "").unwrap().text
    }

    /// Writes a file beside its data, and returns its path.
    pub fn file(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path = self.directory.path().join(name);
        std::fs::write(&path, content).unwrap();
        path.to_str().unwrap().into()
    }

    /// Runs a command against it: its exit code, stdout and stderr.
    pub fn run(&self, args: &[&str]) -> (i32, String, String) {
        ended(handfast(args).env("HANDFAST_SERVER", &self.url).output().unwrap())
    }
}
