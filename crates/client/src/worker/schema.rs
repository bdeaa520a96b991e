//! The JSON Schema of a saga's input, derived from its type.

use schemars::{JsonSchema, Schema, generate::SchemaSettings, transform::RecursiveTransform};

use super::Saga;

/// A version's definition must not change with a type's name, its comments, or a random default.
const ANNOTATIONS: [&str; 4] = ["title", "description", "default", "examples"];

impl<I: JsonSchema> Saga<I> {
    /// Derives the [`input_schema`](Self::input_schema) from the input's type. Any change of the
    /// type's fields then needs a new version, and the old version its own copy of the old type.
    #[must_use]
    pub fn derive_input_schema(self) -> Self {
        let settings = SchemaSettings::draft2020_12()
            .with(|settings| settings.inline_subschemas = true)
            .with_transform(RecursiveTransform(remove_annotations));
        self.input_schema(settings.into_generator().into_root_schema_for::<I>())
    }
}

fn remove_annotations(schema: &mut Schema) {
    for keyword in ANNOTATIONS {
        schema.remove(keyword);
    }
}
