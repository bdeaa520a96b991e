//! `projection` and the metrics of projections, against a real node.

use handfast_client::{Handfast, wire::ProjectionProgress};

use crate::live::Node;

#[tokio::test]
async fn progress_and_lag_are_listed_also_after_a_restart() {
    let mut node = Node::start();
    (0..4).for_each(|_| drop(node.done(&["append", "s", "T"])));
    let hf = Handfast::connect(&node.url).await.unwrap();
    let report = async |version, position, live, error: Option<&str>| {
        let progress = ProjectionProgress { version, position, live, error: error.map(Into::into) };
        hf.report_projection("sums", &progress).await.unwrap();
    };
    report(1, 4, true, None).await;
    report(2, 1, false, Some("no room\u{1b}[2J")).await;
    node.restart();
    let list = node.run(&["projection", "ls"]).1.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in ["sums 1 live 4 0 -", "sums 2 building 25%, failing 1 3", "2: no room [2J"] {
        assert!(list.contains(part), "{list}");
    }
    let metrics = node.metrics();
    assert!(metrics.contains("handfast_projection_lag{projection=\"sums\",version=\"2\"} 3\n"));

    report(2, 4, true, None).await;
    report(1, 4, true, None).await;
    let listed = hf.list_projections().await.unwrap().projections;
    assert!(listed.iter().map(|one| one.progress.version).eq([2]));
    assert_eq!([(); 2].map(|()| node.run(&["projection", "rm", "sums"]).0), [0, 6]);
}
