//! Stored definitions and the fingerprints of runs have the bytes that the last release wrote.
//! Otherwise an upgrade would refuse a worker's unchanged saga, or a repeated start.
//!
//! This file uses only the release's names. To renew `released_bytes.txt`, copy this file alone
//! into a checkout of the release, and run it there with `HANDFAST_BLESS=1`.

use std::{fmt::Write as _, sync::Arc, time::Duration};

use handfast_node::sagas::Start;
use handfast_node::{Node, context::Unlimited};
use handfast_storage::{Collection, Memory, Storage};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{config, from};

/// The choices of one definition, from a seed.
struct Choices(u64);

impl Choices {
    /// Sets a field to one of these values, or leaves it out.
    fn maybe(&mut self, object: &mut Value, field: &str, values: Value) {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let values = values.as_array().expect("a list");
        if let Some(value) = values.get((self.0 >> 33) as usize % (values.len() + 1)) {
            object[field] = value.clone();
        }
    }

    fn step(&mut self, saga: &str, name: &str) -> Value {
        let function = format!("RUN /{saga}/1/{name}");
        let mut step = json!({"name": name, "kind": "step", "resource": "workers", "do": function});
        self.maybe(&mut step, "undo", json!([function]));
        self.maybe(&mut step, "on_exhausted", json!(["pause", "abort"]));
        self.maybe(&mut step, "retry", json!([{"attempts": 3}, {"within": "2m", "first_ms": 7}]));
        self.maybe(&mut step, "compensation", json!(["easy"]));
        self.maybe(&mut step, "if", json!(["input.seat != ''"]));
        step
    }

    fn definition(&mut self, name: &str) -> Value {
        let wait = json!({"name": "paid", "kind": "wait", "signal": "paid", "within": "1h"});
        let branches = [wait, self.step(name, "charge"), self.step(name, "ship")];
        let mut saga = json!({"name": name, "version": 1, "branches": branches});
        let schema = json!({"type": "object", "properties": {"class": {"default": "second"}}});
        let defaults = json!([
            {},
            {"on_exhausted": "pause"},
            {"release_locks": "before_deliveries", "retry": {"cap": "5s"}},
            {"steps": {"ship": {"on_exhausted": "abort"}}},
        ]);
        self.maybe(&mut saga, "description", json!(["", "Books a seat."]));
        self.maybe(&mut saga, "input", json!([schema, true]));
        self.maybe(&mut saga, "labels", json!([{}, null, {"seat": "{{input.seat}}", "no": null}]));
        self.maybe(&mut saga, "defaults", defaults);
        self.maybe(&mut saga, "locks", json!([[], ["seat-{{gid}}"]]));
        self.maybe(&mut saga, "lock_wait", json!(["2s"]));
        self.maybe(&mut saga, "deadline", json!(["1d"]));
        self.maybe(&mut saga, "timeout_ms", json!([4000]));
        self.maybe(&mut saga, "isolation", json!(["serializable"]));
        saga
    }
}

#[tokio::test]
async fn definitions_and_fingerprints_are_those_of_the_release() {
    let storage: Arc<dyn Storage> = Arc::new(Memory::new().open());
    let node = Node::open(&config(), Arc::clone(&storage)).await.expect("it opens");
    let (mut lines, mut refused) = (String::new(), Vec::new());
    for seed in 0..150 {
        let name = format!("saga-{seed}");
        let definition = Choices(seed).definition(&name);
        let saga = node.sagas().apply(&name, from(&definition)).await;
        let charge = &definition["branches"][1];
        if charge.get("undo").or(charge.get("compensation")).is_none() && saga.is_err() {
            // The release stored a step that nothing undoes. Such a version can only be an old one.
            refused.push(format!("{seed} "));
            continue;
        }
        let returned = serde_json::to_string(&saga.expect("it is valid").definition).expect("JSON");

        // The findings are left out, because the wording of advice may change.
        let document = storage.documents(Collection::Sagas).get(&format!("{name}.1.json"));
        let document = String::from_utf8(document.expect("it is read").expect("it is stored"));
        // The release ignores this field.
        let document = document.expect("it is text").replace(",\n  \"has_uuid_keys\": false", "");
        let (stored, rest) = document.split_once("\"findings\"").expect("it has findings");
        let labels = rest.split_once("\"labels\"").unwrap_or_default().1;
        let digest = Sha256::digest([&*returned, stored, labels].concat());
        let checksum = u32::from_be_bytes(*digest.first_chunk().expect("it has 32 bytes"));

        let run = from(json!({"gid": name, "input": {"seat": "A1"}}));
        node.sagas().start(Start::new(&name, run), &Unlimited).await.expect("it begins");
        let begun = node.transactions().coordinator().api().saga_of(&name).await;
        let (_, fingerprint) = begun.expect("it is read").expect("it is a run");
        writeln!(lines, "{seed} {checksum:08x} {fingerprint}").expect("it is a text");
    }
    node.close(Duration::ZERO).await;

    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released_bytes.txt");
    // Only the release has no such file, so a blessing of the whole suite does not replace it.
    if std::env::var_os("HANDFAST_BLESS").is_some() && !std::path::Path::new(path).exists() {
        std::fs::write(path, &lines).expect("it is written");
    }
    let released = std::fs::read_to_string(path).expect("it is read");
    let released = released.lines().filter(|line| !refused.iter().any(|it| line.starts_with(it)));
    assert_eq!(Vec::from_iter(lines.lines()), Vec::from_iter(released));
}
