//! Loads the owner's consent, keeps what the host adopts from a charter, and checks it for `doctor`.

use std::io;

use quorate_attest::charter::Charter;
use quorate_attest::remediation::Kind;
use quorate_platform::blocking;
use quorate_proto::pb::v1::HostCheck;
use tokio::sync::watch;

use super::{AgentError, Running, halted_start};
use crate::action::Permits;
use crate::adapters::Adapters;
use crate::config::Config;
use crate::consent::{ADOPTED_OPERATORS, Rule};
use crate::log::trust::View;

/// Builds the agent's adapters, with its owner's settings and the operators that it has adopted.
pub(super) fn adapters(config: &Config, permits: &Permits) -> Result<Adapters, AgentError> {
    let adapters = config.adapters(permits)?;
    let adapters = match config.consent().map_err(halted_start)? {
        Some(settings) => adapters.with_consent(settings),
        None => adapters,
    };
    if let Some(operators) =
        ADOPTED_OPERATORS.inside(&config.data_dir).read().map_err(AgentError::State)?
    {
        adapters.consent().restore(operators);
    }
    Ok(adapters)
}

impl Running {
    /// Follows the verified charter: for the TLS authorities, and for the first one with parties.
    pub(super) fn follow_parties(
        &mut self,
        config: &Config,
        pinned: &Charter,
        mut view: watch::Receiver<View>,
    ) {
        let (tls, consent) = (self.reloader.tls.clone(), self.reloader.adapters.consent().clone());
        let (name, data_dir) = (config.name.clone(), config.data_dir.clone());
        let mut is_kept = ADOPTED_OPERATORS.inside(&data_dir).path().exists();
        consent.follow(pinned, &name);
        let following = async move {
            let mut followed = None;
            loop {
                let newest = view.borrow_and_update().clone();
                if let Some(log) = newest.history().filter(|it| followed != Some(it.charter_id())) {
                    followed = Some(log.charter_id());
                    tls.follow_charter(log.charter());
                    consent.follow(log.charter(), &name);
                }
                if let Some(operators) = consent.adopted().filter(|_| !is_kept) {
                    let (to, operators) = (ADOPTED_OPERATORS.inside(&data_dir), operators.to_vec());
                    let written = blocking::run(move || to.write(&operators)).await;
                    match written.map_err(io::Error::other).and_then(|result| result) {
                        Ok(()) => is_kept = true,
                        Err(why) => {
                            tracing::error!(%why, "cannot record this host's operators; trying again");
                        }
                    }
                }
                if view.changed().await.is_err() {
                    return;
                }
            }
        };
        self.until_stopped("parties", following);
    }
}

/// Returns the check `consent`, if the host's owner has the last word.
pub(super) fn check(config: &Config, charter: &Charter, adapters: &Adapters) -> Option<HostCheck> {
    let consent = adapters.consent().in_force(charter, &config.name)?;
    let kinds = |rule: Rule| {
        let own = Kind::ALL.iter().filter(|kind| adapters.of(**kind).is_ok());
        let names =
            Vec::from_iter(own.filter(|it| consent.rule(**it) == rule).map(|it| it.as_str()));
        if names.is_empty() { "nothing".to_owned() } else { names.join(", ") }
    };
    let (needs_vote, refused) = (kinds(Rule::Operator), kinds(Rule::Refuse));
    let last = adapters.consent().last_refused();
    let last = last.map(|it| format!("its owner's settings have refused {it}; "));
    let last = last.unwrap_or_default();
    let fact = format!("{last}its own operator must vote for {needs_vote}; it refuses {refused}");
    let is_listed = charter.operator.iter().any(|line| consent.operators().contains(&line.key));
    Some(if is_listed || !Kind::ALL.iter().any(|kind| consent.rule(*kind) == Rule::Operator) {
        HostCheck::passed("consent", fact)
    } else {
        HostCheck::warning(
            "consent",
            format!("the charter lists no key of this host's operators, and {fact}"),
            "put your operator's present key into consent.operators, and restart the agent",
        )
    })
}
