//! Programs written against a release keep working: every name that a release had is still there.

use std::{collections::BTreeSet, fs, path::Path};

use serde_json::{Value as Json, json};

use crate::steps::{over, step, well};

/// Before a release, `HANDFAST_BLESS=1` adds the names that are new.
#[tokio::test]
async fn every_released_name_is_still_there() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (docs, released) = (here.join("../../docs"), here.join("tests/released.txt"));
    let page = |name: &str| fs::read_to_string(docs.join(name)).unwrap();
    let document: Json = serde_json::from_str(&page("openapi.json")).unwrap();
    let mut names = BTreeSet::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        let methods = item.as_object().unwrap().keys().filter(|key| *key != "parameters");
        names.extend(methods.map(|method| format!("route {method} {path}")));
        for operation in item.as_object().unwrap().values() {
            let parameters = operation["parameters"].as_array().into_iter().flatten();
            let name = |one: &Json| Some(format!("query {path} {}", one["name"].as_str()?));
            names.extend(parameters.filter(|one| one["in"] == "query").filter_map(name));
        }
    }
    for (name, schema) in document["components"]["schemas"].as_object().unwrap() {
        fields(name, schema, &mut names);
        // An alternative may have been given a name of its own since.
        for part in schema["oneOf"].as_array().into_iter().flatten() {
            let target = part["$ref"].as_str().and_then(|to| document.pointer(&to[1..]));
            target.into_iter().for_each(|target| fields(name, target, &mut names));
        }
    }
    let codes = page("errors.md");
    names.extend(
        codes.lines().filter_map(|line| Some(format!("code {}", line.strip_prefix("## ")?))),
    );
    names.extend(settings(&page("settings.md")));
    // Some are there only when there was something to count.
    let (world, _service) = over(well).await;
    let body = json!({ "gid": "t1", "branches": [step("book")] });
    assert_eq!(world.post("/v1/transactions", body).await.body["outcome"], "committed");
    let metrics = world.get("/metrics").await.body.as_str().unwrap().to_owned();
    let metric = |line: &str| Some(format!("metric {}", line.strip_prefix("# TYPE ")?));
    names.extend(metrics.lines().filter_map(metric));

    let known = fs::read_to_string(&released).unwrap();
    let known: BTreeSet<_> = known.lines().map(String::from).collect();
    let missing: Vec<_> = known.difference(&names).collect();
    assert!(missing.is_empty(), "users' programs may rest on these: {missing:#?}");
    if std::env::var_os("HANDFAST_BLESS").is_some() {
        fs::write(released, names.into_iter().map(|name| name + "\n").collect::<String>()).unwrap();
    }
}

/// The fields and values of a schema, also of those within it.
fn fields(name: &str, schema: &Json, names: &mut BTreeSet<String>) {
    for (field, inner) in schema["properties"].as_object().into_iter().flatten() {
        names.insert(format!("field {name}.{field}"));
        fields(&format!("{name}.{field}"), inner, names);
    }
    let values = schema["enum"].as_array().into_iter().flatten().chain(schema.get("const"));
    names.extend(values.map(|value| format!("value {name} {value}")));
    for several in ["allOf", "anyOf", "oneOf"] {
        let parts = schema[several].as_array().into_iter().flatten();
        parts.for_each(|part| fields(name, part, names));
    }
    if let Some(items) = schema.get("items") {
        fields(name, items, names);
    }
}

/// The keys of the tables, with the section that they stand in.
fn settings(page: &str) -> Vec<String> {
    let mut section = "";
    let key = |line: &'_ str| {
        line.strip_prefix("| `")
            .and_then(|rest| rest.split_once('`'))
            .map(|(key, _)| key.to_owned())
    };
    let setting = |line| {
        if let Some(title) = str::strip_prefix(line, "## ") {
            section = title;
        }
        Some(format!("setting {section}: {}", key(line)?))
    };
    page.lines().filter_map(setting).collect()
}
