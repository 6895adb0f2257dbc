//! Restarts of an etcd member. After a start etcd serves nothing until it has joined a quorum, so a
//! running member is restarted only if it can find one.

use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::Effect;
use quorate_attest::shell;
use tokio::task::JoinSet;

use super::client::{CallFailed, Contact};
use super::measure::{MemberState, revision_of};
use super::{EtcdAdapter, Liveness};
use crate::action::{ConditionResult, MeasuredEffect, Precondition, RestartJudge, Witness};
use crate::member::wait::Wait;

const POLL: Duration = Duration::from_millis(200);
const ASK: Duration = Duration::from_secs(1);

impl EtcdAdapter {
    /// Counts the voters that would run after a restart of this member, and checks for a majority.
    async fn finds_a_quorum(&self, each: Duration) -> Result<String, String> {
        let stored = self.stored().await.map(|it| it.members).unwrap_or_default();
        let mut voters: Vec<String> =
            stored.into_iter().filter(|it| !it.is_learner).map(|it| it.name).collect();
        if voters.is_empty() {
            voters = self.peers().into_keys().chain([self.member.clone()]).collect();
        }
        let others: Vec<&String> = voters.iter().filter(|name| **name != self.member).collect();
        let answering = self.answering(others, each).await;
        let silent = answering.values().filter(|it| **it == Liveness::No).count();
        let fact = format!("{silent} of {} voters accept no connection", voters.len());
        if voters.len() - silent > voters.len() / 2 { Ok(fact) } else { Err(fact) }
    }

    /// Returns a failed condition if the member has no data although a peer knows that it has run. A
    /// start would fail then, or found an empty cluster with another member in the same state.
    async fn lost_its_data(&self, each: Duration) -> Option<Precondition> {
        let is_empty = match self.store.summary().await {
            Ok(stored) => stored.members.is_empty(),
            Err(_) => matches!(self.store.path.try_exists(), Ok(false)),
        };
        if !is_empty {
            return None;
        }
        let mut asked = JoinSet::new();
        for client in self.peers().into_values() {
            asked.spawn(async move { client.members(each).await.unwrap_or_default() });
        }
        let (lists, member) = (asked.join_all().await, &self.member);
        let has_run =
            lists.iter().flatten().any(|it| it.name == *member && !it.client_urls.is_empty());
        has_run.then(|| Precondition {
            name: "has-data".to_owned(),
            held: ConditionResult::No,
            fact: format!(
                "{member} has lost its data, which no restart brings back: {}",
                shell::quorate("proposal create rejoin")
                    .argument(format_args!("member:{member}"))
                    .option("--reason", "data lost")
            ),
        })
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl RestartJudge for EtcdAdapter {
    async fn before(&self, deadline: Duration) -> (Witness, Vec<Precondition>) {
        let each = ASK.min(deadline);
        let (own, quorum, lost, removal) = tokio::join!(
            self.own.has_leader(each),
            self.finds_a_quorum(each),
            self.lost_its_data(each),
            Box::pin(self.removal())
        );
        let (held, fact) = match (own, quorum) {
            (Err(CallFailed::Silent { contact: Contact::None, .. }), _) => (
                ConditionResult::Yes,
                "it accepts no connection, so a start takes nothing away".to_owned(),
            ),
            (_, Ok(fact)) => (ConditionResult::Yes, fact),
            (_, Err(fact)) => {
                let why = "after a restart it would serve nothing; start the other members, or run \
                           `quorate status` for the declare-dead command";
                (ConditionResult::No, format!("{fact}: {why}"))
            }
        };
        let stored = self.stored().await;
        let witness = stored.map(|stored| MemberState::stored(&self.member, &stored).witness());
        let rejoins = Precondition::new("rejoins", held, fact);
        let removed = removal.map(|why| {
            Precondition::check("is-member", false, format!("{}; {}", why.detail, why.cure))
        });
        (witness.unwrap_or_default(), [rejoins].into_iter().chain(lost).chain(removed).collect())
    }

    async fn after(&self, before: &Witness, deadline: Duration) -> MeasuredEffect {
        let (wait, was) = (Wait::at_most(deadline, POLL), revision_of(before).unwrap_or(0));
        loop {
            let why = match self.membership(ASK).await {
                Ok(now) => {
                    let effect =
                        if now.revision < was { Effect::Harmful } else { Effect::Effective };
                    let difference = format!("it serves revision {}, before {was}", now.revision);
                    return MeasuredEffect { effect, after: now.witness(), difference };
                }
                Err(why) => why,
            };
            let difference = match self.finds_a_quorum(ASK).await {
                Err(fact) => format!("it runs and waits for a quorum: {fact}"),
                Ok(_) if wait.again().await => continue,
                Ok(_) => format!("it runs and serves no clients: {why}"),
            };
            return MeasuredEffect {
                effect: Effect::Ineffective,
                after: Witness::default(),
                difference,
            };
        }
    }
}
