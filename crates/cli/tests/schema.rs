//! `schema` against a real node, with the file of the manual.

use crate::{live::Node, run};

#[test]
fn the_file_of_the_manual_is_checked_and_registered() {
    let page = include_str!("../../../docs/reference/schemas.md");
    let blocks = page.split("```yaml\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    let [first, second] = blocks.collect::<Vec<_>>()[..] else { panic!("two blocks") };
    let mut node = Node::start();
    assert_eq!(node.run(&["schema", "add", &node.file("first.yaml", first)]).0, 0);
    node.done(&["append", "order-42", "OrderPaid", "--data", r#"{"total": 12.50}"#]);

    let (without_steps, _) = second.split_once("    upcast:").unwrap();
    let broken = node.file("broken.yaml", [first, without_steps].concat());
    let (code, _, err) = node.run(&["schema", "check", &broken]);
    assert!(code == 1 && err.contains("order-42") && err.contains("amount"), "{err}");
    assert_eq!(run(&["schema", "check", "--offline", &broken]).0, 1);
    assert_eq!(
        node.run(&["schema", "check", &node.file("bare.json", r#"{"type": "object"}"#)]).0,
        2
    );

    let typo = node.file("typo.yaml", [first, &second.replace("value:", "vale:")].concat());
    let (_, _, err) = node.run(&["schema", "check", &typo]);
    assert!(err.contains("upcast[1].default.vale` is unknown"), "{err}");

    // As Notepad saves it.
    let both = node.file("both.yaml", format!("\u{feff}{first}{second}").replace('\n', "\r\n"));
    assert_eq!(run(&["schema", "check", "--offline", &both]).0, 0);
    assert_eq!(node.run(&["schema", "check", &both]).0, 0);
    assert_eq!(node.run(&["schema", "ls"]).1, "TYPE       VERSION\nOrderPaid  1\n");
    assert!(node.run(&["schema", "add", &both]).1.contains("version 2 is registered"));
    node.restart();
    assert_eq!(node.events(&[])[0].data.text(), r#"{"amount":12.50,"currency":"EUR"}"#);
    assert!(node.stream(&["export"]).1.contains(r#"{"total": 12.50},"schema_version":1"#));
    let shown = node.file("shown.json", node.run(&["schema", "show", "OrderPaid"]).1);
    assert!(node.run(&["schema", "add", &shown]).1.contains("nothing is new"));
}
