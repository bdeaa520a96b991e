//! The claimant's name, and closing.

use handfast_participants::{Claimant, http::wire::ClaimWanted, open_as};

use super::*;

/// The next request: its connection, its first line, and what it wants.
async fn next(socket: &TcpListener) -> (TcpStream, String, ClaimWanted) {
    let mut stream = socket.accept().await.unwrap().0;
    let request = read(&mut stream).await;
    let (head, body) = request.split_once("\r\n\r\n").unwrap();
    (stream, head.lines().next().unwrap().into(), serde_json::from_str(body).unwrap())
}

/// Lets an adapter claim the service. Returns the request that it then keeps open, and its session.
async fn claimed(service: &dyn Participant, socket: &TcpListener) -> (TcpStream, String) {
    let (claim, ()) = tokio::join!(service.claim(), async {
        answer(&mut next(socket).await.0, 200, "{}").await;
    });
    assert_eq!(claim.unwrap(), Claim::Ours);
    let (open, _, wanted) = next(socket).await;
    assert!(wanted.held_ms > 0);
    (open, wanted.session)
}

#[tokio::test]
async fn the_resources_of_a_node_claim_as_one_and_those_of_its_copy_as_another() {
    let (node, copy) = (Claimant::new(), Claimant::new());
    let mut sessions = Vec::new();
    for claimant in [&node, &node, &copy] {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", socket.local_addr().unwrap());
        let service = open_as(settings(&url, None), claimant).unwrap();
        sessions.push(claimed(&*service, &socket).await.1);
    }
    assert_eq!(sessions[0], sessions[1]);
    assert_ne!(sessions[0], sessions[2]);
}

#[tokio::test]
async fn closing_releases_the_claim_and_leaves_no_task_though_the_service_is_silent() {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let service = adapter(&format!("http://{}", socket.local_addr().unwrap()), None);
    let (mut open, session) = claimed(&*service, &socket).await;
    let closed = timeout(AMPLE, async { tokio::join!(service.close(), next(&socket)) });
    let ((), (mut unanswered, line, wanted)) = closed.await.expect("closing is bounded");
    assert_eq!((&*line, wanted.session), ("POST /v1/claims/t/release HTTP/1.1", session));
    assert_eq!(tokio::runtime::Handle::current().metrics().num_alive_tasks(), 0);
    for stream in [&mut open, &mut unanswered] {
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0, "the connection is closed");
    }
    assert_eq!(service.claim().await.unwrap_err().0, "the resource is closed");
    assert!(matches!(prepare(&service).await, Vote::No(_)));
}

#[test]
fn each_adapter_states_what_it_can_do() {
    for (url, expected) in [
        ("postgres://u@127.0.0.1/d", [false, true, true, true, false]),
        ("mysql://u@127.0.0.1/d", [false, true, true, false, false]),
        ("http://127.0.0.1", [false, true, false, false, true]),
        ("service+http://127.0.0.1", [true, false, false, false, false]),
    ] {
        let settings = Settings { marker_table: "marks".into(), ..settings(url, None) };
        let can = handfast_participants::open(settings).unwrap().capabilities();
        let stated = [
            can.takes_calls,
            can.keeps_claims,
            can.runs_sql,
            can.converts_texts,
            can.may_have_peers,
        ];
        assert_eq!(stated, expected, "{url}");
    }
}
