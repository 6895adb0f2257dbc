//! The `redis` probe: the server answers `PING`.
//!
//! A refusal counts as an answer, so no login is needed. A restart would not cure a missing master or
//! a full disk, and might lose data.

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

use super::Examination;
use crate::transport::{Failure, Server};

/// Redis ignores ALPN.
const ALPN: &str = "redis";
const LINE_BYTES_MAX: u64 = 4_096;

pub(super) async fn check(server: &Server) -> Result<Examination, Failure> {
    let mut stream = BufReader::new(server.connect(ALPN).await?);
    let mut line = Vec::new();
    let exchange = async {
        stream.write_all(b"*1\r\n$4\r\nPING\r\n").await?;
        stream.flush().await?;
        (&mut stream).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await
    };
    let sent = exchange.await;
    let failure = match line.split(u8::is_ascii_whitespace).next().unwrap_or_default() {
        b"-LOADING" => return Ok(Examination::starting("Redis is loading its data")),
        // A script blocks the server.
        b"-BUSY" => return Ok(Examination::of(false)),
        b"+PONG" | [b'-', ..] => return Ok(Examination::of(true)),
        [] => Failure::Broken(sent.err().map_or("it hung up".to_owned(), |it| it.to_string())),
        _ => Failure::Malformed("the answer is not from Redis".to_owned()),
    };
    Err(Box::pin(server.tls_mistake(ALPN)).await.unwrap_or(failure))
}
