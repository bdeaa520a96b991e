//! TLS for certificates that the driver refuses.
//!
//! The driver takes no verifier of ours. So it connects without TLS to a private Unix socket, and a
//! task passes its packets on through a TLS connection that we have verified. The server gets one
//! packet more, the request for TLS, so the numbers of packets differ by one until the login ends.

use std::{fs::Permissions, io, os::unix::fs::PermissionsExt as _, sync::Arc};

use futures_util::future::try_join;
use mysql_async::{Conn, DriverError, Error, Opts, OptsBuilder, SslOpts};
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy, split},
    net::{TcpStream, UnixListener},
};
use tokio_rustls::TlsConnector;

/// `CLIENT_SSL`, in the second byte of the capabilities.
const SSL: u8 = 0x08;
/// The request for TLS is the start of the login packet, up to the user's name.
const REQUEST_BYTES: usize = 32;
const OK: u8 = 0x00;
const ERROR: u8 = 0xff;
/// `caching_sha2_password` has accepted the password. The server's OK follows without an answer.
const FAST_LOGIN: [u8; 2] = [0x01, 0x03];

/// Connects to the host of `opts` with this TLS, and logs in.
pub(super) async fn connect(opts: Opts, tls: Arc<ClientConfig>) -> Result<Conn, Error> {
    let private = Permissions::from_mode(0o700);
    let directory = tempfile::Builder::new().prefix("handfast-").permissions(private).tempdir()?;
    let path = directory.path().join("socket");
    let listener = UnixListener::bind(&path)?;
    let host = opts.ip_or_hostname().trim_matches(['[', ']']).to_owned();
    let server = TcpStream::connect((host.as_str(), opts.tcp_port())).await?;
    server.set_nodelay(true)?;
    let name = ServerName::try_from(host).map_err(io::Error::other)?;
    let local = OptsBuilder::from_opts(opts).ssl_opts(None::<SslOpts>);
    let local = local.socket(Some(path.to_string_lossy()));
    let connected = try_join(Conn::new(local), log_in(listener, server, tls, name)).await?;
    Ok(connected.0)
}

/// Passes the login on, and leaves a task that passes on all that follows.
async fn log_in(
    listener: UnixListener,
    mut server: TcpStream,
    tls: Arc<ClientConfig>,
    name: ServerName<'static>,
) -> Result<(), Error> {
    let (mut driver, _) = listener.accept().await?;
    let (_, greeting) = read(&mut server).await?;
    if greeting.first() == Some(&ERROR) {
        return Ok(write(&mut driver, 0, &greeting).await?);
    }
    if !offers_tls(&greeting) {
        return Err(DriverError::NoClientSslFlagFromServer.into());
    }
    write(&mut driver, 0, &greeting).await?;
    let (_, mut login) = read(&mut driver).await?;
    let request = login.get_mut(..REQUEST_BYTES).ok_or(DriverError::ConnectionClosed)?;
    request[1] |= SSL;
    write(&mut server, 1, request).await?;
    let mut server = TlsConnector::from(tls).connect(name, server).await?;
    write(&mut server, 2, &login).await?;
    loop {
        let (number, said) = read(&mut server).await?;
        write(&mut driver, number.wrapping_sub(1), &said).await?;
        if matches!(said.first(), Some(&(OK | ERROR))) {
            break;
        }
        if said != FAST_LOGIN {
            let (number, answer) = read(&mut driver).await?;
            write(&mut server, number.wrapping_add(1), &answer).await?;
        }
    }
    tokio::spawn(async move {
        let ((mut from_driver, mut to_driver), (mut from_server, mut to_server)) =
            (driver.split(), split(server));
        // The end of either side closes both, as it would without the tunnel.
        tokio::select! {
            _ = copy(&mut from_driver, &mut to_server) => {}
            _ = copy(&mut from_server, &mut to_driver) => {}
        }
    });
    Ok(())
}

/// The capabilities follow the server's version, which ends with a zero, and 13 more bytes.
fn offers_tls(greeting: &[u8]) -> bool {
    let end = greeting.iter().position(|&byte| byte == 0);
    end.and_then(|end| greeting.get(end + 15)).is_some_and(|byte| byte & SSL != 0)
}

/// Reads a packet: its number and its content. The length has 24 bits.
async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<(u8, Vec<u8>)> {
    let [low, middle, high, number] = from.read_u32_le().await?.to_le_bytes();
    let mut content = vec![0; u32::from_le_bytes([low, middle, high, 0]) as usize];
    from.read_exact(&mut content).await?;
    Ok((number, content))
}

async fn write(to: &mut (impl AsyncWrite + Unpin), number: u8, content: &[u8]) -> io::Result<()> {
    let [low, middle, high, ..] = content.len().to_le_bytes();
    to.write_all(&[&[low, middle, high, number], content].concat()).await?;
    to.flush().await
}
