//! The table of error codes, for refused requests and aborted transactions. The entries are in the
//! files of this folder, by feature, and every [`Problem`](super::Problem) of the node itself takes
//! its status, title and remedy from one of them.
//!
//! docs/errors.md is generated from this table. A participant of a later version may use a code
//! that is not in it. The answer is then 409 with the participant's own text.

mod code;
mod events;
mod filters;
mod flows;
mod forwarding;
mod general;
mod groups;
mod isolation;
mod keys;
mod loss;
mod page;
mod passing;
mod scopes;
mod sessions;
mod store;
mod waits;

pub use code::Code;
pub use code::NEW_GID_CLAUSE;
pub(crate) use code::clause;
pub use events::*;
pub use filters::*;
pub use flows::*;
pub use forwarding::*;
pub use general::*;
pub use groups::*;
pub use isolation::*;
pub use keys::*;
pub use loss::*;
pub use page::markdown;
pub use scopes::*;
pub use sessions::*;
pub use store::*;
pub use waits::*;

/// Defines codes, and a list of them.
macro_rules! codes {
    ($list:ident: $($name:ident $text:literal $status:literal $title:literal $cause:literal
        $cure:literal $([$clause:ident] $rest:literal)?;)*) => {
        $(
            #[doc = $title]
            pub const $name: Code = Code {
                name: $text, status: $status, title: $title, cause: $cause,
                cure: concat!($cure $(, $crate::problem::codes::clause!($clause), $rest)?),
            };
        )*
        /// These codes, in the order of the page.
        pub const $list: &[Code] = &[$($name),*];
    };
}
use codes;

/// All codes, in the order of the page.
pub fn all() -> impl Iterator<Item = &'static Code> {
    let of_transactions =
        [GENERAL, OF_FILTERS, OF_SCOPES, OF_WAITS, OF_SESSIONS, OF_ISOLATION, OF_LOSS];
    let of_others = [OF_KEYS, OF_EVENTS, OF_GROUPS, OF_FLOWS, OF_FORWARDING, OF_STORE];
    of_transactions.into_iter().chain(of_others).flatten()
}

/// The code with this name.
pub fn find(name: &str) -> Option<&'static Code> {
    all().find(|code| code.name == name)
}
