//! A network between a node and its store. When it is cut, it says nothing, and what was sent
//! arrives when it is whole again.

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::watch,
};

use crate::kill::store::host;

/// It lasts as long as the runtime.
pub struct Relay {
    /// The store's address through it.
    pub url: String,
    is_cut: watch::Sender<bool>,
}

impl Relay {
    pub async fn to(url: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (target, (is_cut, told)) = (host(url).to_owned(), watch::channel(false));
        let url = url.replace(&target, &listener.local_addr().unwrap().to_string());
        tokio::spawn(async move {
            while let Ok((node, _)) = listener.accept().await {
                let Ok(store) = TcpStream::connect(&target).await else { continue };
                let [node, store] = [node, store].map(|socket| {
                    socket.set_nodelay(true).unwrap();
                    socket.into_split()
                });
                tokio::spawn(pass(node.0, store.1, told.clone()));
                tokio::spawn(pass(store.0, node.1, told.clone()));
            }
        });
        Self { url, is_cut }
    }

    pub fn cut(&self, is_cut: bool) {
        self.is_cut.send_replace(is_cut);
    }
}

/// Also the end of a connection waits for the network.
async fn pass(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, mut is_cut: watch::Receiver<bool>) {
    let mut buffer = vec![0; 1 << 16];
    loop {
        let length = from.read(&mut buffer).await.unwrap_or(0);
        let is_dropped = is_cut.wait_for(|is_cut| !is_cut).await.is_err();
        if is_dropped || length == 0 || to.write_all(&buffer[..length]).await.is_err() {
            return;
        }
    }
}
