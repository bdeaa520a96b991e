//! Guesses at what a definition's author means, on which stored definitions rely.
//! This module gets no new case.
//!
//! Each guess has an explicit form, and a new need is met by such a form and a warning of `lint`.
//!
//! | module | guess | explicit form |
//! |---|---|---|
//! | `amounts` | a string is an amount | `double(a)`, `string(a)` |
//! | `body_start`, `embedded`, `graphql` | a text is JSON or a query | `json(x)`, `raw(x)` |
//! | `evidence`, `grounds` | a rule is meant for an error status | `status == 400 && …` |
//! | `failure_words` | an undo has failed | the undo's own `done` |
//! | `null_fields` | a null field is absent | `'id' in body` |

pub(crate) mod amounts;
mod body_start;
pub(crate) mod embedded;
pub(crate) mod evidence;
pub(crate) mod failure_words;
pub(crate) mod graphql;
pub(crate) mod grounds;
pub(crate) mod null_fields;
