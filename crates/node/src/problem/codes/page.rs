//! The page of all codes.

use std::fmt::Write as _;

use super::{Code, all};

/// The page of all codes, docs/errors.md.
pub fn markdown() -> String {
    let mut page = String::from(PREFACE);
    for code in all() {
        let Code { name, status, title, cause, cure } = code;
        let again = if code.retryable() { "May pass by itself. " } else { "" };
        let _ = write!(
            page,
            "\n## {name}\n\n**{title}.** Status {status}.\n\n{cause}\n\n{again}Cure: {cure}\n"
        );
    }
    page
}

const PREFACE: &str = "# Errors

<!-- Generated from crates/node/src/problem/codes.rs. \
Do not edit; run its tests with HANDFAST_BLESS=1. -->

An answer says exactly what is known.

| status | what is known |
|---|---|
| 200 | The transaction is committed. |
| 202 | Not known yet: the `Location` header is the place to ask. |
| 409 with `transaction` | It is aborted: nothing of it happened anywhere. |
| 422 | The request itself is wrong and fails again as it is; with `transaction`, a participant \
found that and it is aborted. |
| other 4xx | The request was not taken: nothing happened. |
| 503 | The node did not take it: nothing happened. Send it again after `Retry-After`. |
| 500 | A bug, or a fault of the node's disk: not known. Ask with the gid. |

The body of an error is `application/problem+json` with `code`, `detail` (what was wrong this \
time), `cure`, `branch` where it concerns one, and `retryable`.
Codes are stable; words may change.
A gid that was aborted stays aborted: to try again is to send the same under a new gid.
Participants of later versions may bring codes that are not listed here, with status 409.
";
