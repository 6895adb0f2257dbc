//! Hosts and `host:port` pairs as people type them.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

/// Parses a host name or an IP address. An IPv6 address may be in brackets, which are dropped.
pub fn parse_host(text: &str) -> Result<String, String> {
    let text = text.trim();
    let bracketed = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    if let Ok(ip) = bracketed.unwrap_or(text).parse::<Ipv6Addr>() {
        return Ok(ip.to_string());
    }
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_label = |label: &str| (1..=63).contains(&label.len()) && !label.starts_with('-');
    // Digits and dots alone are a mistyped IPv4 address, never a name.
    let is_numeric = name.chars().all(|c| c.is_ascii_digit() || c == '.');
    let is_name = !is_numeric && name.chars().all(is_allowed) && name.split('.').all(is_label);
    if !is_name && text.parse::<Ipv4Addr>().is_err() {
        return Err(format!("{text:?} is not a host name or IP address without a port"));
    }
    Ok(text.to_owned())
}

/// A host and a TCP port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPort {
    /// A name, or an IP address without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl HostPort {
    /// Returns the socket to listen on: the host if it is an IP address or `localhost`, else every interface.
    pub fn listen(&self) -> SocketAddr {
        let named =
            if self.host == "localhost" { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
        SocketAddr::new(self.host.parse().unwrap_or(IpAddr::V4(named)), self.port)
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.parse::<IpAddr>() {
            Ok(ip) => SocketAddr::new(ip, self.port).fmt(out),
            Err(_) => write!(out, "{}:{}", self.host, self.port),
        }
    }
}

impl FromStr for HostPort {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let expected = || "expected HOST:PORT, with an IPv6 address in brackets".to_owned();
        let (host, port) = text.rsplit_once(':').ok_or_else(expected)?;
        if host.contains(':') && !host.starts_with('[') {
            return Err(expected());
        }
        let port = port.parse().ok().filter(|port| *port != 0).ok_or_else(expected)?;
        Ok(Self { host: parse_host(host)?, port })
    }
}
