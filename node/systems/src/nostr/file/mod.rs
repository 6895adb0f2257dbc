//! `nostr-file`: `ban-peer` and `unban-peer` through the deny list in a relay's own file.
//!
//! Invariants:
//! * Only entries of the list change. The rest of the file is its owner's, and stays byte for byte.
//! * A change whose reload fails is taken back, so that the file does not list a ban that is not in force.
//! * A file gives no answer, so the relay is asked whether it refuses the banned key (*honest-outcome*).

mod list;
mod store;
mod yaml;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_member::host::program::{Output, Program, Stdout};
use quorate_member::primitive::ban::{BanList, Change, Entries, Listing, Moment, Passage, Wanted};
use quorate_member::primitive::step::StepError;
use quorate_member::primitive::system::System;
use quorate_member::site::Site;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::transport::HttpAddress;
use quorate_platform::{blocking, resolve};
use serde::Deserialize;
use serde_json::json;

use self::list::Format;
use self::store::Store;
use super::flood::FloodConfig;
use super::forgery::EvidenceConfig;
use super::relay::{self, Api};
use super::{ControlConfig, RelayResponse, find, is_pubkey, offer};

/// The time that the relay gets to notice a change by itself.
const NOTICE: Duration = Duration::from_millis(500);
/// The time that it gets to return an event and to answer its publication.
const ANSWER: Duration = Duration::from_secs(3);

/// The relay: the table `[adapter.nostr-file]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct FileConfig {
    /// `ws(s)://host:port/path` of the relay.
    relay: String,
    /// The file that holds the list.
    file: PathBuf,
    /// The dotted path of the list in a YAML or JSON file.
    key: Option<String>,
    /// The command after a change, for a relay that does not watch its file.
    reload: Option<Vec<String>>,
    control: Option<ControlConfig>,
    /// The sources of the events that proposals name as evidence.
    evidence: Option<EvidenceConfig>,
    flood: Option<FloodConfig>,
}

pub(crate) fn build(site: &Site<'_>, mut table: Table) -> Result<System, AdapterConfigError> {
    let access = table.take_access(site)?;
    let config: FileConfig = table.clone().read()?;
    let relay = HttpAddress::parse(&config.relay, "ws")
        .map_err(|why| table.refuse("relay", &config.relay, why))?;
    access.check_tls_used(relay.server().is_secure()).map_err(|why| table.refuse_access(why))?;
    let format = Format::of(&config.file, config.key.as_deref())
        .map_err(|why| table.refuse("key", config.key.clone().unwrap_or_default(), why))?;
    let reload = config.reload.map(|words| Program::configured(site, &table, "reload", &words));
    let reload =
        reload.transpose()?.map(|it| Program { stdout: Stdout::Text, leaves_children: true, ..it });
    let (path, copy) = (site.path(&config.file), site.data_dir.join("deny-list.before"));
    let list = DenyFile {
        store: Store { path, copy, format },
        reload,
        reload_within: site.execute / 2,
        relay: relay.with(&access),
    };
    let api = Api {
        name: "relay with a deny list in a file",
        gaps: &["the relay's refusal is checked only for a key of which it returns an event"],
        list: Arc::new(list),
        patience: NOTICE,
        health: None,
    };
    relay::build((site, &table, &access), api, (config.control, config.evidence, config.flood))
}

#[derive(Debug)]
struct DenyFile {
    store: Store,
    reload: Option<Program>,
    /// Less than an action's time, so that a failed reload can still be taken back.
    reload_within: Duration,
    relay: HttpAddress,
}

impl DenyFile {
    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let store = self.store.clone();
        let done = blocking::run(move || work(&store)).await.map_err(|why| why.to_string())?;
        done.map_err(|why| format!("{}: {why}", self.store.path.display()))
    }

    /// Returns whether the relay takes an event of `pubkey`. The agent cannot sign for that key, so it
    /// publishes one again that the relay has.
    async fn accepts(&self, pubkey: &str) -> Result<bool, String> {
        let filter = json!({ "authors": [pubkey], "limit": 1 });
        let stored = find(&self.relay, filter, |event| event["pubkey"] == pubkey).await?;
        let Some(event) = stored else { return Ok(false) };
        Ok(matches!(offer(&self.relay, &event).await?, RelayResponse::Stored))
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl BanList for DenyFile {
    async fn read(&self) -> Result<Listing, String> {
        Ok(Listing::of(self.on_disk(Store::read).await?.into_iter().collect()))
    }

    async fn write(&self, change: &Change<'_>) -> Result<(), StepError> {
        let (entries, is_listed) = (change.entries.clone(), change.wanted != Wanted::Free);
        let changed = self.on_disk(move |store| store.set(&entries, is_listed)).await;
        let changed = changed.map_err(StepError::Failed)?;
        let Some(reload) = &self.reload else { return Ok(()) };
        let Err(cause) = reload.ask(self.reload_within).await.and_then(Output::answer) else {
            return Ok(());
        };
        let failed = format!("`reload` has failed: {cause}; correct that command");
        Err(match self.on_disk(move |store| store.set(&changed, !is_listed)).await {
            Ok(_) => StepError::Failed(format!("{failed}. The change to the file was taken back")),
            Err(why) => StepError::Unknown(format!("{failed}. The change stays in {why}")),
        })
    }

    /// Tries the last entry, which is the newest ban also after a restart of the agent.
    async fn passage(&self, moment: Moment) -> Result<Passage, String> {
        let newest = self.on_disk(Store::read).await?.pop();
        let Some(key) = newest.filter(|key| moment == Moment::After && is_pubkey(key)) else {
            return Ok(Passage::Unchecked);
        };
        // A relay that is down reads the file when it starts.
        Ok(match resolve::timeout(ANSWER, Box::pin(self.accepts(&key))).await {
            Ok(Ok(true)) => Passage::Connected(Entries::from([key])),
            Ok(Ok(false) | Err(_)) | Err(_) => Passage::Unchecked,
        })
    }
}
