//! The tables `[notify]` and `[alertmanager]` of `coordinator.toml`, with the secrets that they name.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use quorate_attest::{
    id::{Digest, ParamKey},
    log_time::Span,
};
use quorate_core::notify::SINKS_MAX;
use quorate_platform::{file, key_file};
use quorate_proto::inspection::causes;
use serde::Deserialize;
use zeroize::Zeroizing;

use super::{
    event::TOPICS,
    signature::{Signer, WebhookKey},
    sink::{Endpoint, Program, Service, Sink},
};
use crate::runtime::config::{Config, ConfigError};

/// The default of `notify.signing_key`.
pub const SIGNING_KEY_FILE: &str = "webhook.pem";
/// The default of `alertmanager.token_file`.
pub const ALERTMANAGER_TOKEN_FILE: &str = "alertmanager.token";

const PAGERDUTY_URL: &str = "https://events.pagerduty.com/v2/enqueue";
const RECOVERY_TIME_DEFAULT: Span = Span::from_secs(180);
const TOKEN_BYTES_MIN: usize = 16;

/// Invalid settings.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// The file cannot be read or parsed.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A value, or the file that it names, cannot be used.
    #[error("configuration key {key}: {why}")]
    Value {
        /// The key.
        key: String,
        /// The cause. It holds no secret.
        why: String,
    },
}

fn at(key: impl Into<String>) -> impl FnOnce(String) -> SettingsError {
    |why| SettingsError::Value { key: key.into(), why }
}

#[derive(Deserialize)]
struct File {
    #[serde(default)]
    notify: NotifyTable,
    #[serde(default)]
    alertmanager: AlertmanagerTable,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct NotifyTable {
    signing_key: Option<PathBuf>,
    previous_signing_key: Option<PathBuf>,
    recovery_time_ms: Option<u64>,
    sinks: BTreeMap<String, SinkTable>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct AlertmanagerTable {
    token_file: Option<PathBuf>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SinkTable {
    #[serde(rename = "type")]
    kind: String,
    url: Option<String>,
    url_file: Option<PathBuf>,
    ca: Option<PathBuf>,
    secret_file: Option<PathBuf>,
    routing_key_file: Option<PathBuf>,
    command: Option<Vec<String>>,
    topics: Option<Vec<String>>,
}

/// Where a coordinator sends notifications, and whose alerts it takes. The default has no sink and
/// no token.
#[derive(Clone)]
pub struct Settings {
    pub(crate) sinks: Vec<Arc<Sink>>,
    pub(crate) public_keys: Vec<String>,
    /// The digest of Alertmanager's bearer token.
    pub(crate) token: Option<Digest>,
    pub(super) recovery_time: Span,
}

impl Default for Settings {
    fn default() -> Self {
        let (sinks, public_keys) = Default::default();
        Self { sinks, public_keys, token: None, recovery_time: RECOVERY_TIME_DEFAULT }
    }
}

impl Settings {
    /// Checks the settings of another host, without the files that they name.
    ///
    /// # Errors
    /// A key is unknown, or a sink has keys that do not suit its type.
    pub fn check_keys<'de>(settings: impl serde::Deserializer<'de>) -> Result<(), String> {
        let File { notify, .. } = File::deserialize(settings).map_err(|why| why.to_string())?;
        notify.sinks.iter().try_for_each(|(name, table)| table.check(name))
    }

    /// Reads the settings from a coordinator's configuration file. It contacts no sink.
    ///
    /// # Errors
    /// The first key that is invalid, or whose file is missing or open to other users.
    pub fn load(path: &Path) -> Result<Self, SettingsError> {
        let File { notify, alertmanager } = Config::document(path)?;
        let base = path.parent().unwrap_or(Path::new(""));
        // A file that is named must exist; one of the default name may be missing.
        let file = |named: Option<PathBuf>, default: &str| {
            let default = Some(base.join(default)).filter(|path| path.exists());
            named.map(|named| base.join(named)).or(default)
        };
        let mut keys = Vec::new();
        for (key, path) in [
            ("notify.signing_key", file(notify.signing_key, SIGNING_KEY_FILE)),
            ("notify.previous_signing_key", notify.previous_signing_key.map(|it| base.join(it))),
        ] {
            keys.extend(path.as_deref().map(WebhookKey::load).transpose().map_err(at(key))?);
        }
        if notify.sinks.len() > SINKS_MAX {
            return Err(at("notify.sinks")(format!("there may be at most {SINKS_MAX}")));
        }
        let mut sinks = Vec::new();
        for (name, table) in notify.sinks {
            let key = format!("notify.sinks.{}", name.escape_default());
            sinks.push(Arc::new(table.sink(name, base, &keys).map_err(at(key))?));
        }
        let recovery_time =
            notify.recovery_time_ms.map_or(RECOVERY_TIME_DEFAULT, Span::from_millis);
        if recovery_time < Span::from_secs(1) {
            return Err(at("notify.recovery_time_ms")("it must be at least 1000".to_owned()));
        }
        let token = file(alertmanager.token_file, ALERTMANAGER_TOKEN_FILE);
        let token = token.as_deref().map(token_digest).transpose();
        Ok(Self {
            sinks,
            public_keys: keys.iter().map(WebhookKey::public).collect(),
            token: token.map_err(at("alertmanager.token_file"))?,
            recovery_time,
        })
    }
}

/// Reads a secret of one word, without the white space that an editor adds.
fn secret(path: &Path) -> Result<Zeroizing<String>, String> {
    let text = key_file::read_secret(path).map_err(|error| causes(&error))?;
    let text = Zeroizing::new(file::tidy(&text));
    let word = text.trim();
    if word.is_empty() || !word.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(format!("{}: must hold one line of ASCII without spaces", path.display()));
    }
    Ok(Zeroizing::new(word.to_owned()))
}

fn token_digest(path: &Path) -> Result<Digest, String> {
    let token = secret(path)?;
    if token.len() < TOKEN_BYTES_MIN {
        return Err(format!("{}: must hold at least {TOKEN_BYTES_MIN} characters", path.display()));
    }
    Ok(Digest::of(token.as_bytes()))
}

impl SinkTable {
    /// Checks all that needs no file.
    fn check(&self, name: &str) -> Result<(), String> {
        ParamKey::new(name)
            .map_err(|_| "a name has at most 63 lower-case letters, digits, `-` and `_`")?;
        let (allowed, is_complete, needed): (&[&str], _, _) = match self.kind.as_str() {
            "webhook" => (
                &["url", "url_file", "ca", "secret_file"],
                self.url.is_some() != self.url_file.is_some(),
                "either `url` or `url_file`",
            ),
            // Slack's URL is the secret.
            "slack" => (&["url_file", "ca"], self.url_file.is_some(), "`url_file`"),
            "pagerduty" => (
                &["routing_key_file", "url", "ca"],
                self.routing_key_file.is_some(),
                "`routing_key_file`",
            ),
            "exec" => (&["command"], self.command.is_some(), "`command`"),
            _ => return Err("`type` must be webhook, slack, pagerduty or exec".to_owned()),
        };
        self.allow(allowed)?;
        if !is_complete {
            return Err(format!("it needs {needed}"));
        }
        let is_known = |topic: &String| TOPICS.contains(&topic.as_str());
        if self.topics.as_ref().is_some_and(|all| all.is_empty() || !all.iter().all(is_known)) {
            return Err(format!("`topics` must be one or more of {}", TOPICS.join(", ")));
        }
        Ok(())
    }

    fn sink(self, name: String, base: &Path, keys: &[WebhookKey]) -> Result<Sink, String> {
        self.check(&name)?;
        let service = if let Some(command) = &self.command {
            Service::Exec(Program::new(command, base)?)
        } else if let Some(file) = &self.routing_key_file {
            let key = secret(&base.join(file))?;
            Service::PagerDuty(self.endpoint(base, Some(PAGERDUTY_URL))?, key)
        } else if self.kind == "slack" {
            Service::Slack(self.endpoint(base, None)?)
        } else {
            let mut signers: Vec<_> =
                keys.iter().map(|key| Signer::Key(Box::new(key.clone()))).collect();
            if let Some(file) = &self.secret_file {
                signers.push(Signer::secret(&secret(&base.join(file))?)?);
            }
            if signers.is_empty() {
                return Err(format!(
                    "a webhook needs `secret_file` or the key {SIGNING_KEY_FILE}, which \
                         `quorate up` creates"
                ));
            }
            Service::Webhook(self.endpoint(base, None)?, signers)
        };
        let topics = self.topics.unwrap_or_else(|| TOPICS.map(str::to_owned).into());
        Ok(Sink { name, topics, service })
    }

    /// Refuses the keys that this type of sink would ignore.
    fn allow(&self, allowed: &[&str]) -> Result<(), String> {
        let keys = [
            ("url", self.url.is_some()),
            ("url_file", self.url_file.is_some()),
            ("ca", self.ca.is_some()),
            ("secret_file", self.secret_file.is_some()),
            ("routing_key_file", self.routing_key_file.is_some()),
            ("command", self.command.is_some()),
        ];
        let other = keys.into_iter().find(|(key, is_set)| *is_set && !allowed.contains(key));
        other.map_or(Ok(()), |(key, _)| {
            Err(format!("type {} takes no `{key}`, only {}", self.kind, allowed.join(", ")))
        })
    }

    fn endpoint(&self, base: &Path, default: Option<&str>) -> Result<Endpoint, String> {
        let ca = self.ca.as_ref().map(|ca| base.join(ca));
        match (self.url.as_deref().or(default), &self.url_file) {
            (None, Some(file)) => Endpoint::new(&secret(&base.join(file))?, ca.as_deref()),
            (Some(url), None) => {
                let endpoint = Endpoint::new(url, ca.as_deref())?;
                if endpoint.has_credentials() {
                    return Err("`url` holds credentials; put it into a `url_file`".to_owned());
                }
                Ok(endpoint)
            }
            (Some(_), Some(_)) | (None, None) => Err("it needs either `url` or `url_file`".into()),
        }
    }
}
