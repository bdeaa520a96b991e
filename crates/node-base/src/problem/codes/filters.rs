//! The error codes for filters, and for the labels by which filters select.
//!
//! Each has its HTTP status, title, cause and remedy. They are a part of the table in `codes.rs`,
//! from which responses and docs/errors.md are made.

use super::{Code, codes};

codes! {
    OF_FILTERS:
    NO_FILTER "no_filter" 400 "The bulk command has no filter"
        "A bulk command needs a filter, so that it does not reach all transactions by mistake."
        "Add `state`, `resource`, `saga`, `prefix`, `label`, `since_ms` or `until_ms` to the \
         filter.";
    BAD_LABEL "bad_label" 422 "A label is invalid"
        "There are too many labels, a name is invalid, a text is too long, or a template's value \
         is a list or an object. Or the transaction is not recorded at its start, and so cannot \
         have labels. Nothing was run."
        "Give at most 8 labels, with names of 1 to 64 letters, digits and `. _ - :`, and texts of \
         at most 256 bytes.";
}
