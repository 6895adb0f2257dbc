//! `ban-list`: `ban-peer` and `unban-peer` through an HTTP endpoint of the member itself.
//!
//! The endpoint is a list: `GET url` answers `{"banned": ["peer", ..]}`, `PUT url/peer` adds one,
//! `DELETE url/peer` removes one. An entry is the proposal's target, verbatim.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_member::primitive::ban::{BanList, Change, Enforcement, Listing, Naming, Wanted};
use quorate_member::primitive::step::StepError;
use quorate_member::primitive::system::System;
use quorate_member::table::Table;
use quorate_member::transport::HttpAddress;
use serde::Deserialize;

use crate::action::Built;
use crate::remediations::site::AgentSite;
use crate::remediations::system::configured;

/// The member's ban list: the table `[adapter.ban-list]`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct HttpBanConfig {
    /// `http(s)://host:port/path` of the list.
    url: String,
}

pub(crate) fn build(site: &AgentSite<'_>, mut table: Table) -> Built {
    let access = table.take_access(site)?;
    let config: HttpBanConfig = table.clone().read()?;
    let list = HttpBanList { list: table.http_url(&config.url, &access)? };
    let mut bans = Enforcement::new(Arc::new(list), Naming::Entry(entry));
    bans.patience = Some(Duration::from_millis(400));
    let system = System {
        name: "http ban list",
        gaps: &["the agent cannot check that the member really refuses a listed peer"],
        bans: Some(bans),
        ..System::default()
    };
    configured(site, &table, system)
}

fn entry(target: &str) -> Result<&str, &'static str> {
    match target {
        "." | ".." => Err("a URL cannot hold this entry; name a peer"),
        entry => Ok(entry),
    }
}

#[derive(Debug, Clone)]
struct HttpBanList {
    list: HttpAddress,
}

#[derive(Deserialize)]
struct Answer {
    banned: BTreeSet<String>,
}

#[quorate_macros::async_impl]
impl BanList for HttpBanList {
    async fn read(&self) -> Result<Listing, String> {
        let answer = self.list.request("GET", &[], b"").await.map_err(|e| e.to_string())?;
        if answer.status != 200 {
            return Err(format!("the list answers {}", answer.status));
        }
        let list: Answer = serde_json::from_slice(&answer.body).map_err(|e| e.to_string())?;
        Ok(Listing::of(list.banned))
    }

    async fn write(&self, change: &Change<'_>) -> Result<(), StepError> {
        let method = if change.wanted == Wanted::Free { "DELETE" } else { "PUT" };
        for entry in change.entries {
            let answer = self.list.child(entry).request(method, &[], b"").await;
            let answer = answer.map_err(|failure| StepError::Unknown(failure.to_string()))?;
            if !answer.is_ok() {
                return Err(StepError::Failed(format!("the list answered {}", answer.status)));
            }
        }
        Ok(())
    }
}
