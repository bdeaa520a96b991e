//! The conformance suite on each storage of this crate, and what only a directory does.
#![allow(clippy::unwrap_used)]

mod roll;

use std::sync::Arc;

use handfast_log::LogError;
use handfast_storage::{Directory, Memory, Storage};

type Opened = Result<Arc<dyn Storage>, LogError>;

mod directory {
    use super::*;

    fn new() -> impl Fn() -> Opened {
        let dir = tempfile::tempdir().expect("it is made");
        move || Ok(Arc::new(Directory::open(dir.path(), None).map_err(|failed| failed.error)?))
    }

    handfast_storage::storage_conformance!(new());
}

mod memory {
    use super::*;

    fn new() -> impl Fn() -> Opened {
        let memory = Memory::new();
        move || Ok(Arc::new(memory.open()))
    }

    handfast_storage::storage_conformance!(new());
}
