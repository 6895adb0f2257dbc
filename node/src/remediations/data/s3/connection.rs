//! The way to an S3 service: its address, a proxy, and the credentials.
//!
//! Files are read for each operation. The environment, a proxy and a metadata service are used only
//! where a setting asks for them.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Setting, AwsCredentialProvider};
use object_store::client::{HttpClient, HttpConnector};
use object_store::{ClientOptions, RetryConfig};
use quorate_member::transport::{Access, Server, secret};
use serde::Deserialize;

use super::{BackupError, is_name};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest silence of the service. It counts from the start of a request, also during an upload.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The lowest speed at which each part of an upload may be sent.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 64 << 10;

/// The table `[adapter.data.s3]`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::remediations::data) struct S3Table {
    credentials_file: Option<PathBuf>,
    credentials: Option<String>,
    metadata_endpoint: Option<String>,
    proxy: Option<String>,
    endpoint: Option<String>,
    region: Option<String>,
    tls: Option<toml::Value>,
}

#[derive(Debug, Clone)]
pub(super) struct Connection {
    region: String,
    server: Server,
    read_timeout: Duration,
    /// `None` selects a role.
    credentials_file: Option<PathBuf>,
    metadata_endpoint: Option<Server>,
    proxy: Option<Server>,
    /// The folder of the configuration, and the table `tls`. Its files are read only when needed,
    /// because the gate loads this configuration too and must not depend on them.
    tls: (PathBuf, Option<toml::Value>),
}

/// Hands `object_store` a client with this crate's TLS settings.
#[derive(Debug)]
struct Connector(reqwest::Client);

impl HttpConnector for Connector {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}

impl Connector {
    /// Returns a client with the TLS settings of `server`.
    fn new(
        server: &Server,
        proxy: Option<&Server>,
        read_timeout: Duration,
    ) -> Result<Self, BackupError> {
        let tls = server.client_config("http/1.1").map_err(|why| setting("tls", why))?;
        let mut http = reqwest::Client::builder()
            .use_preconfigured_tls(tls)
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(read_timeout);
        if let Some(proxy) = proxy {
            let proxy = reqwest::Proxy::all(proxy.url("http"));
            http = http.proxy(proxy.map_err(|why| setting("proxy", why))?);
        }
        Ok(Self(http.build().map_err(|why| setting("endpoint", why))?))
    }
}

pub(super) fn setting(key: &str, why: impl Display) -> BackupError {
    BackupError::Failed(format!("[adapter.data.s3] {key}: {why}"))
}

/// Parses a URL without a path. An error is `key` and its cause.
fn origin(key: &'static str, url: &str) -> Result<Server, (&'static str, String)> {
    match Server::split(url, "http", true) {
        Ok((server, "" | "/")) => Ok(server),
        Ok(_) => Err((key, "remove the path from the URL".to_owned())),
        Err(_) if url.contains('@') => Err((key, "remove the login from the URL".to_owned())),
        Err(why) => Err((key, why)),
    }
}

impl Connection {
    /// Checks the table. An error is a key and its cause.
    pub(super) fn new(table: S3Table, base: &Path) -> Result<Self, (&'static str, String)> {
        let region = table.region.unwrap_or_else(|| "us-east-1".to_owned());
        if !is_name(&region) {
            return Err(("s3.region", "expected a name such as eu-west-1".to_owned()));
        }
        match (&table.credentials_file, table.credentials.as_deref()) {
            (Some(_), None) if table.metadata_endpoint.is_some() => {
                return Err(("s3.metadata_endpoint", "it needs credentials = \"role\"".to_owned()));
            }
            (Some(_), None) | (None, Some("role")) => {}
            _ => {
                let why = "set either credentials_file = \"FILE\" or credentials = \"role\"";
                return Err(("s3.credentials", why.to_owned()));
            }
        }
        if table.proxy.as_ref().is_some_and(|url| !url.starts_with("http:")) {
            return Err(("s3.proxy", "expected http://HOST:PORT".to_owned()));
        }
        let url = table.endpoint.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let optional = |key, url: Option<String>| url.map(|url| origin(key, &url)).transpose();
        Ok(Self {
            region,
            read_timeout: READ_TIMEOUT,
            server: origin("s3.endpoint", &url)?,
            credentials_file: table.credentials_file.map(|file| base.join(file)),
            metadata_endpoint: optional("s3.metadata_endpoint", table.metadata_endpoint)?,
            proxy: optional("s3.proxy", table.proxy)?,
            tls: (base.to_owned(), table.tls),
        })
    }

    /// Returns a connection that allows the time to send a part of `bytes`.
    pub(super) fn for_parts(&self, bytes: usize) -> Self {
        let sending = Duration::from_secs(bytes as u64 / UPLOAD_BYTES_PER_SECOND_MIN);
        Self { read_timeout: READ_TIMEOUT + sending, ..self.clone() }
    }

    /// Returns a builder for a client of `bucket`, with credentials.
    pub(super) fn builder(&self, bucket: &str) -> Result<AmazonS3Builder, BackupError> {
        let retry_timeout = Duration::from_secs(30);
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(bucket)
            .with_region(&self.region)
            .with_retry(RetryConfig { max_retries: 3, retry_timeout, ..RetryConfig::default() });
        if let Some(path) = &self.credentials_file {
            let file = format!("credentials_file {}", path.display());
            let text = secret::read(path).map_err(|why| setting(&file, why))?;
            let keys = Keys::parse(&text).map_err(|why| setting(&file, why))?;
            // With both keys set, the builder uses none of its other sources of credentials.
            builder = builder.with_access_key_id(keys.id).with_secret_access_key(keys.secret);
            if let Some(token) = keys.token {
                builder = builder.with_token(token);
            }
        } else {
            let variable = |key: Setting| std::env::var(key.as_ref().to_ascii_uppercase()).ok();
            let role = self.role(builder.clone(), variable)?;
            builder = builder.with_credentials(role);
        }
        let access = Access::new(&self.tls.0, self.tls.1.clone(), None);
        let server = self.server.clone().with(&access.map_err(|why| setting("tls", why))?);
        Ok(builder
            .with_endpoint(server.url("http"))
            .with_disable_bulk_delete(true)
            .with_http_connector(Connector::new(&server, self.proxy.as_ref(), self.read_timeout)?))
    }

    /// Returns the source of a role's credentials. Its own client trusts the system's roots.
    fn role(
        &self,
        mut builder: AmazonS3Builder,
        variable: impl Fn(Setting) -> Option<String>,
    ) -> Result<AwsCredentialProvider, BackupError> {
        let refuse = |why: &str| setting("credentials", why);
        let sts = variable(Setting::StsEndpoint).filter(|_| self.metadata_endpoint.is_none());
        let sts = sts.unwrap_or_else(|| format!("https://sts.{}.amazonaws.com", self.region));
        let sts = origin("", &sts).ok().filter(Server::is_secure);
        let sts = sts.ok_or_else(|| refuse("set AWS_ENDPOINT_URL_STS to https://HOST:PORT"))?;
        let pairs = [
            (Setting::WebIdentityTokenFile, Setting::RoleArn),
            (Setting::ContainerCredentialsFullUri, Setting::ContainerAuthorizationTokenFile),
        ];
        // Only STS is remote. The other sources hand out secrets to whoever asks, so no proxy may.
        let mut proxy = None;
        if let Some(server) = &self.metadata_endpoint {
            builder = builder.with_metadata_endpoint(server.url("http"));
        } else {
            for (first, second) in pairs {
                let Some(value) = variable(first) else { continue };
                // The builder would take the instance's role instead.
                let other = variable(second).ok_or_else(|| {
                    let [first, second] = [first, second].map(|it| it.as_ref().to_uppercase());
                    refuse(&format!("{first} is set; set {second} too"))
                })?;
                builder = builder.with_config(first, value).with_config(second, other);
            }
            for key in [Setting::ContainerCredentialsRelativeUri, Setting::RoleSessionName] {
                if let Some(value) = variable(key) {
                    builder = builder.with_config(key, value);
                }
            }
            builder = builder.with_config(Setting::StsEndpoint, sts.url("http"));
            proxy = variable(Setting::WebIdentityTokenFile).and(self.proxy.as_ref());
        }
        let client =
            builder.with_http_connector(Connector::new(&sts, proxy, READ_TIMEOUT)?).build();
        Ok(client.map_err(|why| setting("credentials", why))?.credentials().clone())
    }
}

/// The values of an AWS credentials file.
struct Keys<'a> {
    id: &'a str,
    secret: &'a str,
    token: Option<&'a str>,
}

impl<'a> Keys<'a> {
    /// Reads the profile `default`, or the lines before any profile. Errors quote nothing.
    fn parse(text: &'a str) -> Result<Self, String> {
        let (mut values, mut is_default) = (Vec::new(), true);
        for line in text.split(['\n', '\r']).map(str::trim) {
            if let Some(profile) = line.strip_prefix('[') {
                is_default = profile.trim_end_matches(']').trim() == "default";
            } else if let Some((key, value)) = line.split_once('=').filter(|_| is_default) {
                let value = value.split_once(" #").map_or(value, |(value, _comment)| value);
                let value = value.split_once(" ;").map_or(value, |(value, _comment)| value);
                values.push((key.trim(), value.trim().trim_matches('"')));
            }
        }
        let get = |name: &str| {
            let found = values.iter().rfind(|(key, _)| key.eq_ignore_ascii_case(name));
            match found.map(|(_, value)| *value).filter(|value| !value.is_empty()) {
                Some(value) if !value.bytes().all(|byte| byte.is_ascii_graphic()) => {
                    Err(format!("{name} has a space or a character that is not ASCII; remove it"))
                }
                value => Ok(value),
            }
        };
        let need = |name: &str| {
            get(name)?.ok_or_else(|| format!("add the line `{name} = …` under [default]"))
        };
        let (id, secret) = (need("aws_access_key_id")?, need("aws_secret_access_key")?);
        Ok(Self { id, secret, token: get("aws_session_token")? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connection(table: &str) -> Result<Connection, (&'static str, String)> {
        Connection::new(toml::from_str(table).unwrap(), Path::new(""))
    }

    #[test]
    fn a_role_is_used_only_where_it_is_the_one_source_of_credentials() {
        for (table, key) in [
            ("", "s3.credentials"),
            ("credentials = 'file'", "s3.credentials"),
            ("credentials = 'role'\ncredentials_file = 'f'", "s3.credentials"),
            ("credentials_file = 'f'\nmetadata_endpoint = 'http://m'", "s3.metadata_endpoint"),
            ("credentials_file = 'f'\nproxy = 'http://ada:abc@proxy'", "s3.proxy"),
        ] {
            assert_eq!(connection(table).unwrap_err().0, key, "{table}");
        }
    }

    #[test]
    fn the_part_of_a_terabyte_may_be_sent_at_a_megabit_per_second() {
        let part = (1 << 40) / 9_000;
        let limit = connection("credentials_file = 'f'").unwrap().for_parts(part).read_timeout;
        assert!(limit.as_secs() * 125_000 > part as u64, "{limit:?}");
    }

    #[test]
    fn an_incomplete_or_plaintext_role_is_refused() {
        let connection = connection("credentials = 'role'").unwrap();
        for (key, wanted) in [
            (Setting::WebIdentityTokenFile, "set AWS_ROLE_ARN too"),
            (Setting::ContainerCredentialsFullUri, "AUTHORIZATION_TOKEN_FILE too"),
            (Setting::StsEndpoint, "https://HOST:PORT"),
        ] {
            let variable = |it| (it == key).then(|| "http://127.0.0.1:1".to_owned());
            let refused = connection.role(AmazonS3Builder::new(), variable).unwrap_err();
            assert!(refused.to_string().contains(wanted), "{refused}");
        }
    }

    #[test]
    fn the_default_profile_is_read_and_errors_quote_no_secret() {
        let text = "# keys\r\n[other]\r\naws_access_key_id = no\r\n[default]\r\n\
                    AWS_ACCESS_KEY_ID=id\r\n\taws_secret_access_key = a=b # ours\r\n";
        let keys = Keys::parse(text).unwrap();
        assert_eq!((keys.id, keys.secret, keys.token), ("id", "a=b", None));
        for bad in ["hunter2", "aws_access_key_id = hunter2", "aws_access_key_id = hunter2 x"] {
            let refused = Keys::parse(bad).map(drop).unwrap_err();
            assert!(refused.contains("aws_") && !refused.contains("hunter2"), "{refused}");
        }
    }
}
