//! Converts the reasons why a machine gave no answer into the errors of the API. The codes tell a
//! client whether nothing has happened (`busy`, `stopping`), or whether the outcome is unknown. The
//! features get these conversions through `?`.

use handfast_runtime::NotTaken;

use crate::{
    platform::partition_host::NotAsked,
    problem::{Problem, codes},
};

impl From<NotTaken> for Problem {
    fn from(not_taken: NotTaken) -> Self {
        let code = match not_taken {
            NotTaken::Full => &codes::BUSY,
            NotTaken::Stopped => &codes::STOPPING,
        };
        Self::new(code, not_taken.to_string())
    }
}

impl From<NotAsked> for Problem {
    fn from(not_asked: NotAsked) -> Self {
        match not_asked {
            NotAsked::NotTaken(not_taken) => not_taken.into(),
            NotAsked::Unknown => Self::new(&codes::NOT_WRITTEN, not_asked.to_string()),
            NotAsked::Damaged => {
                let detail = "its records in the log are damaged, so its state is unknown";
                Self::new(&codes::DAMAGED, detail)
            }
        }
    }
}
