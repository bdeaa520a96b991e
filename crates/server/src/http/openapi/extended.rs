//! An object whose fields come from two Rust types has one schema, since JSON does not show that.

use std::collections::BTreeMap;

use handfast_client::wire;
use utoipa::{
    ToSchema,
    openapi::{Components, OpenApi, RefOr, Schema},
};

#[derive(ToSchema)]
#[allow(dead_code, reason = "it only describes the field")]
struct DefinitionLabels {
    /// At most 8 texts by which a run can be found, with names like a branch's. They can contain
    /// `{{input.field}}` and `{{gid}}`. A missing, null or empty value leaves its label out.
    labels: Option<BTreeMap<String, String>>,
}

#[derive(ToSchema)]
#[allow(dead_code, reason = "it only describes the field")]
struct DevelopmentFlag {
    /// True if the node runs with `serve --dev`, and otherwise absent. Only `GET /v1/login` has it.
    dev: Option<bool>,
}

/// Adds the further fields to the schemas of their objects.
pub(super) fn merge_fields(document: &mut OpenApi) {
    let Some(components) = &mut document.components else { return };
    extend::<DefinitionLabels>(components, "SagaDefinition");
    extend::<DevelopmentFlag>(components, "Identity");
    extend::<wire::StartOptions>(components, "RunSaga");
    extend::<wire::StartOptions>(components, "BeginTransaction");
    extend::<wire::Selection>(components, "ListFilter");
    extend::<wire::TransactionDetails>(components, "Transaction");
    extend::<wire::LineDetails>(components, "TransactionLine");
    extend::<wire::SagaRunsDetails>(components, "SagaRuns");
    keep_own_fields(components, "BulkRestarted");
    extend::<wire::BulkDone>(components, "BulkRestarted");
}

fn extend<Extra: ToSchema>(components: &mut Components, name: &str) {
    let Some(RefOr::T(Schema::Object(base))) = components.schemas.get_mut(name) else { return };
    let RefOr::T(Schema::Object(extra)) = Extra::schema() else { return };
    base.properties.extend(extra.properties);
    base.required.extend(extra.required);
    let mut referenced = Vec::new();
    Extra::schemas(&mut referenced);
    components.schemas.extend(referenced);
}

/// Replaces the `allOf` that is derived for a type with a flattened field by its other fields.
fn keep_own_fields(components: &mut Components, name: &str) {
    if let Some(RefOr::T(schema)) = components.schemas.get_mut(name)
        && let Schema::AllOf(parts) = schema
        && let Some(RefOr::T(Schema::Object(mut own))) = parts.items.pop()
    {
        own.description = parts.description.take();
        *schema = Schema::Object(own);
    }
}
