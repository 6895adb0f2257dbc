//! The gathering of the [`Facts`] for the gate's rule. It decides nothing.

use std::io;
use std::path::Path;

use quorate_attest::history::{History, Readmitted};
use quorate_attest::id::{KeyName, MemberId};
use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;
use quorate_attest::number::DecisionNumber;
use quorate_attest::remediation::Touch;
use quorate_member::host::{Place, program};

use super::decide::{Gate, Means};
use super::judge::Who;
use super::refusal::Refusal;
use super::rule::{AloneProgram, Asked, Facts, Need};
use super::state::{GateState, Known, NotKnown};
use super::wire::Answer;
use super::{loss, used};
use crate::log::trust::{Anchor, Testimony, View};
use crate::reading::MemberMemory;
use crate::state::identity::{HostIdentity, KeyStanding};
use crate::state::{held, returning};

impl Gate {
    /// Reads this host's files, once each. Call it after the agent's `answer`, before which the agent renews
    /// `gate.state`.
    ///
    /// # Errors
    /// The data directory cannot be read, or is being replaced.
    pub(super) fn gather(
        &self,
        answer: io::Result<Answer>,
        means: Means<'_>,
    ) -> Result<Facts<'_>, Refusal> {
        let data_dir = &self.config.data_dir;
        let place = Place::look(&self.config.gate).and_then(|it| it.check_whole().map(|()| it));
        let place = place.map_err(|source| Refusal::Place { source })?;
        // The rule judges the head's date. If a clock that is behind made the state count as missing, the gate
        // would miss its tombstones and follow the pinned charter, which may fail open.
        let (now, known) = (self.clock.now(), self.known(LogTime::MAX));
        let view = known.as_ref().map(|known| known.view.clone()).unwrap_or_default();
        let program = match means {
            Means::Ordinary => AloneProgram::NotGiven,
            // It is looked for as `exec` will.
            Means::Alone { program } => program::locate(Path::new(program), Path::new(""), None)
                .map_or_else(
                    || AloneProgram::Missing(program.display().to_string()),
                    |_| AloneProgram::Found,
                ),
        };
        let readmission = self.readmission(view.history());
        Ok(Facts {
            who: &self.who,
            pinned: &self.charter.statement,
            is_fenceable: self.config.is_fenceable(),
            now,
            planned: None,
            program,
            answer,
            known,
            is_where_readmitted: readmission
                .is_some_and(|it| place.is_at(it.place.directory.as_str())),
            marker_damage: place.marker_damage(),
            place,
            key: self.key_standing(view.history()),
            isolated_by: self.isolation(&view),
            held: held::read(data_dir),
            halted: held::read_halt(data_dir),
            used: used::FILE.inside(data_dir).read(),
            asked: Asked::default(),
        })
    }

    /// Adds what the rule has asked for. This call blocks.
    pub(super) fn gather_more(&self, need: Need, facts: &mut Facts<'_>) {
        let (view, has_agent) = (facts.view(), facts.answer.is_ok());
        let (history, asked) = (view.history(), &mut facts.asked);
        match need {
            Need::Statements => {
                asked.statements = Some(self.offline.statements(&self.who, history))
            }
            Need::Permit => asked.permit = Some(self.offline.permit(history)),
            Need::Testimonies => asked.testimonies = Some(self.testimonies(&view)),
            Need::Disk => {
                let disk = (&facts.place, self.readmission(history));
                // The report may be newer than the state, so the slot is looked up again.
                asked.disk = Some(self.disk.read(has_agent, disk, || self.is_slot_taken()));
            }
            Need::Loss => {
                // An agent that has not answered is not awaited a second time.
                let (question, now) = ((Touch::Start, has_agent), self.clock.now());
                let charter = || self.charter_in(&view).clone();
                asked.loss = Some(loss::check(&self.config, question, charter, now));
            }
        }
    }

    fn testimonies(&self, view: &View) -> Vec<(MemberId, Testimony)> {
        let (Some(peers), charter) = (&self.offline.peers, self.charter_in(view)) else {
            return Vec::new();
        };
        let others = || charter.agents(&self.who.cluster).filter(|it| it.member != self.who.member);
        let names: Vec<KeyName> = others().map(|line| line.key.name().clone()).collect();
        let replies = others().zip(peers.recall(charter, &names));
        replies.filter_map(|(line, reply)| Some((line.member.clone(), reply?))).collect()
    }

    /// Reads and verifies the state that the agent wrote.
    pub(crate) fn known(&self, now: LogTime) -> Result<Known, NotKnown> {
        let path = GateState::path(&self.config.data_dir);
        let state = GateState::read(&path, &self.who.cluster, &self.who.member)?;
        let era = MemberMemory::load(&self.config.data_dir).known().era();
        Ok(Known { era, ..state.verify(&path, Anchor::of(&self.charter), now)? })
    }

    /// Returns the log in that state, of any age. It is empty without one.
    pub(crate) fn view(&self) -> View {
        self.known(LogTime::MAX).map(|known| known.view).unwrap_or_default()
    }

    pub(super) fn key_standing(&self, history: Option<&History>) -> io::Result<KeyStanding> {
        let (data_dir, pinned) = (&self.config.data_dir, &self.charter.statement);
        let identity = HostIdentity::read(data_dir, &self.who.agent, pinned)?;
        Ok(identity.map_or(KeyStanding::Listed, |identity| identity.standing(history)))
    }

    /// Returns the decision that isolates the member, unless its agent has made it safe to return.
    pub(super) fn isolation(&self, view: &View) -> Option<DecisionNumber> {
        let (Who { cluster, member, .. }, all) = (&self.who, view.isolations());
        let is_returning = all.returning(cluster, member).is_some_and(|proposal| {
            returning::is_allowed(&self.config.data_dir, &proposal)
                || mutant::is("returns-before-demotion")
        });
        all.closed_by(cluster, member).filter(|_| !is_returning)
    }

    pub(super) fn readmission<'a>(&self, history: Option<&'a History>) -> Option<&'a Readmitted> {
        history?.cluster(&self.who.cluster)?.standing.readmitted.get(&self.who.member)
    }
}
