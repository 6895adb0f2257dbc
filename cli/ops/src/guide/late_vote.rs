//! An operator's approval of a ban that is decided already.
//!
//! It changes no tally and no leaf. It is the consent of that operator's hosts, whose agents find it in a mailbox.

use quorate_attest::charter::{AgentLine, Charter};
use quorate_attest::id::KeyName;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::VoteChoice;
use quorate_proto::client::late_vote_topic;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{Decision, DecisionRef, GetDecisionRequest};

use super::confirm::Question;
use super::console::Console;
use super::submission::Submission;
use super::vote::signed;
use crate::failure::Failure;
use crate::mailbox::gather;
use crate::proposal::fetch;
use crate::session::Session;
use crate::signing::Signer;

/// Approves the ban of `target` by the decision `of`, if a host of the caller may lack it for want of that vote.
pub async fn approve(
    session: &Session,
    charter: &Charter,
    (of, target): (DecisionRef, &str),
    submit: &Submission,
    console: &dyn Console,
) -> Result<(), Failure> {
    // A caller without a key has only asked about the ban.
    let Ok(signer) = Signer::of(submit.key.as_deref(), &session.context) else { return Ok(()) };
    let (decision, consistency) = (Some(of.clone()), session.consistency);
    let request = GetDecisionRequest { decision, consistency, ..GetDecisionRequest::default() };
    let decision = session.client.get_decision(request).await?.decision.unwrap_or_default();
    let (ban, _) = fetch(session, &decision.proposal_id).await?;
    // A coordinator has chosen this text, and must not get any other signed.
    if (ban.kind, ban.cluster.as_str(), ban.target.as_str()) != (Kind::BanPeer, &of.cluster, target)
    {
        let number = of.number;
        console.explain(&format!(
            "warning: decision {number} is no ban of {target}; nothing is signed"
        ));
        return Ok(());
    }
    let hosts = hosts_without(charter, signer.name(), &ban, &decision).join(", ");
    if hosts.is_empty() || submit.dry_run {
        return Ok(());
    }
    console.explain(&format!("This ban was decided without your vote, which {hosts} may need."));
    if !charter.has_full_rights(signer.name()) {
        console.explain("This key may only vote, so another operator of yours must give it.");
        return Ok(());
    }
    if submit.confirm.is_none() && !console.can_ask() {
        console.explain("To give it, repeat this command with --confirm.");
        return Ok(());
    }
    submit.limits.check_open(&ban, &[])?;
    Question::of_approval(&ban).settle(&submit.confirm, None, console)?;

    let note = signed(&signer, &ban, VoteChoice::Approve, console)?.to_bytes();
    let post = |id| {
        let (client, topic, note) =
            (session.client.clone(), late_vote_topic(&ban.id()), note.clone());
        async move { client.post_letter(id, &topic, note).await }
    };
    let posted = gather(session.context.endpoints.iter().map(|it| it.id), post).await;
    if posted.answers.is_empty() {
        return Err(posted.refusals.into_values().next().unwrap_or_else(|| {
            Failure::known(ErrorCode::NoQuorum, "no coordinator has taken your vote")
                .help("repeat this command")
        }));
    }
    console.explain(&format!(
        "Your vote is given; {hosts} will apply the ban unless that would stop a chain."
    ));
    Ok(())
}

/// Lists the members of the party of `voter` whose agents have declined the ban or, among parties, have not reported.
fn hosts_without(
    charter: &Charter,
    voter: &KeyName,
    ban: &Proposal,
    decision: &Decision,
) -> Vec<String> {
    if charter.operator(voter).is_none() || decision.approved_by.contains(&voter.to_string()) {
        return Vec::new();
    }
    let may_lack = |line: &&AgentLine| {
        let agent = line.key.name();
        let report =
            decision.executions.iter().find(|it| it.agent == agent.as_str() && it.terminal);
        charter.party_of(agent) == charter.party_of(voter)
            && ban.target_member().as_ref() != Some(&line.member)
            && report.map_or(charter.has_parties(), |it| it.effect == "none")
    };
    charter.agents(&ban.cluster).filter(may_lack).map(|line| line.member.to_string()).collect()
}
