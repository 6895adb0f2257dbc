//! `setban`: bans a peer through the JSON-RPC interface of Bitcoin Core or one of its forks.

pub(super) mod profile;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use base64ct::{Base64, Encoding as _};
use quorate_member::primitive::addresses::{AddressRules, MembersConfig};
use quorate_member::primitive::ban::{
    BanList, Change, Enforcement, Listing, Moment, Naming, Passage, Wanted,
};
use quorate_member::primitive::step::StepError;
use quorate_member::primitive::system::System;
use quorate_member::site::Site;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::transport::HttpAddress;
use quorate_platform::file;
use serde::Deserialize;
use serde_json::{Value, json};
use zeroize::Zeroizing;

/// The table `[adapter.setban]`, without `tls` and `auth`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct SetbanConfig {
    /// `http(s)://host:port` of the member's RPC interface.
    url: String,
    cookie_file: Option<PathBuf>,
    /// The P2P addresses of every member.
    #[serde(default)]
    members: MembersConfig,
}

/// Builds the adapter. The cookie is not read here, because it exists only while the node runs.
pub(crate) fn build(site: &Site<'_>, mut table: Table) -> Result<System, AdapterConfigError> {
    let access = table.take_access(site)?;
    let SetbanConfig { url, cookie_file, members } = table.clone().read()?;
    if cookie_file.is_some() == access.has_auth() {
        let why = "set either cookie_file or auth = { user = \"NAME\", password_file = \"FILE\" }";
        return Err(table.refuse(
            "cookie_file",
            cookie_file.unwrap_or_default().to_string_lossy(),
            why,
        ));
    }
    let cookie_file = cookie_file.map(|file| site.path(&file));
    let node = Node { url: table.http_url(&url, &access)?, cookie_file };
    let rules = AddressRules::new(site.member, members)
        .map_err(|(value, why)| table.refuse("members", value, why))?;
    let bans = Enforcement::new(Arc::new(node), Naming::Addresses(rules));
    Ok(System {
        name: "setban RPC",
        gaps: &["the node exempts its manual (addnode) and allow-listed (noban) peers from bans"],
        bans: Some(bans),
        ..System::default()
    })
}

#[derive(Debug)]
struct Node {
    url: HttpAddress,
    cookie_file: Option<PathBuf>,
}

impl Node {
    /// Builds the `authorization` header from the cookie, which changes at every start of the node.
    fn cookie(&self) -> Result<Option<Zeroizing<String>>, StepError> {
        let Some(path) = &self.cookie_file else { return Ok(None) };
        let cookie = file::read_text(path, file::LINE_BYTES_MAX).map_err(|error| {
            StepError::Failed(format!(
                "cannot read {}: {error}; check that the node runs and the agent may read the file",
                path.display()
            ))
        })?;
        let cookie = Zeroizing::new(cookie);
        let encoded = Zeroizing::new(Base64::encode_string(cookie.trim().as_bytes()));
        Ok(Some(Zeroizing::new(format!("Basic {}", *encoded))))
    }

    async fn call(&self, method: &str, params: Value) -> Result<Value, StepError> {
        let body = json!({ "jsonrpc": "1.0", "id": "quorate", "method": method, "params": params });
        let (body, cookie) = (body.to_string(), self.cookie()?);
        let mut headers = vec![("content-type", "application/json")];
        headers.extend(cookie.as_ref().map(|cookie| ("authorization", cookie.as_str())));
        let describe = |cause: &str| format!("{method} at {}: {cause}", self.url.shown("http"));
        let answer = self.url.request("POST", &headers, body.as_bytes()).await;
        let answer =
            answer.map_err(|failure| StepError::Unknown(describe(&failure.to_string())))?;
        if matches!(answer.status, 401 | 403) {
            let cause = "access denied; check the credentials, rpcallowip and rpcwhitelist";
            return Err(StepError::Failed(describe(cause)));
        }
        // Errors come with the status 404 or 500 and a JSON body.
        let reply: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        match (reply["error"]["message"].as_str(), reply.get("result")) {
            (Some(message), _) => Err(StepError::Failed(describe(message))),
            (None, Some(result)) => Ok(result.clone()),
            (None, None) => {
                let cause =
                    format!("status {} without a JSON-RPC reply; check `url`", answer.status);
                Err(StepError::Unknown(describe(&cause)))
            }
        }
    }

    /// Calls a method that lists objects, and returns the string `field` of each.
    async fn list(&self, method: &str, field: &str) -> Result<Vec<String>, String> {
        let result = self.call(method, json!([])).await.map_err(|why| why.to_string())?;
        let objects = result.as_array().ok_or_else(|| format!("{method} returned no list"))?;
        Ok(objects.iter().filter_map(|it| it[field].as_str().map(str::to_owned)).collect())
    }
}

/// Writes an address as a subnet. As a plain address, the node refuses it inside a banned subnet.
fn subnet(ip: IpAddr) -> String {
    format!("{ip}/{}", if ip.is_ipv4() { 32 } else { 128 })
}

/// Parses an entry of `listbanned` that names a single address.
fn single(entry: &str) -> Option<IpAddr> {
    let address = ["/32", "/255.255.255.255"].iter().find_map(|mask| entry.strip_suffix(mask));
    match address {
        Some(address) => address.parse().ok().map(IpAddr::V4),
        None => entry.strip_suffix("/128").unwrap_or(entry).parse().ok(),
    }
}

#[quorate_macros::async_impl]
impl BanList for Node {
    async fn read(&self) -> Result<Listing, String> {
        let entries = self.list("listbanned", "address").await?;
        Ok(Listing::of(entries.iter().filter_map(|it| Some(single(it)?.to_string())).collect()))
    }

    async fn write(&self, change: &Change<'_>) -> Result<(), StepError> {
        for ip in change.addresses() {
            if let Wanted::Banned { seconds } = change.wanted {
                self.call("setban", json!([subnet(ip), "add", seconds])).await?;
            } else if let Err(failed) = self.call("setban", json!([subnet(ip), "remove"])).await {
                // The node refuses to remove a ban that has just expired.
                let now = self.read().await.map_err(StepError::Unknown)?;
                if now.banned.contains(&ip.to_string()) {
                    return Err(failed);
                }
            }
        }
        Ok(())
    }

    async fn passage(&self, moment: Moment<'_>) -> Result<Passage, String> {
        if moment == Moment::Before {
            return Ok(Passage::Unchecked);
        }
        let peers = self.list("getpeerinfo", "addr").await?;
        let ip = |peer: &String| {
            peer.parse::<SocketAddr>().map(|it| it.ip()).or_else(|_| peer.parse::<IpAddr>()).ok()
        };
        let connected = peers.iter().filter_map(ip).map(|ip| ip.to_canonical().to_string());
        Ok(Passage::Connected(connected.collect()))
    }
}
