//! Chooses the member that starts alone, and the members that come back with their data.

use std::cmp::Reverse;

use quorate_attest::declaration::{Declaration, How};
use quorate_attest::id::{Digest, MemberId};
use quorate_attest::preflight::{ACCEPT_LOSS_PARAM, Loss};
use quorate_attest::proposal::Param;
use quorate_attest::reading::Reading;
use quorate_attest::start::{START_PARAM, StartKind};
use quorate_node::execute::preflight::{is_superseded, loss_of_surviving};
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1::MemberStatus;
use quorate_proto::shell;
use serde::Serialize;

use super::{Past, Survey};
use crate::failure::Failure;
use crate::proposal::declare::DeclareOptions;
use crate::signing::nonce;

/// The operator's choices.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Choices {
    /// The member that starts alone, instead of the best one.
    pub member: Option<MemberId>,
    /// The members that stay out, each as `MEMBER=HOW`.
    pub dead: Vec<String>,
}

/// A start that can be proposed.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Plan {
    /// Whether it is a first or a cold start.
    pub kind: StartKind,
    /// The member that starts alone.
    pub survivor: MemberId,
    /// The part of every member.
    pub members: Vec<Part>,
    /// The data that is lost.
    pub loss: Loss,
    /// The members that have yet to be stopped and read. Until then the plan may change.
    pub pending: Vec<String>,
    declare: DeclareOptions,
}

/// One member's part in a start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Part {
    /// Its name.
    pub member: String,
    /// `starts-alone`, `joins` or `stays-out`.
    pub part: &'static str,
    /// Its last known position, in decimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
    /// Whether that position was read from its stopped disk.
    pub from_disk: bool,
    /// The reason why it stays out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

impl Plan {
    /// Returns whether it gives up no member and no data.
    pub fn is_lossless(&self) -> bool {
        self.declare.dead.is_empty() && self.loss == Loss::NONE
    }

    /// Returns the parameters of its proposal.
    pub fn params(&self) -> Result<Vec<Param>, Failure> {
        let mut params = self.declare.params()?;
        let own =
            [format!("{START_PARAM} {}", self.kind), format!("{ACCEPT_LOSS_PARAM} {}", self.loss)];
        params.extend(own.iter().filter_map(|line| line.parse::<Param>().ok()));
        Ok(params)
    }
}

fn refused(message: String, help: String) -> Failure {
    Failure::known(ErrorCode::RuleRefused, message).with("rule", "cluster-start").help(help)
}

/// The inputs of one plan.
struct Planner<'a> {
    survey: &'a Survey,
    past: &'a Past,
    kind: StartKind,
    /// The members that stay out on the operator's word, with their evidence.
    dead: Vec<(&'a str, String)>,
}

impl Survey {
    /// Plans a start of this `kind`.
    ///
    /// # Errors
    /// No member can start, or a member is neither reachable nor named as dead.
    pub fn plan(&self, past: &Past, kind: StartKind, choices: &Choices) -> Result<Plan, Failure> {
        let mut planner = Planner { survey: self, past, kind, dead: Vec::new() };
        for word in &choices.dead {
            let wrong = || Failure::usage(format!("--dead {word}: write it as MEMBER=attest:HOW"));
            let (member, how) = word.split_once('=').ok_or_else(wrong)?;
            planner.dead.push((&planner.member(member)?.member, how.to_owned()));
        }
        planner.add_absent()?;
        let survivor = planner.choose(choices.member.as_ref())?;
        planner.plan(survivor)
    }
}

impl<'a> Planner<'a> {
    fn members(&self) -> impl DoubleEndedIterator<Item = &'a MemberStatus> + use<'a> {
        self.survey.status.members.iter()
    }

    fn member(&self, name: &str) -> Result<&'a MemberStatus, Failure> {
        self.members().find(|one| one.member == name).ok_or_else(|| {
            let known: Vec<&str> = self.members().map(|one| one.member.as_str()).collect();
            Failure::usage(format!("{name} is not a member; the members are {}", known.join(", ")))
        })
    }

    fn evidence(&self, member: &MemberStatus) -> Option<&str> {
        self.dead.iter().find(|(name, _)| *name == member.member).map(|(_, how)| how.as_str())
    }

    fn command(&self) -> shell::Command {
        let command = shell::quorate("system start");
        let is_one_of_several = self.past.history.charter().cluster.len() > 1;
        if is_one_of_several { command.option("--cluster", &self.past.cluster) } else { command }
    }

    /// Returns the evidence that an open start gives for `member`.
    fn proposed(&self, member: &MemberStatus) -> impl Iterator<Item = How> {
        let hows = self.survey.open.iter().flat_map(|(open, _)| Declaration::hows(open));
        hows.filter(|(of, _)| of.as_str() == member.member).map(|(_, how)| how)
    }

    /// Takes the evidence for silent members from an open start, or asks for it.
    fn add_absent(&mut self) -> Result<(), Failure> {
        let mut missing = Vec::new();
        for one in self.members().filter(|one| !Survey::is_live(one)) {
            let proposed = self.proposed(one).find_map(|how| match how {
                How::Attest(how) => Some(format!("attest:{how}")),
                How::Proof(digest) => Some(format!("proof:{digest}")),
                How::Stop(_) => None,
            });
            match (self.evidence(one), proposed) {
                (Some(_), _) => {}
                (None, Some(how)) => self.dead.push((&one.member, how)),
                (None, None) => missing.push(one.member.as_str()),
            }
        }
        let names = missing.join(", ");
        let run = "run `quorate agent run` there";
        if self.kind == StartKind::First && !(missing.is_empty() && self.dead.is_empty()) {
            let names = if missing.is_empty() { "each member" } else { &names };
            let message = format!(
                "a first start needs the word of the agent of {names} that it holds no data"
            );
            return Err(refused(message, format!("{run}, then: {}", self.command())));
        }
        if missing.is_empty() {
            return Ok(());
        }
        let given = self.dead.iter().map(|(member, how)| format!("{member}={how}"));
        let attested = missing.iter().map(|member| format!("{member}=attest:powered-off"));
        let command =
            given.chain(attested).fold(self.command(), |it, dead| it.option("--dead", dead));
        let help = format!(
            "{run}, and nothing is lost. To go on without that data, make sure that the hosts are \
             off, then: {command}"
        );
        Err(refused(format!("no agent reports for {names}, which may hold the newest data"), help))
    }

    fn reading(&self, member: &MemberStatus) -> Reading {
        self.survey.note(member).map(|note| note.reading.clone()).unwrap_or_default()
    }

    fn id(member: &MemberStatus) -> Result<MemberId, Failure> {
        member
            .member
            .parse()
            .map_err(|why| Failure::unverified(format!("{}: {why}", member.member)))
    }

    fn is_left_behind(&self, member: &MemberStatus) -> bool {
        Self::id(member).is_ok_and(|id| self.past.history.is_left_behind(&self.past.cluster, &id))
    }

    /// Returns whether the cluster has gone on from a start or declaration that `member` has not joined.
    fn is_superseded(&self, member: &MemberStatus) -> bool {
        let known = self.past.history.cluster(&self.past.cluster);
        let survivor = known.and_then(|known| known.standing.survivor.as_ref());
        let token = survivor.filter(|it| it.runs).map(|it| it.token);
        let number = token.and_then(|it| self.past.history.number_of(&self.past.cluster, it));
        let effective = number.unwrap_or(0);
        Self::id(member).is_ok_and(|id| is_superseded(&self.survey.readings, &id, effective))
    }

    /// Returns whether `member` is the survivor of a declaration that has not been effective.
    fn is_unconfirmed_survivor(&self, member: &MemberStatus) -> bool {
        let known = self.past.history.cluster(&self.past.cluster);
        let survivor = known.and_then(|known| known.standing.survivor.as_ref());
        survivor.is_some_and(|it| !it.runs && it.member.as_str() == member.member)
    }

    /// Returns the data that is lost if the cluster goes on from `survivor`, as its agent measures it.
    fn loss(&self, survivor: &MemberStatus) -> Loss {
        let Ok(id) = Self::id(survivor) else { return Loss::UNKNOWN };
        loss_of_surviving(&self.survey.readings, &id, self.is_left_behind(survivor))
    }

    fn choose(&self, named: Option<&MemberId>) -> Result<&'a MemberStatus, Failure> {
        let (survey, is_first) = (self.survey, self.kind == StartKind::First);
        let can_start = |one: &&MemberStatus| {
            self.evidence(one).is_none() && (is_first || !survey.is_emptied(one))
        };
        // Of equals, `max_by_key` returns the last: reversed, that is the first of the roster.
        let best = self.members().rev().filter(can_start).max_by_key(|one| {
            let own = self.reading(one);
            let ahead = self.members().filter(|it| self.reading(it).ahead_of(&own) != Loss::NONE);
            (
                !self.past.failed.contains(&one.agent),
                !self.is_left_behind(one),
                !self.is_superseded(one),
                Reverse(self.loss(one).known),
                Reverse(ahead.count()),
                self.is_unconfirmed_survivor(one),
                own.position.unwrap_or(0),
            )
        });
        let Some(best) = best.filter(|_| !is_first || !survey.has_run(self.past)) else {
            return Err(self.without_data());
        };
        let Some(named) = named else { return Ok(best) };
        Some(self.member(named.as_str())?).filter(can_start).ok_or_else(|| {
            let message = format!(
                "{named} cannot start alone: it is listed as dead, or holds no readable data"
            );
            refused(message, self.command().option("--member", &best.member).into())
        })
    }

    /// Returns the refusal for a cluster that has run, and of whose data nothing is left.
    fn without_data(&self) -> Failure {
        let describe = |one: &MemberStatus| {
            let why = match (self.evidence(one), self.reading(one).problem) {
                (Some(_), _) => "listed as dead".to_owned(),
                (None, problem) => problem.unwrap_or_else(|| "empty".to_owned()),
            };
            format!("{}: {why}", one.member)
        };
        let message = format!(
            "cluster {} has run before, so it gets no second first start, and no member has data to \
             start from ({})",
            self.past.cluster,
            self.members().map(describe).collect::<Vec<_>>().join("; ")
        );
        let help = format!(
            "mount the members' volumes, or put a backup into one member's data directory, then: {}. \
             A cluster without the old data needs a new deployment: quorate init",
            self.command()
        );
        refused(message, help)
    }

    /// Returns the reason why `other` cannot come back with its data after `survivor` has started.
    fn exclusion(
        &self,
        survivor: &MemberStatus,
        other: &MemberStatus,
    ) -> Result<Option<String>, Failure> {
        let Past { history, cluster, .. } = self.past;
        let (own, theirs) = (self.reading(survivor), self.reading(other));
        let are_read = self.survey.is_read(survivor) && self.survey.is_read(other);
        let ahead = theirs.ahead_of(&own);
        Ok(Some(if let Some(how) = self.evidence(other) {
            format!("listed as dead ({how})")
        } else if other.removed
            || !history.may_return(cluster, &Self::id(survivor)?, &Self::id(other)?)
        {
            format!("a decision has parted it from {}", survivor.member)
        } else if self.is_unconfirmed_survivor(other) {
            "it was chosen before, and may have taken writes alone".to_owned()
        } else if are_read && !self.survey.has_disk(other) {
            theirs.problem.unwrap_or_else(|| "its disk cannot be read".to_owned())
        } else if are_read && ahead != Loss::NONE && !theirs.is_related_to(&own) {
            format!("its data has another history than that of {}", survivor.member)
        } else if are_read && ahead != Loss::NONE {
            format!("it is ahead of {} by {ahead}", survivor.member)
        } else {
            return Ok(None);
        }))
    }

    /// Returns the digest of the stop that the agent of `member` signs, or will sign for this start.
    fn stop(&self, member: &MemberStatus) -> Result<Digest, Failure> {
        let proposed = self.proposed(member).find_map(|how| match how {
            How::Stop(digest) => Some(digest),
            How::Proof(_) | How::Attest(_) => None,
        });
        match self.survey.stop(member).or(proposed) {
            Some(digest) => Ok(digest),
            None => Ok(Digest::of(nonce()?.as_bytes())),
        }
    }

    fn plan(&self, survivor: &MemberStatus) -> Result<Plan, Failure> {
        let id = Self::id(survivor)?;
        let mut declare =
            DeclareOptions { survivor: Some(id.clone()), ..DeclareOptions::default() };
        let (mut members, mut pending) = (Vec::new(), Vec::new());
        for one in self.members() {
            let (name, is_survivor) = (&one.member, one.member == survivor.member);
            let given = self.evidence(one).filter(|how| *how != "stop");
            let is_ready = self.survey.stop(one).is_some() && self.survey.is_read(one);
            if given.is_none() && !is_ready {
                let stage =
                    if self.survey.stop(one).is_some() { "reading its disk" } else { "stopping" };
                pending.push(format!("{name} ({stage})"));
            }
            let why = if is_survivor { None } else { self.exclusion(survivor, one)? };
            if let Some(why) = why.as_ref().filter(|_| self.kind == StartKind::First) {
                let message = format!("a first start needs every member, but not {name}: {why}");
                return Err(refused(message, format!("repair {name}, then: {}", self.command())));
            }
            let how = given.map_or_else(
                || self.stop(one).map(|it| format!("stop:{it}")),
                |it| Ok(it.to_owned()),
            )?;
            let part = match (is_survivor, &why) {
                (true, _) => "starts-alone",
                (false, None) => {
                    declare.fenced.push(format!("{name}={how}"));
                    "joins"
                }
                (false, Some(_)) => {
                    declare.dead.push(format!("{name}={how}"));
                    "stays-out"
                }
            };
            let position = self.survey.position(one).map(|it| it.to_string());
            let from_disk = Survey::is_live(one) && self.survey.has_disk(one);
            members.push(Part { member: name.clone(), part, position, from_disk, why });
        }
        let keeps_all = declare.dead.is_empty() && !self.is_left_behind(survivor);
        let loss = if keeps_all { Loss::NONE } else { self.loss(survivor) };
        let declare = declare.looked_up(&self.survey.facts)?;
        Ok(Plan { kind: self.kind, survivor: id, members, loss, pending, declare })
    }
}
