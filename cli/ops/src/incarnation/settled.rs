//! The part of a plan that rests on what agents and operators have verified beyond the kept log: the
//! incarnation's number (*token-monotone*) and the settlement (*no-forgetting*).

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_attest::charter::{Charter, Settlement};
use quorate_attest::id::{Digest, KeyName, Origin};
use quorate_attest::incarnation::{Release, Suspension};
use quorate_attest::memory::{Subject, Topic};
use quorate_attest::number::Incarnation;
use quorate_attest::operator_statement::IncarnationStatement;
use quorate_attest::signed::Signed;
use quorate_attest::start::StartKind;
use quorate_attest::text::Statement as _;
use quorate_node::log::trust::{Accounts, Replay};
use quorate_node::voter::vote::{Guard, GuardError};

use super::collection::Log;
use super::host::refused;
use super::plan_file::{IncarnationPlan, conflict};
use crate::failure::{Failure, chain};
use crate::settle::{AgentSurvey, Listing, members};

/// What is known beyond the kept log.
#[derive(Debug, Clone, Default)]
pub struct Known {
    /// The agents' answers.
    pub survey: AgentSurvey,
    /// The planner's pinned charter.
    pub pinned: Option<Charter>,
    /// The highest incarnation that an operator knows, such as [`IncarnationPlan::highest_signed`].
    pub incarnation: Option<Incarnation>,
}

impl IncarnationPlan {
    /// Returns the agents on the shared hosts that a survivor's plan gives up. A plan from a backup
    /// has none, because any agent may know much more than its log.
    pub fn lost_agents(&self) -> Vec<KeyName> {
        let has_survivor = !self.report.restored;
        let agents = self.previous_charter().agent.iter().map(|line| line.key.name());
        agents.filter(|agent| has_survivor && self.is_powered_off(agent)).cloned().collect()
    }

    /// Raises the incarnation's number above all that are `known`, and settles the differences. Call
    /// it on a new plan from `files`, before declarations are added.
    ///
    /// # Errors
    /// No file holds the kept log, or the settlement gives no valid charter or leaves two writers.
    pub fn settle(&mut self, files: &[PathBuf], known: &Known) -> Result<(), Failure> {
        let replay = self.replay(files)?;
        let mut accounts = Accounts::default();
        (accounts.pinned, accounts.has_ended) = (known.pinned.clone(), true);
        let (listing, settled) =
            Listing::compare(&replay, &known.survey, accounts, self.charter())?;
        self.report.settlement = Some(listing);
        if let Some(next) = &settled {
            self.report.warnings.extend(members::review_heard(&known.survey, &replay, next)?);
        }
        let heard = known.survey.heard.iter().map(|(_, testimony)| testimony.newest().incarnation);
        let numbers = heard.filter_map(|number| Incarnation::new(number).ok());
        let pinned = known.pinned.as_ref().map(|charter| charter.origin.incarnation);
        let mut statement = self.incarnation().clone();
        let number = statement.old_origin.incarnation_above(
            numbers.chain(pinned).chain(known.incarnation).chain([self.known_incarnation()]),
        );
        let number = number.ok_or_else(|| refused("the log has no incarnation left"))?;
        if settled.is_none() && number == statement.origin.incarnation {
            return Ok(());
        }
        let unchanged = || self.charter().settle(&Settlement::default());
        let mut charter = settled.map_or_else(unchanged, Ok).map_err(|why| refused(chain(&why)))?;
        if !self.previous_charter().is_v3() {
            statement.raise_version().map_err(|why| {
                Failure::usage(format!("--reason and the list of survivors do not fit: {why}"))
                    .help("shorten the reason")
            })?;
        }
        // Another settlement of the same recovery is another log.
        let digest = Digest::of(format!("{}\n{number}\n", charter.id()).as_bytes());
        let salt = digest.as_bytes().first_chunk().copied().unwrap_or_default();
        charter.origin = Origin { incarnation: number, salt, ..charter.origin };
        (statement.origin, statement.charter) = (charter.origin.clone(), charter.id());
        self.incarnation = Signed::new(statement, Vec::new());
        self.charter = Signed::new(charter, Vec::new());
        Ok(())
    }

    /// Takes the incarnation from the file at `path`, in place of [`Self::settle`], if that is a plan
    /// for this recovery which an agent in `survey` already follows. Only the declarations can still
    /// change then. Returns whether it is one.
    pub fn resume(&mut self, path: &Path, survey: &AgentSurvey) -> bool {
        let Ok(applied) = Self::read(path) else { return false };
        let recovery =
            |it: &IncarnationStatement| (it.old_origin.clone(), it.root, it.suspensions());
        let is_applied = recovery(applied.incarnation()) == recovery(self.incarnation())
            && applied.missing_signatures() == 0
            && survey.heard.iter().any(|(_, it)| *it.origin() == applied.incarnation().origin);
        if is_applied {
            (self.incarnation, self.charter) = (applied.incarnation, applied.charter);
            self.roster_reports = applied.roster_reports;
            self.report.settlement = applied.report.settlement;
        }
        is_applied
    }

    fn replay(&self, files: &[PathBuf]) -> Result<Replay, Failure> {
        let is_source = |path: &&PathBuf| path.ends_with(&self.report().source);
        for path in files.iter().filter(is_source) {
            let (mut replay, mut read) = (Replay::default(), Ok(()));
            let log = Log::read_with(path, |leaf| {
                if read.is_ok() {
                    read = replay.push(leaf);
                }
            })?;
            read.map_err(|why| Failure::unverified(chain(&why)))?;
            if log.export.history.root() == self.incarnation().root {
                return Ok(replay);
            }
        }
        Err(Failure::usage("no file holds the log that the plan keeps"))
    }

    /// Returns the highest incarnation that may have run among those that the planner's `guard` has
    /// recorded. A survivor whose own store still holds the kept incarnation has applied none.
    pub fn highest_signed(
        &self,
        guard: &Guard,
        release: &Release,
    ) -> Result<Option<Incarnation>, Failure> {
        let is_survivor =
            |id| !self.report().restored && self.charter().node_ids().any(|it| it == id);
        let was_aborted = |it: &Suspension| release.aborted.contains(it) || is_survivor(it.0);
        Ok(guard.highest_incarnation(self.incarnation(), was_aborted)?)
    }

    /// Checks that the signer has signed no incarnation which this plan would repeat, or run beside.
    pub(super) fn check_number(&self, guard: &Guard, release: &Release) -> Result<(), Failure> {
        let own = self.incarnation();
        match guard.check_not_replaced(&own.old_origin, release) {
            Err(GuardError::SignedOtherwise { before, .. }) if before == own.text() => {}
            checked => checked.map_err(conflict)?,
        }
        let highest = guard.highest_incarnation(own, |it| release.aborted.contains(it))?;
        highest.map_or(Ok(()), |highest| self.check_above(highest, "this key has signed"))
    }

    fn check_above(&self, known: Incarnation, source: &str) -> Result<(), Failure> {
        let IncarnationStatement { old_origin, origin, .. } = self.incarnation();
        let Some(needed) =
            old_origin.incarnation_above([known]).filter(|it| *it > origin.incarnation)
        else {
            return Ok(());
        };
        let message = format!(
            "the plan begins incarnation {}, but {source} incarnation {known}, whose fencing tokens \
             it could repeat",
            origin.incarnation
        );
        Err(refused(message).help(format!(
            "repeat `quorate recover plan` with `--incarnation {needed}` and another --out. {REPLAN}"
        )))
    }

    /// Checks that the plan drops nothing of a signer's `pinned` charter unseen. Returns a warning for
    /// each line that the settlement gives another value.
    ///
    /// # Errors
    /// That charter is newer than the kept log, and has keys or members that the plan does not settle.
    pub fn check_pinned(&self, pinned: &Charter) -> Result<Vec<String>, Failure> {
        let age = |charter: &Charter| (charter.origin.incarnation, charter.epoch);
        let (own, planned) = (pinned.registers(), self.charter().registers());
        if age(pinned) <= age(self.previous_charter()) || pinned.origin == self.charter().origin {
            return Ok(Vec::new());
        }
        self.check_above(pinned.origin.incarnation, "the pinned charter is of")?;
        let settled = self.charter().settlement().unwrap_or_default().entries;
        let subjects: BTreeSet<_> = own.keys().chain(planned.keys()).collect();
        let lost = subjects.into_iter().filter(|it| own.get(it) != planned.get(it));
        let (changed, lost): (Vec<&Subject>, Vec<_>) =
            lost.partition(|it| settled.contains_key(it));
        if lost.is_empty() {
            let warning = |subject| {
                format!(
                    "the plan settles {subject} to another value than your pinned charter of epoch \
                     {} has; if yours is the later one, do not sign, and plan again with this context",
                    pinned.epoch
                )
            };
            return Ok(changed.into_iter().map(warning).collect());
        }
        let lost: Vec<_> = lost.into_iter().map(ToString::to_string).collect();
        let message = format!(
            "the plan lacks changes that your pinned charter of epoch {} has: {}",
            pinned.epoch,
            lost.join(", ")
        );
        Err(refused(message).help(format!(
            "repeat `quorate recover plan` with this context and another --out; to drop a change, \
             add `--keep SUBJECT`. {REPLAN}"
        )))
    }

    /// Checks that the plan may be signed before anybody has read it.
    ///
    /// # Errors
    /// It adds an operator's key that only one agent reports, and that `pinned` lacks.
    pub fn check_unread(&self, pinned: Option<&Charter>) -> Result<(), Failure> {
        let known = || [self.previous_charter()].into_iter().chain(pinned);
        let is_new = |line| known().all(|charter| !charter.operator.contains(line));
        let mut differences = self.report().settlement.iter().flat_map(|it| &it.differences);
        let is_operator =
            |it: &str| it.parse().is_ok_and(|it: Subject| it.topic() == Topic::Operator);
        if self.charter().operator.iter().any(is_new)
            && differences.any(|it| is_operator(&it.subject) && !it.kept && it.by.len() < 2)
        {
            return Err(Failure::usage("the plan adds an operator's key, on one agent's word")
                .help("the plan is saved; read and sign it with `quorate sign PLAN`"));
        }
        Ok(())
    }

    /// Returns a warning for each declaration that `guard` has approved and that may be lost with no
    /// agent to tell.
    pub(crate) fn doubtful_declarations(&self, guard: &Guard) -> Result<Vec<String>, Failure> {
        let (statement, report) = (self.incarnation(), self.report());
        if report.settlement.as_ref().is_some_and(|listing| listing.unknown.is_empty()) {
            return Ok(Vec::new());
        }
        let approved = guard.declarations()?.into_iter().filter(|proposal| {
            proposal.origin != statement.origin
                && proposal.origin.continues(&statement.old_origin)
                && proposal.expires.get() > report.certified_ms
                && !report.declared.contains(&proposal.id().to_string())
                // A first start declares nobody dead.
                && StartKind::of(self.previous_charter(), proposal) != Some(StartKind::First)
        });
        let warning = |proposal: quorate_attest::proposal::Proposal| {
            format!(
                "this key approved the declaration {} for {}, which may have been decided after the \
                 kept log ends; unless the plan shows its tombstones, keep its dead members off",
                proposal.id(),
                proposal.cluster
            )
        };
        Ok(approved.map(warning).collect())
    }
}

/// The way on for an operator who has signed a plan that another one refuses.
const REPLAN: &str = "If anybody has signed this plan, first run `quorate recover abort --out FILE` on \
                      each survivor and collect or restore again; they then sign with `--abort FILE`";

/// Returns whether `planned` differs from `derived`, the plain successor of a kept charter, only by its
/// own settlement.
pub(super) fn is_derived(derived: &Charter, planned: &Charter) -> bool {
    let is_plain = derived == planned;
    let settled = || derived.settle(&planned.settlement().unwrap_or_default()).ok();
    is_plain || settled().is_some_and(|settled| settled == *planned)
}
