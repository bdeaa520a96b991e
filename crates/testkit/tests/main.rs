//! A relay that passes too much would let other tests succeed without their faults.
#![allow(clippy::unwrap_used)]

use std::{
    io::{Read as _, Write as _},
    net::{TcpListener, TcpStream},
};

use handfast_testkit::{Fault, Flow, PATIENCE, Relay, until};

/// A relay, and the client's and the server's end of a connection through it.
fn connected() -> (Relay, TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let relay = Relay::to(&format!("postgres://user@{}/name", listener.local_addr().unwrap()));
    assert_eq!(relay.url, format!("postgres://user@{}/name", relay.address));
    let client = TcpStream::connect(&relay.address).unwrap();
    let server = listener.accept().unwrap().0;
    [&client, &server].iter().for_each(|end| end.set_read_timeout(Some(PATIENCE)).unwrap());
    (relay, client, server)
}

/// All that arrives until the connection ends.
fn rest(mut end: &TcpStream) -> String {
    std::io::read_to_string(&mut end).unwrap()
}

fn expect(mut end: &TcpStream, text: &str) {
    let mut bytes = vec![0; text.len()];
    end.read_exact(&mut bytes).unwrap();
    assert_eq!(bytes, text.as_bytes());
}

#[test]
fn a_fault_decides_whether_the_request_arrives() {
    for (fault, arrived) in [(Fault::LoseRequest, ""), (Fault::BreakAfterRequest, "COMMIT")] {
        let (relay, mut client, server) = connected();
        relay.plan("COMMIT", fault);
        client.write_all(b"COMMIT").unwrap();
        assert_eq!([rest(&client), rest(&server)], ["", arrived]);
        assert!(relay.has_happened());
    }
}

#[test]
fn an_abandoned_session_lasts_until_the_relay_is_dropped() {
    let (relay, mut client, mut server) = connected();
    relay.plan("INSERT", Fault::AbandonStatement);
    client.write_all(b"INSERT S\0\0\0\x04").unwrap();
    expect(&server, "INSERT H\0\0\0\x04");
    server.write_all(b"done").unwrap();
    assert_eq!(rest(&client), "");
    server.set_nonblocking(true).unwrap();
    assert_eq!(server.read(&mut [0]).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
    server.set_nonblocking(false).unwrap();
    drop(relay);
    assert_eq!(rest(&server), "");
}

#[test]
fn a_paused_request_arrives_if_the_relay_opens_and_not_if_it_is_cut() {
    for (flow, arrived) in [(Flow::Open, "late"), (Flow::Cut, "")] {
        let (relay, mut client, server) = connected();
        client.write_all(b"early").unwrap();
        expect(&server, "early");
        relay.set(Flow::Paused);
        client.write_all(b"late").unwrap();
        drop(client);
        relay.set(flow);
        assert_eq!(rest(&server), arrived);
    }
}

#[test]
fn a_held_request_outlives_its_client() {
    let (relay, mut client, server) = connected();
    relay.hold(|request| request == "COMMIT");
    client.write_all(b"COMMIT").unwrap();
    until("the hold", || relay.is_holding());
    drop(client);
    relay.release();
    assert_eq!(rest(&server), "COMMIT");
}
