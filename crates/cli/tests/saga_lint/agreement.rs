//! Lint and a real node get the same generated definitions, and must agree.

use std::collections::BTreeSet;

use handfast_client::wire::{FindingLevel, SagaDefinition};
use handfast_node::sagas::lint;
use handfast_saga::Schema;
use serde_json::{Value, json};

use super::{TAKEN_GID, World, definitions};

const MIXED_CASES: u64 = 200;

/// Codes that show that the cases reach each group of the node's checks.
const EXPECTED_CODES: [&str; 15] = [
    "bad_call",
    "bad_events",
    "bad_expression",
    "bad_input",
    "bad_key",
    "bad_list",
    "bad_lock",
    "bad_parameter",
    "bad_text",
    "bad_time",
    "missing_input",
    "no_statements",
    "retry_out_of_range",
    "timeout_out_of_range",
    "wrong_work",
];

/// Sends a run of a definition as a transaction, so that the definition need not be stored.
/// Returns the node's response, or why no request can be made.
fn start(world: &World, definition: &SagaDefinition, gid: &str) -> Result<Value, String> {
    let schema = Schema::compile_stored(definition).map_err(|it| it.message)?;
    let (gid, input) = (Some(gid.into()), Some(definitions::input()));
    let run = handfast_saga::begin(definition, &schema, gid, input);
    let mut run = json!(run.map_err(|errors| format!("{errors:?}"))?);
    run["wait"] = "none".into();
    Ok(world.node.send("POST /v1/transactions", &run.to_string()).unwrap().body)
}

/// Says how the node differs from lint, which has found these `errors`.
fn difference(
    world: &World,
    text: &str,
    definition: &SagaDefinition,
    errors: &[String],
) -> Option<String> {
    let call = format!("PUT /v1/sagas/{}", definition.name);
    let response = world.node.send(&call, text).unwrap();
    let found = handfast_saga::lint(definition);
    let has_own_errors = found.iter().any(|it| it.level == FindingLevel::Error);
    match (errors.first(), response.status) {
        // A valid request is refused only for its gid, so nothing runs.
        (None, 200 | 201) => match start(world, definition, TAKEN_GID) {
            Ok(response) if response["code"] == "other_content" => None,
            refusal => Some(format!("it is stored, but no run begins: {refusal:?}")),
        },
        (Some(_), 400..500) if errors.iter().any(|code| response.body["code"] == **code) => None,
        (Some(_), 422) if has_own_errors => None,
        // The node says that no run could begin. Lint would share a mistake, so a start is tried.
        (Some(_), 422) if response.body["code"] == "bad_saga" => {
            let response = start(world, definition, &definition.name).ok()?;
            (response["status"] != 422).then(|| format!("despite {errors:?}: {response}"))
        }
        _ => Some(format!("lint finds {errors:?}, the node says {:.300}", response.text)),
    }
}

#[test]
fn a_node_stores_exactly_what_lint_passes() {
    let first_seed =
        std::env::var("HANDFAST_TEST_SEED").map_or(0, |it| it.parse().unwrap()) * MIXED_CASES;
    let mut cases = definitions::valid();
    let unchanged = cases.len();
    cases.extend(definitions::with_one_change());
    let single_changes = cases.len();
    cases.extend((first_seed..first_seed + MIXED_CASES).map(definitions::mixed));
    let world = World::new();
    let (mut differences, mut codes, mut passed) = (Vec::new(), BTreeSet::new(), 0);
    for (at, case) in cases.iter_mut().enumerate() {
        case["name"] = format!("case{at}").into();
        let text = case.to_string();
        let definition = match handfast_saga::parse(&text) {
            Ok(definition) => definition,
            Err(why) if at < single_changes => panic!("{text:.500}: {why}"),
            Err(_) => continue,
        };
        let errors = lint::errors(&definition, handfast_runtime::now_ms());
        let errors = Vec::from_iter(errors.into_iter().map(|error| error.code));
        assert!(at >= unchanged || errors.is_empty(), "{text}: {errors:?}");
        let difference = difference(&world, &text, &definition, &errors);
        differences.extend(difference.map(|how| format!("{text:.500}\n  {how}")));
        passed += usize::from(errors.is_empty());
        codes.extend(errors);
    }
    println!("{passed} of {} pass; the others have {codes:?}", cases.len());
    assert!(differences.is_empty(), "{} differ:\n{}", differences.len(), differences.join("\n"));
    assert!(passed > cases.len() / 4);
    let page = include_str!("../../../../docs/reference/lint.md");
    for code in EXPECTED_CODES {
        assert!(codes.contains(code), "no case has the error {code}");
    }
    for code in codes {
        assert!(page.contains(&format!("`{code}`")), "docs/reference/lint.md lacks {code}");
    }
}
