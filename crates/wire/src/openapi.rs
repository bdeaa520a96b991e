//! Schemas of types that can be written in more than one way, or as a list.

use utoipa::{
    PartialSchema, ToSchema,
    openapi::{
        ArrayBuilder, Object, ObjectBuilder, OneOfBuilder, Ref, RefOr, Schema, Type,
        schema::SchemaType,
    },
};

use super::{
    Branch, Call, Expect, KeyOp, LockMode, Permits, RawJson, Require, ResponseRule, Retry, Scan,
    ShardOp, Statement, StatementOptions, branch::fields::Read, retry::WithUnits, service::Whole,
    wait::WithReason,
};

fn text(description: &str) -> Object {
    ObjectBuilder::new().schema_type(Type::String).description(Some(description)).build()
}

impl PartialSchema for Statement {
    fn schema() -> RefOr<Schema> {
        let any: Schema = Object::with_type(SchemaType::AnyValue).into();
        let parameters = ArrayBuilder::new()
            .items(RefOr::T(any))
            .description(Some("The parameters, in order."))
            .build();
        let mut items = vec![
            Schema::Object(text("The text, with the database's own placeholders.")),
            Schema::Array(parameters),
        ];
        if let RefOr::T(options) = StatementOptions::schema() {
            items.push(options);
        }
        let description = "`[\"text\", [parameters], {\"rows\": 1, \"returns\": true}]`; the last \
                           two may be left out.\n\nParameters are null, booleans, numbers, \
                           strings, `{\"bytes\": \"<base64>\"}` or `{\"output\": \
                           \"branch.field\"}`, or lists. A list is an array for PostgreSQL \
                           (`= ANY($1)`), and fills `IN (?)` for MariaDB and MySQL. \
                           `{\"text\": \"…\"}` is a string that may look like a template.";
        // Code generators take every item of a tuple for required, so each length is a form of its
        // own. Some write all lists in the first form, so that is the longest.
        let forms = (1..=items.len()).rev().map(|length| {
            let form = ArrayBuilder::new().prefix_items(items[..length].iter().cloned());
            let form = form.items(Object::with_type(SchemaType::AnyValue));
            form.min_items(Some(length)).max_items(Some(length))
        });
        forms.fold(OneOfBuilder::new().description(Some(description)), OneOfBuilder::item).into()
    }
}

impl ToSchema for Statement {}

impl PartialSchema for Call {
    fn schema() -> RefOr<Schema> {
        let description = "An HTTP request at the branch's resource: `\"POST /bookings\"`, or an \
                           object with headers and body. At a database, `do` and `undo` are \
                           an object with `sql` instead, and at a broker one with \
                           `message`.\n\nPath, headers and body may hold \
                           `{{branch.field}}`, from what a branch before it has put out, and \
                           `{{input.field}}`. In a path a value is percent-encoded; a string of \
                           the body that is nothing but one of these becomes the value itself. \
                           A template can also be an expression in CEL.";
        OneOfBuilder::new()
            .description(Some(description))
            .item(text("Method and path: `POST /bookings`."))
            .item(Whole::schema())
            .into()
    }
}

impl ToSchema for Call {}

impl PartialSchema for Branch {
    fn schema() -> RefOr<Schema> {
        Read::schema()
    }
}

impl ToSchema for Branch {
    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        Read::schemas(schemas);
    }
}

impl PartialSchema for Retry {
    fn schema() -> RefOr<Schema> {
        WithUnits::schema()
    }
}

impl ToSchema for Retry {}

impl PartialSchema for ResponseRule {
    fn schema() -> RefOr<Schema> {
        let status = ObjectBuilder::new().schema_type(Type::Integer);
        let other = "A class such as `4xx`, or a condition in CEL over `status`, `headers`, `body` \
                     and `input`.";
        OneOfBuilder::new()
            .description(Some("Selects responses of a service."))
            .item(status.description(Some("A status, such as 402.")))
            .item(text(other))
            .into()
    }
}

impl ToSchema for ResponseRule {}

impl PartialSchema for ShardOp {
    fn schema() -> RefOr<Schema> {
        let description = "An operation at a shard: on one key, or a scan.";
        let either = OneOfBuilder::new().description(Some(description));
        either.item(Ref::from_schema_name("KeyOp")).item(Ref::from_schema_name("Scan")).into()
    }
}

impl ToSchema for ShardOp {
    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        let mut scan = Scan::schema();
        if let RefOr::T(Schema::Object(scan)) = &mut scan {
            let op = ObjectBuilder::new().schema_type(Type::String).enum_values(Some(["scan"]));
            scan.properties.insert("op".into(), op.into());
            scan.required.push("op".into());
        }
        schemas.extend([("KeyOp".into(), KeyOp::schema()), ("Scan".into(), scan)]);
    }
}

impl PartialSchema for Require {
    fn schema() -> RefOr<Schema> {
        let description = "What must be true when a branch's turn comes: an expression, or an \
                           object with the expression and a reason.";
        let either = OneOfBuilder::new().description(Some(description));
        either.item(text("The expression, in CEL.")).item(WithReason::schema()).into()
    }
}

impl ToSchema for Require {}

impl PartialSchema for LockMode {
    fn schema() -> RefOr<Schema> {
        let names = ObjectBuilder::new()
            .schema_type(Type::String)
            .enum_values(Some(["exclusive", "shared"]))
            .description(Some("By one holder alone, or by any number that share it."));
        let description = "How a lock is held: `\"exclusive\"`, `\"shared\"`, or with some of its \
                           permits: `{\"permits\": 1, \"of\": 5}`.";
        let either = OneOfBuilder::new().description(Some(description)).item(names);
        either.item(Permits::schema()).into()
    }
}

impl ToSchema for LockMode {}

impl PartialSchema for Expect {
    fn schema() -> RefOr<Schema> {
        let names = ObjectBuilder::new()
            .schema_type(Type::String)
            .enum_values(Some(["none", "exists", "any"]))
            .description(Some("Without events, with events, or in any state."));
        let version = ObjectBuilder::new()
            .schema_type(Type::Integer)
            .minimum(Some(0))
            .description(Some("The version of its last event; 0 if there must be none."));
        let description = "How a stream must be.";
        OneOfBuilder::new().description(Some(description)).item(names).item(version).into()
    }
}

impl ToSchema for Expect {}

impl PartialSchema for RawJson {
    fn schema() -> RefOr<Schema> {
        let any = ObjectBuilder::new().schema_type(SchemaType::AnyValue);
        any.description(Some("Any JSON, which is kept as it was written.")).into()
    }
}

impl ToSchema for RawJson {}
