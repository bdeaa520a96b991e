//! The variables in a path.

use axum::{
    extract::{FromRequestParts, Path},
    http::request::Parts,
};

use serde::de::DeserializeOwned;

use super::{Problem, codes};

/// The value of the only variable in a path, or all of them as a `T`. If one is not UTF-8, there is
/// no such path.
pub(crate) struct PathParam<T = String>(pub T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for PathParam<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        match Path::from_request_parts(parts, state).await {
            Ok(Path(name)) => Ok(Self(name)),
            Err(_) => Err(Problem::new(&codes::NO_SUCH_ROUTE, "the path is not UTF-8")),
        }
    }
}
