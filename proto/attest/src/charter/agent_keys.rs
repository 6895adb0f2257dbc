//! The lines that say what became of an agent's earlier keys. A host is its key (*one-writer*).
//!
//! ```text
//! rule <cluster> rotated-<listed key id> <earlier key id>,…
//! rule <cluster> retired-<key id> <member>|attest:off
//! ```
//!
//! `rotated-` lists the earlier keys of the same host, newest first. It is named after the listed key,
//! so any other change of that key ends it. `retired-` names the key of a host that was replaced.

use super::{AgentLine, Charter, RuleLine};
use crate::id::ClusterId;
use crate::key::{KeyId, VerifierKey};
use crate::mutant;
use crate::operator_statement::Scope;

const ROTATED: &str = "rotated-";
const RETIRED: &str = "retired-";
/// The most earlier keys that a line keeps.
const EARLIER_MAX: usize = 8;

/// The value of a `retired-` line by which operators attest that the host is powered off.
pub const RETIRED_OFF: &str = "attest:off";

impl Charter {
    /// Gives the agent of that name the key `new`, on the same host.
    pub fn rotate_agent(&mut self, new: &VerifierKey) {
        let Some(old) = self.agent(new.name()).cloned() else { return };
        let earlier = self.host_keys(&old).take(EARLIER_MAX).map(|id| id.to_string());
        let earlier = earlier.collect::<Vec<_>>().join(",");
        self.replace_rotation(&old, &format!("{ROTATED}{} {earlier}", new.id()));
        for line in self.agent.iter_mut().filter(|line| line.key == old.key) {
            line.key.clone_from(new);
        }
    }

    /// Records that another host has taken the place of the agent `old`.
    pub fn retire_agent(&mut self, old: &AgentLine) {
        self.replace_rotation(old, &format!("{RETIRED}{} {}", old.key.id(), old.member));
    }

    /// Returns whether the host of the listed agent `line` has or had `key`.
    pub fn is_host_key(&self, line: &AgentLine, key: &VerifierKey) -> bool {
        line.key == *key
            || line.key.name() == key.name()
                && self.host_keys(line).skip(1).any(|id| id == key.id())
    }

    /// Lists the `retired-` lines: the cluster, the key and the value.
    pub fn retired_keys(&self) -> impl Iterator<Item = (&ClusterId, KeyId, &str)> {
        self.rule.iter().filter_map(|line| {
            let Scope::Cluster(cluster) = &line.scope else { return None };
            let key = line.rule.as_str().strip_prefix(RETIRED)?.parse().ok()?;
            Some((cluster, key, line.value.as_str()))
        })
    }

    /// Lists the keys of an agent's host, newest first.
    pub(crate) fn host_keys(&self, line: &AgentLine) -> impl Iterator<Item = KeyId> {
        let earlier = self.rule(&line.cluster, &format!("{ROTATED}{}", line.key.id()));
        let earlier = earlier.filter(|_| !mutant::is("rotation-replaces-host"));
        let earlier = earlier.into_iter().flat_map(|ids| ids.as_str().split(','));
        [line.key.id()].into_iter().chain(earlier.filter_map(|id| id.parse().ok()))
    }

    /// Puts `rule`, a name and a value, in the place of the `rotated-` line of `old`.
    fn replace_rotation(&mut self, old: &AgentLine, rule: &str) {
        let name = format!("{ROTATED}{}", old.key.id());
        let Some(new) = RuleLine::read(&format!("{} {rule}", old.cluster)) else { return };
        self.rule.retain(|line| line.rule.as_str() != name && line.rule != new.rule);
        self.rule.push(new);
        self.rule.sort_by_cached_key(ToString::to_string);
    }
}
