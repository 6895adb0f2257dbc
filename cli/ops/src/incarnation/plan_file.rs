//! The plan file: an incarnation and its charter, the operators' signatures, and the report.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use quorate_attest::charter::{Charter, Version};
use quorate_attest::declaration::Declaration;
use quorate_attest::id::{KeyName, Origin};
use quorate_attest::incarnation::Release;
use quorate_attest::key::VerifierKey;
use quorate_attest::number::Incarnation;
use quorate_attest::operator_statement::IncarnationStatement;
use quorate_attest::quorum::coordinator_threshold;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::{Signatures, Signed};
use quorate_attest::text::Statement;
use quorate_core::Ledger;
use quorate_node::voter::vote::{Guard, GuardError};
use quorate_platform::file::{self, Replace};
use serde::{Deserialize, Serialize};

use super::host::refused;
use super::report::Report;
use super::roster;
use super::settled::is_derived;
use super::survivors::Fate;
use crate::amendment::rules;
use crate::failure::{Failure, LocalReason, chain};
use crate::proposal::ballot::Ballot;
use crate::proposal::bundle::Bundle;
use crate::proposal::former;
use crate::proposal::last_known::LastKnown;
use crate::round::lacking_majority;
use crate::round::note::{self, is_same_key, join, to_text};
use crate::signing::Signer;

const FORMAT: &str = "quorate-recovery-plan/v3";
/// Earlier releases wrote these. Each later format only adds fields.
const OLDER_FORMATS: [&str; 2] = ["quorate-recovery-plan/v1", "quorate-recovery-plan/v2"];
/// The largest plan: it holds two charters of up to a mebibyte each.
const BYTES_MAX: u64 = 16 << 20;

/// A plan whose charter differs from the previous one only as `successor` and its settlement allow, and whose
/// signatures are valid. It may have too few.
#[derive(Debug, Clone)]
pub struct IncarnationPlan {
    pub(super) incarnation: Signed<IncarnationStatement>,
    pub(super) charter: Signed<Charter>,
    previous: Charter,
    pub(super) report: Report,
    pub(super) declarations: Vec<Bundle>,
    pub(super) abandons: Vec<Ballot>,
    /// The signed observations on which the charter's new `roster-known` lines rest.
    pub(super) roster_reports: Vec<String>,
    /// `None` in a plan that was read from its file.
    pub(super) kept: Option<Arc<DeclarationInputs>>,
}

/// What the collections give for new declarations. It is not stored.
#[derive(Debug)]
pub(super) struct DeclarationInputs {
    pub(super) ledger: Ledger,
    /// The agents' positions and readings, unverified.
    pub(super) known: LastKnown,
    /// The highest incarnation that a survivor's host has seen.
    pub(super) incarnation: Incarnation,
}

/// The stored form. A statement is its text until it is signed, and then a note.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    format: String,
    incarnation: String,
    charter: String,
    previous_charter: String,
    report: Report,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    declarations: Vec<Bundle>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    abandons: Vec<Ballot>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    roster_reports: Vec<String>,
}

/// Returns the charter that follows `old` under `origin`, with only these coordinators. Its rules are
/// raised to `version`.
pub(super) fn successor(
    old: &Charter,
    version: Version,
    origin: Origin,
    coordinator: Vec<VerifierKey>,
) -> Result<Charter, Failure> {
    let count = u32::try_from(coordinator.len()).unwrap_or(u32::MAX);
    let faults = old.faults.min(count.saturating_sub(1) / 3);
    let mut charter = Charter {
        origin,
        epoch: old.epoch.next().unwrap_or(old.epoch),
        previous: Some(old.id()),
        faults,
        threshold: coordinator_threshold(count, faults),
        coordinator,
        // A log key is named like its origin.
        log: Vec::new(),
        ..old.clone()
    };
    if version > old.version() {
        charter.set_version(version);
    }
    Charter::parse(&charter.text()).map_err(|why| {
        refused(format!("the survivors give no valid charter: {}", chain(&why)))
            .help("plan with the collections of 1 to 5, or 7, different coordinators")
    })
}

impl IncarnationPlan {
    pub(super) fn new(
        incarnation: IncarnationStatement,
        charter: Charter,
        previous: Charter,
        report: Report,
    ) -> Self {
        let incarnation = Signed::new(incarnation, Vec::new());
        let charter = Signed::new(charter, Vec::new());
        let (declarations, abandons, roster_reports, kept) = Default::default();
        Self {
            incarnation,
            charter,
            previous,
            report,
            declarations,
            abandons,
            roster_reports,
            kept,
        }
    }

    /// Reads a plan and verifies its signatures.
    ///
    /// # Errors
    /// The file is unreadable, is no plan, or was altered.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let text = file::read_edited(path, BYTES_MAX).map_err(|why| Failure::file(path, why))?;
        Self::parse(&text).map_err(|why| {
            Failure::unverified(format!("{}: is no valid recovery plan: {why}", path.display()))
                .help("use the unchanged file from `quorate recover plan`")
        })
    }

    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let value: serde_json::Value = serde_json::from_str(text).map_err(|why| why.to_string())?;
        let format = value.get("format").and_then(serde_json::Value::as_str);
        if !format.is_some_and(|it| it == FORMAT || OLDER_FORMATS.contains(&it)) {
            return Err(format!("this release reads only the formats up to {FORMAT}"));
        }
        let stored: Stored = serde_json::from_value(value).map_err(|why| why.to_string())?;
        let previous = Charter::parse(&stored.previous_charter).map_err(|why| chain(&why))?;
        // A settlement may bring operators that the kept charter lacks.
        let end = stored.charter.find("\n\n").map_or(stored.charter.len(), |at| at + 1);
        let next = Charter::parse(&stored.charter[..end]).map_err(|why| chain(&why))?;
        let plan = Self {
            incarnation: from_text(&stored.incarnation, [&previous, &next])?,
            charter: from_text(&stored.charter, [&previous, &next])?,
            previous,
            report: stored.report,
            declarations: stored.declarations,
            abandons: stored.abandons,
            roster_reports: stored.roster_reports,
            kept: None,
        };
        for bundle in &plan.declarations {
            bundle.review(plan.charter()).map_err(|failure| failure.message.clone())?;
        }
        for abandon in &plan.abandons {
            abandon.verify(plan.charter()).map_err(|why| format!("an abandon {why}"))?;
            let proposal = abandon.proposal();
            if proposal.kind != Kind::Abandon {
                return Err(format!("it lists a {} as an abandon", proposal.kind));
            }
        }
        let (statement, charter) = (plan.incarnation(), plan.charter());
        let (origin, keys) = (statement.origin.clone(), charter.coordinator.clone());
        // A stored plan has the version that was the newest when it was made, or the kept one.
        let derived = successor(&plan.previous, charter.version(), origin, keys);
        let suspended: BTreeSet<u64> = statement.suspensions().iter().map(|(id, _)| *id).collect();
        let is_consistent = derived
            .is_ok_and(|it| is_derived(&roster::with_lines_of(it, charter), charter))
            && (statement.charter, statement.epoch) == (charter.id(), charter.epoch)
            && statement.old_origin == plan.previous.origin
            && suspended == charter.node_ids().collect();
        if is_consistent {
            Ok(plan)
        } else {
            Err("its incarnation and charters do not belong together".to_owned())
        }
    }

    /// Writes the plan. An existing file must hold the same plan, whose signatures are kept.
    ///
    /// # Errors
    /// Another file exists there, or the disk failed.
    pub fn write(&mut self, path: &Path) -> Result<(), Failure> {
        self.merge_existing(path)?;
        file::replace(path, &self.to_bytes()?, Replace::DURABLE)
            .map_err(|why| Failure::file(path, why))
    }

    /// Returns the content of the plan's file.
    pub(crate) fn to_bytes(&self) -> Result<Vec<u8>, Failure> {
        let stored = Stored {
            format: FORMAT.to_owned(),
            incarnation: to_text(&self.incarnation),
            charter: to_text(&self.charter),
            previous_charter: self.previous.text(),
            report: self.report.clone(),
            declarations: self.declarations.clone(),
            abandons: self.abandons.clone(),
            roster_reports: self.roster_reports.clone(),
        };
        let text = serde_json::to_string_pretty(&stored);
        let text = text.map_err(|why| refused(format!("cannot encode the plan: {why}")))?;
        Ok(format!("{text}\n").into_bytes())
    }

    /// Adds the signatures in the file at `path`, if there is one.
    ///
    /// # Errors
    /// The file holds anything but this plan.
    fn merge_existing(&mut self, path: &Path) -> Result<(), Failure> {
        if !path.exists() || Self::read(path).is_ok_and(|other| self.merge(&other).is_ok()) {
            return Ok(());
        }
        let message =
            format!("{}: exists, is not this plan, and is not overwritten", path.display());
        Err(Failure::local(LocalReason::FileExists, message).help("name another file with --out"))
    }

    /// Adds the signatures of another copy of this plan.
    ///
    /// # Errors
    /// `other` is a different plan.
    fn merge(&mut self, other: &Self) -> Result<(), Failure> {
        if self.incarnation() != other.incarnation() {
            let (one, other) = (&self.incarnation().origin, &other.incarnation().origin);
            return Err(refused(format!("the plans for {one} and {other} differ"))
                .help("all operators must sign copies of one plan"));
        }
        for bundle in &mut self.declarations {
            other.declarations.iter().for_each(|theirs| bundle.merge(theirs));
        }
        for abandon in &mut self.abandons {
            other.abandons.iter().for_each(|theirs| abandon.merge(theirs));
        }
        if other.missing_signatures() == 0 {
            self.incarnation.clone_from(&other.incarnation);
            self.charter.clone_from(&other.charter);
        } else {
            self.add(&other.incarnation, &other.charter);
        }
        Ok(())
    }

    /// Checks that `signer` is an operator of the charter.
    pub(crate) fn check_signer(&self, signer: &Signer) -> Result<(), Failure> {
        if self.previous.only_votes(signer.name()) {
            let message = format!("{} may only vote, and signs no recovery", signer.name());
            return Err(Failure::usage(message).help("sign with an operator's key: --key FILE"));
        }
        let mut operators = self.previous.operator.iter().chain(&self.charter().operator);
        if operators.any(|line| line.key == *signer.vkey()) {
            return Ok(());
        }
        let message = format!("{} is not an operator's key in the kept charter", signer.name());
        Err(Failure::usage(message).help("sign with an operator's key: --key FILE"))
    }

    /// Signs the incarnation through the operator's guard, and then its charter, the votes on
    /// the abandons and declarations, and their overrides.
    ///
    /// # Errors
    /// The key is no operator's, or has signed another incarnation that `release` does not cover.
    pub fn sign(
        &mut self,
        signer: &Signer,
        guard: &Guard,
        release: &Release,
    ) -> Result<(), Failure> {
        self.check_signer(signer)?;
        self.check_number(guard, release)?;
        let signed = guard.sign_incarnation(signer.inner(), self.incarnation().clone(), release);
        let signed = signed.map_err(conflict)?;
        self.add(&signed, &signer.sign(self.charter().clone())?);
        // A key that the settlement replaces only counts for the kept charter.
        if self.charter().operator.iter().all(|it| it.key != *signer.vkey()) {
            return Ok(());
        }
        self.abandons.iter_mut().try_for_each(|abandon| abandon.approve(signer, guard))?;
        self.declarations.iter_mut().try_for_each(|bundle| bundle.approve(signer, guard))
    }

    /// Adds signatures until there are enough. They are part of the two leaves, so a further one
    /// would give the survivor that applies it another log than the others.
    fn add(&mut self, incarnation: &Signed<IncarnationStatement>, charter: &Signed<Charter>) {
        if self.missing_signatures() > 0 {
            join(&mut self.incarnation, incarnation);
            join(&mut self.charter, charter);
        }
    }

    /// Returns the operators who have signed.
    pub fn signers(&self) -> BTreeSet<KeyName> {
        &self.signers_in(&self.previous) | &self.signers_in(self.charter())
    }

    fn signers_in(&self, charter: &Charter) -> BTreeSet<KeyName> {
        let lines = self.incarnation.lines.iter();
        let both = lines.filter(|line| self.charter.lines.iter().any(|it| is_same_key(it, line)));
        let keys = both.filter_map(|line| charter.full_operator_of_line(line));
        keys.map(|key| key.name().clone()).collect()
    }

    /// Returns the number of operators who still have to sign, for the kept charter and the new one.
    pub fn missing_signatures(&self) -> u32 {
        let missing = |charter: &Charter| lacking_majority(charter, &self.signers_in(charter));
        missing(&self.previous).max(missing(self.charter()))
    }

    /// Returns whether a further operator should sign: the incarnation, or a proposal that was
    /// planned again after the incarnation had been signed.
    pub fn needs_signature(&self) -> bool {
        let mut ballots = self.declarations.iter().map(Bundle::ballot).chain(&self.abandons);
        self.missing_signatures() > 0
            || ballots.any(|it| it.approvals() < self.signers_in(self.charter()).len())
    }

    /// Returns the declarations that the operators approve with this plan.
    pub fn declarations(&self) -> &[Bundle] {
        &self.declarations
    }

    /// Returns the abandons that the operators approve with this plan.
    pub fn abandons(&self) -> &[Ballot] {
        &self.abandons
    }

    /// Returns whether the signers attest that the host of `agent` is powered off.
    pub(super) fn is_powered_off(&self, agent: &KeyName) -> bool {
        let Some(line) = self.previous.agent(agent) else { return false };
        let mut own = self.declarations.iter().filter(|it| it.proposal().cluster == line.cluster);
        matches!(self.fate_of(&line.cluster, &line.member), Fate::Removed(_))
            || own.any(|it| it.attests_off(&line.member))
    }

    /// Returns the seconds that a survivor would save if the hosts were attested to stay off. A dead
    /// member on a host that stays on rules that out.
    pub(crate) fn avoidable_seconds(&self) -> Option<u64> {
        let saved = self.declarations.iter().filter_map(|bundle| {
            let (charter, proposal) = (self.charter(), bundle.proposal());
            let are_off = Declaration::hows(proposal).all(|(of, _)| bundle.attests_off(&of));
            (are_off && !charter.may_skip_wait(proposal))
                .then(|| charter.survivor_wait_seconds(&proposal.cluster))
        });
        saved.max()
    }

    /// Returns the hosts that the signers attest to be off: each by its member, as `coordinator/ID`,
    /// or as a member's former host.
    pub fn powered_off(&self) -> Vec<String> {
        let agents = self.previous.agent.iter().filter(|line| self.is_powered_off(line.key.name()));
        let removed = self.previous.node_ids().filter(|id| {
            self.charter().node_ids().all(|kept| kept != *id)
                && self.previous.agents_on_host(*id).is_empty()
        });
        let members = agents.map(|line| line.member.to_string());
        let mut hosts: BTreeSet<String> =
            members.chain(removed.map(|id| format!("coordinator/{id}"))).collect();
        // A member on a surviving host is stopped, not off.
        let attested = self.declarations.iter().flat_map(|it| former::attested(it.proposal()));
        hosts.extend(attested.filter(|it| it.contains('/')));
        hosts.into_iter().collect()
    }

    /// Returns the operator who opens the plan's proposals, if it has any.
    pub(crate) fn proposer(&self) -> Option<&KeyName> {
        let mut ballots = self.declarations.iter().map(Bundle::ballot).chain(&self.abandons);
        ballots.next().map(|it| &it.proposal().proposer)
    }

    /// Returns the highest incarnation that the kept log or a survivor's host knows.
    pub(super) fn known_incarnation(&self) -> Incarnation {
        self.kept.as_ref().map_or(self.previous.origin.incarnation, |kept| kept.incarnation)
    }

    /// Returns the incarnation.
    pub fn incarnation(&self) -> &IncarnationStatement {
        &self.incarnation.statement
    }

    /// Returns the new charter.
    pub fn charter(&self) -> &Charter {
        &self.charter.statement
    }

    /// Returns the last charter of the kept log.
    pub fn previous_charter(&self) -> &Charter {
        &self.previous
    }

    /// Tells the signers that the plan raises the rules, if it does.
    pub fn upgrade(&self) -> Vec<String> {
        let (old, new) = (self.previous.version(), self.charter().version());
        let raise = (new > old).then(|| {
            format!(
                "this plan raises the rules from version {old} to {new}; every coordinator and \
                 agent that goes on needs this program"
            )
        });
        let changes = rules::changes(&self.previous, self.charter());
        raise
            .into_iter()
            .chain(changes)
            .chain(rules::warnings(&self.previous, self.charter()))
            .collect()
    }

    /// Returns the report.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Returns the two new leaves.
    pub(super) fn signed(&self) -> (&Signed<IncarnationStatement>, &Signed<Charter>) {
        (&self.incarnation, &self.charter)
    }
}

/// Names the ways on after a guard has refused a second incarnation.
pub(super) fn conflict(error: GuardError) -> Failure {
    let is_conflict = matches!(error, GuardError::SignedOtherwise { .. });
    let failure = Failure::from(error);
    if !is_conflict {
        return failure;
    }
    failure.help(
        "apply that plan instead; to change only its declarations, plan with its file as --out. \
         To give it up, run `quorate recover abort --out FILE` on each of \
         its survivors, collect and plan again, and sign with `--abort FILE`; if they are \
         destroyed, sign with `--survivor-destroyed`",
    )
}

/// Parses a statement, and verifies that each signature is by an operator of one of `charters`.
fn from_text<S: Statement>(text: &str, charters: [&Charter; 2]) -> Result<Signed<S>, String> {
    let signed = note::from_text::<S>(text)?;
    if !signed.lines.is_empty() {
        let verified = signed.verify_strict(Signatures::Verify, |line| {
            charters.into_iter().find_map(|charter| charter.full_operator_of_line(line))
        });
        verified.map_err(|why| chain(&why))?;
    }
    Ok(signed)
}
