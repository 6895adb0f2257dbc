//! A prefix in an S3 bucket.

mod connection;

use std::path::Path;

use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _};
use object_store::aws::{AmazonS3, Checksum};
use object_store::path::Path as Key;
use object_store::{ObjectStore as _, ObjectStoreExt as _, PutPayload, WriteMultipart};

pub(super) use self::connection::S3Table;
use self::connection::{Connection, setting};
use super::BackupError;
use super::store::{Download, Upload};

/// The smallest part of an upload that S3 accepts. At most three parts are in memory.
const PART_BYTES_MIN: usize = 5 << 20;
/// Less than S3's limit of 10,000 parts, because an archive may be a little larger than its data.
const PARTS_MAX: u64 = 9_000;

/// The place of one cluster's backups.
#[derive(Debug, Clone, derive_more::Display)]
#[display("s3://{name}/{prefix}")]
pub(super) struct Bucket {
    name: String,
    prefix: Key,
    connection: Connection,
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b))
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
        let prefix = Key::parse(format!("{}/{cluster}", prefix.trim_end_matches('/')));
        let prefix = prefix.ok().filter(|_| is_name(name));
        let prefix = prefix.ok_or(("store", "expected s3://BUCKET/PREFIX".to_owned()))?;
        Ok(Self { name: name.to_owned(), prefix, connection: Connection::new(table, base)? })
    }

    fn client(&self) -> Result<AmazonS3, BackupError> {
        self.connection.builder(&self.name)?.build().map_err(|why| setting("endpoint", why))
    }

    /// Returns a client whose uploads carry a checksum. A bucket with Object Lock demands one, but
    /// some services refuse it, so this client is only the second choice.
    fn client_with_checksums(&self) -> Result<AmazonS3, BackupError> {
        let builder = self.connection.builder(&self.name)?;
        let client = builder.with_checksum_algorithm(Checksum::SHA256).build();
        client.map_err(|why| setting("endpoint", why))
    }

    /// Returns a client for an upload in parts. That cannot be repeated, so a trial goes first.
    async fn client_for_parts(&self, key: &Key) -> Result<AmazonS3, BackupError> {
        let plain = self.client()?;
        let mut trial = plain.put_multipart(key).await.map_err(self.failed("write to"))?;
        let part = trial.put_part(PutPayload::from_static(b"0")).await;
        if let Err(error) = trial.abort().await {
            tracing::warn!(%error, %key, "cannot abort an upload; its parts stay in the bucket");
        }
        let Err(error) = part else { return Ok(plain) };
        tracing::info!(%error, %key, "repeating an upload with a checksum");
        self.client_with_checksums()
    }

    fn key(&self, name: &str) -> Key {
        self.prefix.clone().join(name)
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
            let (key, bytes) = (self.key(name), PutPayload::from(bytes));
            let Err(error) = self.client()?.put(&key, bytes.clone()).await else { return Ok(()) };
            tracing::info!(%error, %key, "repeating an upload with a checksum");
            let written = self.client_with_checksums()?.put(&key, bytes).await;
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
            let (key, failed) = (self.key(name), self.failed("write to"));
            let part = usize::try_from(bytes / PARTS_MAX).unwrap_or(0).max(PART_BYTES_MIN);
            let patient = Self { connection: self.connection.for_parts(part), ..self.clone() };
            let begun =
                patient.client_for_parts(&key).await?.put_multipart(&key).await.map_err(&failed)?;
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

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, channel};

    use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

    use super::*;

    /// Starts a fake server on loopback. Returns its URL and the heads of its requests,
    /// in lower case. It refuses those without an answer.
    async fn fake(answer: fn(&str) -> Option<&'static str>) -> (String, Receiver<String>) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (seen, heads) = channel();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (mut stream, mut head) = (BufReader::new(stream), String::new());
                while stream.read_line(&mut head).await.unwrap() > 2 {}
                let head = head.to_lowercase();
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
                let mut body = vec![0; length.map_or(0, |it| it.parse().unwrap())];
                stream.read_exact(&mut body).await.unwrap();
                let (status, text) = answer(&head).map_or((400, ""), |text| (200, text));
                drop(seen.send(head));
                let headers =
                    format!("etag: 1\r\nconnection: close\r\ncontent-length: {}", text.len());
                let reply = format!("HTTP/1.1 {status} X\r\n{headers}\r\n\r\n{text}");
                stream.write_all(reply.as_bytes()).await.unwrap();
            }
        });
        (url, heads)
    }

    fn metadata_service(head: &str) -> Option<&'static str> {
        let keys = r#"{"AccessKeyId": "roleid", "SecretAccessKey": "s", "Token": "roletoken",
            "Expiration": "2999-01-01T00:00:00Z"}"#;
        let body = if head.contains("security-credentials/backup ") { keys } else { "backup" };
        head.contains(" /latest/").then_some(body)
    }

    /// Accepts an upload only with a signed checksum if it is `LOCKED`, and only without otherwise.
    fn store<const LOCKED: bool>(head: &str) -> Option<&'static str> {
        let has_checksum = head.contains(";x-amz-checksum-sha256;");
        let is_accepted = !head.starts_with("put ") || has_checksum == LOCKED;
        is_accepted.then_some("<Result><UploadId>1</UploadId><ETag>1</ETag></Result>")
    }

    #[test]
    fn objects_lie_under_the_prefix_that_is_listed() {
        let table = toml::from_str("credentials_file = 'f'").unwrap();
        let bucket = Bucket::new("backups/~zürich/50%", "demo", table, Path::new("")).unwrap();
        assert_eq!(bucket.prefix.as_ref(), "~zürich/50%/demo");
        assert_eq!(bucket.key("a.n1@1.tar").as_ref(), "~zürich/50%/demo/a.n1@1.tar");
    }

    #[tokio::test]
    async fn uploads_use_the_role_and_the_proxy_and_a_checksum_only_where_it_is_demanded() {
        for answer in [store::<true>, store::<false>] {
            let ((metadata, _), (endpoint, _)) =
                (fake(metadata_service).await, fake(|_| None).await);
            let (proxy, relayed) = fake(answer).await;
            let table = format!(
                "credentials = 'role'\nmetadata_endpoint = '{metadata}'\n\
                 endpoint = '{endpoint}'\nproxy = '{proxy}'"
            );
            let table = toml::from_str(&table).unwrap();
            let bucket = Bucket::new("backups", "demo", table, Path::new("")).unwrap();
            bucket.write("manifest", b"abc".to_vec()).await.unwrap();
            let (send, content) = tokio::sync::mpsc::channel(2);
            for piece in [Some("abc".into()), None] {
                send.try_send(piece).unwrap();
            }
            bucket.upload("archive", 3, content).await.unwrap();
            for head in relayed.try_iter() {
                assert!(head.contains(&format!(" {endpoint}/backups/demo/")), "{head}");
                assert!(
                    head.contains("credential=roleid/") && head.contains("roletoken"),
                    "{head}"
                );
            }
        }
    }
}
