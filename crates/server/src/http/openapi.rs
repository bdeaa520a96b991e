//! The OpenAPI document, generated from the documentation of the features' handlers.

mod null;

use handfast_client::wire;
use utoipa::{
    Modify, OpenApi as _, PartialSchema as _,
    openapi::{
        Content, OneOfBuilder, OpenApi, Ref, RefOr, ResponseBuilder, Schema, SecurityRequirement,
        Server,
        path::{Operation, Parameter},
        security::{Http, HttpAuthScheme, SecurityScheme},
    },
};

#[derive(utoipa::OpenApi)]
#[openapi(info(
    title = "Handfast",
    description = "Transactions and sagas over databases, services and brokers, with locks, \
                   idempotency keys and events.",
))]
struct Document;

/// Merges the parts of the features into one document.
pub fn document(parts: impl Iterator<Item = OpenApi>) -> OpenApi {
    let mut document = parts.fold(Document::openapi(), OpenApi::merge_from);
    Common.modify(&mut document);
    document
}

/// Adds what applies to every operation: the token, the problem as another answer, and what the
/// derived parts cannot express.
struct Common;

impl Modify for Common {
    fn modify(&self, document: &mut OpenApi) {
        flatten_bulk_restarted(document);
        null::take_out(document);
        name_variants(document);
        // Relative to the document, so that it includes the prefix of a proxy.
        document.servers = Some(vec![Server::new(".")]);
        let bearer = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
        document.components.get_or_insert_default().add_security_scheme("token", bearer);
        // Either a token, or nothing if no tokens are configured.
        let none = SecurityRequirement::default();
        let token = SecurityRequirement::new("token", Vec::<String>::new());
        document.security = Some(vec![token, none]);
        let problem = Content::new(Some(Ref::from_schema_name("Problem")));
        let response = ResponseBuilder::new()
            .description("Not taken: nothing happened, unless the status is 500.")
            .content("application/problem+json", problem)
            .build();
        for item in document.paths.paths.values_mut() {
            for operation in [&mut item.get, &mut item.post, &mut item.put].into_iter().flatten() {
                let responses = &mut operation.responses.responses;
                responses.insert("default".into(), response.clone().into());
                body_may_be_absent(operation);
                dry_run_has_its_own_answer(operation);
            }
        }
    }
}

/// Replaces the `allOf` that is derived for a type with a flattened field by one object, since JSON
/// does not show that its fields come from two types.
fn flatten_bulk_restarted(document: &mut OpenApi) {
    let Some(components) = &mut document.components else { return };
    if let RefOr::T(Schema::Object(common)) = wire::BulkDone::schema()
        && let Some(RefOr::T(schema)) = components.schemas.get_mut("BulkRestarted")
        && let Schema::AllOf(parts) = schema
        && let Some(RefOr::T(Schema::Object(mut whole))) = parts.items.pop()
    {
        whole.description = parts.description.take();
        whole.properties.extend(common.properties);
        whole.required.extend(common.required);
        *schema = Schema::Object(whole);
    }
}

/// The alternatives of a schema that code generators can use only under a name of their own.
const NAMED_VARIANTS: [(&str, usize, &str); 3] =
    [("Call", 1, "CallObject"), ("BegunKey", 0, "RunningKey"), ("BegunKey", 1, "DoneKey")];

fn name_variants(document: &mut OpenApi) {
    let Some(components) = &mut document.components else { return };
    for (schema, index, name) in NAMED_VARIANTS {
        if let Some(RefOr::T(Schema::OneOf(either))) = components.schemas.get_mut(schema)
            && let Some(variant) = either.items.get_mut(index)
        {
            let variant = std::mem::replace(variant, Ref::from_schema_name(name).into());
            components.schemas.insert(name.into(), variant);
        }
    }
}

/// A body that is optional may be absent, but not `null`.
fn body_may_be_absent(operation: &mut Operation) {
    let Some(RefOr::T(body)) = &mut operation.request_body else { return };
    for content in body.content.values_mut() {
        if let RefOr::T(Content { schema: Some(schema), .. }) = content
            && let RefOr::T(Schema::OneOf(either)) = schema
            && let Some(body) =
                either.items.iter().find(|item| matches!(item, RefOr::Ref(_))).cloned()
        {
            *schema = body;
        }
    }
}

/// With `dry_run`, the answer is the result of the dry run and not a transaction.
fn dry_run_has_its_own_answer(operation: &mut Operation) {
    let is_dry = |parameter: &RefOr<Parameter>| match parameter {
        RefOr::T(parameter) => parameter.name == "dry_run",
        RefOr::Ref(_) => false,
    };
    if !operation.parameters.iter().flatten().any(is_dry) {
        return;
    }
    let Some(RefOr::T(response)) = operation.responses.responses.get_mut("200") else { return };
    for content in response.content.values_mut() {
        if let RefOr::T(Content { schema: Some(schema), .. }) = content
            && matches!(schema, RefOr::Ref(told) if told.ref_location.ends_with("/Transaction"))
        {
            let dry_run = Ref::from_schema_name("DryRun");
            let either = OneOfBuilder::new().item(schema.clone()).item(dry_run);
            let either = either.description(Some("With `dry_run`, what would follow."));
            *schema = RefOr::T(either.build().into());
        }
    }
}
