//! The list of transactions.

use axum::{Extension, extract::State, http::Uri};
use handfast_client::wire;

use crate::{
    api::Api,
    http::{
        Problem,
        auth::Scope,
        body::{Json, explain_unknown, fields_of},
        codes,
        query_params::QueryParams,
    },
};

/// Lists transactions, the newest first.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/transactions", tag = "transactions",
    params(wire::ListFilter, wire::Selection),
    responses((status = 200, description = "A page.", body = wire::TransactionPage))
))]
pub(super) async fn list(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    uri: Uri,
) -> Result<Json<wire::DetailedPage>, Problem> {
    let (filter, selection) = read_filters(uri.query().unwrap_or_default())?;
    Ok(Json(api.transactions().within(&scope).list_detailed(filter, selection).await?))
}

/// `label` is repeated for several labels. It is no list with commas, since a text may have them.
fn read_filters(query: &str) -> Result<(wire::ListFilter, wire::Selection), Problem> {
    let mut labels = Vec::new();
    let mut times = Vec::new();
    let mut others = Vec::new();
    for pair in query.split('&') {
        let (name, value) = form_urlencoded::parse(pair.as_bytes()).next().unwrap_or_default();
        match &*name {
            "label" => labels.push(value.into_owned()),
            "since_ms" | "until_ms" => times.push(pair),
            _ => others.push(pair),
        }
    }
    let QueryParams(filter) = QueryParams::from_uri(&uri_with(&others))
        .map_err(|problem| unknown_parameter(query).unwrap_or(problem))?;
    let QueryParams(mut selection) = QueryParams::<wire::Selection>::from_uri(&uri_with(&times))?;
    selection.label = labels;
    Ok((filter, selection))
}

fn unknown_parameter(query: &str) -> Option<Problem> {
    let known = fields_of::<wire::ListFilter, wire::Selection>();
    let mut pairs = form_urlencoded::parse(query.as_bytes());
    let detail = pairs.find_map(|(name, _)| explain_unknown("", &name, &known))?;
    Some(Problem::new(&codes::BAD_QUERY, detail))
}

fn uri_with(pairs: &[&str]) -> Uri {
    format!("/?{}", pairs.join("&")).parse().expect("the pairs come from a valid query")
}
