//! Restarts of an etcd member. After a start etcd serves nothing until it has joined a quorum, so a
//! running member is restarted only if it can find one.

use std::time::Duration;

use quorate_member::host::join::join_all;
use quorate_member::primitive::operation::{Comparison, Examined, Found, Operations, Watch};
use quorate_member::primitive::restart::{LOST_DATA, Voters, needs_rejoin};
use quorate_member::primitive::{Action, Precondition, PrepareRefused, Witness};
use tokio::task::JoinSet;

use super::client::{CallFailed, Contact};
use super::measure::{MemberState, distinct_voters, revision_of};
use super::{EtcdAdapter, Liveness};

const ASK: Duration = Duration::from_secs(1);

impl EtcdAdapter {
    /// Counts the voters of the member's store, and those that would not run after its restart.
    async fn count_voters(&self, each: Duration) -> Voters {
        let stored = self.stored().await.map(|it| it.members).unwrap_or_default();
        let mut voters = Vec::from_iter(distinct_voters(&stored).map(|it| it.name.clone()));
        if voters.is_empty() {
            voters = self.peers().into_keys().chain([self.member.clone()]).collect();
        }
        // Less time can only count more as silent, which refuses the restart.
        let others = voters.iter().filter(|name| **name != self.member);
        let asked = others
            .map(|name| self.liveness_of(name, self.lineage.agent.time_to_answer(name, each)));
        let answers = join_all(Vec::from_iter(asked)).await;
        let silent = answers.into_iter().filter(|it| *it == Liveness::No).count();
        Voters { all: voters.len(), silent }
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
        has_run.then(|| needs_rejoin(member, LOST_DATA))
    }
}

#[quorate_macros::async_impl]
impl Operations for EtcdAdapter {
    async fn examine(
        &self,
        _action: &Action,
        _before: Option<&Witness>,
        deadline: Duration,
    ) -> Result<Examined, PrepareRefused> {
        let each = ASK.min(deadline);
        let (own, voters, lost, removal) = tokio::join!(
            self.own.has_leader(each),
            self.count_voters(each),
            self.lost_its_data(each),
            Box::pin(self.removal())
        );
        let rejoins = match own {
            Err(CallFailed::Silent { contact: Contact::None, .. }) => {
                Ok("it accepts no connection, so a start takes nothing away".to_owned())
            }
            Ok(_) | Err(_) => voters.allow_restart(),
        };
        let stored = self.stored().await;
        let witness = stored.map(|stored| MemberState::stored(&self.member, &stored).witness());
        let rejoins = Precondition::of("rejoins", rejoins);
        let removed = removal.map(|why| {
            Precondition::check("is-member", false, format!("{}; {}", why.detail, why.cure))
        });
        let conditions = [rejoins].into_iter().chain(lost).chain(removed).collect();
        Ok(Examined::new(witness.unwrap_or_default(), conditions))
    }

    async fn compare(&self, _action: &Action, before: &Witness, _watch: &mut Watch) -> Comparison {
        match self.membership(ASK).await {
            Ok(now) => {
                Found::at(Some(now.revision), revision_of(before), Found::Lost).with(now.witness())
            }
            Err(why) => {
                let why = format!("it runs and serves no clients: {why}");
                self.count_voters(ASK).await.awaited(why).into()
            }
        }
    }
}
