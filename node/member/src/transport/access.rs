//! The tables `tls` and `auth` of a probe or an adapter.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use base64ct::{Base64, Encoding as _};
use http::HeaderValue;
use rustls::pki_types::DnsName;
use thiserror::Error;
use zeroize::Zeroizing;

use super::tls::Tls;
use super::{Failure, secret};

const TLS_KEYS: &[&str] = &["ca", "certificate", "key", "server_name"];
const AUTH_KEYS: &[&str] = &["user", "password_file", "token_file"];
const AUTH_FORMS: &str = "write auth = { user = \"NAME\", password_file = \"FILE\" } or auth = { token_file = \"FILE\" }";

/// TLS settings and the location of credentials. The default trusts the system's root certificates
/// and sends no credentials.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Access {
    pub(super) tls: Option<Box<Tls>>,
    auth: Option<Auth>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Auth {
    Password { user: String, file: PathBuf },
    Token(PathBuf),
}

/// Credentials, as just read from their file.
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum Credentials {
    /// A user name and its password.
    Password { user: String, password: Zeroizing<String> },
    /// A bearer token.
    Token(Zeroizing<String>),
}

impl fmt::Debug for Credentials {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Credentials(***)")
    }
}

/// A refused `tls` or `auth` setting.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{key} = {value:?}: {why}")]
pub struct AccessInvalid {
    /// The key, for example `tls.ca`.
    pub key: &'static str,
    /// Its value, or `***` where that may be a secret.
    pub value: String,
    /// The cause and the next step.
    pub why: String,
}

impl AccessInvalid {
    pub(super) fn file(key: &'static str, file: &Path, why: impl Into<String>) -> Self {
        Self { key, value: file.display().to_string(), why: why.into() }
    }

    fn hidden(key: &'static str, why: impl Into<String>) -> Self {
        Self { key, value: "***".to_owned(), why: why.into() }
    }
}

impl Access {
    /// Reads the two tables and checks every file that they name. Relative paths start at `base`.
    ///
    /// # Errors
    /// [`AccessInvalid`] for an unknown key, an incomplete pair or an unusable file.
    pub fn new(
        base: &Path,
        tls: Option<toml::Value>,
        auth: Option<toml::Value>,
    ) -> Result<Self, AccessInvalid> {
        let tls = tls.map(|table| read_tls(base, table).map(Box::new)).transpose()?;
        let auth = auth.map(|table| read_auth(base, table)).transpose()?;
        let access = Self { tls, auth };
        access.read_credentials()?;
        Ok(access)
    }

    /// Reads the credentials from their file, if any are configured.
    ///
    /// # Errors
    /// [`Failure::Local`] if the file has become unusable.
    pub fn credentials(&self) -> Result<Option<Credentials>, Failure> {
        Ok(self.read_credentials()?)
    }

    /// Checks that a `tls` table applies to some address, so that plain text is not mistaken for TLS.
    ///
    /// # Errors
    /// [`AccessInvalid`] if there is such a table and no address uses TLS.
    pub fn check_tls_used(&self, any_address_uses_tls: bool) -> Result<(), AccessInvalid> {
        if self.tls.is_none() || any_address_uses_tls {
            return Ok(());
        }
        let why = "no address uses TLS; change the scheme (https, grpcs, jsonrpcs, etcds, wss) or \
                   remove the table";
        Err(AccessInvalid { key: "tls", value: "{ ... }".to_owned(), why: why.to_owned() })
    }

    /// Returns whether credentials are configured.
    #[must_use]
    pub fn has_auth(&self) -> bool {
        self.auth.is_some()
    }

    /// Takes the TLS settings of `outer` if there are none here. Credentials are never inherited.
    pub fn or_tls_of(self, outer: &Self) -> Self {
        Self { tls: self.tls.or_else(|| outer.tls.clone()), ..self }
    }

    /// Builds the `authorization` header: `Basic` for a password, `Bearer` for a token.
    pub fn authorization(&self) -> Result<Option<HeaderValue>, Failure> {
        let text = Zeroizing::new(match self.credentials()? {
            None => return Ok(None),
            Some(Credentials::Token(token)) => format!("Bearer {}", *token),
            Some(Credentials::Password { user, password }) => {
                let pair = Zeroizing::new(format!("{user}:{}", *password));
                format!("Basic {}", *Zeroizing::new(Base64::encode_string(pair.as_bytes())))
            }
        });
        let mut header = HeaderValue::from_str(&text)
            .map_err(|_| Failure::Local("the credentials do not fit into a header".into()))?;
        header.set_sensitive(true);
        Ok(Some(header))
    }

    fn read_credentials(&self) -> Result<Option<Credentials>, AccessInvalid> {
        let read = |key, file: &Path, allowed: fn(char) -> bool| {
            let secret = secret::read(file).map_err(|why| AccessInvalid::file(key, file, why))?;
            if secret.chars().all(allowed) {
                return Ok(secret);
            }
            let why =
                "it holds several lines or a character that cannot be sent; keep only the secret";
            Err(AccessInvalid::file(key, file, why))
        };
        Ok(match &self.auth {
            None => None,
            Some(Auth::Password { user, file }) => {
                let password = read("auth.password_file", file, |c| !c.is_control())?;
                Some(Credentials::Password { user: user.clone(), password })
            }
            Some(Auth::Token(file)) => {
                Some(Credentials::Token(read("auth.token_file", file, |c| c.is_ascii_graphic())?))
            }
        })
    }
}

/// Reads a table of strings. Unlike serde's errors, these never repeat a value: it may be a secret
/// that was pasted into the wrong place.
fn strings(
    name: &'static str,
    table: toml::Value,
    known: &[&str],
) -> Result<BTreeMap<String, String>, AccessInvalid> {
    let refuse = |problem: String| {
        let keys = known.join(", ");
        let why =
            format!("{problem}; the keys of this table are {keys}, and secrets go into files");
        AccessInvalid::hidden(name, why)
    };
    let toml::Value::Table(table) = table else { return Err(refuse("it is not a table".into())) };
    let entry = |(key, value): (String, toml::Value)| match value.as_str() {
        _ if !known.contains(&key.as_str()) => Err(refuse(format!("unknown key `{key}`"))),
        Some(text) if !text.is_empty() && !text.contains("-----BEGIN") => {
            Ok((key, text.to_owned()))
        }
        Some(_) | None => Err(refuse(format!("`{key}` is not a path or a name"))),
    };
    table.into_iter().map(entry).collect()
}

fn read_tls(base: &Path, table: toml::Value) -> Result<Tls, AccessInvalid> {
    let table = strings("tls", table, TLS_KEYS)?;
    let path = |key| table.get(key).map(|path| base.join(path));
    let identity = match (path("certificate"), path("key")) {
        (Some(certificate), Some(key)) => Some((certificate, key)),
        (None, None) => None,
        (Some(file), None) => {
            return Err(AccessInvalid::file("tls.certificate", &file, "set tls.key as well"));
        }
        (None, Some(file)) => {
            return Err(AccessInvalid::file("tls.key", &file, "set tls.certificate as well"));
        }
    };
    let server_name = table.get("server_name").cloned();
    if let Some(name) = server_name.as_deref().filter(|name| DnsName::try_from(*name).is_err()) {
        let why = "it is not a DNS name; use one from the server's certificate, or remove the key \
                   to check the host of the address";
        return Err(AccessInvalid { key: "tls.server_name", value: name.into(), why: why.into() });
    }
    let tls = Tls { ca: path("ca"), identity, server_name };
    tls.client_config()?;
    Ok(tls)
}

fn read_auth(base: &Path, table: toml::Value) -> Result<Auth, AccessInvalid> {
    let table = strings("auth", table, AUTH_KEYS)?;
    let path = |key| table.get(key).map(|path| base.join(path));
    match (table.get("user"), path("password_file"), path("token_file")) {
        (Some(user), Some(file), None) if !user.contains(':') => {
            Ok(Auth::Password { user: user.clone(), file })
        }
        (None, None, Some(file)) => Ok(Auth::Token(file)),
        _ => Err(AccessInvalid::hidden("auth", AUTH_FORMS)),
    }
}
