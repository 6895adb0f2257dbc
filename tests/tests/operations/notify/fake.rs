//! A FAKE of Slack, PagerDuty and a webhook receiver: it records requests and answers as told.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use quorate_platform::tls::{ClientAuth, TlsMaterial};
use quorate_tests::wait;
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::WITHIN;

/// A status that stands for no answer at all.
pub(super) const HANG: u16 = 0;

#[derive(Debug, Clone)]
pub(super) struct Delivery {
    pub(super) path: String,
    pub(super) headers: HeaderMap,
    pub(super) text: String,
    pub(super) json: Value,
    pub(super) status: u16,
    pub(super) at: Instant,
}

#[derive(Default)]
struct Memory {
    received: Vec<Delivery>,
    /// By path, the next statuses; the last one stays. The default is 200.
    statuses: BTreeMap<String, Vec<u16>>,
}

pub(super) struct FakeSink {
    address: SocketAddr,
    memory: Arc<watch::Sender<Memory>>,
}

async fn receive(
    State(memory): State<Arc<watch::Sender<Memory>>>,
    uri: Uri,
    headers: HeaderMap,
    text: String,
) -> (StatusCode, [(&'static str, &'static str); 2], String) {
    let (path, mut status) = (uri.path().to_owned(), 200);
    memory.send_modify(|memory| {
        if let Some(next) = memory.statuses.get_mut(&path) {
            status = if next.len() > 1 { next.remove(0) } else { next[0] };
        }
        let (json, at) = (serde_json::from_str(&text).unwrap_or_default(), Instant::now());
        memory.received.push(Delivery { path: path.clone(), headers, text, json, status, at });
    });
    let Ok(code) = StatusCode::from_u16(status) else { return std::future::pending().await };
    let delay = if status == 429 { "3" } else { "0" };
    (code, [("retry-after", delay), ("location", "/redirected")], format!("this is {path}"))
}

impl FakeSink {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let (address, memory) = (listener.local_addr().expect("bound"), Arc::default());
        let router = axum::Router::new().fallback(receive).with_state(Arc::clone(&memory));
        tokio::spawn(async { axum::serve(listener, router).await });
        Self { address, memory }
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    /// Also serves HTTPS, with the certificate in `folder`, and returns that URL of `path`.
    pub(super) async fn tls_url(&self, folder: &Path, path: &str) -> String {
        let [certificate, key, ca] = ["tls.pem", "tls.key", "ca.pem"].map(|it| folder.join(it));
        let material = TlsMaterial::load(&certificate, &key, &ca).expect("a certificate");
        let config = material.server_config(ClientAuth::Optional).expect("a configuration");
        let (acceptor, plain) = (tokio_rustls::TlsAcceptor::from(config), self.address);
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("https://{}{path}", listener.local_addr().expect("bound"));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let accepting = acceptor.accept(stream);
                tokio::spawn(async move {
                    let (mut outer, mut inner) =
                        (accepting.await?, TcpStream::connect(plain).await?);
                    tokio::io::copy_bidirectional(&mut outer, &mut inner).await
                });
            }
        });
        url
    }

    pub(super) fn answer(&self, path: &str, statuses: &[u16]) {
        self.memory.send_modify(|it| drop(it.statuses.insert(path.to_owned(), statuses.to_vec())));
    }

    pub(super) fn received(&self, path: &str) -> Vec<Delivery> {
        self.memory.borrow().received.iter().filter(|it| it.path == path).cloned().collect()
    }

    /// Waits for a request at `path` that satisfies `wanted`.
    pub(super) async fn first(&self, path: &str, wanted: impl Fn(&Delivery) -> bool) -> Delivery {
        let found = wait::until_or(WITHIN, async || self.received(path).into_iter().find(&wanted));
        found.await.unwrap_or_else(|| {
            let all: Vec<String> = self.received(path).into_iter().map(|it| it.text).collect();
            panic!("{path} got only:\n{}", all.join("\n"))
        })
    }

    /// Waits until `/hook` has accepted an event of this type.
    pub(super) async fn event(&self, kind: &str) -> Value {
        self.first("/hook", |it| it.status == 200 && it.json["type"] == kind).await.json
    }
}
