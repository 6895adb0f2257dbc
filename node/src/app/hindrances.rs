//! The checks of `quorate doctor` for what would hold this agent's actions back, apart from preflights.

use quorate_attest::charter::Charter;
use quorate_attest::remediation::Kind;
use quorate_attest::shell;
use quorate_member::host::program::Program;
use quorate_member::primitive::LIMIT;
use quorate_member::programs::start_problem;
use quorate_proto::pb::v1::HostCheck;

use super::{confirmations, consent, peer_minimum};
use crate::adapters::Adapters;
use crate::config::{Automation, Config};
use crate::execute::versions::Versions;
use crate::remediations::undo_timer;

/// Checks that each configured program could start. This call blocks.
pub(super) fn programs(config: &Config, adapters: &Adapters) -> Vec<HostCheck> {
    const FIX: &str = "install it or make it executable for the agent's user; or correct the \
                       setting and restart the agent";
    let fences =
        config.fence.iter().map(|it| ("[[fence]] command".into(), Program::new(&it.command)));
    let all: Vec<(String, Program)> = adapters.programs().into_iter().chain(fences).collect();
    let problem =
        |(setting, it): &(String, Program)| Some(format!("{setting}: {}", start_problem(it)?));
    let mut problems: Vec<String> = all.iter().filter_map(problem).collect();
    problems.sort();
    problems.dedup();
    if problems.is_empty() && !all.is_empty() {
        return vec![HostCheck::passed("programs", "every configured program is executable")];
    }
    problems.into_iter().map(|fact| HostCheck::failed("programs", fact, FIX)).collect()
}

/// Returns the checks `undo`, `upgrade`, `automation`, `log`, `consent`, `limit` and `peer-minimum`, where they find something,
/// and one for each configured check that does not count.
pub(super) async fn checks(
    config: &Config,
    charter: &Charter,
    adapters: &Adapters,
) -> Vec<HostCheck> {
    const UNDO: &str = "repair the undo's command, which a running agent retries and logs; or undo \
                        the change by hand and delete the file";
    let undos = undo_timer::problems(&config.data_dir).await;
    let mut checks: Vec<_> =
        undos.into_iter().map(|it| HostCheck::failed("undo", it, UNDO)).collect();
    if let Some(fact) = Versions::differences(adapters, charter, &config.cluster).await {
        let fix = "finish the upgrade; irreversible actions are refused while members of both \
                   versions answer";
        checks.push(HostCheck::warning("upgrade", fact, fix));
    }
    let guards_nothing = charter.cluster(&config.cluster).is_some_and(|line| line.guards_nothing());
    if config.automation == Automation::Off && !guards_nothing {
        checks.push(HostCheck::warning(
            "automation",
            "this agent opens no proposal by itself",
            "remove `automation = \"off\"` and restart the agent, or pass --ignore automation",
        ));
    }
    let view = adapters.agent().view();
    if let Some(alarm) = view.alarm() {
        let fact = format!("the agent starts nothing: {alarm}");
        checks.push(HostCheck::failed("log", fact, "read the agent's log; `quorate log verify`"));
    }
    checks.extend(left_alone(config, adapters));
    checks.extend(consent::check(config, charter, adapters));
    checks.extend(confirmations::findings(config, charter, adapters));
    checks.extend(peer_minimum::check(adapters, config.probe.timeout).await);
    if let Ok(adapter) = adapters.of(Kind::BanPeer)
        && let Some(bans) = adapter.roles().bans
    {
        let fix =
            "give the agent the access that its system's page describes; bans fail without it";
        let found = bans.obstacles(config.probe.timeout).await;
        checks.extend(found.into_iter().map(|fact| HostCheck::warning(LIMIT, fact, fix)));
    }
    checks
}

/// Finds what the rule `left-alone` would refuse for this agent's member, in a new incident.
fn left_alone(config: &Config, adapters: &Adapters) -> Option<HostCheck> {
    let (view, Config { cluster, member, .. }) = (adapters.agent().view(), config);
    let target = format!("member:{member}").parse().ok()?;
    let found = view.history()?.left_alone(cluster, &target, &"rehearsal".parse().ok()?)?;
    let fact = format!("automation leaves {member} alone since decision {}", found.decision);
    let fix = if found.removed_in.is_some() {
        let show = shell::quorate("decision show").argument(found.decision);
        format!("end the halt with a `resume`, or add the member again; see `{show}`")
    } else {
        let reset = shell::quorate("budget reset").argument(&target).option("--cluster", cluster);
        format!("check the member, then run `{}`", reset.option("--reason", "TEXT"))
    };
    Some(HostCheck::warning("automation", fact, fix))
}
