//! Opens a connection to a mail server.
//!
//! lettre speaks SMTP, but its own TLS takes neither our resolver nor our rules for certificates. So it gets a stream
//! that is already encrypted.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use lettre::transport::smtp::client::{AsyncSmtpConnection, AsyncTokioStream};
use lettre::transport::smtp::commands::Starttls;
use lettre::transport::smtp::extension::ClientId;
use rustls::pki_types::ServerName;
use strongroom_config::HostAndPort;
use strongroom_util::net;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// lettre begins by reading a greeting, which a server does not repeat after STARTTLS.
const GREETING: &[u8] = b"220 ready\r\n";

/// How a connection is encrypted.
pub(super) enum Encryption {
    /// Not at all, for a relay on this host.
    None,
    StartTls(TlsConnector),
    /// From the first byte, as on port 465.
    Implicit(TlsConnector),
}

/// An error of the network or of TLS, or a reply of the server.
pub(super) type SmtpError = Box<dyn std::error::Error + Send + Sync>;

/// Connects to `server`, and introduces this node as `name`.
pub(super) async fn connect(
    (host, port): &HostAndPort,
    encryption: &Encryption,
    name: &ClientId,
) -> Result<AsyncSmtpConnection, SmtpError> {
    let tcp = net::connect(&net::address(host, *port)).await?;
    let (tls, tcp, greeting) = match encryption {
        Encryption::None => {
            return Ok(AsyncSmtpConnection::connect_with_transport(Box::new(tcp), name).await?);
        }
        Encryption::StartTls(tls) => (tls, start_tls(tcp, name).await?, GREETING),
        Encryption::Implicit(tls) => (tls, tcp, &[][..]),
    };
    let stream = tls.connect(ServerName::try_from(host.clone())?, tcp).await?;
    Ok(AsyncSmtpConnection::connect_with_transport(Box::new(Encrypted { greeting, stream }), name).await?)
}

/// Asks the server to begin TLS. Whatever else it has sent in plain text is dropped with lettre's buffer, so that it
/// cannot pass for an encrypted reply.
async fn start_tls(tcp: TcpStream, name: &ClientId) -> Result<TcpStream, SmtpError> {
    // lettre never returns a stream, so it gets a second handle of the socket.
    let socket = tcp.into_std()?;
    let handle = Box::new(TcpStream::from_std(socket.try_clone()?)?);
    let mut plain = AsyncSmtpConnection::connect_with_transport(handle, name).await?;
    if !plain.can_starttls() {
        return Err(
            "the mail server does not offer STARTTLS encryption. Enable it there, or send through a relay \
             on this host"
                .into(),
        );
    }
    plain.command(Starttls).await?;
    drop(plain);
    Ok(TcpStream::from_std(socket)?)
}

#[derive(Debug)]
struct Encrypted {
    /// Read before anything from the server.
    greeting: &'static [u8],
    stream: TlsStream<TcpStream>,
}

impl AsyncTokioStream for Encrypted {
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.stream.get_ref().0.peer_addr()
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.greeting.is_empty() {
            Pin::new(&mut self.stream).poll_read(context, buffer)
        } else {
            Pin::new(&mut self.greeting).poll_read(context, buffer)
        }
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use lettre::transport::smtp::commands::Noop;
    use rustls::ServerConfig;
    use rustls::pki_types::pem::PemObject as _;
    use rustls::pki_types::{CertificateDer, PrivateKeyDer};
    use strongroom_protocol::tls::ca::IssueRequest;
    use strongroom_protocol::tls::https_connector;
    use strongroom_protocol::tls::testing::TestCa;
    use strongroom_values::ids::Role;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    /// Sends `first`, and then answers each expected command.
    async fn converse(stream: impl AsyncRead + AsyncWrite + Unpin, first: &str, script: &[(&str, &str)]) {
        let mut stream = BufReader::new(stream);
        stream.write_all(first.as_bytes()).await.unwrap();
        for (command, reply) in script {
            let mut line = String::new();
            stream.read_line(&mut line).await.unwrap();
            assert!(line.starts_with(command), "{line}");
            stream.write_all(reply.as_bytes()).await.unwrap();
        }
    }

    async fn relay() -> (TcpListener, HostAndPort, TlsAcceptor, TlsConnector) {
        let request =
            IssueRequest { dns: vec!["localhost".to_owned()], ..IssueRequest::new(Role::Node, "1") };
        let ca = TestCa::new("acme");
        let (paths, _) = ca.profile(request);
        let (certificate, key) =
            (CertificateDer::from_pem_file(&paths.cert), PrivateKeyDer::from_pem_file(&paths.key));
        let config =
            ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_no_client_auth()
                .with_single_cert(vec![certificate.unwrap()], key.unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = ("localhost".to_owned(), listener.local_addr().unwrap().port());
        (listener, address, Arc::new(config.unwrap()).into(), https_connector(Some(&paths.ca)).unwrap())
    }

    #[tokio::test]
    async fn both_kinds_of_tls_work_and_plain_text_after_starttls_is_ignored() {
        let (listener, address, acceptor, tls) = relay().await;
        for encryption in [Encryption::StartTls(tls.clone()), Encryption::Implicit(tls)] {
            let server = async {
                let (mut tcp, mut greeting) = (listener.accept().await.unwrap().0, "220 relay\r\n");
                if matches!(encryption, Encryption::StartTls(_)) {
                    let script = [
                        ("EHLO", "250-relay\r\n250 STARTTLS\r\n"),
                        ("STARTTLS", "220 go\r\n250 injected\r\n"),
                    ];
                    converse(&mut tcp, std::mem::take(&mut greeting), &script).await;
                }
                let script = [("EHLO", "250 relay\r\n"), ("NOOP", "250 encrypted\r\n")];
                converse(acceptor.accept(tcp).await.unwrap(), greeting, &script).await;
            };
            let client = async {
                let mut connection = connect(&address, &encryption, &ClientId::default()).await.unwrap();
                connection.command(Noop).await.unwrap()
            };
            assert_eq!(tokio::join!(server, client).1.first_line(), Some("encrypted"));
        }
    }

    #[tokio::test]
    async fn a_server_without_starttls_gets_no_mail() {
        let (listener, address, _, tls) = relay().await;
        let server = async {
            converse(listener.accept().await.unwrap().0, "220 relay\r\n", &[("EHLO", "250 relay\r\n")]).await;
        };
        let (encryption, name) = (Encryption::StartTls(tls), ClientId::default());
        let ((), refused) = tokio::join!(server, connect(&address, &encryption, &name));
        assert!(refused.err().unwrap().to_string().starts_with("the mail server does not offer STARTTLS"));
    }
}
