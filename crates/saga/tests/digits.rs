//! Numbers come back as they were written.

use handfast_saga::digits::{restored, written};
use serde_json::Value;

use crate::Random;

/// Compact JSON with sorted keys, as a `Value` writes it.
fn any_json(random: &mut Random, depth: u64) -> String {
    let digits = |random: &mut Random| random.below(1 << 40).to_string();
    match random.below(if depth == 0 { 4 } else { 6 }) {
        0 => format!("{}{}", random.pick(&["1", "-1", "99999999999"]), digits(random)),
        1 => format!("{}.{}{}", digits(random), digits(random), random.pick(&["", "0", "e-7"])),
        2 => random.pick(&["null", "true", "-0", "1E2", "0.10"]).into(),
        3 => random.pick(&[r#""1.10""#, r#""\"é 2.50""#, r#""{{input.a}}""#]).into(),
        4 => {
            let items = Vec::from_iter((0..random.below(4)).map(|_| any_json(random, depth - 1)));
            format!("[{}]", items.join(","))
        }
        _ => {
            let count = random.below(4);
            let field = |at| format!(r#""k\"{at}":{}"#, any_json(random, depth - 1));
            format!("{{{}}}", Vec::from_iter((0..count).map(field)).join(","))
        }
    }
}

#[test]
fn any_json_comes_back_with_its_numbers() {
    let mut random = Random(7);
    for _ in 0..2_000 {
        let json = any_json(&mut random, 3);
        let read = serde_json::from_str::<Value>(&json).unwrap().to_string();
        assert_eq!(restored(&read, &json), json);
        assert_eq!(written(&json).is_none(), read == json, "{json}");
    }
}

#[test]
fn values_that_were_added_or_changed_stay() {
    let written = r#" { "b": 1.10, "c": [2.50, 3.50], "gone": 4.00 }"#;
    let restored = restored(r#"{"a":0.5,"b":1.1,"c":[7.5,3.5]}"#, written);
    assert_eq!(restored, r#"{"a":0.5,"b":1.10,"c":[7.5,3.50]}"#);
}
