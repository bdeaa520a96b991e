//! Messages that the server stores, and the client library cannot read.

use std::{collections::BTreeSet, io::Write as _, net::TcpStream};

use handfast_brokers::Incoming;
use serde_json::{Value, json};
use xtask::servers::NATS;

use super::{MILLISECOND, Stream};
use crate::support::{shared, until};

const MALFORMED: [&[u8]; 5] = [
    b"NATS/1.0\r\nno colon\r\n\r\n",
    b"NATS/1.0\r\nname: caf\xe9\r\n\r\n",
    b"NATS/1.0\r\na name: 1\r\n\r\n",
    b"NATS/1.0 soon\r\n\r\n",
    b"name: 1\r\n\r\n",
];
const SOUND: [&[u8]; 2] = [b"NATS/1.0\r\nname: one\r\n two\r\n\r\n", b"NATS/1.0 200 OK\r\n\r\n"];

#[tokio::test]
async fn malformed_headers_come_in_the_body_and_block_nothing() {
    let Some(stream) = Stream::new(json!({})).await else { return };
    stream.consumer("c", "ack_wait", json!(200 * MILLISECOND)).await;
    let url = shared(&NATS).unwrap().url;
    let mut raw = TcpStream::connect(url.strip_prefix("nats://").unwrap()).unwrap();
    raw.write_all(b"CONNECT {\"headers\":true,\"verbose\":false}\r\n").unwrap();
    let mut wanted = BTreeSet::new();
    for (number, headers) in [&SOUND[..1], &MALFORMED, &SOUND[1..]].concat().iter().enumerate() {
        let (body, is_malformed) = (number.to_string().into_bytes(), MALFORMED.contains(headers));
        let line = format!("HPUB {} {} {}\r\n", stream.to, headers.len(), headers.len() + 1);
        raw.write_all(&[line.as_bytes(), headers, &body, b"\r\n"].concat()).unwrap();
        wanted.insert((is_malformed, if is_malformed { [*headers, &body].concat() } else { body }));
    }
    until(async || (stream.stored().await == wanted.len()).then_some(())).await;

    let (mut consumer, mut got) = (stream.subscribe("c").await, BTreeSet::new());
    until(async || {
        let Ok(batch) = consumer.next(100).await else {
            consumer = stream.subscribe("c").await;
            return None;
        };
        consumer.acknowledge().await.ok()?;
        for Incoming { content_type, body, .. } in batch {
            got.insert((content_type.as_deref() == Some(Incoming::MALFORMED), body.to_vec()));
        }
        (got.len() >= wanted.len()).then_some(())
    })
    .await;
    assert_eq!(got, wanted);
    let info = stream.ask("CONSUMER.INFO", ".c", Value::Null).await;
    assert_eq!((&info["num_ack_pending"], &info["num_pending"]), (&json!(0), &json!(0)));
}
