//! The list of transactions.

use axum::{Extension, extract::State, http::Uri};
use handfast_client::wire;

use crate::{
    api::Api,
    http::{Problem, auth::Scope, body::Json, query_params::QueryParams},
};

/// Lists transactions, the newest first unless `order` says otherwise.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/transactions", tag = "transactions",
    params(wire::ListFilter),
    responses((status = 200, description = "A page.", body = wire::TransactionPage))
))]
pub(super) async fn list(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    uri: Uri,
) -> Result<Json<wire::TransactionPage>, Problem> {
    let filter = read_filter(uri.query().unwrap_or_default())?;
    Ok(Json(api.transactions().within(&scope).list(filter).await?))
}

/// `label` is repeated for several labels. It is no list with commas, since a text may have them.
fn read_filter(query: &str) -> Result<wire::ListFilter, Problem> {
    let mut labels = Vec::new();
    let mut others = Vec::new();
    for pair in query.split('&') {
        match form_urlencoded::parse(pair.as_bytes()).next() {
            Some((name, text)) if name == "label" => labels.push(text.into_owned()),
            _ => others.push(pair),
        }
    }
    let uri = format!("/?{}", others.join("&")).parse().expect("the pairs come from a valid query");
    let QueryParams(mut filter) = QueryParams::<wire::ListFilter>::from_uri(&uri)?;
    filter.label = labels;
    Ok(filter)
}
