//! An address that can be moved to another server, like a name in the DNS: connections that are
//! open stay where they are.

use std::sync::{
    Arc,
    atomic::{AtomicU16, Ordering::Relaxed},
};

use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
};

pub struct Relay {
    pub port: u16,
    target: Arc<AtomicU16>,
    is_silent: watch::Sender<bool>,
}

impl Relay {
    /// It ends with the test's runtime.
    pub async fn to(port: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = Arc::new(AtomicU16::new(port));
        let (is_silent, silence) = watch::channel(false);
        let port = listener.local_addr().unwrap().port();
        let relay = Self { port, target: target.clone(), is_silent };
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let (port, mut silence) = (target.load(Relaxed), silence.clone());
                tokio::spawn(async move {
                    let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
                    client.set_nodelay(true).and(server.set_nodelay(true))?;
                    let silenced = async { silence.wait_for(|is_silent| *is_silent).await.is_ok() };
                    let copied = tokio::io::copy_bidirectional(&mut client, &mut server);
                    tokio::select! {
                        biased;
                        true = silenced => {}
                        copied = copied => return copied,
                    }
                    std::future::pending().await
                });
            }
        });
        relay
    }

    /// Passes nothing on any more, and closes nothing, like a network that is cut.
    pub fn fall_silent(&self) {
        self.is_silent.send_replace(true);
    }

    pub fn move_to(&self, port: u16) {
        self.target.store(port, Relaxed);
    }
}
