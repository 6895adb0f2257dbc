//! The hosts that a signature attests to be off, and the flags that give that word.

use quorate_attest::proposal::Proposal;

use crate::incarnation::IncarnationPlan;
use crate::proposal::former;

/// The hosts that one signature speaks for. No host is in both lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Attested {
    /// The hosts that are powered off.
    pub(super) off: Vec<String>,
    /// The hosts that also stay off until the survivor has started, which then does not wait for them.
    pub(super) staying: Vec<String>,
}

impl Attested {
    pub(super) const NONE: Self = Self::powered_off(Vec::new());

    pub(super) const fn powered_off(off: Vec<String>) -> Self {
        Self { off, staying: Vec::new() }
    }

    pub(super) fn by_approving(proposal: &Proposal) -> Self {
        Self::split(former::attested(proposal), former::staying_off(proposal))
    }

    pub(super) fn by_signing(plan: &IncarnationPlan) -> Self {
        let declared = plan.declarations().iter();
        let staying = declared.flat_map(|it| former::staying_off(it.proposal()));
        Self::split(plan.powered_off(), staying.collect())
    }

    fn split(mut off: Vec<String>, staying: Vec<String>) -> Self {
        off.retain(|host| !staying.contains(host));
        Self { off, staying }
    }

    pub(super) fn all(&self) -> Vec<String> {
        self.off.iter().chain(&self.staying).cloned().collect()
    }

    /// Returns the same hosts, all of which stay off.
    pub(super) fn all_staying(&self) -> Self {
        Self { off: Vec::new(), staying: self.all() }
    }

    /// Returns whether the values of `--powered-off` and `--stays-off` say all of this.
    pub(super) fn is_given_by(&self, powered_off: &[String], stays_off: &[String]) -> bool {
        self.off.iter().all(|host| powered_off.contains(host) || stays_off.contains(host))
            && self.staying.iter().all(|host| stays_off.contains(host))
    }

    /// Puts before `why`, which introduces another signer's command, what that signer must check.
    pub(super) fn introduce(&self, why: String) -> String {
        if self.staying.is_empty() {
            return why;
        }
        format!(
            "Make sure yourself that these hosts are powered off, and STAY off until the survivor \
             has started: {}.\n{why}",
            self.staying.join(", ")
        )
    }

    /// Returns the flags that attest this, and confirm with `name`.
    pub(super) fn answers(&self, name: Option<&str>) -> Vec<String> {
        let lists = [("--powered-off", &self.off), ("--stays-off", &self.staying)].into_iter();
        let lists = lists.filter(|(_, hosts)| !hosts.is_empty());
        let flags = lists.flat_map(|(flag, hosts)| [flag.to_owned(), hosts.join(",")]);
        flags.chain(name.map(|it| format!("--confirm={it}"))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(names: &str) -> Vec<String> {
        names.split_terminator(',').map(str::to_owned).collect()
    }

    #[test]
    fn powered_off_never_stands_for_stays_off() {
        let mixed = Attested::split(hosts("n2,n3"), hosts("n3"));
        for (powered_off, stays_off, is_given) in [
            ("n2,n3", "", false),
            ("n3", "n2", false),
            ("", "n3", false),
            ("n2", "n3", true),
            ("", "n2,n3", true),
        ] {
            assert_eq!(mixed.is_given_by(&hosts(powered_off), &hosts(stays_off)), is_given);
        }
        let answers = mixed.answers(Some("kv")).join(" ");
        assert_eq!(answers, "--powered-off n2 --stays-off n3 --confirm=kv");
        assert_eq!(mixed.all_staying().answers(None), ["--stays-off", "n2,n3"]);
    }
}
