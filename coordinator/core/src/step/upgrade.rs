//! The precondition of an amendment that raises the version of the rules.

use quorate_attest::agent_statement::{FactKind, Observe};
use quorate_attest::charter::Charter;

use crate::message::command::MachineVersion;
use crate::message::rejection::Rejection;
use crate::step::Step;

/// The most bytes of names in a refusal. One name always fits.
const NAMES_BYTES_MAX: usize = 280;

impl Step<'_> {
    /// Refuses a higher version until every process that must follow it has reported support.
    ///
    /// That is each coordinator and each agent that both charters list, except the agents of
    /// tombstoned members. An older program would stop at the first leaf that it cannot read.
    /// The charter may name lost coordinators, if the others are enough to certify it.
    pub(super) fn check_upgrade(&self, next: &Charter) -> Result<(), Rejection> {
        let history = self.ledger()?.history();
        let (current, version) = (history.charter(), next.version());
        if version <= current.version() {
            return Ok(());
        }
        let needed = Some(MachineVersion(version.number()));
        let supports = |id: &u64| self.state.versions.supported_by(*id) >= needed;
        let can_certify = next.node_ids().filter(supports).count() >= next.threshold as usize;
        let is_lost = |id: &u64| can_certify && next.upgrades_without().any(|lost| lost == *id);
        let coordinators = next
            .node_ids()
            .filter(|id| current.node_ids().any(|known| known == *id))
            .filter(|id| !supports(id) && !is_lost(id))
            .map(|id| format!("coordinator {id}"));
        let agents = next
            .agent
            .iter()
            .filter(|line| current.agent(line.key.name()).is_some())
            .filter(|line| !history.tombstoned(&line.cluster).contains(&line.member))
            .map(|line| line.key.name())
            .filter(|name| self.state.observations.latest(name).and_then(supported) < needed)
            .map(ToString::to_string);
        let behind: Vec<String> = coordinators.chain(agents).collect();
        if behind.is_empty() {
            return Ok(());
        }
        // A refusal's text is cut at 512 bytes, and must keep its advice.
        let mut bytes = 0;
        let fits = |name: &&String| {
            bytes += name.len() + 2;
            bytes <= NAMES_BYTES_MAX
        };
        let mut named: Vec<String> = behind.iter().take_while(fits).cloned().collect();
        if named.len() < behind.len() {
            named.push(format!("and {} more", behind.len() - named.len()));
        }
        Err(Rejection::LeafRefused {
            rule: "UpgradeIncomplete".to_owned(),
            why: format!(
                "no support for rules version {version} was reported by {}; upgrade and start \
                 them, or run `quorate upgrade`, which can go on without lost hosts",
                named.join(", ")
            ),
        })
    }
}

/// Returns the version in an agent's `fact version <n>`.
fn supported(observe: &Observe) -> Option<MachineVersion> {
    let fact = observe.facts(FactKind::Version).next()?;
    fact.value.as_str().parse().ok().map(MachineVersion)
}
