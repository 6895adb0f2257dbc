//! The amendment to the newest rules, and the daemons that hold it back.
//!
//! Under rules that are too old nothing else is decided, so no loss may prevent this amendment. It therefore needs
//! no decision, and can leave out the daemons of lost hosts. It waits for every other daemon, because an older
//! program cannot follow a log with the new rules.

use quorate_attest::agent_statement::FactKind;
use quorate_attest::charter::{Charter, Version};
use quorate_attest::id::{ClusterId, KeyName};
use quorate_attest::preflight::Loss;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::names::last;
use quorate_proto::pb::v1::{AgentState, Fact, GetStatusRequest, GetStatusResponse};

use crate::amendment;
use crate::failure::Failure;
use crate::mailbox::gather;
use crate::session::Session;

/// The command that raises the rules.
pub const COMMAND: &str = "quorate upgrade";

/// The waits that release 0.1.0 wrote, each with today's default.
const WAITS: [(&str, &str, &str); 5] = [
    ("max-age", "10m", "1m"),
    ("grace", "10m", "1m"),
    ("irreversible.veto-window", "5m", "1m"),
    ("cluster.start-window", "10m", "1m"),
    ("local.start-window", "10m", "1m"),
];

/// A coordinator or agent that has not reported support for the newest rules.
#[derive(Debug, Clone)]
pub struct Lagging {
    key: KeyName,
    /// Its name, as `coordinator/ID` or `agent/NAME`.
    pub name: String,
    /// Whether it is known not to run. Only then may its host be given up.
    pub is_silent: bool,
}

/// Says what the rules `version` mean for a deployment, unless they are the newest.
pub fn notice(version: Version) -> Option<String> {
    let newest = Version::LATEST;
    let effect = if version < Version::OLDEST_DECIDING {
        "nothing is decided until the upgrade"
    } else {
        "decisions still follow the older rules"
    };
    (version < newest)
        .then(|| format!("the charter has rules version {version} of {newest}, so {effect}"))
}

/// Lists the daemons for which the coordinators would refuse the upgrade of `charter`.
///
/// # Errors
/// The coordinators have no quorum.
pub async fn lagging(session: &Session, charter: &Charter) -> Result<Vec<Lagging>, Failure> {
    let newest = Version::LATEST.number();
    let request = GetStatusRequest { consistency: session.consistency, with_hashes: false };
    let status = session.client.get_status(request).await?;
    let ask = |id| {
        let client = session.client.clone();
        async move { client.status_of(id, false).await }
    };
    let answers = gather(session.client.endpoints().map(|it| it.id), ask).await.answers;
    let mut all = Vec::new();
    for key in &charter.coordinator {
        let Some(id) = charter.node_id(key.name()) else { continue };
        let supports = |it: &GetStatusResponse| it.supported_versions.get(&id) >= Some(&newest);
        // Its own answer counts first: the log still has the report of one that has gone back to an
        // older program, which leaves the map empty.
        let own = answers.get(&id);
        if !own.map_or_else(|| answers.values().any(supports), supports) {
            let is_silent = own.is_none();
            let name = format!("coordinator/{id}");
            all.push(Lagging { key: key.name().clone(), name, is_silent });
        }
    }
    let is_support = |fact: &&Fact| {
        fact.key == FactKind::Version
            && fact.values.first().and_then(|it| it.parse::<u32>().ok()) >= Some(newest)
    };
    for cluster in &status.clusters {
        let facts = session.newest_facts(&cluster.name, "").await?;
        for member in cluster.members.iter().filter(|it| it.tombstoned_by.is_empty()) {
            let Ok(key) = member.agent.parse::<KeyName>() else { continue };
            let own = || facts.iter().filter(|fact| fact.agent == member.agent);
            if own().find(is_support).is_none() {
                let is_silent =
                    member.agent_state() == AgentState::Silent && own().all(|fact| !fact.fresh);
                all.push(Lagging {
                    key,
                    name: format!("agent/{}", last(&member.agent)),
                    is_silent,
                });
            }
        }
    }
    Ok(all)
}

/// Returns the names of `daemons`, separated by commas.
pub fn names<'a>(daemons: impl IntoIterator<Item = &'a Lagging>) -> String {
    Vec::from_iter(daemons.into_iter().map(|it| it.name.as_str())).join(",")
}

/// Refuses the upgrade unless each of the `lagging` daemons is silent and named as `lost`.
///
/// # Errors
/// `RULE_REFUSED`, with the daemons in its metadata `older` and `silent`.
pub fn check_ready(lagging: &[Lagging], lost: &[String]) -> Result<(), Failure> {
    let older = names(lagging.iter().filter(|it| !it.is_silent));
    let silent = names(lagging.iter().filter(|it| it.is_silent && !lost.contains(&it.name)));
    let (mut causes, mut steps) = (Vec::new(), Vec::new());
    if !older.is_empty() {
        causes.push(format!("an older program runs on {older}"));
        steps.push(
            "restart those daemons with this program; if they have only just started, repeat this \
             command in a few seconds"
                .to_owned(),
        );
    }
    if !silent.is_empty() {
        let all = names(lagging.iter().filter(|it| it.is_silent));
        causes.push(format!("there is no answer from {silent}"));
        steps.push(format!(
            "start the silent daemons with this program; only if their hosts are lost for good, \
             add --lost {all}"
        ));
    }
    if causes.is_empty() {
        return Ok(());
    }
    let message =
        format!("cannot raise the rules to version {}: {}", Version::LATEST, causes.join(", and "));
    Err(Failure::known(ErrorCode::RuleRefused, message)
        .with("rule", "UpgradeIncomplete")
        .with("older", older)
        .with("silent", silent)
        .help(steps.join("; ")))
}

/// Drafts the amendment of `old` to the newest rules, without the `lost` daemons. An automatic failover
/// of the `lossy` clusters keeps its right to an unknown loss. The draft depends on nothing
/// else, so every operator derives the same text and need not trust another's draft.
///
/// A lost agent leaves the charter, and its member stays. A lost coordinator stays until it is replaced,
/// because a charter needs three.
///
/// # Errors
/// The result is no valid charter.
pub fn draft(old: &Charter, lost: &[Lagging], lossy: &[ClusterId]) -> Result<Charter, Failure> {
    let mut next = amendment::next(old)?;
    next.set_version(Version::LATEST);
    next.set_independent(quorate_systems::is_independent);
    for cluster in lossy {
        if old.cluster(cluster).is_none() {
            return Err(Failure::usage(format!("the charter has no cluster {cluster}"))
                .help("`quorate status` lists the clusters"));
        }
        next.set_failover_loss(cluster, Loss::UNKNOWN);
    }
    next.agent.retain(|line| lost.iter().all(|it| it.key != *line.key.name()));
    let coordinators = lost.iter().filter_map(|it| old.node_id(&it.key));
    next.set_upgrade_without(&Vec::from_iter(coordinators));
    // Any other value is the operators' own choice, and so is any value under rules that still decide.
    let settings = amendment::settings(old);
    let is_first_default = |(name, first, _): &&(&str, &str, &str)| {
        old.is_upgrade_pending()
            && settings.iter().any(|it| it.name == *name && it.value.as_deref() == Some(*first))
    };
    let waits = WAITS.iter().filter(is_first_default).map(|(name, _, now)| format!("{name}={now}"));
    let mut next = amendment::finish(&next)?;
    amendment::set(&mut next, &Vec::from_iter(waits))?;
    Ok(next)
}

#[cfg(test)]
mod tests {
    use quorate_attest::signed::Signed;

    use super::*;

    fn first_release() -> Charter {
        let leaf = include_bytes!("../../../tests/fixtures/released/charter.leaf");
        Signed::<Charter>::parse(leaf).unwrap().statement
    }

    #[test]
    fn only_the_first_releases_default_waits_are_shortened() {
        let mut old = first_release();
        amendment::set(&mut old, &["max-age=10m", "grace=20m"]).unwrap();
        let waits = |charter: &Charter| {
            let all = amendment::settings(charter);
            WAITS.map(|(name, ..)| {
                all.iter().find(|it| it.name == name).unwrap().value.clone().unwrap()
            })
        };
        assert_eq!(waits(&draft(&old, &[], &[]).unwrap()), ["1m", "20m", "1m", "1m", "1m"]);
        old.set_version(Version::OLDEST_DECIDING);
        assert_eq!(waits(&draft(&old, &[], &[]).unwrap()), waits(&old));
    }

    #[test]
    fn relays_lose_their_quorum_in_the_upgrade_and_other_systems_keep_it() {
        for (adapter, expected) in [("nip86", "none"), ("etcd", "majority")] {
            let mut old = first_release();
            old.cluster[0].adapter = adapter.parse().unwrap();
            let next = draft(&old, &[], &[]).unwrap();
            assert_eq!(next.quorum_kind(&old.cluster[0].name).as_str(), expected);
        }
    }

    #[test]
    fn an_automatic_failover_keeps_its_unknown_loss_only_on_request() {
        let old = first_release();
        let cluster = old.cluster[0].name.clone();
        let loss = |lossy: &[ClusterId]| draft(&old, &[], lossy).unwrap().failover_loss(&cluster);
        assert_eq!(old.failover_loss(&cluster), Loss::UNKNOWN);
        assert_eq!(loss(&[]), Loss::NONE);
        assert_eq!(loss(std::slice::from_ref(&cluster)), Loss::UNKNOWN);
        draft(&old, &[], &["misspelt".parse().unwrap()]).unwrap_err();
    }

    #[test]
    fn a_daemon_that_answers_cannot_be_given_up() {
        let key = first_release().agent[0].key.name().clone();
        let mut lagging = [Lagging { key, name: "agent/n1".to_owned(), is_silent: false }];
        let lost = ["agent/n1".to_owned()];
        let refusal = check_ready(&lagging, &lost).unwrap_err();
        assert!(refusal.message.ends_with("an older program runs on agent/n1"), "{refusal}");
        lagging[0].is_silent = true;
        check_ready(&lagging, &lost).unwrap();
        let help = check_ready(&lagging, &[]).unwrap_err().help.clone().unwrap();
        assert!(help.ends_with("--lost agent/n1"), "{help}");
    }
}
