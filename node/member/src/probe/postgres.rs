//! The `postgres` probe: the server answers in its protocol.
//!
//! A demand for a password or for TLS counts as an answer, so neither is needed.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::Examination;
use crate::transport::{Failure, Server};

/// Length 40, protocol 3.0, and the parameters.
const STARTUP: &[u8; 40] = b"\0\0\0\x28\0\x03\0\0user\0quorate\0database\0postgres\0\0";
/// Length 8, and the code that asks for GSSAPI encryption.
const GSS_REQUEST: &[u8; 8] = b"\0\0\0\x08\x04\xd2\x16\x30";
const FOREIGN: &str = "the answer is not from PostgreSQL";
/// The SQLSTATE of a server that is starting, recovering or shutting down.
pub const CANNOT_CONNECT_NOW: &str = "57P03";
const ERROR_BYTES_MAX: u32 = 4_096;

/// Asks for a sign of life, which any server gives without a login, a free connection or a line in its
/// log. A client that left after a request for TLS would be logged.
pub(super) async fn ping(server: &Server) -> Result<Examination, Failure> {
    let mut stream = server.connect("postgresql").await?;
    let exchange = async {
        stream.write_all(GSS_REQUEST).await?;
        stream.read_u8().await
    };
    match exchange.await.map_err(|error| Failure::Broken(error.to_string()))? {
        // A proxy may take the request for a startup message.
        b'G' | b'N' | b'E' | b'R' | b'v' => Ok(Examination::of(true)),
        _ => Err(Failure::Malformed(FOREIGN.to_owned())),
    }
}

/// Asks whether the server has finished starting, as `pg_isready` does. It may log a refused login.
pub(super) async fn check(server: &Server) -> Result<Examination, Failure> {
    Ok(match refusal(server).await?.as_deref() {
        Some(CANNOT_CONNECT_NOW) => {
            Examination::starting("PostgreSQL is starting, recovering or shutting down")
        }
        Some(_) | None => Examination::of(true),
    })
}

/// Returns the SQLSTATE with which the server refuses a connection before any login, if it does.
pub async fn refusal(server: &Server) -> Result<Option<String>, Failure> {
    let mut stream = server.connect("postgresql").await?;
    let exchange = async {
        stream.write_all(STARTUP).await?;
        let (kind, length) = (stream.read_u8().await?, stream.read_u32().await?);
        let mut fields = Vec::new();
        if kind == b'E' {
            let rest = length.saturating_sub(4).min(ERROR_BYTES_MAX);
            (&mut stream).take(rest.into()).read_to_end(&mut fields).await?;
        }
        Ok::<_, std::io::Error>((kind, fields))
    };
    let (kind, fields) = exchange.await.map_err(|error| Failure::Broken(error.to_string()))?;
    let code = fields.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(b"C"));
    match kind {
        b'E' | b'R' | b'v' => Ok(code.map(|code| String::from_utf8_lossy(code).into_owned())),
        _ => Err(Failure::Malformed(FOREIGN.to_owned())),
    }
}
