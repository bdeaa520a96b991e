//! Reading messages, with seeded random content.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use handfast_brokers::Incoming;
use handfast_node_base::platform::numbers::exact;
use handfast_wire::RawJson;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;

use super::message::Message;

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(self.0 >> 33).unwrap() % bound
    }

    fn text(&mut self) -> String {
        let parts = ["a", "7", " ", "\"", "\\", "%41", "{{id}}", "é", "😀", "/", ":", "1e999"];
        (0..=self.below(5)).map(|_| parts[self.below(parts.len())]).collect()
    }

    fn number(&mut self) -> String {
        let digits = |count, random: &mut Self| {
            (0..=random.below(count)).map(|_| (1 + random.below(9)).to_string()).collect::<String>()
        };
        let fraction =
            if self.below(2) == 0 { ".".to_owned() + &digits(20, self) } else { "".into() };
        format!("{}{}{fraction}", ["", "-"][self.below(2)], digits(15, self))
    }
}

fn plain(body: impl Into<Vec<u8>>) -> Incoming {
    Incoming { body: body.into().into(), ..Incoming::default() }
}

/// The message in each mode.
fn modes(message: &Message) -> Vec<Incoming> {
    let data = message.data.text();
    let mut fields =
        serde_json::to_value(Message { data: RawJson::default(), ..message.clone() }).unwrap();
    fields["specversion"] = "1.0".into();
    let with = |field: String| plain(format!("{{{field}, {}", &fields.to_string()[1..]));
    let mut all = vec![
        with(format!("\"data\": {data}")),
        with(format!("\"data_base64\": \"{}\"", BASE64_STANDARD.encode(data))),
    ];
    all[0].content_type = Some("Application/CloudEvents+JSON; charset=utf-8".into());
    for prefix in ["ce_", "ce-", "Ce-", "cloudEvents_", "cloudEvents:"] {
        let headers = fields.as_object().unwrap().iter().map(|(name, value)| {
            let value = value.as_str().unwrap();
            let encoded = utf8_percent_encode(value, NON_ALPHANUMERIC).to_string();
            (format!("{prefix}{name}"), if prefix.ends_with('-') { encoded } else { value.into() })
        });
        all.push(Incoming { headers: headers.collect(), ..plain(data) });
    }
    all
}

#[test]
fn every_mode_gives_the_same_message_and_damage_is_no_panic() {
    for seed in 0..200 {
        let random = &mut Random(seed);
        let (text, number) = (random.text(), random.number());
        let data = format!("{{\"t\": {}, \"n\": [0, {number}]}}", json!(text));
        let message = Message {
            traceparent: None,
            tracestate: None,
            received: None,
            id: random.text(),
            source: random.text(),
            kind: Some(random.text()),
            subject: (seed % 2 == 0).then(|| random.text()),
            time: None,
            correlationid: (seed % 3 == 0).then(|| random.text()),
            causationid: Some(random.text()),
            data: data.try_into().unwrap(),
        };
        for incoming in modes(&message) {
            assert_eq!(Message::read(&incoming, "o", &[]).as_ref(), Ok(&message), "{incoming:?}");
            let mut body = incoming.body.to_vec();
            let at = random.below(body.len());
            body[at] = u8::try_from(random.below(256)).unwrap();
            if let Ok(read) = Message::read(&Incoming { body: body.into(), ..incoming }, "o", &[]) {
                assert!(!read.id.is_empty());
                drop((read.fill("{{data.n.1}}"), exact(read.data.text())));
            }
        }
        let filled = message.fill("{{data.t}}/{{ data.n.1 }}/{{id}}");
        assert_eq!(filled, Ok(format!("{text}/{number}/{}", message.id)));
        let input = exact(message.data.text()).unwrap();
        assert_eq!(input["t"], text);
        assert_eq!(input["n"][1].to_string().trim_matches('"'), number, "seed {seed}");
    }
}

#[test]
fn only_numbers_that_would_be_rounded_become_strings() {
    let read =
        exact("[1.10, 2e3,-0, 18446744073709551615, 18446744073709551617, 1e999, 1e-999, true]");
    let wanted =
        json!([1.1, 2000.0, -0.0, u64::MAX, "18446744073709551617", "1e999", "1e-999", true]);
    assert_eq!(read.unwrap(), wanted);
}

#[test]
fn plain_json_gets_the_best_id_there_is() {
    let id = |id: Option<&str>, place: Option<&str>, body: &str| {
        let (id, place) = (id.map(Into::into), place.map(Into::into));
        Message::read(&Incoming { id, place, ..plain(body) }, "/bus/a", &[]).unwrap().id
    };
    assert_eq!(id(Some("m"), Some("p"), r#"{"id": "order-7"}"#), "m");
    assert_eq!(id(None, Some("p"), "{}"), "p");
    assert_eq!(id(None, None, "[1]"), id(Some(""), None, "[1]"));
    assert_ne!(id(None, None, "[1]"), id(None, None, "[2]"));
}

#[test]
fn what_cannot_be_read_says_why() {
    let why = |body: &str| Message::read(&plain(body), "o", &[]).unwrap_err();
    assert!(why("").contains("not JSON"));
    assert!(why(r#"{"specversion": "1.0", "id": "1", "type": "A"}"#).contains("without `source`"));
    let message = Message::read(&plain(r#"{"a": null, "b": {}, "c": ""}"#), "o", &[]).unwrap();
    for name in ["data.a", "data.b", "data.c", "data.d", "subject", "type"] {
        assert!(message.fill(&format!("x-{{{{{name}}}}}")).unwrap_err().contains(name));
    }
}

#[test]
fn json_is_read_behind_a_byte_order_mark_or_the_bytes_of_a_schema_registry() {
    let data =
        |body: &[u8]| Message::read(&plain(body), "o", &[]).map(|it| it.data.text().to_owned());
    assert_eq!(data(b"\xef\xbb\xbf{}").as_deref(), Ok("{}"));
    assert_eq!(data(b"\0\0\0\0{[1]").as_deref(), Ok("[1]"));
    // The number 25 in Avro.
    assert!(data(b"\0\0\0\0\x012").unwrap_err().contains("not JSON"));
}

#[test]
fn the_data_of_other_types_need_not_be_json() {
    let headers =
        ["specversion", "id", "source", "type"].map(|it| (format!("ce_{it}"), "A".into()));
    let incoming = Incoming { headers: headers.into(), ..plain(*b"\x08\xff") };
    assert!(Message::read(&incoming, "o", &["A".into()]).is_err());
    assert!(Message::read(&incoming, "o", &["B".into()]).is_ok());
}
