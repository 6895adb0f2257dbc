//! `[adapter.revoke-key]`: revokes a key of the guarded system by the operators' own command, and
//! verifies it against the system's list of valid keys. Quorate never sees a private key.

use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_member::host::program::Program;
use quorate_member::primitive::{Action, Measure, Parameter, Parameters, PrepareRefused, Witness};
use quorate_member::table::Table;
use serde::Deserialize;

use crate::action::{Built, Description, Execution, MeasuredEffect, Order, Prepared};
use crate::remediations::commands::{self, Checked, Commands, checked};
use crate::remediations::site::AgentSite;

const OLD: &str = "old-key";
const NEW: &str = "new-key";
/// The time limit of one listing outside a preparation.
const LIST: Duration = Duration::from_secs(10);

pub(crate) const PARAMETERS: Parameters = Parameters {
    kinds: &[Kind::RevokeKey],
    known: &[
        Parameter::required(Kind::RevokeKey, OLD, "the public key or key name to revoke"),
        Parameter::optional(Kind::RevokeKey, NEW, "the one that must be valid afterwards"),
    ],
    hands_on: true,
};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RevokeTable {
    list: Vec<String>,
    revoke: Vec<String>,
}

#[derive(Debug)]
struct RevokeKey {
    list: Program,
    revoke: Program,
}

pub(crate) fn build(site: &AgentSite<'_>, table: Table) -> Built {
    let read: RevokeTable = table.clone().read()?;
    Ok(commands::adapter(RevokeKey {
        list: Program::configured(site, &table, "list", &read.list)?,
        revoke: Program::configured(site, &table, "revoke", &read.revoke)?,
    }))
}

impl RevokeKey {
    /// Measures whether each key of `action` is valid. An empty list is no answer.
    async fn measure(&self, action: &Action, deadline: Duration) -> Result<Witness, String> {
        let listed = self.list.succeeds(deadline).await?;
        let keys: Vec<&str> = listed.split_whitespace().collect();
        if keys.is_empty() {
            return Err(format!("{} lists no key", self.list.name()));
        }
        let mut witness = Witness::default().with("keys", Measure::Value(keys.len().to_string()));
        for name in [OLD, NEW] {
            let valid = action.param(name).filter(|key| keys.contains(key));
            witness =
                witness.with(name, valid.map_or(Measure::Absent, |it| Measure::Value(it.into())));
        }
        Ok(witness)
    }
}

/// Returns what is missing for `action` to be complete.
fn missing(action: &Action, now: &Witness) -> Option<&'static str> {
    if now.get(OLD).value().is_some() {
        return Some("the old key is still valid");
    }
    let lacks_new = action.param(NEW).is_some() && now.get(NEW).value().is_none();
    lacks_new.then_some("the old key is revoked, but the new one is not valid")
}

#[quorate_macros::async_impl]
impl Commands for RevokeKey {
    const IS_AWAITED: bool = true;

    fn describe(&self) -> Description {
        Description::not_judging("revoke-key", PARAMETERS.kinds, &[])
    }

    async fn check(&self, action: &Action, deadline: Duration) -> Result<Checked, PrepareRefused> {
        let old = action.param(OLD).filter(|old| action.param(NEW) != Some(*old));
        let why = "name the key to revoke, which must differ from new-key";
        let old = old.ok_or_else(|| action.refuse_param(OLD, why))?;
        let measured = self.measure(action, deadline).await;
        let witness = measured.map_err(PrepareRefused::no_witness)?;
        // A mistyped key is not listed afterwards either, and would pass for a revoked one.
        let is_valid = match witness.get(OLD).value() {
            Some(_) => Ok(format!("{old} is valid")),
            None => Err(format!("{old} is not a valid key: it is mistyped or revoked already")),
        };
        Ok(checked(witness, "key-valid", is_valid))
    }

    async fn command(&self, action: &Action, order: &Order) -> Execution {
        match self.measure(action, LIST).await {
            Err(why) => Execution::refused(why),
            Ok(now) if missing(action, &now).is_none() => {
                Execution::new(Answer::AlreadyApplied, "the key is revoked already")
            }
            Ok(_) => self.revoke.about(action).perform(&order.step()).await.into(),
        }
    }

    async fn verify(&self, prepared: &Prepared, limit: Duration) -> MeasuredEffect {
        let after = match self.measure(&prepared.action, limit.min(LIST)).await {
            Ok(after) => after,
            Err(why) => return MeasuredEffect::unmeasured(why),
        };
        let (effect, difference) = match missing(&prepared.action, &after) {
            None => (Effect::Effective, "the old key is no longer valid"),
            Some(why) => (Effect::Ineffective, why),
        };
        MeasuredEffect { effect, after, difference: difference.to_owned() }
    }
}
