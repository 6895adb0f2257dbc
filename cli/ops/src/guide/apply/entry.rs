//! The part of `apply` without coordinators: an operator's key, the founding, and that operator's grant.

use std::path::Path;

use quorate_attest::charter::Charter;
use quorate_attest::id::MemberId;
use quorate_attest::shell;
use quorate_attest::signed::Signed;
use quorate_platform::pace;
use tokio::net::TcpStream;

use super::{Applied, Apply, CONNECT_WITHIN, POLL};
use crate::admission::Newcomer;
use crate::deployment::{Addresses, HostPort};
use crate::description::DeploymentFile;
use crate::door::Doors;
use crate::failure::Failure;
use crate::files;
use crate::membership::{self, Applicant, Difference, Seat};
use crate::round::Round;
use crate::session::Session;
use crate::signing::Signer;

impl Apply<'_> {
    /// Takes an operator without a certificate as far as possible: to a key, through the founding, or to
    /// a grant. Returns whether the charter is still to be compared with the file.
    pub(super) async fn enter(
        &self,
        file: &mut DeploymentFile,
        seat: &Seat,
        applied: &mut Applied,
    ) -> Result<bool, Failure> {
        let (name, has_key) = (&seat.name, seat.table(file)?.key.is_some());
        let mut newcomer = None;
        if !self.dry_run {
            let (own, changed) = seat.introduce(file, self.ssh_key, self.authority)?;
            (newcomer, applied.changed) = (Some(own), changed);
        }
        if applied.changed || !has_key {
            applied.changed = true;
            applied
                .waits_for
                .push(format!("share {}, which gets the key of {name}", file.path.display()));
            applied.next_steps.push(
                "quorate apply  # once all have this file, and the new hosts wait".to_owned(),
            );
            return Ok(false);
        }
        let file = &*file;
        let (all, doors) =
            membership::applicants(file, file.hosts.iter(), None, self.fingerprints).await?;
        let entry = Entry { apply: self, file, seat, newcomer };
        if entry.take_grant(&doors, &[], applied).await? {
            return Ok(true);
        }
        if !is_running(file, &doors).await {
            match membership::difference(file, None, &all)? {
                Difference::Draft(draft) => {
                    applied.warnings.extend(draft.warnings);
                    return Box::pin(entry.found(draft.charter, &all, doors, applied))
                        .await
                        .map(|()| false);
                }
                Difference::Incomplete(missing) => applied.lacks(&missing),
                Difference::None(_) => {}
            }
            return Ok(false);
        }
        let fingerprint =
            seat.table(file)?.request.as_ref().map(|it| it.request.fingerprint().to_string());
        let awaited = format!(
            "the other operators admit {name} with `quorate apply`. If the charter has listed \
             {name} for long, the one with ca.key adds --fingerprint {}",
            fingerprint.unwrap_or_default()
        );
        if !self.wait || self.dry_run {
            applied.waits_for.push(awaited);
            return Ok(false);
        }
        self.console.explain(&format!("Waiting until {awaited}."));
        while !entry.take_grant(&doors, &[], applied).await? {
            tokio::time::sleep(POLL).await;
        }
        Ok(true)
    }

    /// Serves the hosts of the first charter that still wait, while too few coordinators run. Fails with
    /// `silence` if there is none. Unless the operator `is_new`, this may be an outage long after the founding.
    pub(super) async fn resume_founding(
        &self,
        file: &DeploymentFile,
        (session, is_new): (&Session, bool),
        own: (&[Signer], Option<&Path>),
        silence: Failure,
        applied: &mut Applied,
    ) -> Result<(), Failure> {
        let Some(pinned) = &session.context.charter else { return Err(silence) };
        let first = Signed::<Charter>::parse(&files::read_note(pinned)?).ok();
        let Some(first) = first.filter(|it| it.statement.previous.is_none()) else {
            return Err(silence);
        };
        let (all, doors) =
            membership::applicants(file, file.hosts.iter(), None, self.fingerprints).await?;
        let waiting =
            all.iter().filter(|it| it.door.is_some() && it.request.is_listed_in(&first.statement));
        if waiting.count() == 0 && self.out.is_none() && !applied.changed {
            return Err(silence);
        }
        let delivery = self.delivery((file, &first), &doors, own);
        applied.note(&first.statement);
        applied
            .waits_for
            .push("no coordinator answers yet; run `sudo quorate up` on each host".to_owned());
        Box::pin(self.hand_out(&delivery, &all, is_new, applied)).await
    }
}

/// Returns whether something other than one of the `doors` listens where the file has a coordinator.
pub(super) async fn is_running(file: &DeploymentFile, doors: &Doors) -> bool {
    for own in file.coordinators() {
        let is_door = doors.requests().iter().any(|(at, _)| at.to_string() == own.client());
        let connect = TcpStream::connect((own.host.as_str(), own.client_port));
        let limit = pace::extend(CONNECT_WITHIN);
        if !is_door && matches!(tokio::time::timeout(limit, connect).await, Ok(Ok(_))) {
            return true;
        }
    }
    false
}

/// An operator who has a key and no certificate yet.
struct Entry<'a> {
    apply: &'a Apply<'a>,
    file: &'a DeploymentFile,
    seat: &'a Seat,
    /// `None` in a dry run.
    newcomer: Option<Newcomer>,
}

impl Entry<'_> {
    /// Looks once for the operator's grant: among those `at_hand`, in a file, at the doors and at the
    /// coordinators. Returns whether the folder is complete.
    async fn take_grant(
        &self,
        doors: &Doors,
        at_hand: &[(MemberId, Vec<u8>)],
        applied: &mut Applied,
    ) -> Result<bool, Failure> {
        let (Self { file, seat, .. }, Some(newcomer)) = (self, &self.newcomer) else {
            return Ok(false);
        };
        let trust = file.trust(seat.table(file)?.party.as_ref());
        let path = self.apply.out.map(|out| membership::grant_file(file, out, &seat.name, true));
        let mut found = Vec::from_iter(path.and_then(|path| files::read_bytes(&path).ok()));
        found.extend(
            at_hand.iter().filter(|(name, _)| *name == seat.name).map(|(_, it)| it.clone()),
        );
        let mut admission = found.iter().find_map(|bytes| newcomer.verify(bytes, &trust).ok());
        if admission.is_none() {
            let client = |it: Addresses| HostPort { host: it.host, port: it.client_port };
            let coordinators = Vec::from_iter(file.coordinators().into_iter().map(client));
            admission = Box::pin(newcomer.fetch(&trust, doors, &coordinators)).await?;
        }
        let Some(admission) = admission else { return Ok(false) };
        let context = seat.accept(newcomer, &admission)?;
        applied.next_steps.push(shell::quorate("status").options("--context", context).into());
        applied.changed = true;
        Ok(true)
    }

    /// Signs the first charter, and hands out the grants once it is complete.
    async fn found(
        &self,
        charter: Charter,
        all: &[Applicant],
        mut doors: Doors,
        applied: &mut Applied,
    ) -> Result<(), Failure> {
        let (apply, file) = (self.apply, self.file);
        if doors.is_empty() && apply.out.is_none() && !apply.dry_run {
            return Err(Failure::config("no host waits at its door, and no coordinator runs")
                .help(
                    "run `sudo quorate up` on each host; or pass the signatures on with --out FILE",
                ));
        }
        let own = [self.seat.key()];
        let keys = if apply.keys.is_empty() { &own[..] } else { apply.keys };
        let signers = keys.iter().map(|key| Signer::open(key)).collect::<Result<Vec<_>, _>>()?;
        let new = Vec::from_iter(all);
        let authority = apply.authority.map_or_else(|| self.seat.authority(), Path::to_owned);
        let (mut round, mut is_signed) = (Round::new(charter, None), false);
        loop {
            let signed = round.signed().clone();
            let delivery = apply.delivery((file, &signed), &doors, (&signers, Some(&authority)));
            if is_signed {
                // The doors close once the hosts are admitted.
                drop(Box::pin(delivery.pass_on(&mut round, &new)).await);
            } else if !Box::pin(apply.sign(&mut round, &delivery, &new, applied)).await? {
                return Ok(());
            }
            applied.signers = round.signers();
            if round.is_complete() {
                let delivery = delivery.under(round.signed());
                let delivered = Box::pin(delivery.deliver(&new, |_| true)).await?;
                applied.changed |= !delivered.granted.is_empty();
                applied.has_delivered(&delivered);
                applied.next_steps.push(
                    "# On a host where it has returned, run `sudo quorate up` again.".to_owned(),
                );
                return self.take_grant(&doors, &delivered.granted, applied).await.map(drop);
            }
            if !apply.waits_for_signers(&round, !is_signed, applied) {
                return Ok(());
            }
            is_signed = true;
            tokio::time::sleep(POLL).await;
            doors = membership::knock(file, &Vec::from_iter(&file.hosts)).await;
            if self.take_grant(&doors, &[], applied).await? {
                return Ok(());
            }
        }
    }
}
