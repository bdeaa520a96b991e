//! The mark of a storage whose content has moved elsewhere.

use std::{fs, io, path::Path};

use handfast_log::{LogError, fault::fault, files::replace};
use serde::{Deserialize, Serialize};

/// The mark's file in a data directory.
const FILE: &str = "moved.json";

/// Where the content of a storage went. A storage with this mark refuses to open, because two live
/// copies would each do the unfinished work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moved {
    /// The id of the move's file.
    pub backup: String,
    /// The path of that file.
    pub to: String,
}

impl Moved {
    /// The mark of a data directory, if it has one.
    ///
    /// # Errors
    /// It could not be read.
    pub fn of_directory(data_dir: &Path) -> Result<Option<Self>, LogError> {
        let file = data_dir.join(FILE);
        let read = fs::read(&file).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        match read {
            // If the path is no directory, its opening says so.
            Err(error) if error.kind() == io::ErrorKind::NotFound || !file.exists() => Ok(None),
            read => read.map(Some).map_err(fault("read", &file)),
        }
    }

    /// The error of an opening. `undo` says how to remove the mark, such as "delete the file x".
    pub fn refusal(&self, location: String, undo: &str) -> LogError {
        LogError::Unusable {
            location,
            cause: format!("its content was moved to {} (backup {})", self.to, self.backup),
            cure: format!(
                "Start the node where that file was restored. To undo the move, and only if no \
                 node has run from that file: delete the file, its copies and all that was \
                 restored from it, then {undo}."
            ),
        }
    }

    pub(crate) fn write(&self, data_dir: &Path) -> Result<(), LogError> {
        let file = data_dir.join(FILE);
        let bytes = serde_json::to_vec(self).expect("its fields are texts");
        replace(&file, &bytes, true).map_err(fault("write", &file))
    }
}

/// Refuses a data directory that has the mark.
pub(crate) fn check_not_moved(data_dir: &Path) -> Result<(), LogError> {
    let Some(moved) = Moved::of_directory(data_dir)? else { return Ok(()) };
    let undo = format!("delete {}", data_dir.join(FILE).display());
    Err(moved.refusal(data_dir.display().to_string(), &undo))
}
