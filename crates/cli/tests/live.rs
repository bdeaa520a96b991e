//! A real node for tests of commands.

use std::{
    io::{BufRead as _, BufReader},
    process::{Child, Stdio},
};

use tempfile::TempDir;

use crate::{ended, handfast};

/// A node in a directory of its own. Dropped, it is killed.
pub struct Node {
    child: Child,
    pub url: String,
    pub directory: TempDir,
    flags: Vec<String>,
}

impl Node {
    pub fn start() -> Self {
        Self::with(&[])
    }

    /// With more flags of `serve`.
    pub fn with(flags: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let flags: Vec<_> = flags.iter().map(ToString::to_string).collect();
        let (child, url) = serve(&directory, "127.0.0.1:0", &flags);
        Self { child, url, directory, flags }
    }

    /// Kills it, and starts it again at the same address.
    pub fn restart(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        let listen = self.url.strip_prefix("http://").unwrap();
        self.child = serve(&self.directory, listen, &self.flags).0;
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

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Starts a node, and waits until it listens. Returns its address, too.
fn serve(directory: &TempDir, listen: &str, flags: &[String]) -> (Child, String) {
    let data = directory.path().join("data");
    let args = ["serve", "--data-dir", data.to_str().unwrap(), "--listen", listen];
    let mut child = handfast(&args).args(flags).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let listens = lines.find(|line| line.contains("listening")).unwrap();
    std::thread::spawn(move || lines.for_each(drop));
    let (_, port) = listens.split_once("http://127.0.0.1:").unwrap();
    let port: String = port.chars().take_while(char::is_ascii_digit).collect();
    (child, format!("http://127.0.0.1:{port}"))
}
