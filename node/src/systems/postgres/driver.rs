//! PostgreSQL's part of a failover.

use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::MemberId;
use quorate_attest::preflight::Loss;
use quorate_attest::reading::Reading;

use super::server::{Server, State};
use super::session::Session;
use super::{ASK, Postgres, disk, forecast};
use crate::action::alone::StartAlone;
use crate::action::{Execution, Order};
use crate::host::join::join_all;
use crate::host::patience;
use crate::host::program::{CallFailed, Output};
use crate::member::copies::Copies;
use crate::remediations::failover::last_copy;
use crate::remediations::failover::replication::{Replication, Status};

const PROMOTE: &str = "SELECT pg_promote(true, 3600);";
/// The exit code of psql after an error in its script. A lost connection gives 2.
const STATEMENT_FAILED: i32 = 3;
/// A commit that writes WAL and changes no table. It waits for a synchronous standby.
pub(super) const WRITE: &str = "SELECT pg_logical_emit_message(true, 'quorate', 'failover');";

pub(super) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let late = |_| format!("no answer within {} ms; read the server's log", limit.as_millis());
    patience::timeout(limit, work).await.map_err(late)?
}

impl Postgres {
    pub(super) fn connect(&self, member: &MemberId) -> Result<Server, String> {
        Session::open(&self.client.psql(member)?).map(Server::new)
    }

    pub(super) async fn state(&self, member: &MemberId, limit: Duration) -> Result<State, String> {
        let state = within(limit, self.connect(member)?.state()).await;
        state.map_err(|why| format!("{member}: {why}"))
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Replication for Postgres {
    fn name(&self) -> &'static str {
        "postgres"
    }

    fn reads_disks(&self) -> bool {
        true
    }

    fn rehearsal(&self) -> Option<&dyn StartAlone> {
        Some(self)
    }

    async fn status(&self, member: &MemberId, deadline: Duration) -> Result<Status, String> {
        let answer = within(deadline, self.connect(member)?.read(&self.client.members())).await;
        answer.map(|(_, status)| status).map_err(|why| format!("{member}: {why}"))
    }

    async fn warnings(
        &self,
        primary: Option<&MemberId>,
        (next, standbys): (&MemberId, &[&MemberId]),
        deadline: Duration,
    ) -> Vec<String> {
        let members: Vec<&MemberId> = standbys.iter().copied().chain(primary).collect();
        let mut calls = Vec::new();
        for member in &members {
            calls.push(self.state(member, deadline));
        }
        let (mut states, mut errors) = (Vec::new(), Vec::new());
        for (member, state) in members.iter().zip(join_all(calls).await) {
            match state {
                Ok(state) => states.push((*member, state)),
                Err(why) => errors.push(format!("cannot read the settings of {why}")),
            }
        }
        [errors, forecast::warnings(&self.client.members(), &states, (next, standbys))].concat()
    }

    async fn promote(&self, member: &MemberId, order: &Order) -> Execution {
        // Before the promotion, so that no commit is confirmed by another consumer of WAL.
        let psql = match self.name_members(member, order).await.and(self.client.psql(member)) {
            Ok(psql) => psql.with_input(PROMOTE),
            Err(why) => return Execution::failed(why),
        };
        let output = psql.run(Some(&order.proposal), order.deadline, &order.stop).await;
        // Once it has the request, the server goes on without its client. Only its own error is final.
        let is_final = output.as_ref().is_ok_and(|it| it.status.code() == Some(STATEMENT_FAILED));
        match output.and_then(Output::answer) {
            Ok(done) if done.trim_ascii() == b"t" => Execution::applied("promoted"),
            Ok(_) => Execution::unknown(format!("{member} is still being promoted")),
            Err(CallFailed::Exit { summary }) if is_final => {
                Execution::failed(format!("{member}: psql ended with {summary}"))
            }
            Err(why) => Execution::unknown(format!("{member}: psql: {why}")),
        }
    }

    async fn follow(
        &self,
        standby: &MemberId,
        primary: &MemberId,
        order: &Order,
    ) -> Result<(), String> {
        self.point(standby, primary, order).await
    }

    async fn unblock(
        &self,
        primary: &MemberId,
        standbys: &[&MemberId],
        order: &Order,
    ) -> Result<Vec<String>, String> {
        let hastened = self.hasten(primary, standbys, order).await?;
        let said =
            |it| format!("{it} replayed its delayed WAL at once, because commits wait for it");
        Ok(hastened.into_iter().map(said).collect())
    }

    async fn serves(
        &self,
        primary: &MemberId,
        standbys: &[&MemberId],
        deadline: Duration,
    ) -> Result<(), String> {
        for standby in self.absent(primary, standbys, deadline).await? {
            // A delayed standby connects when it has replayed the WAL that it has.
            let status = self.status(standby, ASK).await?;
            if !status.is_delayed || status.reading.position <= status.applied {
                return Err(format!("{standby} does not stream from {primary}; read its log"));
            }
        }
        let written = self.client.query(primary, WRITE, deadline).await;
        written
            .map(drop)
            .map_err(|why| format!("a test commit failed ({why}); check synchronous_standby_names"))
    }

    async fn can_start(&self) -> Result<(), String> {
        disk::require_data(&self.data_dir).await
    }

    fn can_demote(&self, primary: Option<&MemberId>) -> Result<(), String> {
        let none = "no member answers as the primary; complete the failover first";
        primary.map(drop).ok_or_else(|| none.to_owned())
    }

    async fn at_risk(&self, primary: Option<&Reading>) -> Result<Option<Copies>, String> {
        let own = disk::read(&self.data_dir).await?;
        if primary.is_some_and(|primary| own.ahead_of(primary) == Loss::NONE) {
            return Ok(None);
        }
        let folder = self.forensic_dir.clone();
        let is_data = |link: &Path| link.starts_with("pg_wal") || link.starts_with("pg_tblspc");
        disk::at(&self.data_dir, move |data| last_copy::copies(data, &folder, is_data).map(Some))
            .await
    }

    async fn demote(&self, primary: Option<&MemberId>, order: &Order) -> Result<(), String> {
        match primary {
            Some(primary) => Box::pin(self.rejoin(primary, order)).await,
            None => self.can_demote(None),
        }
    }
}
