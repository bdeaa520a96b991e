//! Users' text and template values in requests.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use handfast_client::{
    Call, Error, Handfast, Message, output, params, path_segment, template, wire::Branch,
};
use serde_json::{Value, json};
use tracing::{Event, Level, Metadata, Subscriber, span};

use crate::script::{Script, answer, transaction};

const NOTE: &str = "{{pay}}";
const ESCAPED: &str = "{{'{{'}}pay}}";

async fn node() -> Script {
    Script::new(vec![answer(200, transaction("committed", "committed"))]).await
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
    let literal = Handfast::builder(&node.url).literal_strings(true).build().unwrap();
    assert!(literal.begin(&request(NOTE, json!(NOTE))).await.unwrap().is_committed());
    assert!(
        node.client()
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
    let (id, hf) = (template("{{pay.id}}"), node.client().with_literal_strings());
    let call = Call::post(&format!("/{}/{id}", path_segment("a/{{b")));
    let call = call.body(json!([id, format!("{{{id}{NOTE}{id}")]));
    let expected = json!({
        "call": "POST /a%2F%7B%7Bb/{{pay.id}}",
        "body": ["{{pay.id}}", "{{'{'}}{{pay.id}}{{'{{'}}pay}}{{pay.id}}"],
    });
    assert_eq!(sent(&node, &hf, Branch::step("a", "r", call)).await["do"], expected);
    for hf in [hf, node.client()] {
        let event = sent(&node, &hf, Branch::event("a", "s", "T", json!({ "id": id }))).await;
        assert_eq!(event["events"][0]["data"], json!({ "id": "{{pay.id}}" }));
        let sql = sent(&node, &hf, Branch::sql("a", "r", "SELECT $1", params![id.as_str()])).await;
        assert_eq!(sql["sql"][0][1], json!([{ "output": "pay.id" }]));
    }
}

#[tokio::test]
async fn a_parameter_cannot_imitate_or_contain_a_template() {
    let node = node().await;
    let hf = node.client().with_literal_strings();
    for param in [output("pay.card"), format!("no. {}", template("{{pay.id}}")).into()] {
        let refused = hf.transaction("t-1").sql("a", "r", "SELECT $1", vec![param]).run().await;
        assert!(matches!(refused, Err(Error::Setup(_))) && node.heard().is_empty());
    }
}

/// Counts the client's warnings.
pub struct Warnings(pub Arc<AtomicUsize>);

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::WARN && metadata.target().starts_with("handfast_client")
    }

    fn event(&self, event: &Event<'_>) {
        assert!(!format!("{event:?}").contains("pay"), "{event:?}");
        self.0.fetch_add(1, Relaxed);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

#[tokio::test]
async fn by_default_a_plain_string_is_a_template_with_one_warning() {
    let warnings = Arc::new(AtomicUsize::new(0));
    // With one subscriber, tracing lets any thread decide whether the warning is on.
    let _second = tracing::Dispatch::new(Warnings(Arc::default()));
    let _subscriber = tracing::subscriber::set_default(Warnings(Arc::clone(&warnings)));
    let node = node().await;
    let hf = node.client();
    let (explicit, escaped) = (template(NOTE), template::escape(NOTE));
    let cases = [(&*explicit, NOTE, 0), (&*escaped, ESCAPED, 0), (NOTE, NOTE, 1), (NOTE, NOTE, 1)];
    for (given, arrives, count) in cases {
        let branch = sent(&node, &hf, Branch::message("a", "r", Message::new("T", given))).await;
        assert_eq!((&branch["message"]["data"], warnings.load(Relaxed)), (&json!(arrives), count));
    }
}
