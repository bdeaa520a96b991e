//! An address that can be moved to another server, like a name in the DNS: connections that are
//! open stay where they are.

use std::sync::{
    Arc,
    atomic::{AtomicU16, Ordering::Relaxed},
};

use tokio::net::{TcpListener, TcpStream};

pub struct Relay {
    pub port: u16,
    target: Arc<AtomicU16>,
}

impl Relay {
    /// It ends with the test's runtime.
    pub async fn to(port: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = Arc::new(AtomicU16::new(port));
        let relay = Self { port: listener.local_addr().unwrap().port(), target: target.clone() };
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let port = target.load(Relaxed);
                tokio::spawn(async move {
                    let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
                    client.set_nodelay(true).and(server.set_nodelay(true))?;
                    tokio::io::copy_bidirectional(&mut client, &mut server).await
                });
            }
        });
        relay
    }

    pub fn move_to(&self, port: u16) {
        self.target.store(port, Relaxed);
    }
}
