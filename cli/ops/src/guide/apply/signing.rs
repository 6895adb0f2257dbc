//! The screen, the prompt and the round of `quorate apply`.

use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use quorate_attest::shell;
use quorate_proto::names::last;

use super::{Applied, Apply, NewKeys, POLL};
use crate::admission::{may_grant, signed_charter};
use crate::amendment::describe_parties;
use crate::deployment::warning_lines;
use crate::description::DeploymentFile;
use crate::failure::{Failure, LocalReason};
use crate::guide::arm;
use crate::guide::confirm::{Danger, Question};
use crate::membership::{Applicant, Delivery, differing};
use crate::round::{Round, short_names};
use crate::session::Session;
use crate::signing::Signer;
use crate::tls;

impl Apply<'_> {
    /// Shows `round` and asks, unless the caller has signed it before. Then signs, and passes it on.
    /// Returns whether the caller's signatures are on it.
    pub(super) async fn sign(
        &self,
        round: &mut Round<Charter>,
        delivery: &Delivery<'_>,
        new: &[&Applicant],
        applied: &mut Applied,
    ) -> Result<bool, Failure> {
        let others = Box::pin(delivery.gather(round)).await?;
        let charters = || round.basis().into_iter().chain([round.text()]);
        let may_sign =
            delivery.signers.iter().all(|own| charters().any(|it| may_grant(it, own.vkey())));
        let has_signed = !delivery.signers.is_empty()
            && delivery.signers.iter().all(|it| round.is_signed_by(it.vkey()));
        let names = short_names(delivery.signers.iter().map(Signer::name));
        for other in others.iter().filter(|it| it.signers() != names) {
            applied.warnings.push(differing(other, round.text()));
        }
        self.show(round, delivery.file, new, applied)?;
        if let Some((session, old)) = delivery.session.zip(round.basis()) {
            let arms = |name: &ClusterId| {
                old.is_watched(name)
                    && round.text().cluster(name).is_some()
                    && !round.text().is_watched(name)
            };
            for cluster in old.cluster.iter().map(|line| &line.name).filter(|it| arms(it)) {
                match Box::pin(arm::check_hosts(session, old, cluster)).await {
                    Err(failure) if self.dry_run => applied.lacks(&[failure]),
                    checked => checked?,
                }
            }
        }
        if may_sign && !has_signed {
            match Box::pin(delivery.check_sinks(new)).await {
                Err(failure) if self.dry_run => applied.lacks(&[failure]),
                checked => checked?,
            }
        }
        if self.dry_run || !may_sign && self.keys.is_empty() {
            applied.changed |= self.dry_run && !has_signed;
            applied
                .waits_for
                .extend(round.missing().map(|it| format!("it needs the signatures of {it}")));
            return Ok(false);
        }
        if !has_signed {
            self.ask(round.text(), new)?;
            let is_first = round.basis().is_none() && round.signers().is_empty();
            round.sign(delivery.signers)?;
            applied.changed = true;
            let folder = delivery.authority.filter(|it| !it.exists() && self.authority.is_none());
            if let Some(folder) =
                folder.filter(|_| is_first && !self.own_ca && !round.text().has_parties())
            {
                tls::create_authority(folder, &delivery.file.network)?;
            }
        }
        Box::pin(delivery.pass_on(round, new)).await?;
        applied.signers = round.signers();
        Ok(true)
    }

    fn show(
        &self,
        round: &Round<Charter>,
        file: &DeploymentFile,
        new: &[&Applicant],
        applied: &mut Applied,
    ) -> Result<(), Failure> {
        let (charter, say) = (round.text(), |line: &str| self.console.explain(line));
        let playbooks =
            file.clusters.iter().flat_map(|it| &it.playbooks).map(|it| it.playbook.clone());
        let review = round.review(&Vec::from_iter(playbooks));
        let review =
            review.ok_or_else(|| Failure::unverified("the draft amends another charter"))?;
        say(&match round.basis() {
            Some(old) => format!("Changes from epoch {} to epoch {}:", old.epoch, charter.epoch),
            None => format!("The first charter of {}:", file.network),
        });
        review.lines().iter().for_each(|line| say(&format!("  {line}")));
        if round.basis().is_none() {
            describe_parties(charter).iter().for_each(|line| say(line));
            applied.warnings.extend(warning_lines(&charter.warnings()));
            applied.warnings.extend(charter.party_warnings());
        }
        let is_new = |name: &ClusterId| round.basis().is_none_or(|old| old.cluster(name).is_none());
        let added = file.clusters.iter().filter(|it| is_new(&it.name));
        applied.warnings.extend(added.flat_map(|cluster| cluster.warnings()));
        if !new.is_empty() {
            say(
                "New keys. Compare each host's fingerprint with the one that `quorate up` printed there:",
            );
        }
        for one in new {
            let (name, roles, fingerprint) = (&one.name, one.request.roles(), one.fingerprint());
            let source = if one.is_named { "" } else { "  (only its door says so)" };
            say(&format!("  {name}: {}", roles.join(", ")));
            say(&format!("    {fingerprint}{source}"));
            let (name, fingerprint) = (name.to_string(), fingerprint.to_string());
            applied.new_keys.push(NewKeys { name, roles, fingerprint, named: one.is_named });
        }
        applied.warnings.iter().for_each(|warning| say(&format!("warning: {warning}")));
        if !round.signers().is_empty() {
            say(&format!("Signed by {}.", round.signers().join(", ")));
        }
        applied.warnings.extend(review.warnings);
        applied.shown = applied.warnings.len();
        (applied.changes, applied.signers) = (review.changes, round.signers());
        applied.note(charter);
        Ok(())
    }

    fn ask(&self, charter: &Charter, new: &[&Applicant]) -> Result<(), Failure> {
        let unnamed = Vec::from_iter(new.iter().filter(|it| !it.is_named));
        if !unnamed.is_empty() && (self.confirm.is_some() || !self.console.can_ask()) {
            let names = Vec::from_iter(unnamed.iter().map(|it| it.name.as_str())).join(", ");
            let why = format!(
                "only a door vouches for the keys of {names}, so --confirm does not cover them"
            );
            return Err(Failure::local(LocalReason::NotConfirmed, why).help(
                "add --fingerprint with what `quorate up` printed on each of them, or write that as \
                 `fingerprint` into its table",
            ));
        }
        let impact = charter.previous.iter().map(|_| "ends        all open proposals".to_owned());
        let act = format!("signing epoch {}", charter.epoch);
        Question::new(Danger::Irreversible, &charter.origin.network, act, impact.collect())
            .settle_for_network(self.confirm, self.console)
    }

    /// Says who must still sign, and returns whether this run waits for them.
    pub(super) fn waits_for_signers(
        &self,
        round: &Round<Charter>,
        is_news: bool,
        applied: &mut Applied,
    ) -> bool {
        let mut step = shell::quorate("apply");
        if let Some(path) = self.out {
            step = step.option("--out", path.display());
        }
        let who = round
            .missing()
            .map_or_else(|| "the party that gains a key".to_owned(), |it| it.to_string());
        let is_newcomer = |name: &String| {
            let mut keys = round.basis().into_iter().flat_map(|old| &old.operator);
            round.basis().is_some() && !keys.any(|it| last(it.key.name().as_str()) == name)
        };
        let needs_newcomer =
            round.missing().is_some_and(|it| it.candidates.iter().all(is_newcomer));
        let awaited = match needs_newcomer && self.out.is_none() {
            true => format!(
                "it needs {who}, who cannot reach the mailboxes yet: pass a file with --out FILE, for `quorate sign FILE`"
            ),
            false => format!("it needs {who} to run `{step}` with the same file"),
        };
        let waits = self.wait && self.out.is_none() && !needs_newcomer;
        if !waits {
            applied.waits_for.push(awaited);
        } else if is_news {
            self.console.explain(&format!(
                "Waiting, because {awaited}. Your signature stays if you press Ctrl-C."
            ));
        }
        waits
    }

    /// Submits `round` once it is complete, or sees another signer do that. Returns whether it is in force.
    pub(super) async fn put_in_force(
        &self,
        round: &mut Round<Charter>,
        delivery: &Delivery<'_>,
        (session, new): (&Session, &[&Applicant]),
        applied: &mut Applied,
    ) -> Result<bool, Failure> {
        let mut is_news = true;
        while !round.is_complete() {
            if !self.waits_for_signers(round, std::mem::take(&mut is_news), applied) {
                return Ok(false);
            }
            tokio::time::sleep(POLL).await;
            // A change of the leader or of the coordinators is no reason to give up.
            drop(Box::pin(delivery.gather(round)).await);
            let Ok(now) = signed_charter(session, 0).await else { continue };
            // Another signer has submitted it first.
            if now.statement == *round.text() {
                round.add(&now)?;
                applied.signers = round.signers();
                return Ok(true);
            } else if now.statement.epoch >= round.text().epoch {
                return Err(Failure::local(
                    LocalReason::WaitTimedOut,
                    "another amendment has taken effect",
                )
                .help("get the current file, and repeat this command"));
            }
        }
        applied.signers = round.signers();
        Box::pin(delivery.submit(round, session, new)).await?;
        applied.changed = true;
        Ok(true)
    }
}
