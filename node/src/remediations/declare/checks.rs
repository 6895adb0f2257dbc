//! The checks of a declaration: before the vote, before the claim, and again before the stop. None changes the member.

use std::time::Duration;

use futures::future::{BoxFuture, join};
use quorate_member::copies::space::{Space, copy_time};
use quorate_member::host::join::join_all;
use quorate_member::primitive::alone::{Attempt, Liveness, Occasion, Request};
use quorate_member::primitive::{
    Action, ConditionResult, Declared, Precondition, Preflight, PrepareRefused, Witness,
};
use quorate_member::service::{MANAGERS, Service};

use super::old_data::OldData;
use super::survivor::{Survivor, parse};
use crate::action::{Order, Prepared};

impl Survivor<'_> {
    /// Takes the witness and checks every precondition.
    pub(crate) fn examine<'a>(
        &'a self,
        action: &'a Action,
        occasion: Occasion<'a>,
        deadline: Duration,
    ) -> BoxFuture<'a, Result<(Witness, Preflight), PrepareRefused>> {
        Box::pin(async move {
            let declared = &parse(action)?;
            let survives = declared.survivor == self.member;
            let space = if survives { self.space(action).await } else { None };
            let (ask, copy_bytes) = (self.ask, space.as_ref().map_or(0, Space::needed));
            let request = Request {
                action,
                declared,
                survives,
                occasion,
                deadline,
                ask,
                copy_bytes,
                backup: None,
            };
            // The fenced may answer until the decision makes their own agents stop them.
            let names: Vec<&String> = match occasion {
                Occasion::Prepare | Occasion::Preflight => declared.dead.iter().collect(),
                Occasion::Again(_) => declared.ended().collect(),
            };
            let examining = match &self.old {
                OldData::Copied(_) => self.system.examine(&request),
                OldData::Replaced(directory) => Box::pin(self.examine_restore(directory, &request)),
            };
            let (others, examined) = join(self.ask_all(names, true), examining).await;
            let (witness, mut preflight) = examined?;
            preflight.preconditions = [self.silent(others), preflight.preconditions].concat();
            if let Some(space) = space {
                space.add_to(&mut preflight);
            }
            Ok((witness, preflight))
        })
    }

    /// Checks everything again, just before the stop. A survivor that already serves alone is refused too, because
    /// it was started without this declaration's permission.
    pub(super) async fn check_again(
        &self,
        prepared: &Prepared,
        order: &Order,
    ) -> Result<&Service, String> {
        if !prepared.action.leaves(self.member) {
            return Err(format!("{} is not the survivor", self.member));
        }
        let occasion = Occasion::Again(&prepared.preconditions);
        let examined = self.examine(&prepared.action, occasion, order.deadline);
        let (_, preflight) = examined.await.map_err(|refused| refused.to_string())?;
        Precondition::require(&preflight.preconditions)?;
        let needed = copy_time(preflight.needed_bytes.unwrap_or(0));
        if matches!(self.old, OldData::Copied(_)) && order.copy < needed {
            return Err(format!(
                "the decision's window leaves {} s for a forensic copy that takes about {} s; \
                 propose the declaration again with a larger --param work-ms=N, \
                 or lower action.execute_ms",
                order.copy.as_secs(),
                needed.as_secs()
            ));
        }
        self.service
            .ok_or_else(|| format!("this agent cannot start its member; configure {MANAGERS}"))
    }

    /// Returns the size of the forensic copy, from which its deadline follows. A backup's size says nothing
    /// about the time of its download.
    pub(crate) async fn bytes_to_copy(&self) -> Option<u64> {
        if self.old.is_replaced() || self.lacks_directory() {
            return None;
        }
        self.all_copies().await.ok()?.bytes().await
    }

    /// Measures the room for the forensic copy, if one would be taken.
    async fn space(&self, action: &Action) -> Option<Space> {
        let is_copied = self.service.is_some()
            && !self.old.is_replaced()
            && !self.lacks_directory()
            && self.stays_running(&Attempt::new(action.clone())).await.is_none();
        if !is_copied {
            return None;
        }
        Some(Space::of(self.all_copies().await).await)
    }

    /// Makes the last check that no dead or fenced member answers.
    pub(super) async fn require_silence(&self, declared: &Declared) -> Result<(), String> {
        let others = self.ask_all(declared.ended().collect(), false).await;
        Precondition::require(&self.silent(others))
    }

    /// Asks these members at once for a sign of life. If a later check follows, it `may_hurry` with those that
    /// the agent's own probes cannot reach.
    pub(super) async fn ask_all<'a>(
        &self,
        names: Vec<&'a String>,
        may_hurry: bool,
    ) -> Vec<(&'a String, Liveness)> {
        let mut asked = Vec::new();
        for &name in &names {
            let hurried = may_hurry.then(|| self.agent.time_to_answer(&[name], self.ask));
            asked.push(self.system.liveness(name, hurried.unwrap_or(self.ask)));
        }
        let answers = join_all(asked).await;
        names.into_iter().zip(answers).collect()
    }

    fn silent(&self, others: Vec<(&String, Liveness)>) -> Vec<Precondition> {
        let condition = |(name, liveness): (&String, Liveness)| {
            let state = liveness.text();
            let (held, fact) = match liveness {
                Liveness::No => (ConditionResult::Yes, "no answer".to_owned()),
                Liveness::WithLeader | Liveness::Alone => {
                    let next = "stop it, or wait until the cluster has recovered by itself";
                    (ConditionResult::No, format!("it {state}; {next}"))
                }
                Liveness::Unknown => (
                    ConditionResult::Unknown,
                    format!("it {state}; check {}", self.settings.peers_setting),
                ),
            };
            Precondition { name: format!("silent:{name}"), held, fact }
        };
        others.into_iter().map(condition).collect()
    }
}
