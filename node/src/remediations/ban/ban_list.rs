//! `ban-list`: `ban-peer` and `unban-peer` through an HTTP endpoint of the member itself.
//!
//! The endpoint is a list: `GET url` answers `{"banned": ["peer", ..]}`, `PUT url/peer` adds one,
//! `DELETE url/peer` removes one. An entry is the proposal's target, verbatim.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::Word;
use serde::Deserialize;

use super::{BanAdapter, BanList, EntryState, Lists, WriteFailed};
use crate::action::Adapter;
use crate::member::site::Site;
use crate::remediations::table::{AdapterConfigError, Table};
use crate::transport::HttpAddress;

/// The member's ban list: the table `[adapter.ban-list]`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct HttpBanConfig {
    /// `http(s)://host:port/path` of the list.
    url: String,
}

pub(crate) fn build(
    site: &Site<'_>,
    mut table: Table,
) -> Result<Arc<dyn Adapter>, AdapterConfigError> {
    let access = table.take_access(site)?;
    let config: HttpBanConfig = table.clone().read()?;
    let list = HttpBanList { list: table.http_url(&config.url, &access)? };
    Ok(Arc::new(BanAdapter::new(list)))
}

#[derive(Debug, Clone)]
struct HttpBanList {
    list: HttpAddress,
}

#[derive(Deserialize)]
struct Answer {
    banned: BTreeSet<String>,
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl BanList for HttpBanList {
    fn about(&self) -> (String, Vec<String>) {
        let gap = "the agent cannot check that the member really refuses a listed peer";
        ("http ban list".into(), vec![gap.into()])
    }

    fn entry(&self, target: &Word) -> Result<String, String> {
        match target.as_str() {
            "." | ".." => Err("a URL cannot hold this entry; name a peer".into()),
            entry => Ok(entry.to_owned()),
        }
    }

    fn patience(&self) -> Duration {
        Duration::from_millis(400)
    }

    async fn read(&self) -> Result<Lists, String> {
        let answer = self.list.request("GET", &[], b"").await.map_err(|e| e.to_string())?;
        if answer.status != 200 {
            return Err(format!("the list answers {}", answer.status));
        }
        let list: Answer = serde_json::from_slice(&answer.body).map_err(|e| e.to_string())?;
        Ok(Lists { banned: list.banned, allowed: None })
    }

    async fn write(
        &self,
        entry: &str,
        wanted: EntryState,
        _now: &Lists,
        _before: &Lists,
    ) -> Result<(), WriteFailed> {
        let method = match wanted {
            EntryState::Banned => "PUT",
            EntryState::Free => "DELETE",
        };
        match self.list.child(entry).request(method, &[], b"").await {
            Ok(answer) if answer.is_ok() => Ok(()),
            Ok(answer) => Err(WriteFailed::Refused(format!("the list answered {}", answer.status))),
            Err(failure) => Err(WriteFailed::Unknown(failure.to_string())),
        }
    }
}
