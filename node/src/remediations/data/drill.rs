//! The built-in executor of the kind `drill`: a test restore that the log decides and records.
//!
//! It restores the target's newest backup into the scratch folder and checks it there. The guarded
//! system is not touched.

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{
    Action, Measure, Observation, Parameters, Precondition, PrepareRefused, Witness,
};

use super::{Backup, Backups, Progress};
use crate::action::{
    Adapter, Assessment, Case, Description, Execution, Interruption, MeasuredEffect, Order,
    Prepared,
};

const PARAMETERS: Parameters = Parameters::none(&[Kind::Drill]);
/// The measurement that holds the backup's digest.
const BACKUP: &str = "backup";
/// The measurement that holds the time of its last test restore.
const VERIFIED: &str = "verified-ms";
const TOO_SLOW: &str = "it took too long; raise action.execute_ms, or use `quorate drill run`";

/// The adapter of an agent that has a backup store.
#[derive(Debug)]
pub(crate) struct TestRestore {
    backups: Backups,
    progress: Progress,
}

impl TestRestore {
    pub(crate) fn new(backups: Backups) -> Self {
        Self { backups, progress: Progress::default() }
    }

    async fn witnessed(&self, prepared: &Prepared) -> Result<Backup, String> {
        let digest = prepared.witness.get(BACKUP).value().and_then(|it| it.parse().ok());
        let digest = digest.ok_or("the witness names no backup")?;
        self.backups.find(&digest).await.map_err(|why| why.to_string())
    }
}

fn witness(backup: Option<&Backup>) -> Witness {
    let measure = |value: Option<String>| value.map_or(Measure::Absent, Measure::Value);
    Witness::default()
        .with(BACKUP, measure(backup.map(|it| it.digest.to_string())))
        .with(VERIFIED, measure(backup.and_then(|it| it.verified_ms).map(|ms| ms.to_string())))
}

#[quorate_macros::async_impl]
impl Adapter for TestRestore {
    fn describe(&self) -> Description {
        Description::judging("drill", PARAMETERS.kinds, &[])
    }

    fn parameters(&self) -> Option<Parameters> {
        Some(PARAMETERS)
    }

    /// Measures nothing, because signals would list the store every five seconds.
    async fn probe(&self, _action: &Action, _deadline: Duration) -> Observation {
        Observation::of(&Witness::default())
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        let Some(member) = case.action.target.as_str().strip_prefix("member:") else {
            return Err(case.action.refuse_target("expected member:NAME"));
        };
        let all = self.backups.list().await.map_err(PrepareRefused::no_witness)?;
        let latest = self.backups.latest().await.map_err(PrepareRefused::no_witness)?;
        let backup = latest.iter().chain(&all).find(|it| it.manifest.member == member);
        let backup = backup.or(latest.as_ref());
        let exists = backup
            .map(|it| it.digest.to_string())
            .ok_or_else(|| "there is no backup; take one with `quorate data backup`".to_owned());
        let unchecked = self.backups.can_verify().err();
        let mut preconditions = vec![Precondition::of(BACKUP, exists)];
        preconditions.extend(unchecked.map(|why| Precondition::of("check", Err(why.to_owned()))));
        let witness = witness(backup);
        Ok(Assessment::new(witness, preconditions))
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let restore = async {
            let backup = self.witnessed(prepared).await?;
            self.backups.verify(&backup, &self.progress).await.map_err(|why| why.to_string())
        };
        let result = match order.within(order.deadline, restore).await {
            Ok(result) => result,
            Err(Interruption::TimedOut) => Err(TOO_SLOW.to_owned()),
            Err(why) => Err(why.to_string()),
        };
        self.progress.clear();
        match result {
            Ok(tested) => Execution::applied(tested.summary),
            Err(why) => Execution::failed(why),
        }
    }

    async fn verify(&self, prepared: &Prepared, _deadline: Duration) -> MeasuredEffect {
        let backup = match self.witnessed(prepared).await {
            Ok(backup) => backup,
            // Nothing can have changed, so there is no reason to keep the slot.
            Err(difference) => {
                let after = Witness::default();
                return MeasuredEffect { effect: Effect::Ineffective, after, difference };
            }
        };
        let before = prepared.witness.get(VERIFIED).value().and_then(|it| it.parse::<u64>().ok());
        let (effect, verb) = if backup.verified_ms.is_some() && backup.verified_ms != before {
            (Effect::Effective, "has passed")
        } else {
            (Effect::Ineffective, "has not passed")
        };
        let difference = format!("backup {} {verb} a test restore", backup.digest);
        MeasuredEffect { effect, after: witness(Some(&backup)), difference }
    }

    fn progress(&self) -> Option<String> {
        self.progress.now()
    }

    async fn rollback(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        Execution::refused("a drill changes nothing")
    }
}
