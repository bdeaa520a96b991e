//! The error codes for API tokens with a scope, which limits the names and resources that they may
//! use.
//!
//! Each has its HTTP status, title, cause and remedy. They are a part of the table in `codes.rs`,
//! from which responses and docs/errors.md are made.

use super::{Code, codes};

codes! {
    OF_SCOPES:
    OUT_OF_SCOPE "out_of_scope" 403 "Outside the token's scope"
        "The token is limited to some resources, sagas or prefixes, and the request names another \
         one, or concerns the whole node. This request has changed nothing."
        "Stay within the scope that `GET /v1/login` returns, or use another token.";
}
