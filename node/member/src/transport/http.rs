//! HTTP requests, made with reqwest.
//!
//! One connection per request, with no proxy, redirect or retry: a request reaches the configured
//! server at most once. At most 1 MiB of the answer is read, unless the caller allows more.

use std::fmt;
use std::io;

use futures::future::BoxFuture;
use http::HeaderMap;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::failure::{causes, root_cause, tls_cause};
use super::{Access, Failure, Server};

const ALPN: &str = "http/1.1";
const ANSWER_MIB_MAX: usize = 1;

/// A server, a path on it, and the conditions that a probe puts on the JSON answer.
#[derive(Clone, PartialEq, Eq)]
pub struct HttpAddress {
    server: Server,
    path: String,
    says: Vec<FieldCondition>,
}

/// One condition `name=value`; a dot in the name goes into an object.
#[derive(Debug, Clone, PartialEq, Eq)]
struct FieldCondition {
    name: String,
    value: String,
}

/// A server's complete answer.
pub struct HttpAnswer {
    /// Its status code.
    pub status: u16,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its body.
    pub body: Vec<u8>,
}

impl HttpAnswer {
    /// Returns whether the status is 2xx.
    pub fn is_ok(&self) -> bool {
        (200..300).contains(&self.status)
    }
}

impl HttpAddress {
    /// Parses a URL of the scheme `plain`, or that with an `s` appended for TLS.
    pub fn parse(url: &str, plain: &str) -> Result<Self, String> {
        let (server, rest) = Server::split(url, plain, true)?;
        let (path, conditions) = rest.split_once('#').map_or((rest, None), |(p, c)| (p, Some(c)));
        let says = conditions.into_iter().flat_map(|all| all.split('&')).map(FieldCondition::parse);
        let says =
            says.collect::<Option<_>>().ok_or("a condition after # is written name=value")?;
        let path = if path.starts_with('/') { path.to_owned() } else { format!("/{path}") };
        Ok(Self { server, path, says })
    }

    /// Replaces the TLS settings and credentials.
    pub fn with(self, access: &Access) -> Self {
        Self { server: self.server.with(access), ..self }
    }

    /// Returns the server that it is on.
    pub fn server(&self) -> &Server {
        &self.server
    }

    /// Returns the whole URL under the scheme `plain`.
    pub fn url(&self, plain: &str) -> String {
        format!("{}{}", self.server.url(plain), self.path)
    }

    /// Returns the URL without its query, which may hold a secret.
    pub fn shown(&self, plain: &str) -> String {
        format!("{}{}", self.server.url(plain), self.path.split('?').next().unwrap_or_default())
    }

    /// Returns whether a probe has to read the answer's body.
    pub(crate) fn has_conditions(&self) -> bool {
        !self.says.is_empty()
    }

    /// Checks the conditions against a JSON body.
    pub(crate) fn conditions_hold(&self, body: &[u8]) -> bool {
        let answer: Value = serde_json::from_slice(body).unwrap_or_default();
        self.says.iter().all(|says| says.holds(&answer))
    }

    /// Sends one request and reads the answer. The caller sets the deadline.
    pub async fn request(
        &self,
        method: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<HttpAnswer, Failure> {
        self.request_up_to(ANSWER_MIB_MAX, method, headers, body).await
    }

    /// Like [`Self::request`], for an answer of at most `mib` MiB.
    pub async fn request_up_to(
        &self,
        mib: usize,
        method: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<HttpAnswer, Failure> {
        match self.exchange(mib, method, headers, body).await? {
            (answer, true) => Ok(answer),
            (_, false) => Err(Failure::Malformed(format!("the answer is longer than {mib} MiB"))),
        }
    }

    /// Sends a `GET` and reads the answer up to the limit. Also returns whether it is complete.
    pub(crate) fn get_prefix(&self) -> BoxFuture<'_, Result<(HttpAnswer, bool), Failure>> {
        self.exchange(ANSWER_MIB_MAX, "GET", &[], b"")
    }

    fn exchange<'a>(
        &'a self,
        mib: usize,
        method: &'a str,
        headers: &'a [(&'a str, &'a str)],
        body: &'a [u8],
    ) -> BoxFuture<'a, Result<(HttpAnswer, bool), Failure>> {
        Box::pin(async move {
            let request = self.build(method, headers, body).await?;
            let result = Box::pin(receive(request, mib << 20))
                .await
                .map_err(|error| self.failure_of(&error));
            let maybe_tls = match &result {
                // Go and nginx answer plain text on a TLS port with 400.
                Ok((answer, _)) => answer.status == 400 && !self.server.is_secure(),
                Err(failure) => matches!(failure, Failure::Broken(_) | Failure::Malformed(_)),
            };
            if maybe_tls && let Some(mistake) = self.server.tls_mistake(ALPN).await {
                return Err(mistake);
            }
            result
        })
    }

    async fn build(
        &self,
        method: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<reqwest::RequestBuilder, Failure> {
        let invalid = |error: &(dyn std::error::Error + 'static)| {
            Failure::Local(format!("the request cannot be built: {}", root_cause(error)))
        };
        let mut url = reqwest::Url::parse(&self.url("http")).map_err(|e| invalid(&e))?;
        let mut client = reqwest::Client::builder()
            .use_preconfigured_tls(self.server.client_config(ALPN)?)
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .retry(reqwest::retry::never())
            .pool_max_idle_per_host(0);
        if let Some(name) = self.server.server_name() {
            // reqwest takes the TLS name from the URL, so that name must resolve to the real host.
            url.set_host(Some(name)).map_err(|e| invalid(&e))?;
        }
        let addresses = self.server.addresses().await?;
        client = client.resolve_to_addrs(url.host_str().unwrap_or_default(), &addresses);
        let method = reqwest::Method::from_bytes(method.as_bytes()).map_err(|e| invalid(&e))?;
        let client = client.build().map_err(|e| invalid(&e))?;
        let mut request = client.request(method, url).header("connection", "close");
        if let Some(credentials) = self.server.access().authorization()? {
            request = request.header("authorization", credentials);
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        Ok(request.body(body.to_vec()))
    }

    fn failure_of(&self, error: &reqwest::Error) -> Failure {
        use io::ErrorKind::{
            BrokenPipe, ConnectionReset, InvalidData, InvalidInput, UnexpectedEof,
        };
        let why = root_cause(error);
        let kind = causes(error).filter_map(|cause| cause.downcast_ref::<io::Error>()).last();
        let kind = kind.map(io::Error::kind);
        let hung_up = matches!(kind, Some(BrokenPipe | ConnectionReset | UnexpectedEof));
        let unparsable = causes(error)
            .any(|cause| cause.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_parse));
        if error.is_builder() {
            Failure::Local(format!("the request cannot be built: {why}"))
        } else if error.is_connect() && !hung_up && tls_cause(error).is_none() {
            Failure::connecting(io::Error::new(kind.unwrap_or(io::ErrorKind::Other), why))
        } else if error.is_connect() && self.server.is_secure() {
            Failure::Tls(why)
        } else if unparsable || matches!(kind, Some(InvalidData | InvalidInput)) {
            Failure::Malformed(format!("the answer is not HTTP: {why}"))
        } else {
            Failure::Broken(why)
        }
    }

    /// Returns the same server with another path.
    pub fn at(&self, path: &str) -> Self {
        Self { server: self.server.clone(), path: path.to_owned(), says: Vec::new() }
    }

    /// Returns the same server with `segment` added to the path, percent-encoded.
    pub fn child(&self, segment: &str) -> Self {
        const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
        let segment = utf8_percent_encode(segment, ESCAPED);
        self.at(&format!("{}/{segment}", self.path.trim_end_matches('/')))
    }
}

impl FieldCondition {
    fn parse(text: &str) -> Option<Self> {
        let (name, value) = text.split_once('=')?;
        let (name, value) = (name.to_owned(), value.to_owned());
        (!name.is_empty()).then_some(Self { name, value })
    }

    fn holds(&self, answer: &Value) -> bool {
        let found = self.name.split('.').try_fold(answer, |value, name| value.get(name));
        match found {
            Some(Value::String(text)) => *text == self.value,
            Some(other) => self.value == format!("{other}"),
            None => false,
        }
    }
}

async fn receive(
    request: reqwest::RequestBuilder,
    max: usize,
) -> reqwest::Result<(HttpAnswer, bool)> {
    let mut response = request.send().await?;
    let (status, headers) = (response.status().as_u16(), response.headers().clone());
    let mut answer = HttpAnswer { status, headers, body: Vec::new() };
    while let Some(chunk) = response.chunk().await? {
        if answer.body.len() + chunk.len() > max {
            return Ok((answer, false));
        }
        answer.body.extend_from_slice(&chunk);
    }
    Ok((answer, true))
}

impl fmt::Debug for HttpAddress {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "HttpAddress({})", self.shown("http"))
    }
}

impl fmt::Display for HttpAddress {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}{}", self.server.authority(), self.path)?;
        for (at, FieldCondition { name, value }) in self.says.iter().enumerate() {
            write!(out, "{}{name}={value}", if at == 0 { '#' } else { '&' })?;
        }
        Ok(())
    }
}
