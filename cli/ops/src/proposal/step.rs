//! Opens a playbook step by hand.
//!
//! The proposal then counts towards the incident's attempts, timers and recovery time. Observers
//! and the log's validation repeat every check made here.

use std::path::Path;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, IncidentId};
use quorate_attest::remediation::Kind;
use quorate_node::playbook::{Newest, NotOpen, Opens, Playbook, TargetKind};
use quorate_proto::pb::v1::Incident;

use crate::clock::now_ms;
use crate::failure::Failure;
use crate::files::playbook;
use crate::proposal::Draft;
use crate::session::{Session, incidents};

/// Adds the parameters, attempt and incident of a step of the playbook at `path` to the draft. `step`
/// is a name or number, or `None` for the only step of the draft's kind.
pub async fn apply(
    draft: Draft,
    path: &Path,
    step: Option<&str>,
    session: &Session,
    charter: &Charter,
) -> Result<Draft, Failure> {
    let playbook = playbook::read_for(path, Some(charter))?;
    playbook
        .check_pinned(charter)
        .and_then(|()| playbook.check(charter, &draft.cluster))
        .map_err(|why| playbook::refused(path, &why))?;
    apply_pinned(draft, &playbook, step, session, charter).await
}

/// As [`apply`], for a playbook that the charter is known to pin.
pub(crate) async fn apply_pinned(
    draft: Draft,
    playbook: &Playbook,
    step: Option<&str>,
    session: &Session,
    charter: &Charter,
) -> Result<Draft, Failure> {
    check_system(playbook, &draft, charter)?;
    let known = incidents(session, Some(&draft.cluster)).await?.incidents;
    place(draft, playbook, step, &known)
}

/// Returns the shipped playbook that the charter pins and whose first step is of `kind`, unless an
/// incident of `target` already follows a playbook.
pub async fn first_due(
    session: &Session,
    charter: &Charter,
    (cluster, target): (&ClusterId, &str),
    kind: Kind,
) -> Result<Option<Playbook>, Failure> {
    let known = incidents(session, Some(cluster)).await?.incidents;
    if known.iter().any(|it| it.target == target && !it.playbook.is_empty() && !it.ladder_ended) {
        return Ok(None);
    }
    let adapter = charter.cluster(cluster).map(|line| &line.adapter);
    Ok(playbook::shipped().into_iter().find(|it| {
        it.steps.first().is_some_and(|step| step.kind == kind)
            && adapter.is_some_and(|adapter| it.is_for(adapter))
            && it.check_pinned(charter).is_ok()
            && it.check(charter, cluster).is_ok()
    }))
}

/// Checks that the playbook was written for the cluster's adapter.
fn check_system(playbook: &Playbook, draft: &Draft, charter: &Charter) -> Result<(), Failure> {
    let adapter = charter.cluster(&draft.cluster).map(|line| &line.adapter);
    match adapter.filter(|adapter| !playbook.is_for(adapter)) {
        None => Ok(()),
        Some(adapter) => {
            let (id, system, cluster) = (&playbook.id, &playbook.system, &draft.cluster);
            let why = format!("{id} is for the adapter {system}, and {cluster} has {adapter}");
            Err(Failure::usage(why).help("quorate playbook check FILE --details"))
        }
    }
}

/// Places the draft at the next attempt, given the incident's state as the coordinators report it.
fn place(
    mut draft: Draft,
    playbook: &Playbook,
    asked: Option<&str>,
    known: &[Incident],
) -> Result<Draft, Failure> {
    let at = match asked {
        Some(asked) => playbook.step(asked).map_err(|why| not_open(&why))?,
        None => only(playbook, &draft)?,
    };
    check_target(playbook, &draft)?;
    let incident = follows(playbook, &draft, known)?;
    let newest = incident.map(newest).transpose()?;
    let rung = playbook.open_for_person(at, newest).map_err(|why| not_open(&why))?;
    if let Some(step) = playbook.steps.get(at) {
        let said = |key| draft.params.iter().any(|param| param.key == key);
        let fixed: Vec<_> =
            step.params.iter().filter(|param| !said(param.key.clone())).cloned().collect();
        draft.params.extend(fixed);
        draft.expires = draft.expires.or(Some(Duration::from_millis(step.deadline.get())));
    }
    playbook.check_step(at, draft.kind, &draft.params).map_err(|why| not_open(&why))?;
    draft.params.extend(playbook.place_of(&rung));
    draft.incident = Some(match (draft.incident, incident) {
        (Some(named), _) => named,
        (None, Some(incident)) => name(&incident.id)?,
        (None, None) => name(&format!("{:.20}-{}", playbook.id.as_str(), now_ms() / 1_000))?,
    });
    Ok(draft)
}

fn not_open(why: &NotOpen) -> Failure {
    Failure::usage(why.to_string()).help("quorate playbook check FILE --details")
}

fn name(text: &str) -> Result<IncidentId, Failure> {
    text.parse().map_err(|error| Failure::usage(format!("--incident {text}: {error}")))
}

fn only(playbook: &Playbook, draft: &Draft) -> Result<usize, Failure> {
    let mut found = playbook.steps.iter().enumerate().filter(|(_, step)| step.kind == draft.kind);
    match (found.next(), found.next()) {
        (Some((at, _)), None) => Ok(at),
        (None, _) => {
            let kinds: Vec<_> = playbook.steps.iter().map(|step| step.kind.as_str()).collect();
            let (id, kinds) = (&playbook.id, kinds.join(", "));
            Err(Failure::usage(format!("{id} has no step {}; it has {kinds}", draft.kind)))
        }
        (Some(_), Some(_)) => {
            let why = format!("{} has several {} steps; choose one", playbook.id, draft.kind);
            Err(Failure::usage(why).help("--step NAME"))
        }
    }
}

fn check_target(playbook: &Playbook, draft: &Draft) -> Result<(), Failure> {
    let word: &TargetKind = &playbook.target;
    if draft.target.as_str().starts_with(&format!("{word}:")) {
        return Ok(());
    }
    let (id, target) = (&playbook.id, &draft.target);
    Err(Failure::usage(format!("{id} acts on {word}:<name>, not on {target}")))
}

/// Returns the open incident of this target that follows this playbook.
fn follows<'k>(
    playbook: &Playbook,
    draft: &Draft,
    known: &'k [Incident],
) -> Result<Option<&'k Incident>, Failure> {
    let found = known.iter().find(|incident| {
        incident.playbook == playbook.id.as_str()
            && incident.target == draft.target.as_str()
            && !incident.ladder_ended
    });
    let Some((found, named)) = found.zip(draft.incident.as_ref()) else { return Ok(found) };
    if found.id == named.as_str() {
        return Ok(Some(found));
    }
    let why = format!("{} already follows {} for {}", found.id, playbook.id, draft.target);
    Err(Failure::usage(why).help(format!("--incident {}", found.id)))
}

pub(crate) fn newest(incident: &Incident) -> Result<Newest, Failure> {
    let end = match incident.ended.as_str() {
        "" => None,
        word => Some(Opens::read(word).ok_or_else(|| {
            Failure::unverified(format!("the coordinator sent an unknown attempt result: {word}"))
        })?),
    };
    Ok(Newest { step: incident.step, attempt: incident.step_attempt, end })
}

#[cfg(test)]
mod tests {
    use quorate_attest::ladder::{OnFailure, Rung};
    use quorate_attest::leaf::Leaf;

    use super::*;

    fn playbook() -> Playbook {
        let text = include_str!("../../../../deploy/playbooks/s36-database-corruption.toml");
        Playbook::parse(text).unwrap()
    }

    fn draft(kind: &str, params: &[&str]) -> Draft {
        Draft {
            kind: kind.parse().unwrap(),
            target: "member:n4".parse().unwrap(),
            cluster: "neo".parse().unwrap(),
            reason: "a test".parse().unwrap(),
            incident: None,
            params: params.iter().map(|param| param.parse().unwrap()).collect(),
            executors: Vec::new(),
            evidence: Vec::new(),
            expires: None,
        }
    }

    fn incident(step: u32, ended: &str) -> Incident {
        Incident {
            id: "s36-1".into(),
            playbook: "s36".into(),
            target: "member:n4".into(),
            step,
            step_attempt: 1,
            ended: ended.into(),
            ..Incident::default()
        }
    }

    const BACKUP: [&str; 3] = ["backup b7", "backup-digest sha256:00", "height 7"];

    #[test]
    fn a_step_proposal_names_its_position_recovery_times_and_incident() {
        let placed = place(draft("repair-data", &[]), &playbook(), None, &[]).unwrap();
        let proposal = |draft: &Draft| {
            let params = draft.params.iter().map(ToString::to_string).collect::<Vec<_>>();
            params.join("\n")
        };
        let said = proposal(&placed);
        assert!(said.contains("rung 1 1/1"), "{said}");
        assert!(said.contains("people 1 on-call") && said.contains("timers 1800000"), "{said}");
        assert!(said.contains("closing height-grows"), "{said}");
        assert_eq!(placed.expires, Some(Duration::from_mins(30)), "the step's deadline");
        let said = Some(Duration::from_secs(60));
        let sooner = Draft { expires: said, ..draft("repair-data", &[]) };
        assert_eq!(place(sooner, &playbook(), None, &[]).unwrap().expires, said);
        assert!(placed.incident.unwrap().as_str().starts_with("s36-"));

        let known = [incident(1, "failed")];
        let next = place(draft("restore-backup", &BACKUP), &playbook(), None, &known).unwrap();
        assert!(proposal(&next).contains("rung 2 1/1"));
        assert_eq!(next.incident.unwrap().as_str(), "s36-1");

        // One that has ended, and is there only because its evidence is missing, is not gone on with.
        let gone = Incident { id: "s36-0".into(), ladder_ended: true, ..incident(1, "effective") };
        let known = [gone, incident(1, "failed")];
        let next = place(draft("restore-backup", &BACKUP), &playbook(), None, &known).unwrap();
        assert_eq!(next.incident.unwrap().as_str(), "s36-1");
        let fresh = place(draft("repair-data", &[]), &playbook(), None, &known[..1]).unwrap();
        assert_ne!(fresh.incident.unwrap().as_str(), "s36-0");
    }

    #[test]
    fn a_step_out_of_turn_or_with_another_kind_or_parameters_is_refused_before_opening() {
        let refused = |draft: Draft, step: Option<&str>, known: &[Incident]| {
            place(draft, &playbook(), step, known).unwrap_err().message.clone()
        };
        let restore = || draft("restore-backup", &BACKUP);
        for (why, found) in [
            ("begins with the first step, repair", refused(restore(), None, &[])),
            ("has not ended", refused(restore(), None, &[incident(1, "")])),
            ("opens when repair was", refused(restore(), None, &[incident(1, "effective")])),
            ("is repair-data, not resync", refused(draft("resync", &[]), Some("repair"), &[])),
            ("no step reboot", refused(draft("resync", &[]), Some("reboot"), &[])),
            ("has no step restart", refused(draft("restart", &[]), None, &[])),
            (
                "asks for height",
                refused(draft("restore-backup", &BACKUP[..2]), None, &[incident(1, "failed")]),
            ),
            ("were made", refused(draft("repair-data", &[]), None, &[incident(1, "failed")])),
        ] {
            assert!(found.contains(why), "{why}: {found}");
        }
        let mut elsewhere = restore();
        elsewhere.target = "key:n4".parse().unwrap();
        assert!(refused(elsewhere, None, &[]).contains("acts on member:<name>"));
        let mut other = restore();
        other.incident = Some("another".parse().unwrap());
        let found = refused(other, None, &[incident(1, "failed")]);
        assert!(found.contains("s36-1 already follows s36"), "{found}");
    }

    #[test]
    fn a_playbook_of_another_system_is_refused() {
        let leaf = include_bytes!("../../../../proto/attest/tests/vectors/examples/charter.leaf");
        let Ok(Leaf::Charter(signed)) = Leaf::parse(leaf) else { panic!("the example's charter") };
        let charter = signed.statement;
        let draft = Draft { cluster: charter.cluster[0].name.clone(), ..draft("readmit", &[]) };
        assert!(check_system(&playbook(), &draft, &charter).is_ok());
        let text = include_str!("../../../../deploy/playbooks/s15-old-member-returns.toml");
        let ledger = Playbook::parse(text).unwrap();
        let refused = check_system(&ledger, &draft, &charter).unwrap_err().message.clone();
        assert_eq!(refused, "s15 is for the adapter inferadb-ledger, and neo-testnet has neo");
    }

    #[test]
    fn a_relays_ban_acts_on_a_publisher_key() {
        let text = include_str!("../../../../deploy/playbooks/s29-malicious-peer.toml");
        let playbook = Playbook::parse(text).unwrap();
        let ban = |target: String| {
            let draft = Draft { target: target.parse().unwrap(), ..draft("ban-peer", &[]) };
            place(draft, &playbook, None, &[])
        };
        assert!(ban(format!("pubkey:{}", "7".repeat(64))).is_ok());
        let refused = ban("peer:p4".into()).unwrap_err().message.clone();
        assert_eq!(refused, "s29 acts on pubkey:<name>, not on peer:p4");
    }

    #[test]
    fn the_last_attempt_escalates_on_failure() {
        let rung: Rung = playbook().open_for_person(0, None).unwrap();
        assert_eq!(rung.on_failure, OnFailure::Escalate);
    }
}
