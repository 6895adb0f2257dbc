//! The tables `[prometheus]`, `[measure.NAME]` and `[drill]`.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_attest::log_time::Span;
use quorate_member::transport::{Access, HttpAddress, redact};
use serde::Deserialize;

use super::{Config, ConfigError, span};

const DAY_MS: u64 = 86_400_000;
/// The longest time in `[drill]`: two years.
const DRILL_MS_MAX: u64 = 732 * DAY_MS;

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PrometheusTable {
    url: String,
    tls: Option<toml::Value>,
    auth: Option<toml::Value>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct MeasureTable {
    command: Vec<String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_field_names, reason = "the keys end in their unit")]
pub(super) struct DrillTable {
    every_ms: Option<u64>,
    overdue_ms: Option<u64>,
    recovery_target_ms: Option<u64>,
    data_age_target_ms: Option<u64>,
}

/// The three tables as they are written.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Tables {
    pub(super) prometheus: Option<PrometheusTable>,
    #[serde(default)]
    pub(super) measure: BTreeMap<String, MeasureTable>,
    pub(super) drill: Option<DrillTable>,
}

/// The checked settings of measurements and drills.
#[derive(Debug, Clone)]
pub(crate) struct SignalsConfig {
    /// The base URL of Prometheus.
    pub(crate) prometheus: Option<HttpAddress>,
    /// The command of each named measurement.
    pub(crate) commands: BTreeMap<String, Vec<String>>,
    pub(crate) drill: DrillConfig,
}

/// The schedule and the targets of drills.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DrillConfig {
    /// Whether the table `[drill]` is there.
    pub(crate) is_configured: bool,
    /// The time between scheduled drills; `None` if they run only on demand.
    pub(crate) every: Option<Span>,
    /// The time after a passed drill by which the next must have passed.
    pub(crate) overdue: Span,
    pub(crate) recovery_target: Span,
    pub(crate) data_age_target: Span,
}

impl Config {
    /// Reads the settings of measurements and drills, which [`Config::load`] has checked.
    pub(crate) fn signals(&self) -> Result<SignalsConfig, ConfigError> {
        Self::document::<Tables>(&self.file)?.check(quorate_platform::file::parent(&self.file))
    }
}

impl Tables {
    pub(super) fn check(self, base: &Path) -> Result<SignalsConfig, ConfigError> {
        if let Some((name, _)) = self.measure.iter().find(|(_, table)| table.command.is_empty()) {
            let why = "its command names no program".to_owned();
            return Err(ConfigError::Name { key: "measure", value: name.clone(), why });
        }
        let is_configured = self.drill.is_some();
        Ok(SignalsConfig {
            prometheus: self.prometheus.map(|table| table.check(base)).transpose()?,
            commands: self.measure.into_iter().map(|(name, it)| (name, it.command)).collect(),
            drill: self.drill.unwrap_or_default().check(is_configured)?,
        })
    }
}

impl PrometheusTable {
    fn check(self, base: &Path) -> Result<HttpAddress, ConfigError> {
        let invalid =
            |why| ConfigError::Name { key: "prometheus.url", value: redact(&self.url), why };
        if self.url.contains(['?', '#']) {
            return Err(invalid("write the base URL, such as http://localhost:9090".to_owned()));
        }
        let address = HttpAddress::parse(&self.url, "http").map_err(invalid)?;
        let refused = |source| ConfigError::Access { table: "[prometheus]".to_owned(), source };
        let access = Access::new(base, self.tls, self.auth).map_err(refused)?;
        access.check_tls_used(address.server().is_secure()).map_err(refused)?;
        Ok(address.with(&access))
    }
}

impl DrillTable {
    fn check(&self, is_configured: bool) -> Result<DrillConfig, ConfigError> {
        let read =
            |key, ms: u64, min| span(key, ms, min, DRILL_MS_MAX).map(|_| Span::from_millis(ms));
        let every = self.every_ms.filter(|ms| *ms > 0);
        let overdue = every.map_or(92 * DAY_MS, |ms| ms.saturating_mul(2).min(DRILL_MS_MAX));
        let overdue = self.overdue_ms.unwrap_or(overdue);
        let recovery = self.recovery_target_ms.unwrap_or(1_200_000);
        let age = self.data_age_target_ms.unwrap_or(DAY_MS);
        Ok(DrillConfig {
            is_configured,
            every: every.map(|ms| read("drill.every_ms", ms, 1_000)).transpose()?,
            overdue: read("drill.overdue_ms", overdue, every.unwrap_or(1_000))?,
            recovery_target: read("drill.recovery_target_ms", recovery, 1)?,
            data_age_target: read("drill.data_age_target_ms", age, 1)?,
        })
    }
}
