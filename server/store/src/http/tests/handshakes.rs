//! The limits of a TLS handshake, just below and just above.

use quorate::TlsFiles;
use quorate::inside::tls::{ClientCerts, ClientTls, ServerTls, server_name};
use tokio_rustls::TlsConnector;

use super::super::handshake::HandshakeLimiter;
use super::*;
use crate::http::per_ip::IpState;

struct Fixture {
    handshakes: HandshakeLimiter,
    per_ip: IpState,
    server: AcceptorTls,
    client: ClientTls,
    listener: TcpListener,
}

impl Fixture {
    async fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let files = TlsFiles::new(dir.path().join("cert"), dir.path().join("key"));
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
        std::fs::write(&files.cert, made.cert.pem()).expect("a file");
        std::fs::write(&files.key, made.signing_key.serialize_pem()).expect("a file");
        let client = ClientTls::load(Some(&files.cert), None, &[]).expect("valid files");
        let files = ServerTls::load(&files, ClientCerts::None, &[]).expect("valid files");
        Self {
            handshakes: HandshakeLimiter::new(),
            per_ip: IpState::default(),
            server: AcceptorTls { files, cn_is_user: false },
            client,
            listener: TcpListener::bind("127.0.0.1:0").await.expect("a port"),
        }
    }

    /// Whether the handshake with this client succeeds, and after how many whole seconds it ends.
    async fn outcome<T>(&self, client: impl AsyncFnOnce(TcpStream) -> T) -> (bool, u64) {
        let tcp = TcpStream::connect(self.listener.local_addr().expect("an address")).await.expect("it listens");
        let (accepted, from) = self.listener.accept().await.expect("a client");
        for socket in [&tcp, &accepted] {
            // The paused clock would jump while a packet is delayed.
            socket.set_nodelay(true).expect("it is a socket");
        }
        let start = Instant::now();
        let server = async {
            let result = self.handshakes.accept(&self.server, accepted, from, &self.per_ip).await;
            (result, start.elapsed().as_secs())
        };
        // Each timer is a point at which the paused clock stops and sockets are polled.
        let ticks = async {
            loop {
                sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::select! {
            ((result, seconds), _) = async { tokio::join!(server, client(tcp)) } => (result.is_some(), seconds),
            never = ticks => never,
        }
    }

    async fn outcome_after(&self, pause: Duration) -> (bool, u64) {
        self.outcome(async |tcp| {
            sleep(pause).await;
            TlsConnector::from(self.client.config()).connect(server_name("localhost").expect("a name"), tcp).await
        })
        .await
    }
}

#[tokio::test(start_paused = true)]
async fn a_handshake_must_end_within_ten_seconds() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.outcome_after(Duration::from_millis(9_900)).await, (true, 9));
    assert_eq!(fixture.outcome_after(Duration::from_millis(10_100)).await, (false, 10));
}

#[tokio::test(start_paused = true)]
async fn handshake_messages_are_limited_to_64_kib() {
    let fixture = Fixture::new().await;
    // Only the header of a ClientHello is sent. The node waits for the rest if it accepts the length.
    for ([_, high, middle, low], seconds) in [(0xffff_u32.to_be_bytes(), 10), (0x1_0000_u32.to_be_bytes(), 0)] {
        let header = [0x16, 3, 1, 0, 4, 1, high, middle, low];
        let outcome = fixture.outcome(async |mut tcp| tcp.write_all(&header).await.map(|()| tcp)).await;
        assert_eq!(outcome, (false, seconds));
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_handshakes_are_limited_to_8_per_ip_plus_1024_shared() {
    let fixture = Fixture::new().await;
    for (own, shared, succeeds) in [(7, 1_024, true), (8, 1_023, true), (8, 1_024, false)] {
        let _own = fixture.per_ip.handshakes.try_acquire_many(own).expect("they are free");
        let _shared = fixture.handshakes.permits.try_acquire_many(shared).expect("they are free");
        assert_eq!(fixture.outcome_after(Duration::ZERO).await.0, succeeds, "{own} and {shared}");
    }
}
