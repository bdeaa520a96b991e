//! Reads the files that users name, and standard input, within a limit for each kind of file.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! So a wrong path, such as that of a backup or a device, is an error and does not fill the memory.
//! `docs/reference/cli.md` states the limits.
#![forbid(unsafe_code)]

use std::{
    fs::File,
    io::{self, ErrorKind, Read},
    path::Path,
};

/// The most bytes of one kind of file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    mebibytes: u64,
    kind: &'static str,
}

impl Limit {
    /// Settings, tokens, passwords and signing keys.
    pub const SETTINGS: Self = Self { mebibytes: 1, kind: "settings and secrets" };
    /// Certificates and their keys. A system's bundle of authorities can have more than 1 MiB.
    pub const CERTIFICATES: Self = Self { mebibytes: 4, kind: "certificates and keys" };
    /// Requests, definitions and the values of flags. No node can be set to take a larger body.
    pub const DOCUMENT: Self = Self { mebibytes: 64, kind: "a JSON, YAML or text file" };
    /// Rows or events that cannot be read line by line.
    pub const ROWS: Self = Self { mebibytes: 1024, kind: "rows, unless they are UTF-8 JSON Lines" };

    /// Reads a file. One that is too long is not read at all.
    ///
    /// # Errors
    /// It cannot be read, or is too long: [`ErrorKind::FileTooLarge`].
    pub fn read_file(self, path: &Path) -> io::Result<Vec<u8>> {
        self.check_file(path)?;
        self.read(File::open(path)?)
    }

    /// Checks the size that the file system reports. Pipes and devices report none.
    ///
    /// # Errors
    /// As for [`Limit::read_file`].
    pub fn check_file(self, path: &Path) -> io::Result<()> {
        let found = path.metadata()?;
        self.check(if found.is_file() { found.len() } else { 0 })
    }

    /// Reads to the end, but at most one byte beyond the limit.
    ///
    /// # Errors
    /// As for [`Limit::read_file`].
    pub fn read(self, from: impl Read) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        from.take((self.mebibytes << 20) + 1).read_to_end(&mut bytes)?;
        self.check(bytes.len() as u64).map(|()| bytes)
    }

    fn check(self, bytes: u64) -> io::Result<()> {
        let Self { mebibytes, kind } = self;
        if bytes <= mebibytes << 20 {
            return Ok(());
        }
        let why = format!("it is longer than {mebibytes} MiB, the limit for {kind}");
        Err(io::Error::new(ErrorKind::FileTooLarge, why))
    }
}
