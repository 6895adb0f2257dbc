//! A prefix in an S3 bucket.
//!
//! The credentials come from one file, which is read for each operation. Nothing else is consulted:
//! no environment variable, no proxy and no instance metadata service.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _};
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::client::{HttpClient, HttpConnector};
use object_store::path::Path as Key;
use object_store::{
    ClientOptions, ObjectStore as _, ObjectStoreExt as _, RetryConfig, WriteMultipart,
};
use serde::Deserialize;

use super::BackupError;
use super::store::{Download, Upload};
use crate::transport::{Access, Server, secret};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest silence within a request.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The smallest part of an upload that S3 accepts. At most three parts are in memory.
const PART_BYTES_MIN: usize = 5 << 20;
/// Less than S3's limit of 10,000 parts, because an archive may be a little larger than its data.
const PARTS_MAX: u64 = 9_000;

/// The table `[adapter.data.s3]`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct S3Table {
    credentials_file: PathBuf,
    endpoint: Option<String>,
    region: Option<String>,
    tls: Option<config::Value>,
}

/// The address of one cluster's backups, and the place of the credentials.
#[derive(Debug, Clone)]
pub(super) struct Bucket {
    name: String,
    prefix: Key,
    region: String,
    server: Server,
    credentials: PathBuf,
    /// The folder of the configuration, and the table `tls`. Its files are read only when needed,
    /// because the gate loads this configuration too and must not depend on them.
    tls: (PathBuf, Option<config::Value>),
}

impl fmt::Display for Bucket {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "s3://{}/{}", self.name, self.prefix)
    }
}

/// Hands `object_store` a client with this crate's TLS settings.
#[derive(Debug)]
struct Connector(reqwest::Client);

impl HttpConnector for Connector {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}

impl Bucket {
    /// Checks `bucket/prefix` and the table. An error is a key and its cause.
    pub(super) fn new(
        place: &str,
        cluster: &str,
        table: S3Table,
        base: &Path,
    ) -> Result<Self, (&'static str, String)> {
        let (name, prefix) = place.split_once('/').unwrap_or((place, ""));
        let is_name = |text: &str| {
            !text.is_empty()
                && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b))
        };
        let prefix = Key::parse(format!("{}/{cluster}", prefix.trim_end_matches('/')));
        let prefix = prefix.ok().filter(|_| is_name(name));
        let prefix = prefix.ok_or(("store", "expected s3://BUCKET/PREFIX".to_owned()))?;
        let region = table.region.unwrap_or_else(|| "us-east-1".to_owned());
        if !is_name(&region) {
            return Err(("s3.region", "expected a name such as eu-west-1".to_owned()));
        }
        let url = table.endpoint.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let server = match Server::split(&url, "http", true) {
            Ok((server, "" | "/")) => server,
            Ok(_) => return Err(("s3.endpoint", "remove the path from the URL".to_owned())),
            Err(why) => return Err(("s3.endpoint", why)),
        };
        let (name, credentials) = (name.to_owned(), base.join(table.credentials_file));
        Ok(Self { name, prefix, region, server, credentials, tls: (base.to_owned(), table.tls) })
    }

    fn client(&self) -> Result<AmazonS3, BackupError> {
        let setting = |key: &str, why: &dyn fmt::Display| {
            BackupError::Failed(format!("[adapter.data.s3] {key}: {why}"))
        };
        let file = format!("credentials_file {}", self.credentials.display());
        let text = secret::read(&self.credentials).map_err(|why| setting(&file, &why))?;
        let keys = Keys::parse(&text).map_err(|why| setting(&file, &why))?;
        let access = Access::new(&self.tls.0, self.tls.1.clone(), None);
        let server = self.server.clone().with(&access.map_err(|why| setting("tls", &why))?);
        let http = reqwest::Client::builder()
            .use_preconfigured_tls(
                server.client_config("http/1.1").map_err(|why| setting("tls", &why))?,
            )
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(READ_TIMEOUT)
            .build()
            .map_err(|why| setting("endpoint", &why))?;
        let retry_timeout = Duration::from_secs(30);
        // With both keys set, the builder uses none of its other sources of credentials.
        let mut builder = AmazonS3Builder::new()
            .with_access_key_id(keys.id)
            .with_secret_access_key(keys.secret)
            .with_bucket_name(&self.name)
            .with_region(&self.region)
            .with_endpoint(server.url("http"))
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig { max_retries: 3, retry_timeout, ..RetryConfig::default() })
            .with_http_connector(Connector(http));
        if let Some(token) = keys.token {
            builder = builder.with_token(token);
        }
        builder.build().map_err(|why| setting("endpoint", &why))
    }

    fn key(&self, name: &str) -> Key {
        Key::from(format!("{}/{name}", self.prefix))
    }

    fn failed(&self, verb: &'static str) -> impl Fn(object_store::Error) -> BackupError + use<> {
        let place = self.to_string();
        move |error| {
            let cause = quorate_attest::terminal::escape(&error.to_string()).to_string();
            BackupError::Failed(format!(
                "cannot {verb} {place}: {cause}; check that the bucket exists, and [adapter.data.s3]"
            ))
        }
    }

    pub(super) fn names(&self) -> BoxFuture<'_, Result<Vec<String>, BackupError>> {
        Box::pin(async move {
            let listed = self.client()?.list_with_delimiter(Some(&self.prefix)).await;
            let objects = listed.map_err(self.failed("list"))?.objects;
            Ok(objects.iter().filter_map(|it| it.location.filename()).map(str::to_owned).collect())
        })
    }

    pub(super) fn open<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<Download>, BackupError>> {
        Box::pin(async move {
            let found = match self.client()?.get(&self.key(name)).await {
                Err(object_store::Error::NotFound { .. }) => return Ok(None),
                found => found.map_err(self.failed("read from"))?,
            };
            let length = found.meta.size;
            Ok(Some((length, found.into_stream().map_err(self.failed("read from")).boxed())))
        })
    }

    pub(super) fn write<'a>(
        &'a self,
        name: &'a str,
        bytes: Vec<u8>,
    ) -> BoxFuture<'a, Result<(), BackupError>> {
        Box::pin(async move {
            let written = self.client()?.put(&self.key(name), bytes.into()).await;
            written.map(drop).map_err(self.failed("write to"))
        })
    }

    pub(super) fn upload<'a>(
        &'a self,
        name: &'a str,
        bytes: u64,
        mut content: Upload,
    ) -> BoxFuture<'a, Result<(), BackupError>> {
        Box::pin(async move {
            let failed = self.failed("write to");
            let begun = self.client()?.put_multipart(&self.key(name)).await.map_err(&failed)?;
            let part = usize::try_from(bytes / PARTS_MAX).unwrap_or(0).max(PART_BYTES_MIN);
            let mut upload = WriteMultipart::new_with_chunk_size(begun, part);
            let cause = loop {
                match content.recv().await {
                    Some(Some(chunk)) => upload.put(chunk),
                    Some(None) => return upload.finish().await.map(drop).map_err(&failed),
                    None => break BackupError::Failed("the backup was cut off".to_owned()),
                }
                if let Err(error) = upload.wait_for_capacity(2).await {
                    break failed(error);
                }
            };
            if let Err(error) = upload.abort().await {
                tracing::warn!(%error, name, "cannot abort an upload; its parts stay in the bucket");
            }
            Err(cause)
        })
    }

    pub(super) fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), BackupError>> {
        Box::pin(async move {
            match self.client()?.delete(&self.key(name)).await {
                Err(object_store::Error::NotFound { .. }) => Ok(()),
                deleted => deleted.map_err(self.failed("delete from")),
            }
        })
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
