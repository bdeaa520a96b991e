//! A node's backup as bytes that blocking code can read.

use std::io::{self, Cursor, Read};

use handfast_client::{Backup, Handfast, wire::BackupQuery};
use tokio::runtime::Handle;

use crate::exit::{Exit, Failure};

pub struct Download {
    backup: Backup,
    unread: Cursor<Vec<u8>>,
}

impl Download {
    pub fn begin(hf: &Handfast, wanted: &BackupQuery) -> Result<Self, Failure> {
        let backup = Handle::current().block_on(hf.backup(wanted)).map_err(|error| {
            let failure = Failure::from(error);
            match failure.code.as_deref() {
                Some("backup_failed") => Failure { exit: Exit::No, ..failure },
                Some("no_such_route") => failure.cure(
                    "upgrade the node, or stop it and use --data-dir; a proxy has a backup only \
                     at its admin address, and only if it keeps keys itself",
                ),
                _ => failure,
            }
        })?;
        Ok(Self { backup, unread: Cursor::default() })
    }
}

impl Read for Download {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        while self.unread.position() == self.unread.get_ref().len() as u64 {
            match Handle::current().block_on(self.backup.chunk()).map_err(io::Error::other)? {
                Some(chunk) => self.unread = Cursor::new(chunk.into()),
                None => return Ok(0),
            }
        }
        self.unread.read(to)
    }
}
