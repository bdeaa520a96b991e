//! The log of the whole process. A test finds its own lines by a name that only it uses.

use std::{io, sync::LazyLock, time::Duration};

use tokio::{sync::watch, time::timeout};

/// One subscriber for all, because `tracing` caches for all threads whether a line is wanted.
static TEXT: LazyLock<watch::Sender<String>> = LazyLock::new(|| {
    let text = watch::Sender::default();
    let own = text.clone();
    tracing_subscriber::fmt().with_ansi(false).with_writer(move || Logs(own.clone())).init();
    text
});

pub struct Logs(watch::Sender<String>);

impl Logs {
    /// It has the lines from the first call on.
    pub fn capture() -> Self {
        Self(TEXT.clone())
    }

    pub fn lines_with(&self, part: &str) -> Vec<String> {
        self.0.borrow().lines().filter(|line| line.contains(part)).map(Into::into).collect()
    }

    pub async fn first_line_with(&self, part: &str) -> String {
        let mut text = self.0.subscribe();
        let logged = text.wait_for(|text| text.contains(part));
        drop(timeout(Duration::from_secs(60), logged).await.expect("it is logged").unwrap());
        self.lines_with(part).remove(0)
    }
}

impl io::Write for Logs {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.send_modify(|text| *text += &String::from_utf8_lossy(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
