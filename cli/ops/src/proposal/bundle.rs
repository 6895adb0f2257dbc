//! A declaration that is built and approved offline, and opened once there is a quorum again.
//!
//! When coordinators share hosts with members, one loss takes both quorums. The operators then sign
//! the declaration together with the new incarnation. The bundle gives no shortcut: it is opened like
//! any proposal, gets its own preflight, and waits for the grace and the veto window.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::declaration::{Declaration, How, STAYS_OFF};
use quorate_attest::id::{ClusterId, KeyName, MemberId, RuleName, Sentence};
use quorate_attest::log_time::LogTime;
use quorate_attest::operator_statement::Override;
use quorate_attest::preflight::{
    ACCEPT_LOSS_PARAM, AcceptedLoss, EXTENT_CHECK, EXTENT_PARAM, Extent, Loss, MemberPosition,
};
use quorate_attest::proposal::{Param, Proposal};
use quorate_attest::reading::data::DataNote;
use quorate_attest::reading::weigh::{self, Weighed};
use quorate_attest::reading::{ClusterReadings, Reading};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_node::execute::preflight::left_behind;
use quorate_node::voter::vote::Guard;
use quorate_proto::cost::UNIT_CHECK;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::{self as pb, SubmitOverrideRequest};
use quorate_systems as systems;
use serde::{Deserialize, Serialize};

use super::ballot::{self, Ballot};
use super::declare::{DeclareOptions, add_default_method};
use super::last_known::LastKnown;
use super::overrides::Overrides;
use super::preflight::UNRELATED_HELP;
use super::{Draft, open_draft};
use crate::clock;
use crate::deployment::any_of;
use crate::failure::Failure;
use crate::round::note::{from_text, parse_note, to_text};
use crate::session::Session;
use crate::signing::Signer;

/// The default time in which a bundle must be opened: operators may be hours apart.
pub(crate) const VALID_FOR: Duration = Duration::from_hours(12);
/// The evidence for each dead member. The incarnation attests the same of its host.
const POWERED_OFF: &str = "powered-off";
/// The evidence for a dead member whose host stays on.
const STOPPED: &str = "stopped";

/// The inputs of a bundle.
#[derive(Debug, Clone)]
pub struct Request {
    /// The guarded cluster.
    pub cluster: ClusterId,
    /// The member that restarts alone. All others are declared dead.
    pub survivor: MemberId,
    /// The operator who will open the proposal.
    pub proposer: KeyName,
    /// The operators' reason.
    pub reason: Sentence,
    /// The accepted loss, or `None` for the loss that the last readings show.
    pub accept_loss: Option<AcceptedLoss>,
    /// The time in which the proposal must be opened.
    pub valid_for: Duration,
    /// Further parameters of the declaration.
    pub params: Vec<Param>,
    /// The members whose hosts stay on. They are attested as stopped, not as powered off.
    pub stopped: BTreeSet<MemberId>,
    /// Whether the cluster may have taken writes since the survivor was declared dead.
    pub is_left_behind: bool,
    /// Whether the operators also attest that the other hosts stay off until the survivor has started.
    pub stays_off: bool,
}

impl Request {
    /// Creates a request with the default loss and validity.
    pub fn new(cluster: ClusterId, survivor: MemberId, by: KeyName, reason: Sentence) -> Self {
        let (accept_loss, params, stopped) = Default::default();
        Self {
            cluster,
            survivor,
            proposer: by,
            reason,
            accept_loss,
            valid_for: VALID_FOR,
            params,
            stopped,
            is_left_behind: false,
            stays_off: false,
        }
    }
}

/// Returns the evidence for a host that is powered off.
pub(crate) const fn off(stays_off: bool) -> &'static str {
    if stays_off { STAYS_OFF } else { POWERED_OFF }
}

/// A `declare-dead` proposal, the readings that its loss rests on, its overrides, and the
/// approvals so far.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Stored", into = "Stored")]
pub struct Bundle {
    ballot: Ballot,
    known: LastKnown,
    overrides: Overrides,
    is_left_behind: bool,
}

/// The stored form: the exact texts.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    proposal: String,
    positions: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    readings: Vec<String>,
    votes: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    overrides: Vec<String>,
    #[serde(default, rename = "leftBehind", skip_serializing_if = "std::ops::Not::not")]
    is_left_behind: bool,
}

impl From<Bundle> for Stored {
    fn from(bundle: Bundle) -> Self {
        let ballot::Stored { proposal, votes } = bundle.ballot.into();
        let data = bundle.known.data.iter().map(to_text);
        Self {
            proposal,
            positions: bundle.known.positions.iter().map(to_text).collect(),
            readings: bundle.known.readings.iter().map(to_text).chain(data).collect(),
            votes,
            overrides: bundle.overrides.0.iter().map(to_text).collect(),
            is_left_behind: bundle.is_left_behind,
        }
    }
}

impl TryFrom<Stored> for Bundle {
    type Error = String;

    fn try_from(stored: Stored) -> Result<Self, String> {
        let Stored { proposal, positions, readings, votes, overrides, is_left_behind } = stored;
        let (data, readings): (Vec<String>, Vec<String>) =
            readings.into_iter().partition(|it| it.starts_with(DataNote::FIRST_LINE));
        Ok(Self {
            is_left_behind,
            ballot: ballot::Stored { proposal, votes }.try_into()?,
            known: LastKnown {
                data: data.iter().map(|it| parse_note(it)).collect::<Result<_, _>>()?,
                positions: positions.iter().map(|it| parse_note(it)).collect::<Result<_, _>>()?,
                readings: readings.iter().map(|it| parse_note(it)).collect::<Result<_, _>>()?,
            },
            overrides: Overrides(
                overrides.iter().map(|it| from_text(it)).collect::<Result<_, _>>()?,
            ),
        })
    }
}

/// The content of a bundle, verified against the charter under which it will be opened.
#[derive(Debug)]
pub struct Review {
    /// The member that restarts alone.
    pub survivor: MemberId,
    /// The members that are declared dead.
    pub dead: Vec<MemberId>,
    /// Every member's last known position.
    pub positions: Vec<MemberPosition>,
    /// The loss that follows from them.
    pub loss: Loss,
    /// The extent of its unknown part.
    pub extent: Option<Extent>,
    /// The loss that the proposal accepts.
    pub accepted: AcceptedLoss,
    /// The operators who have approved.
    pub approved_by: Vec<KeyName>,
    /// The rules that are overridden for it, each with the signed reason.
    pub overrides: Vec<(RuleName, String)>,
    /// The risks that it leaves, each with its remedy.
    pub warnings: Vec<String>,
}

impl Review {
    /// Returns the positions as the API gives them.
    pub fn position_messages(&self) -> Vec<pb::MemberPosition> {
        let message = |line: &MemberPosition| pb::MemberPosition {
            member: line.member.to_string(),
            position: line.last_known.map(|(position, _)| position),
            observed: line.last_known.map(|(_, time)| time.into()),
        };
        self.positions.iter().map(message).collect()
    }
}

/// Returns whether a bundle can recover `cluster`.
pub(crate) fn is_supported(charter: &Charter, cluster: &ClusterId) -> bool {
    charter
        .cluster(cluster)
        .is_some_and(|line| systems::declaration(line.adapter.as_str()).is_some())
        && charter.fails_closed(cluster)
}

/// Names the systems that a bundle can recover.
pub(crate) fn supported_systems() -> String {
    any_of(systems::profiles().filter(|system| system.declaration.is_some()))
}

impl Bundle {
    /// Builds the declaration under `charter`. Of `known`, each agent's newest genuine note counts.
    ///
    /// # Errors
    /// The declaration is invalid, or the known loss exceeds the accepted one.
    pub(crate) fn new(
        request: Request,
        charter: &Charter,
        mut known: LastKnown,
    ) -> Result<Self, Failure> {
        let Request {
            cluster,
            survivor,
            proposer,
            reason,
            accept_loss,
            valid_for,
            params,
            stopped,
            is_left_behind,
            stays_off,
        } = request;
        known.reduce(charter, &cluster);
        let all = known.of(charter, &cluster);
        let (kept, Weighed { loss, extent, has_fallen }) = loss_of(&all, &survivor, is_left_behind);
        let heights = heights(&all, &survivor, (&kept, loss));
        // Without a reading of the survivor, its preflight may find anything up to an empty disk.
        let most = Loss::between(kept.position.or(Some(0)), heights.iter().map(|it| Some(it.1)));
        let default = if has_fallen { Loss::UNKNOWN } else { loss.or(most) };
        let accepted = accept_loss.unwrap_or(AcceptedLoss::UpTo(default));
        let is_unrelated = extent == Some(Extent::Unrelated);
        if let AcceptedLoss::UpTo(limit) = accepted
            && (is_unrelated || !accepted.covers(loss))
        {
            let give = format!("give --accept-loss {}", loss.or(limit));
            let (found, help) = if is_unrelated {
                (Extent::Unrelated.describe(loss), UNRELATED_HELP.to_owned())
            } else if has_fallen {
                (loss.to_string(), format!("{survivor} has lost data; check its volume, or {give}"))
            } else {
                (loss.to_string(), format!("{give}, or leave the option out"))
            };
            let message =
                format!("the data loss would be {found}, and the plan accepts {accepted}");
            return Err(Failure::known(ErrorCode::RuleRefused, message)
                .with("rule", "preflight")
                .with("loss", loss)
                .help(help));
        }
        let dead = all.iter().map(|(member, _)| member).filter(|member| **member != survivor);
        let how = |member| if stopped.contains(member) { STOPPED } else { off(stays_off) };
        let options = DeclareOptions {
            survivor: Some(survivor.clone()),
            dead: dead.map(|member| format!("{member}=attest:{}", how(member))).collect(),
            ..DeclareOptions::default()
        };
        // The survivor's agent takes the plan's moment only together with the positions of the dead.
        let is_typed = params.iter().any(|param| param.key.as_str() == EXTENT_PARAM);
        let extent = extent.filter(|_| !is_typed && (is_unrelated || !heights.is_empty()));
        let heights =
            heights.iter().map(|(member, position)| format!("height {member} {position}"));
        let accepts = format!("{ACCEPT_LOSS_PARAM} {accepted}");
        let invalid = |error: String| Failure::usage(format!("invalid declaration: {error}"));
        let target = format!("cluster:{cluster}").parse();
        let target = target.map_err(|error| invalid(format!("{error}")))?;
        let mut draft = Draft::new(Kind::DeclareDead, target, cluster, reason);
        draft.params = options.params()?;
        draft.params.extend(params);
        draft.params.extend(extent.and_then(|it| it.param(charter, accepted)));
        for line in heights.chain([accepts]) {
            draft.params.push(line.parse::<Param>().map_err(|error| invalid(error.to_string()))?);
        }
        draft.expires = Some(valid_for);
        add_default_method(&mut draft, charter);
        let ballot = Ballot::new(open_draft(draft, charter, proposer)?);
        Ok(Self { ballot, known, overrides: Overrides::default(), is_left_behind })
    }

    /// Returns whether it attests that the host of `member` is powered off.
    pub(crate) fn attests_off(&self, member: &MemberId) -> bool {
        Declaration::hows(self.proposal()).any(|(of, how)| {
            of == *member && matches!(how, How::Attest(it) if it == POWERED_OFF || it == STAYS_OFF)
        })
    }

    /// Returns the proposal.
    pub fn proposal(&self) -> &Proposal {
        self.ballot.proposal()
    }

    /// Returns the proposal with its approvals.
    pub(crate) fn ballot(&self) -> &Ballot {
        &self.ballot
    }

    /// Returns the overrides to submit at `now`, before the approvals.
    pub fn overrides_at(&self, now: LogTime) -> Vec<&Signed<Override>> {
        self.overrides.at(now)
    }

    /// Overrides `rule` from `now` until the proposal expires.
    pub(crate) fn add_override(&mut self, rule: &RuleName, reason: &Sentence, now: LogTime) {
        self.overrides.add(self.ballot.proposal(), rule, reason, now);
    }

    /// Verifies the bundle against `charter` and summarises it. The file may have been edited.
    ///
    /// # Errors
    /// It is not a declaration under that charter, or a signature is invalid.
    pub fn review(&self, charter: &Charter) -> Result<Review, Failure> {
        let proposal = self.proposal();
        let wrong = |why: &str| {
            Failure::unverified(format!("the declaration for {} {why}", proposal.cluster))
                .help("use an unedited copy of the plan")
        };
        let approved_by = self.ballot.verify(charter).map_err(wrong)?;
        let declaration = Declaration::of(charter, proposal)
            .map_err(|refused| wrong(&format!("is invalid: {refused}")))?
            .filter(|it| proposal.kind == Kind::DeclareDead && it.fenced.is_empty())
            .filter(|it| it.dead.values().all(|dead| matches!(dead.how, How::Attest(_))))
            .ok_or_else(|| wrong("is not a declare-dead with attestations"))?;
        if !self.known.is_genuine(charter, &proposal.cluster) {
            return Err(wrong("has a position that its agent did not sign"));
        }
        if !self.overrides.are_valid(proposal, charter) {
            return Err(wrong("has an invalid override"));
        }
        let all = self.known.of(charter, &proposal.cluster);
        let ((kept, Weighed { loss, extent, .. }), accepted) =
            (loss_of(&all, &declaration.survivor, self.is_left_behind), AcceptedLoss::of(proposal));
        let positions = all.iter().map(|(member, note)| MemberPosition {
            member: member.clone(),
            last_known: note.and_then(|note| Some((note.reading.position?, note.measured))),
        });
        let is_unread = kept.position.is_none() && proposal.params("height").next().is_some();
        let unread = is_unread.then(|| {
            format!(
                "no position of {} is known, so it may lack any part of the others' data; with \
                 --accept-loss, its preflight refuses more than you name",
                declaration.survivor
            )
        });
        let too_low = (!accepted.covers(loss)).then(|| {
            format!("its preflight will refuse a loss of {loss}; run `quorate recover plan` again")
        });
        let behind = self.is_left_behind.then(|| left_behind(&declaration.survivor));
        Ok(Review {
            loss,
            extent,
            accepted,
            survivor: declaration.survivor,
            dead: declaration.dead.into_keys().collect(),
            positions: positions.collect(),
            approved_by,
            overrides: self.overrides.rules().into_iter().collect(),
            warnings: [behind, unread, too_low].into_iter().flatten().collect(),
        })
    }

    /// Returns what the last readings show, in the form of the preflight that will check it.
    pub(crate) fn forecast(&self, charter: &Charter) -> Result<pb::Preflight, Failure> {
        let review = self.review(charter)?;
        let line = charter.cluster(&self.proposal().cluster);
        let unit = line.and_then(|line| systems::profile(line.adapter.as_str())?.position_unit);
        let extent = review.extent.map(|extent| extent.to_string());
        let check = |(name, fact): (&str, Option<String>)| {
            Some(pb::PreflightCheck {
                name: name.to_owned(),
                result: "passed".to_owned(),
                fact: fact?,
            })
        };
        let checks = [(UNIT_CHECK, unit.map(str::to_owned)), (EXTENT_CHECK, extent)];
        Ok(pb::Preflight {
            passed: true,
            loss: review.loss.to_string(),
            positions: review.position_messages(),
            checks: checks.into_iter().filter_map(check).collect(),
            warnings: review.warnings,
            ..pb::Preflight::default()
        })
    }

    /// Replaces the readings by those that the signer has collected.
    pub(crate) fn set_readings(&mut self, mut known: LastKnown, charter: &Charter) {
        known.reduce(charter, &self.proposal().cluster);
        self.known = known;
    }

    /// Adds an operator's approval, which `guard` records first, and signs the overrides. Signing
    /// twice changes nothing.
    pub fn approve(&mut self, signer: &Signer, guard: &Guard) -> Result<(), Failure> {
        self.ballot.approve(signer, guard)?;
        self.overrides.sign(signer)
    }

    /// Adds the approvals of another copy. A bundle that was just built yields to an earlier one
    /// that asks the same, overrides no less and is still valid, so that repeating a command loses
    /// no approval.
    pub(crate) fn merge(&mut self, other: &Self) {
        if self.proposal() == other.proposal() {
            self.ballot.merge(&other.ballot);
            self.overrides.merge(&other.overrides);
        } else if self.ballot.yields_to(&other.ballot)
            && self.overrides.rules().is_subset(&other.overrides.rules())
        {
            self.clone_from(other);
        }
    }

    /// Submits the current overrides, opens the proposal and submits its approvals. Steps that are
    /// done already are skipped.
    ///
    /// # Errors
    /// The caller is not the proposer, or the coordinators refuse.
    pub async fn submit(&self, session: &Session) -> Result<(), Failure> {
        // An override after the first vote would supersede the proposal.
        if self.ballot.state(session).await?.is_none() {
            self.ballot.check_caller(session)?;
            for signed in self.overrides_at(clock::now()?) {
                let needed = Override::operators_needed(&signed.statement.rule).unwrap_or(u32::MAX);
                if u32::try_from(signed.lines.len()).is_ok_and(|found| found < needed) {
                    let rule = &signed.statement.rule;
                    let message =
                        format!("the plan's override of {rule} needs {needed} operator(s)");
                    return Err(Failure::known(ErrorCode::RoleNotAllowed, message)
                        .help("each of them runs `quorate sign PLAN`; then repeat this command"));
                }
                let request =
                    SubmitOverrideRequest { note: signed.to_bytes(), ..Default::default() };
                session.client.submit_override(request).await?;
            }
        }
        self.ballot.submit(session).await
    }
}

/// Returns the last known reading of the survivor's data, and the loss of going on from it.
fn loss_of(all: &ClusterReadings, survivor: &MemberId, is_left_behind: bool) -> (Reading, Weighed) {
    let kept = all.of(survivor).map(|note| note.reading.clone()).unwrap_or_default();
    let mut weighed = weigh::surviving(all, survivor, is_left_behind);
    // A synchronous writer's reading does not exclude a loss: the binding preflight will not have it.
    let has_others = all.iter().any(|(member, _)| member != survivor);
    if has_others && !weighed.loss.has_unknown {
        (weighed.loss.has_unknown, weighed.extent) = (true, Some(Extent::Unbounded));
    }
    (kept, weighed)
}

/// Returns the positions of the dead that the binding preflight may compare with the survivor's as
/// plain numbers, without finding more than `loss`. The new incarnation knows no readings of them.
fn heights<'a>(
    all: &'a ClusterReadings,
    survivor: &MemberId,
    (kept, loss): (&Reading, Loss),
) -> Vec<(&'a MemberId, u64)> {
    let limit = kept.position.map_or(u64::MAX, |own| own.saturating_add(loss.known));
    let dead = all.iter().filter(|(member, _)| *member != survivor);
    dead.filter_map(|(member, note)| {
        let known = note.map(|note| note.reading.clone()).into_iter().chain(all.mark(member));
        let positions = known.filter(|it| it.is_related_to(kept)).filter_map(|it| it.position);
        Some((member, positions.filter(|position| *position <= limit).max()?))
    })
    .collect()
}
