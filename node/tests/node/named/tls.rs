//! TLS and credentials of probes and adapters, against real TLS listeners in front of the fakes.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_member::probe::{Presence, Probe, Reading};
use quorate_member::transport::{Access, Failure, Server};
use quorate_node::config::Config;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use super::web::{WebReply, serve};
use crate::common::adapter::{SOON, configured, prepare};

const SECRET: &str = "hunter2";
/// `root:hunter2`.
const BASIC: &str = "Basic cm9vdDpodW50ZXIy";

/// A certificate authority, a client certificate and secrets, all in one directory.
pub(super) struct Pki {
    directory: tempfile::TempDir,
    server: Arc<rustls::ServerConfig>,
}

impl Pki {
    pub(super) fn new() -> Self {
        let mut ca = CertificateParams::default();
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.distinguished_name.push(rcgen::DnType::CommonName, "test authority");
        let ca_key = KeyPair::generate().expect("a key");
        let root = ca.self_signed(&ca_key).expect("a certificate");
        let issuer = Issuer::new(ca, ca_key);
        let issue = |name: &str| {
            let key = KeyPair::generate().expect("a key");
            let params = CertificateParams::new([name.to_owned()]).expect("a name");
            (params.signed_by(&key, &issuer).expect("a certificate"), key)
        };
        let provider = quorate_platform::tls::provider();
        let mut roots = rustls::RootCertStore::empty();
        roots.add(root.der().clone()).expect("a root");
        let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
        let (certificate, key) = issue("member.test");
        let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
        let mut server = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_client_cert_verifier(clients.build().expect("a verifier"))
            .with_single_cert(vec![certificate.der().clone()], key)
            .expect("a configuration");
        server.alpn_protocols = vec!["h2".into(), "http/1.1".into()];
        let directory = tempfile::tempdir().expect("a directory");
        let pki = Self { directory, server: Arc::new(server) };
        let (certificate, key) = issue("client.test");
        pki.write("ca.pem", &root.pem());
        pki.write("client.pem", &certificate.pem());
        pki.write("client.key", &key.serialize_pem());
        pki.write("other.key", &KeyPair::generate().expect("a key").serialize_pem());
        pki.write("secret", &format!("{SECRET}\n"));
        pki
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).expect("written");
        std::fs::set_permissions(self.path(name), std::fs::Permissions::from_mode(0o600))
            .expect("mode");
    }

    /// Returns the `tls` line that the listeners accept.
    pub(super) fn tls(&self) -> String {
        let [ca, certificate, key] = ["ca.pem", "client.pem", "client.key"].map(|f| self.path(f));
        format!(
            "tls = {{ ca = {ca:?}, certificate = {certificate:?}, key = {key:?}, \
             server_name = \"member.test\" }}\n"
        )
    }

    /// Starts a listener that requires a client certificate and forwards to `backend`.
    pub(super) async fn front(&self, backend: &str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let address = listener.local_addr().expect("an address").to_string();
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::clone(&self.server));
        let backend = backend.rsplit("//").next().expect("an address").to_owned();
        drop(tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (acceptor, backend) = (acceptor.clone(), backend.clone());
                drop(tokio::spawn(async move {
                    let mut outer = acceptor.accept(stream).await?;
                    let mut inner = TcpStream::connect(backend).await?;
                    tokio::io::copy_bidirectional(&mut outer, &mut inner).await
                }));
            }
        }));
        address
    }

    /// Loads the configuration of the agent beside `n1`, with `tables` added.
    pub(super) fn load(&self, tables: &str) -> Result<Config, String> {
        let head = "name = \"quorate.example/testnet/agent/n1\"\ncluster = \"demo\"\n\
            member = \"n1\"\ndata_dir = \"d\"\ncharter = \"c\"\nvote_key = \"v\"\n\
            endpoints = [{ id = 1, address = \"127.0.0.1:7700\" }]\n\
            tls = { certificate = \"c\", key = \"k\", ca = \"a\" }\n";
        self.write("agent.toml", &format!("{head}{tables}"));
        Config::load(&self.path("agent.toml")).map_err(|refused| refused.to_string())
    }

    /// Loads a probe as a peer's, which takes its settings from `[probe]`.
    fn probe(&self, address: &str, settings: &str) -> Probe {
        let tables = format!("[probe]\n{settings}\n[[peer]]\nmember = \"n2\"\nprobe = {address:?}");
        let mut config = self.load(&tables).expect("a configuration");
        assert!(!format!("{config:?}").contains(SECRET));
        config.probe.peers.remove(0).1
    }
}

/// Serves JSON that suits the `http` and `jsonrpc` probes and a ban list, to callers with `wanted`.
async fn web(wanted: &'static str) -> String {
    serve(move |asked| async move {
        match asked.headers.get("authorization").map_or("", String::as_str) == wanted {
            true => WebReply::Answer(200, r#"{"result": 1, "banned": []}"#.into()),
            false => WebReply::Answer(401, String::new()),
        }
    })
    .await
}

/// Serves `grpc.health.v1` to callers with `wanted`.
async fn grpc(wanted: &'static str) -> String {
    let check = move |request: tonic::Request<()>| {
        let sent = request.metadata().get("authorization").map_or(&b""[..], |v| v.as_bytes());
        if sent == wanted.as_bytes() {
            Ok(request)
        } else {
            Err(tonic::Status::unauthenticated("no"))
        }
    };
    let (_, health) = tonic_health::server::health_reporter();
    let service = tonic::service::interceptor::InterceptedService::new(health, check);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let address = listener.local_addr().expect("an address").to_string();
    let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
    let router = tonic::transport::Server::builder().add_service(service);
    drop(tokio::spawn(router.serve_with_incoming(incoming)));
    address
}

async fn assert_alive_with_warning(probe: &Probe, word: &str) {
    let found = probe.examine(SOON).await;
    assert_eq!(found.reading, Reading::Up, "{probe}: {found:?}");
    let warning = found.warning.unwrap_or_default();
    assert!(warning.contains(word) && !warning.contains(SECRET), "{probe}: {warning:?}");
    assert!(!probe.confirms_health(SOON).await, "{probe}");
    assert_eq!(probe.presence(SOON).await, Presence::Somebody);
}

#[tokio::test]
async fn probes_use_tls_and_credentials_and_a_rejection_is_a_sign_of_life() {
    let pki = Pki::new();
    let auth = "auth = { user = \"root\", password_file = \"secret\" }\n";
    let (web, grpc) = (web(BASIC).await, grpc(BASIC).await);
    for (scheme, backend, rest) in
        [("http", &web, "/"), ("jsonrpc", &web, "/#m"), ("grpc", &grpc, "/")]
    {
        let front = pki.front(backend).await;
        let address = format!("{scheme}s://{front}{rest}");
        let good = pki.probe(&address, &format!("{}{auth}", pki.tls()));
        assert!(good.confirms_health(SOON).await, "{good}: {:?}", good.examine(SOON).await);
        assert!(
            pki.probe(&format!("{scheme}://{backend}{rest}"), auth).confirms_health(SOON).await
        );
        for (settings, word) in [
            (pki.tls(), "`auth`"),
            (auth.to_owned(), "TLS"),
            (pki.tls().replace("member.test", "other.test"), "TLS"),
            ("tls = { ca = \"ca.pem\", server_name = \"member.test\" }".to_owned(), "TLS"),
        ] {
            assert_alive_with_warning(&pki.probe(&address, &settings), word).await;
        }
        let plain_to_tls = pki.probe(&format!("{scheme}://{front}{rest}"), auth);
        assert_alive_with_warning(&plain_to_tls, "expects TLS").await;
    }
    let tls_to_plain = pki.probe(&format!("grpcs://{grpc}/"), &pki.tls());
    assert_alive_with_warning(&tls_to_plain, "TLS").await;
}

#[tokio::test]
async fn rotated_files_take_effect_without_a_reload() {
    let pki = Pki::new();
    let address = format!("https://{}/", pki.front(&web("Bearer new").await).await);
    let probe = pki.probe(&address, &format!("{}auth = {{ token_file = \"secret\" }}", pki.tls()));
    assert_alive_with_warning(&probe, "401").await;
    std::fs::remove_file(pki.path("secret")).expect("removed");
    assert_alive_with_warning(&probe, "auth.token_file").await;
    pki.write("secret", "new");
    assert!(probe.confirms_health(SOON).await);
    std::fs::copy(Pki::new().path("ca.pem"), pki.path("ca.pem")).expect("copied");
    assert_alive_with_warning(&probe, "TLS").await;
}

#[test]
fn bad_settings_are_refused_at_load_without_showing_a_secret() {
    let pki = Pki::new();
    pki.write("empty", "\n");
    pki.write("open", SECRET);
    std::fs::set_permissions(pki.path("open"), std::fs::Permissions::from_mode(0o644))
        .expect("mode");
    let url = "https://127.0.0.1:1/";
    for (url, settings, wanted) in [
        (url, "tls = { ca = \"absent\" }", "check the path"),
        (url, "tls = { ca = \"secret\" }", "no PEM certificate"),
        (url, "tls = { certificate = \"client.pem\" }", "set tls.key"),
        (url, "tls = { certificate = \"client.pem\", key = \"other.key\" }", "cannot be used with"),
        (url, "tls = { certificate = \"client.pem\", key = \"secret\" }", "no unencrypted PEM key"),
        (url, "tls = { key = \"-----BEGIN hunter2\" }", "secrets go into files"),
        (url, "tls = { server_name = \"127.0.0.1\" }", "not a DNS name"),
        (url, "auth = \"root:hunter2\"", "not a table"),
        (url, "auth = { user = \"root\", password = \"hunter2\" }", "unknown key `password`"),
        (url, "auth = { user = \"root\" }", "password_file"),
        (url, "auth = { token_file = \"open\" }", "chmod 600"),
        (url, "auth = { token_file = \"empty\" }", "empty"),
        ("http://127.0.0.1:1/", "tls = { ca = \"ca.pem\" }", "no address uses TLS"),
        ("https://root:hunter2@127.0.0.1:1/", "", "credentials do not belong"),
        ("https://root:a/hunter2@127.0.0.1:1/", "", "credentials do not belong"),
    ] {
        for table in ["[probe]\naddress", "[adapter.ban-list]\nurl"] {
            let refused = pki.load(&format!("{table} = {url:?}\n{settings}")).expect_err(settings);
            assert!(refused.contains(wanted) && !refused.contains(SECRET), "{refused}");
        }
    }
}

#[tokio::test]
async fn an_adapter_uses_the_same_tables() {
    let pki = Pki::new();
    let front = pki.front(&web(BASIC).await).await;
    let table = format!(
        "[adapter.ban-list]\nurl = \"https://{front}/bans?key={SECRET}\"\n{}\
         auth = {{ user = \"root\", password_file = {:?} }}",
        pki.tls(),
        pki.path("secret")
    );
    let adapter = configured(Kind::BanPeer, &table);
    let prepared = prepare(&*adapter, Kind::BanPeer, "peer:a").await;
    assert_eq!(prepared.unmet(), None);
    assert!(!format!("{adapter:?} {prepared:?} {:?}", adapter.describe()).contains(SECRET));
}

#[tokio::test]
async fn a_broken_answer_is_unreachable_and_a_long_one_is_up() {
    let long = format!("HTTP/1.1 200 OK\r\n\r\n{}", "x".repeat(2 << 20));
    for (answer, wanted) in [
        (String::new(), Reading::Unreachable),
        ("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nhalf".to_owned(), Reading::Unreachable),
        ("HTTP/1.1 503 No\r\ncontent-length: 0\r\n\r\n".to_owned(), Reading::Down),
        ("not HTTP\r\n\r\n".to_owned(), Reading::Down),
        ("HTTP/1.1 302 Found\r\nlocation: /b\r\ncontent-length: 0\r\n\r\n".to_owned(), Reading::Up),
        (long, Reading::Up),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let address = format!("http://{}", listener.local_addr().expect("an address"));
        let start = answer.lines().next().unwrap_or_default().to_owned();
        drop(tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await?;
            let _request = stream.read(&mut [0; 1024]).await?;
            stream.write_all(answer.as_bytes()).await
        }));
        let probe: Probe = address.parse().expect("a probe");
        assert_eq!(probe.read(SOON).await, wanted, "{start:?}");
    }
    let no_port: Probe = "https://localhost/health".parse().expect("a probe");
    assert_eq!(no_port.to_string(), "https://localhost:443/health");
}

#[tokio::test]
async fn a_probe_never_reads_an_accepted_connection_as_silent() {
    let paused = TcpListener::bind(quorate_harness::ports::address()).await.expect("bind");
    let url = format!("http://{}", paused.local_addr().expect("an address"));
    let server = Server::new(&url, &Access::default()).expect("an address");
    let call = || {
        server.grpc(Duration::from_secs(1), |channel| async move {
            HealthClient::new(channel).check(HealthCheckRequest::default()).await
        })
    };
    let failure = call().await.expect_err("it never answers");
    assert!(matches!(failure, Failure::Broken(_)) && !failure.is_silence(), "{failure:?}");
    quorate_harness::ports::close(paused);
    assert!(call().await.expect_err("it is gone").is_silence());
}
