//! Views of charters.

use quorate_attest::charter::{self, Party};
use quorate_attest::id::KeyName;
use quorate_attest::key::VerifierKey;
use quorate_attest::signed::Signed;
use quorate_proto::pb::v1::{AmendCharterResponse, Charter, GetCharterResponse};

use super::{last, read_line, short, tally_lines};
use crate::output::{Paper, Tone, View};

/// Shortens verifier keys such as `…/coordinator/1+…` to their ids.
fn key_names(vkeys: &[String]) -> String {
    vkeys
        .iter()
        .map(|vkey| last(vkey.split('+').next().unwrap_or(vkey)))
        .collect::<Vec<_>>()
        .join(" ")
}

fn draw(paper: &mut Paper, charter: &Charter) {
    paper.facts(&[
        ("charter", charter.id.clone()),
        ("epoch", charter.epoch.to_string()),
        ("leaf", charter.leaf_index.to_string()),
        ("origin", charter.origin.clone()),
        ("coordinators", key_names(&charter.coordinators)),
        (
            "cosignatures",
            format!("{} needed, {} Byzantine faults tolerated", charter.threshold, charter.faults),
        ),
        ("operators", key_names(&charter.operators)),
    ]);
    let rows = charter
        .clusters
        .iter()
        .map(|cluster| {
            let gate = if cluster.fail_open { "open" } else { "closed" };
            vec![
                cluster.name.clone(),
                cluster.adapter.clone(),
                gate.to_owned(),
                cluster.members.join(" "),
                key_names(&cluster.agents),
            ]
        })
        .collect();
    paper.table(&["cluster", "adapter", "gate", "members", "agents"], rows);
    if let Ok(signed) = Signed::<charter::Charter>::parse(&charter.note) {
        draw_parties(paper, &signed.statement);
    }
}

fn names<'a>(keys: impl Iterator<Item = &'a KeyName>) -> String {
    keys.map(|name| last(name.as_str())).collect::<Vec<_>>().join(" ")
}

/// Draws what each party owns, how many parties decide, and the keys that may only vote.
fn draw_parties(paper: &mut Paper, charter: &charter::Charter) {
    let operators = || charter.operator.iter().map(|line| line.key.name());
    let limited = names(operators().filter(|name| charter.only_votes(name)));
    if !limited.is_empty() {
        paper.facts(&[("only vote", limited)]);
    }
    if !charter.has_parties() {
        return;
    }
    let row = |party: &Party| {
        let owns = |name: &&KeyName| charter.party_of(name).as_ref() == Some(party);
        let members = charter.member.iter().filter(|line| line.domain.as_ref() == Some(party));
        let members: Vec<_> = members.map(|it| format!("{}/{}", it.cluster, it.member)).collect();
        let coordinators = charter.coordinator.iter().map(VerifierKey::name);
        vec![
            party.to_string(),
            names(operators().filter(owns)),
            members.join(" "),
            names(coordinators.filter(owns)),
        ]
    };
    let parties = charter.parties();
    paper.table(
        &["party", "operators", "members", "coordinators"],
        parties.iter().map(row).collect(),
    );
    paper.line(format_args!(
        "{} of {} parties decide; a veto or pause needs {}; {} may be dishonest",
        charter.party_quorum(),
        parties.len(),
        charter.objectors_needed(),
        charter.party_faults()
    ));
}

impl View for GetCharterResponse {
    fn draw(&self, paper: &mut Paper) {
        read_line(paper, self.read.as_ref());
        if let Some(charter) = &self.charter {
            draw(paper, charter);
        }
    }
}

impl View for AmendCharterResponse {
    fn draw(&self, paper: &mut Paper) {
        if let Some(charter) = &self.charter {
            draw(paper, charter);
        }
        for (title, tally) in [
            ("Operators of the previous charter", &self.old_operators),
            ("Operators of the new charter", &self.new_operators),
        ] {
            if let Some(tally) = tally {
                paper.heading(title);
                tally_lines(paper, tally);
            }
        }
        if !self.ended_proposals.is_empty() {
            let ids: Vec<&str> = self.ended_proposals.iter().map(|id| short(id)).collect();
            paper.toned(Tone::Warn, format!("ends open proposals: {}", ids.join(" ")));
        }
    }
}
