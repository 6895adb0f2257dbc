//! `quorate apply`: one operator's part in making the charter match the file.
//!
//! * Only the draft from this operator's own file is ever signed, and only after the screen has shown all
//!   of it. A posted text contributes nothing but its signatures.
//! * A flag confirms no key that only a door vouches for: anybody on the network can open one.
//! * Each run does what is still missing, so it can be interrupted and repeated, in any order.
//!
//! Signing a draft that one operator has posted would spare the others their copy of the file. But a script that
//! confirms by a flag would then sign whatever that operator wrote.

mod certificates;
mod entry;
mod signing;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::{Digest, MemberId};
use quorate_attest::shell;
use quorate_attest::signed::Signed;
use quorate_platform::pace;
use quorate_platform::wait::Wait;
use quorate_proto::error_code::ErrorCode;
use serde::Serialize;

use super::confirm::Confirm;
use super::console::Console;
use crate::admission::{self, Standing};
use crate::amendment::Change;
use crate::description::DeploymentFile;
use crate::door::Doors;
use crate::failure::Failure;
use crate::failure::exit::Exit;
use crate::membership::{self, Applicant, Delivered, Delivery, Difference, Seat};
use crate::round::Round;
use crate::session::{Context, Options, Session};
use crate::signing::Signer;
use crate::tls;

const POLL: Duration = Duration::from_secs(1);
/// The time in which coordinators that have just started write the first charter into their log.
const FOUNDED_WITHIN: Duration = Duration::from_secs(10);
const CONNECT_WITHIN: Duration = Duration::from_secs(2);

/// The options of one run.
#[derive(Clone, Copy)]
pub struct Apply<'a> {
    /// The operator whose own folder is used, instead of the client configuration.
    pub name: Option<&'a MemberId>,
    /// The OpenSSH public key of a new operator whose key is in `ssh-agent`.
    pub ssh_key: Option<&'a Path>,
    /// The keys to sign with, instead of the identity's.
    pub keys: &'a [PathBuf],
    /// The requests that the caller has compared with their hosts.
    pub fingerprints: &'a [Digest],
    /// The folder with the authority's key, if it is not found by itself.
    pub authority: Option<&'a Path>,
    /// Whether the newcomers get their certificates elsewhere.
    pub own_ca: bool,
    /// The file that carries the signatures, instead of the mailboxes or the doors.
    pub out: Option<&'a Path>,
    /// Whether it only shows the difference.
    pub dry_run: bool,
    /// Whether it waits for the other operators.
    pub wait: bool,
    /// The answer to the prompt.
    pub confirm: &'a Confirm,
    /// The way to the operator.
    pub console: &'a dyn Console,
}

/// The result of [`Apply::run`].
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Applied {
    /// Whether this run has changed anything, or as a dry run would.
    pub changed: bool,
    /// Whether others must act before the deployment matches the file.
    pub waiting: bool,
    /// The digest of the charter that matches the file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub charter: Option<String>,
    /// Its epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u64>,
    /// Its differences to the charter that was in force.
    pub changes: Vec<Change>,
    /// The requests whose keys it adds.
    pub new_keys: Vec<NewKeys>,
    /// The operators who have signed it.
    pub signers: Vec<String>,
    /// The steps that others must still take.
    pub waits_for: Vec<String>,
    /// The newcomers who got their grants from this run.
    pub granted: Vec<String>,
    /// This run's steps in the renewal of certificates.
    pub certificates: Vec<String>,
    /// Consequences that the operator may not expect.
    pub warnings: Vec<String>,
    /// How many of the warnings the screen has shown.
    #[serde(skip)]
    pub shown: usize,
    /// The commands that follow.
    pub next_steps: Vec<String>,
}

/// A request whose keys a charter adds.
#[derive(Debug, Serialize)]
pub struct NewKeys {
    /// The name of its host or operator.
    pub name: String,
    /// The roles that it asks for.
    pub roles: Vec<String>,
    /// The digest that its owner can compare.
    pub fingerprint: String,
    /// Whether the file or a flag names it.
    pub named: bool,
}

impl Applied {
    fn note(&mut self, charter: &Charter) {
        (self.charter, self.epoch) = (Some(charter.id().to_string()), Some(charter.epoch.get()));
    }

    fn lacks(&mut self, missing: &[Failure]) {
        self.waits_for.extend(missing.iter().map(Failure::with_help));
    }

    fn has_delivered(&mut self, delivered: &Delivered) {
        self.granted.extend(delivered.granted.iter().map(|(name, _)| name.to_string()));
        self.warnings.extend_from_slice(&delivered.warnings);
        if !delivered.lacking.is_empty() {
            let names = Vec::from_iter(delivered.lacking.iter().map(MemberId::as_str)).join(", ");
            self.waits_for.push(format!(
                "for the certificates of {names}, the operator with their ca.key runs \
                 `quorate apply`; or add --authority DIR, or --own-ca"
            ));
        }
    }
}

impl Apply<'_> {
    /// Returns the connection options, and the operator's own folder if that is used.
    ///
    /// # Errors
    /// This user has no configuration directory.
    pub fn seat(&self, file: &DeploymentFile) -> Result<(Options, Option<Seat>), Failure> {
        let mut options = self.console.options();
        let seat = match self.name {
            Some(name) => Some(Seat::of(&file.network, name)?),
            None => Seat::only(&file.network, &options),
        };
        if let Some(seat) = &seat {
            (options.client_config, options.context) = (Some(seat.config()), None);
        }
        Ok((options, seat))
    }

    /// Compares `file` with the charter, signs the difference, and hands out the grants.
    ///
    /// # Errors
    /// The file is wrong, the operator does not confirm, or the coordinators refuse.
    pub async fn run(&self, mut file: DeploymentFile) -> Result<Applied, Failure> {
        if file.trial.is_some() {
            return Err(file
                .refuse(file.line(&["voters"]), "this file describes a trial on one machine")
                .help("run `quorate up`; its voters change a value with `quorate charter set`"));
        }
        let ((options, seat), mut applied) = (self.seat(&file)?, Applied::default());
        let mut is_due = true;
        if let Some(seat) = seat.as_ref().filter(|seat| !seat.config().exists()) {
            is_due = Box::pin(self.enter(&mut file, seat, &mut applied)).await?;
        }
        if let Some(seat) =
            seat.filter(|it| it.config().exists() && !it.identity().join(tls::CERTIFICATE).exists())
        {
            let folder = seat.identity();
            applied
                .waits_for
                .push(format!("have your own authority answer {}/tls.csr", folder.display()));
            let install = shell::quorate("tls install").argument(folder.display());
            applied.next_steps.push(format!("{install} CERTIFICATE --ca CA.pem"));
        } else if is_due {
            Box::pin(self.amend(&file, &options, &mut applied)).await?;
        }
        applied.waiting = !applied.waits_for.is_empty();
        Ok(applied)
    }

    /// Returns the inputs of the grants under a first `charter`, while no coordinator answers.
    fn delivery<'a>(
        &'a self,
        (file, charter): (&'a DeploymentFile, &'a Signed<Charter>),
        doors: &'a Doors,
        (signers, authority): (&'a [Signer], Option<&'a Path>),
    ) -> Delivery<'a> {
        let (coordinators, own_ca, out) = (const { &BTreeMap::new() }, self.own_ca, self.out);
        Delivery {
            file,
            charter,
            coordinators,
            session: None,
            doors,
            signers,
            authority,
            own_ca,
            out,
        }
    }

    /// Compares the file with the charter in force, and does this operator's part.
    async fn amend(
        &self,
        file: &DeploymentFile,
        options: &Options,
        applied: &mut Applied,
    ) -> Result<(), Failure> {
        let context = Context::of(options)?;
        if context.endpoints.is_empty() {
            return Err(Failure::config(format!(
                "this machine has no operator of {}",
                file.network
            ))
            .help(
                "add --as NAME to found or to join it, or set QUORATE_CONFIG to your config.toml",
            ));
        }
        let is_new = applied.changed;
        Box::pin(self.renew_own(file, &context, applied)).await?;
        let session = Session::open(options)?;
        let (signers, authority) = (
            self.signers(&session.context)?,
            membership::authority_folder(self.authority, &session.context),
        );
        let (own, hosts) = ((&signers[..], authority.as_deref()), Vec::from_iter(&file.hosts));
        let doors = membership::knock(file, &hosts).await;
        let may_be_founding = is_new || !doors.is_empty();
        let read = if may_be_founding && !entry::is_running(file, &doors).await {
            // The context may reach the coordinators at other addresses, so ask, but briefly.
            let mut brief = options.clone();
            brief.timeout = brief.timeout.min(pace::extend(CONNECT_WITHIN));
            Box::pin(read_standing(&Session::open(&brief)?)).await
        } else {
            Box::pin(read_standing(&session)).await
        };
        let (in_force, standing) = match read {
            Ok(read) => read,
            Err(failure) if failure.kind == Exit::NoQuorum => {
                return Box::pin(self.resume_founding(
                    file,
                    (&session, is_new),
                    own,
                    failure,
                    applied,
                ))
                .await;
            }
            Err(failure) => return Err(failure),
        };
        let all =
            membership::among(file, &hosts, doors.requests(), Some(&standing), self.fingerprints)?;
        let delivery = Delivery {
            coordinators: &standing.coordinators,
            session: Some(&session),
            ..self.delivery((file, &in_force), &doors, own)
        };
        // A renewal needs no amendment, so it must not wait for one that still lacks keys or signatures.
        Box::pin(self.renew_others(&delivery, &standing.charter, applied)).await;
        let draft = match membership::difference(file, Some(&standing), &all)? {
            Difference::None(warnings) => {
                applied.warnings.extend(warnings);
                applied.note(&standing.charter);
                // Grants may still be due: the run that amended the charter may have been interrupted, or have
                // lacked the authority's key.
                return Box::pin(self.hand_out(&delivery, &all, true, applied)).await;
            }
            Difference::Incomplete(missing) => match missing.first() {
                Some(first) if self.wait && !self.dry_run => return Err(first.clone()),
                _ => {
                    applied.lacks(&missing);
                    return Ok(());
                }
            },
            Difference::Draft(draft) => draft,
        };
        applied.warnings.extend(draft.warnings);
        let mut round = Round::new(draft.charter, Some(&standing.charter));
        let new =
            Vec::from_iter(all.iter().filter(|it| !it.request.is_listed_in(&standing.charter)));
        if !Box::pin(self.sign(&mut round, &delivery, &new, applied)).await?
            || !Box::pin(self.put_in_force(&mut round, &delivery, (&session, &new), applied))
                .await?
        {
            return Ok(());
        }
        let delivery = delivery.under(round.signed());
        Box::pin(self.hand_out(&delivery, &all, true, applied)).await?;
        Box::pin(self.renew_others(&delivery, &round.signed().statement, applied)).await;
        // Another party's signer may have been faster with the grant, but cannot enrol this one's agent.
        for newcomer in new
            .iter()
            .filter(|it| it.party.is_some() && !applied.granted.contains(&it.name.to_string()))
        {
            Box::pin(delivery.enrol(newcomer)).await?;
        }
        Ok(())
    }

    fn signers(&self, context: &Context) -> Result<Vec<Signer>, Failure> {
        match self.keys {
            // A dry run needs no key, so a reader's identity will do.
            [] if self.dry_run => Ok(Vec::from_iter(Signer::of(None, context).ok())),
            [] => Ok(vec![Signer::of(None, context)?]),
            keys => keys.iter().map(|key| Signer::open(key)).collect(),
        }
    }

    /// Delivers the grants of listed newcomers. Unless `--fingerprint` names a request, it is answered
    /// only under the charter that added it: its TLS key or its journal may have been replaced since, and
    /// anybody can serve the old line at a door.
    /// So no door gets a new certificate unless the charter of `delivery` `is_current`.
    async fn hand_out(
        &self,
        delivery: &Delivery<'_>,
        all: &[Applicant],
        is_current: bool,
        applied: &mut Applied,
    ) -> Result<(), Failure> {
        let charter = &delivery.charter.statement;
        if self.dry_run
            || !delivery.signers.iter().any(|it| admission::may_grant(charter, it.vkey()))
        {
            return Ok(());
        }
        let mut listed = Vec::from_iter(all.iter().filter(|it| it.request.is_listed_in(charter)));
        let is_given = |it: &Applicant| self.fingerprints.contains(&it.fingerprint());
        let before = charter.epoch.get().saturating_sub(1);
        let mut doubtful = Vec::new();
        if let Some(session) =
            delivery.session.filter(|_| before > 0 && !listed.iter().all(|it| is_given(it)))
        {
            let before = admission::signed_charter(session, before).await?.statement;
            let old = listed.extract_if(.., |it| !is_given(it) && it.request.is_listed_in(&before));
            doubtful.extend(old.filter(|it| it.door.is_some()).map(|it| it.name.clone()));
        }
        let is_proven = |it: &Applicant| is_current || it.door.is_none() || is_given(it);
        let mut delivered = Box::pin(delivery.deliver(&listed, is_proven)).await?;
        let is_unproven =
            |name: &mut MemberId| listed.iter().any(|it| it.name == *name && !is_proven(it));
        doubtful.extend(delivered.lacking.extract_if(.., is_unproven));
        applied.warnings.extend(doubtful.iter().map(|name| {
            format!(
                "the door of {name} shows a request that was admitted earlier, so this run gives it no \
                 grant; if that host still waits for one, add --fingerprint with what `quorate up` \
                 prints there"
            )
        }));
        // The founders' requests stay in the file long after they were answered.
        let is_news = |name: &MemberId| {
            before > 0
                || self.out.is_some()
                || listed.iter().any(|it| it.name == *name && (it.door.is_some() || is_given(it)))
        };
        delivered.granted.retain(|(name, _)| is_news(name));
        delivered.lacking.retain(is_news);
        applied.changed |= !delivered.granted.is_empty();
        applied.has_delivered(&delivered);
        Ok(())
    }
}

async fn read_standing(session: &Session) -> Result<(Signed<Charter>, Standing), Failure> {
    let wait = Wait::at_most(pace::stretch(FOUNDED_WITHIN), POLL);
    let in_force = loop {
        match admission::signed_charter(session, 0).await {
            Err(failure) if failure.reason == ErrorCode::UnknownTarget.reason() => {
                wait.again_or(failure).await?;
            }
            read => break read?,
        }
    };
    let standing = admission::standing(session, &in_force).await?;
    Ok((in_force, standing))
}
