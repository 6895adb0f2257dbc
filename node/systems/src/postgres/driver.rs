//! PostgreSQL's part of a failover.

use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_member::host::patience;
use quorate_member::host::program::{CallFailed, Output};
use quorate_member::primitive::step::{Step, StepError};
use quorate_member::replication::Standby;
use quorate_member::replication::{Pace, Replication, Status};
use tokio::time::Instant;

use super::Postgres;
use super::server::{Server, State};
use super::session::Session;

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

/// Returns `step` with `time` from now on, for a part that must not be cut short.
pub(super) fn renewed(step: &Step, time: Duration) -> Step {
    Step { end: Instant::now() + time, ..step.clone() }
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

#[quorate_macros::async_impl]
impl Replication for Postgres {
    async fn status(&self, member: &MemberId, deadline: Duration) -> Result<Status, String> {
        let answer = within(deadline, self.connect(member)?.read(&self.client.members())).await;
        answer.map(|(_, status)| status).map_err(|why| format!("{member}: {why}"))
    }

    async fn promote(&self, member: &MemberId, step: &Step) -> Result<(), StepError> {
        // Before the promotion, so that no commit is confirmed by another consumer of WAL.
        let psql = self.name_members(member, step).await.and(self.client.psql(member));
        let psql = psql.map_err(StepError::Failed)?.with_input(PROMOTE);
        let output = psql.run(Some(&step.tag), step.left(), &step.stop).await;
        // Once it has the request, the server goes on without its client. Only its own error is final.
        let is_final = output.as_ref().is_ok_and(|it| it.status.code() == Some(STATEMENT_FAILED));
        match output.and_then(Output::answer) {
            Ok(done) if done.trim_ascii() == b"t" => Ok(()),
            Ok(_) => Err(StepError::Unknown(format!("{member} is still being promoted"))),
            Err(CallFailed::Exit { summary }) if is_final => {
                Err(StepError::Failed(format!("{member}: psql ended with {summary}")))
            }
            Err(why) => Err(StepError::Unknown(format!("{member}: psql: {why}"))),
        }
    }

    async fn follow(&self, standby: Standby<'_>, step: &Step) -> Result<(), String> {
        match standby {
            Standby::Running { member, primary, pace: Pace::Usual } => {
                self.point(member, primary, step).await
            }
            Standby::Running { member, primary, pace: Pace::AtOnce } => {
                self.hasten(member, primary, step).await
            }
            Standby::Stopped { primary } => {
                Box::pin(self.rejoin(primary.ok_or("there is no primary to follow")?, step)).await
            }
        }
    }

    async fn commit(&self, primary: &MemberId, deadline: Duration) -> Result<(), String> {
        let written = self.client.query(primary, WRITE, deadline).await;
        written
            .map(drop)
            .map_err(|why| format!("a test commit failed ({why}); check synchronous_standby_names"))
    }
}
