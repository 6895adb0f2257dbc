//! Admits the dead members' new hosts, with the amendment and the grants of `quorate apply`.
//!
//! * Each operator signs only the draft from their own file, and of that only the dead members' hosts.
//! * Anybody can open a door at a lost host's address, so a flag confirms only named requests.
//! * The first signer can issue the certificates, because a charter must not list coordinators that
//!   cannot start.

use quorate_attest::charter::Charter;
use quorate_attest::id::{Digest, KeyName, MemberId};
use quorate_attest::signed::Signed;
use quorate_proto::names::last;
use quorate_proto::pb::v1::ProposalState;
use quorate_proto::planner::Agenda;

use super::attested::Attested;
use super::reporter::Turn;
use super::{Guide, names};
use crate::admission::{self, Standing};
use crate::description::{DeploymentFile, Host};
use crate::door::Doors;
use crate::failure::Failure;
use crate::failure::exit::Exit;
use crate::guide::confirm::{Danger, Question, unconfirmed};
use crate::guide::console::Aside;
use crate::guide::report::{Next, Place};
use crate::membership::{self, Applicant, Delivery, differing};
use crate::round::Round;
use crate::signing::Signer;

/// A new host, and the dead member that it is for.
struct Successor {
    member: MemberId,
    host: Applicant,
}

fn fingerprints(successors: &[Successor]) -> String {
    Vec::from_iter(successors.iter().map(|it| it.host.fingerprint().to_string())).join(",")
}

fn hosts(successors: &[Successor]) -> Vec<&Applicant> {
    successors.iter().map(|it| &it.host).collect()
}

/// Returns whether no agent of the dead `member` runs.
fn has_no_agent(agenda: &Agenda, member: &MemberId) -> bool {
    agenda.lost.contains(member) || agenda.joined.contains(member)
}

impl Guide<'_> {
    /// Takes the next step for new hosts, if one is due.
    pub(super) async fn admit_hosts(
        &mut self,
        charter: &Charter,
        agenda: &Agenda,
    ) -> Result<Option<Turn>, Failure> {
        // An amendment ends the open rejoins, which only naming a host asks for.
        let is_named = !self.args.fingerprints.is_empty();
        let are_free =
            agenda.proposals.iter().all(|it| is_named && it.state() != ProposalState::Decided);
        let is_idle = !self.memory.has_recovered && self.memory.awaited.is_empty();
        if !agenda.serves || agenda.dead.is_empty() || !are_free || !is_idle {
            return Ok(None);
        }
        let in_force = admission::signed_charter(self.session, 0).await?;
        if in_force.statement != *charter {
            return Ok(Some(Turn::Again));
        }
        self.choose_proposer(&in_force)?;
        if !is_named && agenda.lost.is_empty() && agenda.joined.is_empty() {
            return Ok(None);
        }
        let mut standing = Box::pin(admission::standing(self.session, &in_force)).await?;
        standing.note_dead(&self.cluster, &Vec::from_iter(&names(&agenda.dead)));
        match Box::pin(self.deployment_file(&standing, agenda)).await {
            Ok(file) => Box::pin(self.admit_from(&file, (&in_force, &standing), agenda)).await,
            // Old hosts return without it.
            Err(failure) if !is_named => {
                let why = failure.with_help();
                self.reporter.note(format!("warning: no new host can be admitted: {why}"));
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Leaves the rejoins to one signer of the charter that this run has confirmed, the same in every run.
    fn choose_proposer(&mut self, in_force: &Signed<Charter>) -> Result<(), Failure> {
        let charter = &in_force.statement;
        if self.memory.growth.covered.as_ref().is_some_and(|(own, _)| own == charter) {
            let signers = in_force.lines.iter().filter_map(|it| charter.full_operator_of_line(it));
            let (signers, keys) = (Vec::from_iter(signers.map(|key| key.name())), self.keys()?);
            let is_other = |name: &&KeyName| keys.iter().all(|(_, own)| own != *name);
            // The signer who came first waits as well, and may not be the proposer.
            self.memory.growth.has_second |= signers.iter().any(is_other);
            let other = signers.into_iter().min().filter(is_other);
            self.memory.growth.proposer = other.map(|name| last(name.as_str()).to_owned());
        }
        Ok(())
    }

    async fn admit_from(
        &mut self,
        file: &DeploymentFile,
        (in_force, standing): (&Signed<Charter>, &Standing),
        agenda: &Agenda,
    ) -> Result<Option<Turn>, Failure> {
        let named = &self.args.fingerprints;
        let of_dead =
            |member: &MemberId| Some((member.clone(), file.host_of(&self.cluster, member)?));
        let tables: Vec<(MemberId, &Host)> = agenda.dead.iter().filter_map(of_dead).collect();
        let asked = tables.iter().map(|(_, host)| *host);
        let (found, doors) =
            Box::pin(membership::applicants(file, asked, Some(standing), named)).await?;
        let successor = |(member, table): (MemberId, &Host)| {
            let host = found.iter().find(|it| !it.is_operator() && it.name == table.name)?.clone();
            Some(Successor { member, host })
        };
        let (mut listed, mut new): (Vec<_>, Vec<_>) = tables
            .iter()
            .cloned()
            .filter_map(successor)
            .partition(|it| it.host.request.is_listed_in(&standing.charter));
        // A host that has joined and was lost later needs a successor, and not its grant.
        listed.retain(|it| agenda.joined.contains(&it.member));
        new.retain(|it| has_no_agent(agenda, &it.member) || it.host.is_named);
        let unknown = named.iter().find(|one| found.iter().all(|it| it.fingerprint() != **one));
        let obstacle = self.obstacle(&new, unknown, agenda);
        let obstacle = obstacle.or_else(|| self.unreached_host(unknown?, &tables, &doors, agenda));
        new.retain(|it| named.is_empty() || it.host.is_named);
        if listed.is_empty() && new.is_empty() && obstacle.is_none() {
            // An admitted host has closed its door, so its fingerprint is unknown too.
            let are_all_lost = agenda.dead.iter().all(|it| agenda.lost.contains(it));
            if let Some(unknown) =
                unknown.filter(|_| are_all_lost && self.memory.targets.is_empty())
            {
                self.reporter.note(format!(
                    "warning: no host with the fingerprint {unknown} waits at an address of {}; \
                     every operator's copy needs a new host's address",
                    file.path.display()
                ));
            }
            return Ok(None);
        }
        let keys = self.keys()?;
        let signers =
            keys.iter().map(|(key, _)| Signer::open(key)).collect::<Result<Vec<_>, _>>()?;
        let authority = self.authority();
        let delivery = Delivery {
            file,
            charter: in_force,
            coordinators: &standing.coordinators,
            session: Some(self.session),
            doors: &doors,
            signers: &signers,
            authority: authority.as_deref(),
            own_ca: self.args.own_ca,
            out: None,
        };
        // An admitted host that never starts must not hold up another member's host or rejoin.
        let has_certificates = Box::pin(self.grant(&delivery, &listed)).await?;
        let turn = if let Some((heading, next)) = obstacle {
            self.reporter.hand_over(heading, next, Exit::Precondition).await
        } else if !new.is_empty() {
            Box::pin(self.amend(&delivery, standing, &new)).await
        } else if !agenda.returned.is_empty() || !agenda.proposals.is_empty() {
            return Ok(None);
        } else if has_certificates {
            self.await_hosts(&Vec::from_iter(listed.into_iter().map(|it| it.member))).await
        } else {
            self.await_issuer("start-hosts").await
        };
        turn.map(Some)
    }

    /// Returns the report of what the amendment for `new` must wait for. No host has the fingerprint
    /// `unknown`.
    fn obstacle(
        &self,
        new: &[Successor],
        unknown: Option<&Digest>,
        agenda: &Agenda,
    ) -> Option<((&'static str, String), Vec<Next>)> {
        // The coordinators would take that agent's signs of life for those of its successor.
        if let Some(Successor { member, .. }) =
            new.iter().find(|it| !has_no_agent(agenda, &it.member))
        {
            let summary = format!(
                "Another agent of {member} still runs. To replace it, stop it and any coordinator on \
                 its host; to keep it, name no new host for it."
            );
            return Some((("advice", summary), Vec::new()));
        }
        if new.is_empty() {
            return None;
        }
        if let Some(unknown) = unknown {
            let summary = format!(
                "No waiting host has the fingerprint {unknown}. Compare it with what `quorate up` \
                 prints, and the host's address with quorate.toml."
            );
            return Some((("requested", summary), Vec::new()));
        }
        let mut absent = agenda.lost.clone();
        absent.retain(|member| new.iter().all(|it| it.member != *member));
        (self.args.fingerprints.is_empty() && !absent.is_empty()).then(|| {
            let summary = format!(
                "There is no new host of {} yet. Run `sudo quorate up` there, so that one amendment \
                 admits them all.",
                names(&absent).join(", ")
            );
            let why = "Or compare this with what the waiting hosts print, and admit only those:";
            let line = self.reporter.line().option("--fingerprint", fingerprints(new));
            (("requested", summary), vec![self.by_caller_as(line, why).optional(true)])
        })
    }

    /// Returns the report that holds back a rejoin onto a running host, if the host with the fingerprint
    /// `unknown` may be waiting to replace it. An admitted host has no door either, but refuses the knock.
    fn unreached_host(
        &self,
        unknown: &Digest,
        tables: &[(MemberId, &Host)],
        doors: &Doors,
        agenda: &Agenda,
    ) -> Option<((&'static str, String), Vec<Next>)> {
        let (member, host) = tables.iter().find(|(member, host)| {
            !has_no_agent(agenda, member) && doors.is_unreached(&host.door())
        })?;
        let summary = format!(
            "No host with the fingerprint {unknown} has answered, and {}, the address of {member} in \
             quorate.toml, cannot be reached. An agent of {member} runs, perhaps on the host that is to \
             be replaced, so nothing is rejoined. Check that address, the network, and that `quorate up` \
             still waits there.",
            host.door()
        );
        let keep = self.by_caller(
            "Or, if that host has been admitted, or to keep the one whose agent runs, name no fingerprint:",
        );
        Some((("requested", summary), vec![keep.optional(true)]))
    }

    /// Signs the amendment for `new`, and submits it or asks for the other signatures.
    async fn amend(
        &mut self,
        delivery: &Delivery<'_>,
        standing: &Standing,
        new: &[Successor],
    ) -> Result<Turn, Failure> {
        let (old, hosts) = (&standing.charter, hosts(new));
        let draft = membership::admit(
            delivery.file,
            standing,
            &Vec::from_iter(hosts.iter().copied().cloned()),
        )?;
        let mut round = Round::new(draft.charter, Some(old));
        let mut posted = Box::pin(delivery.gather(&mut round)).await?;
        if round.signers().is_empty() && !self.can_certify() {
            return self.await_issuer("requested").await;
        }
        for signer in delivery.signers {
            if round.is_complete() || round.is_signed_by(signer.vkey()) {
                continue;
            }
            Box::pin(delivery.check_sinks(&hosts)).await?;
            self.console
                .explain(&format!("The amendment for {} to sign:", last(signer.name().as_str())));
            draft.warnings.iter().for_each(|it| self.console.explain(&format!("warning: {it}")));
            self.confirm_hosts(old, round.text(), new)?;
            round.sign([signer])?;
            Box::pin(delivery.pass_on(&mut round, &hosts)).await?;
            self.reporter.restart();
        }
        if round.is_complete() {
            // Each signer's run submits it, in case the last one is interrupted.
            Box::pin(delivery.submit(&round, self.session, &hosts)).await?;
            return Ok(Turn::Again);
        }
        let mut summary = "The amendment for the new hosts needs another signature.".to_owned();
        posted.retain(|other| other.signers().iter().any(|it| !round.signers().contains(it)));
        summary.extend(posted.iter().map(|other| format!("\n{}", differing(other, round.text()))));
        let (count, candidates) =
            round.missing().map(|it| (it.count, it.candidates)).unwrap_or_default();
        let why =
            "With the same quorate.toml, this shows it and signs, and then votes on the rejoins:";
        let steps = self.by_each(
            &Vec::from_iter(candidates.iter().map(String::as_str)),
            count as usize,
            why,
        );
        let next = steps
            .into_iter()
            .map(|it| it.with_option("--fingerprint", fingerprints(new)))
            .collect();
        self.memory.growth.has_second = true;
        self.reporter.hand_over(("sign-charter", summary), next, Exit::Ok).await
    }

    /// Shows the new hosts and the changes from `old` to `next`, and asks.
    fn confirm_hosts(
        &mut self,
        old: &Charter,
        next: &Charter,
        new: &[Successor],
    ) -> Result<(), Failure> {
        let console = self.console;
        for Successor { member, host } in new {
            let (roles, fingerprint) = (host.request.roles().join(", "), host.fingerprint());
            console
                .explain(&format!("The new host of {member}: {roles}; fingerprint {fingerprint}"));
        }
        console.show(Aside::Amendment { old, new: next });
        let check = "that each new host has printed its fingerprint as shown above";
        let impact = vec![
            "ends        all open proposals".to_owned(),
            format!("check       {check}"),
            "approves    the rejoin of each of these hosts that holds no data".to_owned(),
        ];
        let act = format!("adding the new hosts in epoch {}", next.epoch);
        let question = Question::new(Danger::Irreversible, &self.cluster, act, impact);
        let are_named = new.iter().all(|it| it.host.is_named);
        let confirm = self.args.confirm.clone().filter(|_| are_named);
        if !are_named && !console.can_ask() {
            let flags = format!("--fingerprint {} --confirm={}", fingerprints(new), self.cluster);
            return Err(unconfirmed(format!("{}: check {check}", question.act), &flags));
        }
        let settled = question.settle(&confirm, None, console);
        settled.map_err(|failure| self.completed(failure, &Attested::NONE))?;
        let targets = new.iter().map(|it| format!("member:{}", it.member));
        self.memory.growth.covered = Some((next.clone(), targets.collect()));
        Ok(())
    }

    /// Delivers the grants that the `listed` hosts lack. Returns whether each has its certificates.
    async fn grant(
        &mut self,
        delivery: &Delivery<'_>,
        listed: &[Successor],
    ) -> Result<bool, Failure> {
        let delivered = Box::pin(delivery.deliver(&hosts(listed), |_| true)).await?;
        if !delivered.warnings.is_empty() {
            self.reporter.note(format!("warning: {}", delivered.warnings.join("; ")));
        }
        Ok(delivered.lacking.is_empty())
    }

    async fn await_issuer(&mut self, stage: &'static str) -> Result<Turn, Failure> {
        let summary = "The new hosts need an operator who has ca.key, which this machine lacks.";
        let why = "Unless it runs there already, that operator runs this. Add `--deployment DIR` if \
                   the key is in another directory, or --own-ca for your own TLS authority:";
        let next = Next::new(Place::Operator, None, why, &self.reporter.line());
        let next = vec![next.optional(self.reporter.waits())];
        self.reporter.hand_over((stage, summary.to_owned()), next, Exit::Ok).await
    }
}
