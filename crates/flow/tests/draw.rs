//! Flowcharts.

use handfast_flow::{mermaid, mermaid_of_run, parse};

use crate::{Driven, ORDER, chain};

#[test]
fn texts_of_services_stay_text() {
    let view = Driven::new(ORDER).with(&chain(&["OrderCreated", "\"]\n<b>\u{1b}"])).view();
    let wanted = r##"flowchart TD
  e0["OrderCreated"]
  e1["#34;#93;#10;#60;b#62;#27;"]
  e0 --> e1
  m0(["PaymentCompleted or PaymentFailed<br>expected"])
  e0 -.-> m0
"##;
    assert_eq!(mermaid_of_run(&view), wanted);
}

#[test]
fn a_definition_is_a_flowchart() {
    let text = "{flow: f, start: A, completed: [C], compensated: [D], expect: {
        A: {one_of: [B, C], within_ms: 1000}, B: {all_of: [D], within_ms: 60000}}}";
    let wanted = r#"flowchart TD
  t0(["A<br>start"])
  t1["B"]
  t2(["C<br>completed"])
  t3(["D<br>compensated"])
  t0 -.->|"1 s"| t1
  t0 -.->|"1 s"| t2
  t1 -->|"1 min"| t3
"#;
    assert_eq!(mermaid(&parse(text).unwrap()), wanted);
}
