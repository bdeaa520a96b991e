//! Reloading the configuration. Every node answers by itself, also without a store.

use axum::http::Method;
use handfast_client::wire;

use crate::{
    api::Api,
    http::{Problem, auth::Role::Operate, body::Json, door::Routes, query_params::NoQuery},
    reload::{PATH, Reloader, not_from_files},
};

/// The routes, and the roles that they need, for a node that has no files.
pub(crate) fn routes() -> Routes<Api> {
    Routes::default().on(Method::POST, PATH, Operate, reload)
}

/// The same for a node with a reloader.
pub(crate) fn routes_of<S: Clone + Send + Sync + 'static>(reloader: &Reloader) -> Routes<S> {
    let reloader = reloader.clone();
    let reload = async move |_: NoQuery| {
        let mut reloaded = reloader.reload("a request").await?;
        reloaded.starting = reloader.started().await;
        Ok::<_, Problem>(Json(reloaded))
    };
    Routes::default().on(Method::POST, PATH, Operate, reload)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(reload))]
pub(crate) struct Document;

/// Makes this node read its configuration again.
///
/// Tokens, the certificate, headers and new resources apply at once, all or none. A standby does
/// not forward this request.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/config:reload", operation_id = "config_reload", tag = "node",
    responses((status = 200, description = "What was applied.", body = wire::Reloaded))
))]
async fn reload(_: NoQuery) -> Result<Json<wire::Reloaded>, Problem> {
    Err(not_from_files())
}
