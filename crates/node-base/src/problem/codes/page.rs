//! Generates docs/errors.md from the table of error codes.
//!
//! Every error response links to its code on that page. Generating the page keeps it the same as
//! the texts that the node sends.

use std::fmt::Write as _;

use super::{Code, all};

/// The page of all codes, docs/errors.md.
pub fn markdown() -> String {
    let mut page = String::from(PREFACE);
    for code in all() {
        let Code { name, status, title, cause, cure } = code;
        let again = if code.retryable() { "The cause may be temporary. " } else { "" };
        let _ = write!(
            page,
            "\n## {name}\n\n**{title}.** Status {status}.\n\n{cause}\n\n{again}Cure: {cure}\n"
        );
    }
    page
}

const PREFACE: &str = "# Errors

<!-- Generated from crates/node-base/src/problem/codes.rs. \
Do not edit; run its tests with HANDFAST_BLESS=1. -->

The status of a response states what is known about the outcome.

| status | meaning |
|---|---|
| 200 | The transaction is committed. |
| 202 | The outcome is not known yet. Poll the URL in the `Location` header. |
| 409 with `transaction` | The transaction is aborted: no branch commits, and steps that took \
effect are undone. |
| 422 | The request is invalid, and fails again unless it is changed. With `transaction`, a \
participant found the error, and the transaction is aborted. |
| other 4xx | The request was refused: nothing happened. |
| 503 | The node did not accept the request: nothing happened. Send it again after `Retry-After`. |
| 500 | The outcome is unknown, because of a bug, a storage fault, a stop of the node, or a lost \
response between nodes. Look up the transaction by its gid. |

The body of an error is `application/problem+json` with `code`, `detail` (the specific cause), \
`cure`, `retryable`, and `branch` if the error concerns one branch.
Codes are stable; the texts may change.
An aborted gid stays aborted: to retry, send the same transaction under a new gid.
Participants of later versions may return codes that are not listed here, with status 409.
";
