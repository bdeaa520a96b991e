//! Stories in which a node dies and is started again, or replaced.

use futures_util::future::join_all;

use super::{
    Result,
    node::{Node, Way},
    said,
};

/// Tells the same story for each stop at which the node can die, all at once.
pub fn outlives(way: &Way, stops: &[&str], story: impl AsyncFn(&mut Node, &str) -> Result<()>) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let stories = stops.iter().map(async |stop| {
        let directory = tempfile::tempdir().map_err(said)?;
        let mut node = Node::new(way, directory.path(), &["serve"]);
        let told = story(&mut node, stop).await;
        told.map_err(|why| format!("{stop}: {why}\n{}", node.said()))
    });
    let told: Vec<Result<()>> = runtime.block_on(join_all(stories));
    let failed: Vec<_> = told.into_iter().filter_map(Result::err).collect();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}
