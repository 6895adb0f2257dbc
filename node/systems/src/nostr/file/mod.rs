//! `nostr-file`: `ban-peer` and `unban-peer` through the deny list in a relay's own file.
//!
//! Invariants:
//! * Only entries of the list change. The rest of the file is its owner's, and stays byte for byte.
//! * A change whose reload fails is taken back, so that the file does not list a ban that is not in force.
//! * A change is unfinished until a reload has succeeded. The running agent repeats that reload.
//! * A reload may restart the relay, so what has failed is repeated at most once in [`RELOAD_AGAIN`].
//! * A file gives no answer, so the relay is asked whether it refuses the banned key (*honest-outcome*).

mod list;
mod reload;
mod store;
mod yaml;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_member::host::program::{Program, Stdout};
use quorate_member::peers::Peers;
use quorate_member::primitive::ban::{
    BanList, Change, Entries, Listing, Moment, Passage, Refusal, Wanted,
};
use quorate_member::primitive::step::StepError;
use quorate_member::primitive::system::System;
use quorate_member::site::Site;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::transport::HttpAddress;
use quorate_platform::wait::Wait;
use quorate_platform::{blocking, resolve};
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::time::Instant;

use self::list::Format;
use self::reload::Reload;
use self::store::Store;
use super::flood::FloodConfig;
use super::forgery::EvidenceConfig;
use super::relay::{self, Api};
use super::{ControlConfig, RelayResponse, find, offer, refusal};

/// The time that the relay gets to notice a change by itself.
const NOTICE: Duration = Duration::from_millis(500);
/// The time that it gets to return an event and to answer its publication.
const ANSWER: Duration = Duration::from_secs(10);
/// The pause before a reload that keeps failing is repeated. Each attempt may restart the relay.
const RELOAD_AGAIN: Duration = Duration::from_secs(600);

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
    // An action's time has room for the turn, the reload, and taking it back.
    let (limit, peers) = (site.execute / 3, Peers::of(site, &table));
    let list = DenyFile {
        store: Store { path, copy, format },
        reload: reload.map(|program| Reload { program, limit, peers }),
        turn: Arc::default(),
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

#[derive(Debug, Clone)]
struct DenyFile {
    store: Store,
    reload: Option<Reload>,
    relay: HttpAddress,
    /// A write holds this lock until its reload has ended.
    turn: Arc<Mutex<Failures>>,
}

/// The reloads that have failed since a change was last loaded.
#[derive(Debug, Default)]
struct Failures {
    newest: Option<Instant>,
    /// The entries whose change was taken back. The agent retries each ban in force and each undo that is due.
    entries: Entries,
}

impl Failures {
    fn is_pausing(&self) -> bool {
        self.newest.is_some_and(|at| at.elapsed() < RELOAD_AGAIN)
    }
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

    /// Has the relay load the file, and then notes that the change is finished.
    async fn load(&self) -> Result<(), String> {
        if let Some(reload) = &self.reload {
            reload.run().await.map_err(|why| format!("`reload` has failed: {why}"))?;
        }
        self.on_disk(Store::finish).await
    }

    /// Loads a change that a crash or a failed reload has left unfinished. It outlasts a reading's deadline.
    fn resume(&self) {
        let Ok(mut failures) = Arc::clone(&self.turn).try_lock_owned() else { return };
        let this = self.clone();
        drop(tokio::spawn(async move {
            let is_open = this.on_disk(|store| Ok(store.is_unfinished())).await == Ok(true);
            if is_open
                && !failures.is_pausing()
                && let Err(why) = this.load().await
            {
                failures.newest = Some(Instant::now());
                tracing::warn!(why, "the relay may not have loaded its deny list");
            }
        }));
    }

    /// Returns the relay's answer to an event of `pubkey`, if it has one. The agent cannot sign for that key,
    /// so it publishes a stored event again. An error may pass.
    async fn try_key(&self, pubkey: &str) -> Result<Option<RelayResponse>, String> {
        let filter = json!({ "authors": [pubkey], "limit": 1 });
        let stored = find(&self.relay, filter, |event| event["pubkey"] == pubkey).await?;
        let Some(event) = stored else { return Ok(None) };
        match offer(&self.relay, &event).await? {
            RelayResponse::Refused(why) if refusal(&why) == Refusal::Transient => {
                Err(format!("{why:?}"))
            }
            answer @ (RelayResponse::Stored | RelayResponse::Refused(_)) => Ok(Some(answer)),
        }
    }
}

#[quorate_macros::async_impl]
impl BanList for DenyFile {
    async fn read(&self) -> Result<Listing, String> {
        let listed = self.on_disk(Store::read).await?;
        // A command that only checks the configuration must restart nothing.
        if self.reload.as_ref().is_some_and(|it| it.peers.agent.data_dir().is_ok()) {
            self.resume();
        }
        Ok(Listing::of(listed.into_iter().collect()))
    }

    async fn write(&self, change: &Change<'_>) -> Result<(), StepError> {
        let (entries, is_listed) = (change.entries.clone(), change.wanted != Wanted::Free);
        let mut failures = self.turn.lock().await;
        if failures.is_pausing() && entries.is_subset(&failures.entries) {
            let why = "`reload` has failed for this change, which is repeated after 10 minutes; \
                       to repeat it now, correct that command and restart the agent";
            return Err(StepError::Refused(why.to_owned()));
        }
        if let Some(reload) = &self.reload {
            reload.await_turn().await;
        }
        let changed = self.on_disk(move |store| store.set(&entries, is_listed)).await;
        let changed = changed.map_err(StepError::Failed)?;
        let Err(failed) = self.load().await else {
            *failures = Failures::default();
            return Ok(());
        };
        failures.newest = Some(Instant::now());
        failures.entries.extend(change.entries.iter().cloned());
        let undone = self.on_disk(move |store| store.set(&changed, !is_listed)).await;
        undone.map_err(|why| StepError::Unknown(format!("{failed}. The change stays in {why}")))?;
        // The relay may have loaded the change all the same, or have stopped.
        let next = match self.load().await {
            Ok(()) => "",
            Err(_) => ", but could not be loaded; correct that command, and check the relay",
        };
        Err(StepError::Failed(format!("{failed}. The change to the file was taken back{next}")))
    }

    async fn passage(&self, moment: Moment<'_>) -> Result<Passage, String> {
        let Moment::After(banned) = moment else { return Ok(Passage::Unchecked) };
        let Some(key) = banned.first().cloned() else { return Ok(Passage::Unchecked) };
        // After a crash, the reload may still be under way.
        drop(self.turn.lock().await);
        let wait = Wait::at_most(ANSWER, NOTICE);
        let unchecked = loop {
            let answer = resolve::timeout(ANSWER, Box::pin(self.try_key(&key))).await;
            match answer.unwrap_or_else(|_| Err("no answer in time".to_owned())) {
                Ok(Some(RelayResponse::Stored)) => return Ok(Passage::Connected([key].into())),
                Ok(Some(RelayResponse::Refused(why))) => {
                    return Ok(Passage::Open(format!("the relay refuses its event: {why:?}")));
                }
                Ok(None) => break "the relay returns no event of that key".to_owned(),
                Err(why) => {
                    if !wait.again().await {
                        break why;
                    }
                }
            }
        };
        // A relay that is down reads the file when it starts, and must not hold up the others' next ban.
        Ok(Passage::Unmeasured(format!("only the file was checked: {unchecked}")))
    }
}
