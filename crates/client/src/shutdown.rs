//! The signals that ask a process to end.

use std::future::pending;

/// Waits for SIGTERM or Ctrl-C. Give one such future to each server and worker of the process, so
/// that a signal stops them all.
///
/// From this call on, these signals no longer end the process.
///
/// # Panics
/// It is called outside a runtime of tokio.
pub fn shutdown_signal() -> impl Future<Output = ()> + Send + 'static {
    // They listen at once, because a signal before the first poll would otherwise be lost.
    #[cfg(unix)]
    let [first, second] = {
        use tokio::signal::unix::{SignalKind, signal};
        [SignalKind::terminate(), SignalKind::interrupt()].map(signal)
    };
    #[cfg(windows)]
    let [first, second] = [(); 2].map(|()| tokio::signal::windows::ctrl_c());
    let [first, second] = [first, second].map(|listener| async move {
        match listener {
            Ok(mut listener) => listener.recv().await,
            Err(_) => pending().await,
        }
    });
    async {
        tokio::select! { _ = first => {}, _ = second => {} }
    }
}

/// For a `run` that handles the signals itself. In a task, its return does not end the process.
pub(crate) fn warn_if_spawned() {
    if tokio::task::try_id().is_some() {
        tracing::warn!(
            "`run` is in a spawned task, so SIGTERM stops only this worker, and no longer ends the \
             process: give `shutdown_signal()` to `run_until`, and to your server"
        );
    }
}
