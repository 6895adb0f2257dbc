//! The one screen that an operator reads before signing a declaration or a recovery plan.

use quorate_attest::charter::Charter;
use quorate_attest::declaration::{Declaration, How};
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::preflight::FALLEN_CHECK;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Class;
use quorate_proto::cost::Cost;
use quorate_proto::names::last;
use quorate_proto::pb::v1::Preflight;

use super::Guide;
use super::attested::Attested;
use crate::clock::now_ms;
use crate::failure::Failure;
use crate::guide::console::{Aside, Output};
use crate::guide::preflight;
use crate::incarnation::IncarnationPlan;
use crate::membership;

/// The parameters that the screen states in other words, or by which a signer gives nothing up.
const TOLD: &[&str] = &[
    "identity",
    "rollback",
    "survivor",
    "dead",
    "fenced",
    "height",
    "backup",
    quorate_attest::declaration::RETURN_PARAM,
    quorate_attest::charter::WORK_PARAM,
    quorate_attest::preflight::ACCEPT_LOSS_PARAM,
    quorate_attest::preflight::EXTENT_PARAM,
    quorate_attest::proposal::FORMER_PARAM,
    quorate_attest::watch::UNGATED_PARAM,
];

/// Says how long the charter's waits keep the survivor from starting.
fn duration(charter: &Charter, proposal: &Proposal, is_planned: bool) -> String {
    let cluster = &proposal.cluster;
    let is_attested = Declaration::hows(proposal).any(|(_, how)| matches!(how, How::Attest(_)));
    let veto = charter.policy(cluster, Class::Irreversible).map_or(0, |it| it.veto.get());
    let decision = if is_attested { charter.decision_wait(cluster).get() } else { veto };
    let (decision, gates) = (decision.div_ceil(1_000), charter.survivor_wait_seconds(cluster));
    let after = |decision: u64| match (
        charter.waits_for_gates(proposal),
        charter.may_skip_wait(proposal),
    ) {
        (true, false) => decision + gates,
        // No survivor skips its wait before the heads of the former charter are outdated.
        (true, true) if is_planned => decision.max(gates),
        (true, true) | (false, _) => decision,
    };
    let seconds = after(decision);
    let unanimous = match after(0) {
        least if least == seconds => String::new(),
        // The rest of the grace remains.
        _ if is_attested => ", or possibly sooner if every operator approves".to_owned(),
        0 => ", or at once if every operator approves".to_owned(),
        least => format!(", or {least} s if every operator approves"),
    };
    format!(
        "the survivor starts about {seconds} s after the last signature that is needed{unanimous}"
    )
}

/// Lists what the preflights have found besides the loss and the checks that passed.
fn findings(preflights: &[Preflight]) -> Vec<String> {
    let mut found = Vec::new();
    for preflight in preflights {
        found.extend(
            (!preflight.passed).then(|| format!("preflight failed: {}", preflight.failure)),
        );
        let checks = preflight.checks.iter();
        let checks = checks.filter(|check| check.result != "passed" || check.name == FALLEN_CHECK);
        found.extend(checks.map(|check| format!("{}: {}", check.name, check.fact)));
        found.extend(preflight.warnings.iter().cloned());
    }
    found
}

impl Guide<'_> {
    /// Returns the host of `member` in the files on this machine.
    fn recorded_host(&self, cluster: &ClusterId, member: &MemberId) -> Option<String> {
        let folders = membership::folders(self.args.deployment.as_deref(), &self.session.context);
        membership::recorded_agents(&folders, cluster).remove(member).map(|it| it.host)
    }

    /// Returns the hosts that `name` stands for: `coordinator/ID`, or a member of any of `clusters`.
    fn hosts_of(&self, charter: &Charter, clusters: &[&ClusterId], name: &str) -> Vec<String> {
        let host = |address: String| Some(address.rsplit_once(':')?.0.to_owned());
        let of_coordinator = |id: u64| {
            let recorded = charter.coordinator_addresses().remove(&id);
            let configured = || self.session.context.host_of(id).map(str::to_owned);
            recorded.and_then(|address| host(address.client)).or_else(configured)
        };
        if let Some(id) = name.strip_prefix("coordinator/") {
            return Vec::from_iter(id.parse().ok().and_then(of_coordinator));
        }
        let agents = charter.agent.iter().filter(|line| clusters.contains(&&line.cluster));
        let agents = agents.filter(|line| line.member.as_str() == name);
        let mut hosts = Vec::from_iter(agents.filter_map(|line| {
            let moved = charter.member_addresses(&line.cluster).remove(&line.member);
            moved
                .and_then(|address| host(address.agent))
                .or_else(|| of_coordinator(charter.host_of(line.key.name())?))
                .or_else(|| self.recorded_host(&line.cluster, &line.member))
        }));
        hosts.dedup();
        hosts
    }

    /// Lists `names`, each with its address if this machine knows it.
    pub(super) fn located(
        &self,
        charter: &Charter,
        clusters: &[&ClusterId],
        names: &[String],
    ) -> String {
        let locate = |name: &String| match self.hosts_of(charter, clusters, name).as_slice() {
            [] => name.clone(),
            hosts => format!("{name} at {}", hosts.join(" and ")),
        };
        Vec::from_iter(names.iter().map(locate)).join(", ")
    }

    /// Draws one declaration. `off` describes the hosts that its signer attests to be off.
    fn draw(
        &self,
        charter: &Charter,
        proposal: &Proposal,
        preflights: &[Preflight],
        off: &str,
        is_planned: bool,
    ) {
        let cluster = &proposal.cluster;
        let former = Vec::from_iter(proposal.attested_hosts()).join(", ");
        let mut facts = vec![("must be off", off.to_owned()), ("former hosts too", former)];
        for (label, text) in Cost::of(proposal, preflights, now_ms()).iter().flat_map(Cost::lines) {
            let is_host = label == "survivor";
            facts.push((
                label,
                if is_host { self.located(charter, &[cluster], &[text]) } else { text },
            ));
        }
        let checks = preflights.iter().flat_map(|preflight| &preflight.checks);
        let backup = checks.filter(|it| it.name == "backup" && it.result == "passed");
        facts.splice(..0, backup.map(|check| ("backup", check.fact.clone())));
        let options = proposal.param.iter().filter(|param| !TOLD.contains(&param.key.as_str()));
        facts.push(("options", Vec::from_iter(options.map(ToString::to_string)).join("; ")));
        facts.push(("time", duration(charter, proposal, is_planned)));
        let (proposer, reason) = (last(proposal.proposer.as_str()), proposal.reason.to_text());
        facts.push(("proposed by", format!("{proposer}: {reason}")));
        facts.extend(findings(preflights).into_iter().map(|finding| ("warning", finding)));
        let act = match proposal.single("backup") {
            Some(_) => "goes back to a backup, on every member",
            None => "goes on from one survivor",
        };
        let heading = format!("{cluster} {act}. This cannot be undone.");
        self.console.show(Aside::Screen { heading: &heading, facts: &facts });
    }

    /// Shows a declaration that the coordinators can decide now.
    pub(super) fn show_declaration(
        &self,
        charter: &Charter,
        proposal: &Proposal,
        preflights: &[Preflight],
    ) {
        if self.args.details {
            preflight::show(preflights, self.console);
        }
        let off = Attested::by_approving(proposal).all();
        let off = self.located(charter, &[&proposal.cluster], &off);
        self.draw(charter, proposal, preflights, &off, false);
    }

    /// Shows a plan: its declarations, and whatever else its signer gives up.
    pub(super) fn show_plan(&self, plan: &IncarnationPlan) -> Result<(), Failure> {
        if self.args.details {
            self.console.print(Output::Plan(plan))?;
        }
        let (old, new) = (plan.previous_charter(), plan.charter());
        let clusters = Vec::from_iter(old.cluster.iter().map(|line| &line.name));
        let off = self.located(old, &clusters, &plan.powered_off());
        for bundle in plan.declarations() {
            self.draw(new, bundle.proposal(), &[bundle.forecast(new)?], &off, true);
        }
        if plan.declarations().is_empty() {
            let kept = Vec::from_iter(new.node_ids().map(|id| format!("coordinator/{id}")));
            let facts = [
                ("must be off", off),
                ("survivors", self.located(new, &[], &kept)),
                ("lost", "any decision that only the other coordinators know".to_owned()),
                ("members", "this step declares none dead, and touches no data".to_owned()),
            ];
            let heading = "Quorate goes on without its lost coordinators. This cannot be undone.";
            self.console.show(Aside::Screen { heading, facts: &facts });
        }
        plan.concessions().iter().for_each(|line| self.console.explain(line));
        Ok(())
    }
}
