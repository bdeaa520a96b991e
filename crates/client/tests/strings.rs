//! Users' text and template values in requests.

use handfast_client::{
    Call, Error, Handfast, Message, output, params, path_segment, template, wire::Branch,
};
use serde_json::{Value, json};

use crate::script::{Script, answer, transaction};

const NOTE: &str = "{{pay}}";
const ESCAPED: &str = "{{'{{'}}pay}}";

async fn node() -> Script {
    Script::new(vec![answer(200, transaction("committed", "committed"))]).await
}

fn with_plain_templates(node: &Script) -> Handfast {
    Handfast::builder(&node.url).literal_strings(false).build().unwrap()
}

async fn sent(node: &Script, hf: &Handfast, branch: Branch) -> Value {
    assert!(hf.transaction("t-1").with(branch).run().await.unwrap().is_committed());
    node.heard().pop().unwrap().body["branches"][0].take()
}

#[tokio::test]
async fn every_place_of_templates_is_escaped_and_no_other() {
    let request = |text: &str, param: Value| {
        let message = json!({
            "type": text, "subject": text, "data": [text], "path": text, "to": text,
            "correlationid": text, "causationid": text,
        });
        let call = json!({
            "call": text, "headers": { "x": text }, "body": { NOTE: [{ "a": text }, 1] },
            "sql": [[NOTE, [param], {}]], "message": message,
        });
        let event =
            json!({ "stream": NOTE, "type": NOTE, "data": { NOTE: text }, "metadata": text });
        let branch = json!({
            "name": "a", "resource": "r", "do": call, "undo": call, "try": call, "confirm": call,
            "cancel": call, "message": message, "until": text, "order_key": NOTE, "events": [event],
        });
        let ask = json!({ "resource": "r", "call": { "call": text, "body": text } });
        let begin =
            json!({ "gid": "t-1", "input": { "a": NOTE }, "ask": ask, "branches": [branch] });
        serde_json::from_str(&begin.to_string()).unwrap()
    };
    let node = node().await;
    let literal = node.client();
    assert!(literal.begin(&request(NOTE, json!(NOTE))).await.unwrap().is_committed());
    assert!(
        with_plain_templates(&node)
            .begin(&request(ESCAPED, json!({ "text": NOTE })))
            .await
            .unwrap()
            .is_committed()
    );
    let heard = node.heard();
    assert_eq!(heard[0].body, heard[1].body);
}

#[tokio::test]
async fn template_values_stand_beside_text() {
    let node = node().await;
    let (id, hf) = (template("{{pay.id}}"), node.client());
    let call = Call::post(&format!("/{}/{id}", path_segment("a/{{b")));
    let call = call.body(json!([id, format!("{{{id}{NOTE}{id}")]));
    let expected = json!({
        "call": "POST /a%2F%7B%7Bb/{{pay.id}}",
        "body": ["{{pay.id}}", "{{'{'}}{{pay.id}}{{'{{'}}pay}}{{pay.id}}"],
    });
    assert_eq!(sent(&node, &hf, Branch::step("a", "r", call)).await["do"], expected);
    for hf in [hf, with_plain_templates(&node)] {
        let event = sent(&node, &hf, Branch::event("a", "s", "T", json!({ "id": id }))).await;
        assert_eq!(event["events"][0]["data"], json!({ "id": "{{pay.id}}" }));
        let sql = sent(&node, &hf, Branch::sql("a", "r", "SELECT $1", params![id.as_str()])).await;
        assert_eq!(sql["sql"][0][1], json!([{ "output": "pay.id" }]));
    }
}

#[tokio::test]
async fn a_parameter_cannot_imitate_or_contain_a_template() {
    let node = node().await;
    let hf = node.client();
    for param in [output("pay.card"), format!("no. {}", template("{{pay.id}}")).into()] {
        let refused = hf.transaction("t-1").sql("a", "r", "SELECT $1", vec![param]).run().await;
        assert!(matches!(refused, Err(Error::Setup(_))) && node.heard().is_empty());
    }
}

#[tokio::test]
async fn without_literal_strings_a_plain_string_is_a_template() {
    let node = node().await;
    let hf = with_plain_templates(&node);
    let (explicit, escaped) = (template(NOTE), template::escape(NOTE));
    for (given, arrives) in [(&*explicit, NOTE), (&*escaped, ESCAPED), (NOTE, NOTE)] {
        let branch = sent(&node, &hf, Branch::message("a", "r", Message::new("T", given))).await;
        assert_eq!(branch["message"]["data"], arrives);
    }
}
