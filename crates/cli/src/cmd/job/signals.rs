//! The signals that would end or stop this process, and leave its command without its lock or cut.
#![expect(unsafe_code, reason = "no safe interface reads or sets whether a signal is ignored")]

use std::{io, mem::MaybeUninit, ptr};

use futures_util::future::select_all;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

pub struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    /// The signals that ask a program to end.
    pub const ENDING: [Signal; 4] = [Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT];
    const OTHERS: [Signal; 5] =
        [Signal::USR1, Signal::USR2, Signal::ALARM, Signal::WINCH, Signal::TSTP];

    /// Catches them, and SIGCHLD. Those that are ignored, as SIGHUP is under `nohup`, stay so. The
    /// command inherits that.
    pub fn listen() -> io::Result<Self> {
        let all = Self::ENDING.into_iter().chain(Self::OTHERS).filter(|kind| !is_ignored(*kind));
        let listen = |kind: Signal| Ok((kind, unix::signal(SignalKind::from_raw(kind.as_raw()))?));
        all.chain([Signal::CHILD]).map(listen).collect::<io::Result<_>>().map(Self)
    }

    pub async fn next(&mut self) -> Signal {
        let all = self.0.iter_mut().map(|(kind, signal)| {
            Box::pin(async move {
                signal.recv().await;
                *kind
            })
        });
        select_all(all).await.0
    }
}

fn is_ignored(signal: Signal) -> bool {
    let mut action = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: without a new action, the call only writes the present one. Zeros are valid for it.
    unsafe {
        libc::sigaction(signal.as_raw(), ptr::null(), action.as_mut_ptr());
        action.assume_init().sa_sigaction == libc::SIG_IGN
    }
}

/// Ignores a signal from now on. Processes that are started later inherit that.
pub fn ignore(signal: Signal) {
    // SAFETY: no handler is installed, so no code of ours runs for the signal.
    unsafe { libc::signal(signal.as_raw(), libc::SIG_IGN) };
}
