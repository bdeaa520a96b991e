//! Keeps the code of the servers in this crate.
//!
//! An `async fn` is compiled in each crate that awaits it, with that crate's optimisation, and the
//! command line is compiled for size. So each public entry awaits a boxed future, which a function
//! without type parameters makes here.

use std::future::pending;

use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

/// Ends when a server is told to stop.
pub(crate) type Shutdown = BoxFuture<'static, ()>;

/// Runs a server, and tells it to stop when the caller's `shutdown` ends.
pub(crate) async fn serve_until<'a, T>(
    shutdown: impl Future<Output = ()>,
    server: impl FnOnce(Shutdown) -> BoxFuture<'a, T>,
) -> T {
    let (stop, stopped) = oneshot::channel::<()>();
    let serving = server(Box::pin(async { drop(stopped.await) }));
    let signal = async {
        shutdown.await;
        drop(stop);
        pending().await
    };
    tokio::select! { ended = serving => ended, never = signal => never }
}
