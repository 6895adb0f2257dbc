//! The steps of a failover for a rehearsal: the copy starts as a standby, is pointed at another member,
//! and is promoted.

use std::fs;
use std::time::Duration;

use quorate_attest::id::{MemberId, ProposalId};
use quorate_attest::reading::Role;
use quorate_member::host::durable::ignore_missing;
use quorate_member::primitive::alone::{Attempt, Depth, Footprint, Seen, StartAlone};
use quorate_member::primitive::step::Step;
use quorate_member::primitive::{FileGroup, MemberReader as _};
use quorate_member::replication::Replication as _;
use quorate_platform::wait::Wait;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::driver::WRITE;
use super::rejoin::write_standby;
use super::{ASK, Postgres, disk};

const POLL: Duration = Duration::from_millis(250);

#[quorate_macros::async_impl]
impl StartAlone for Postgres {
    async fn footprint(&self, _is_whole: bool) -> Result<Footprint, String> {
        let copies = self.forensic_dir.clone();
        Ok(Footprint {
            data: self.files(FileGroup::Data, ASK).await.unwrap_or_default(),
            copies,
            ..Footprint::default()
        })
    }

    async fn stage(&self, attempt: &mut Attempt, _within: Duration) -> Result<Option<u64>, String> {
        disk::require_data(&self.data_dir).await?;
        attempt.kept = disk::read(&self.data_dir).await?;
        attempt.kept.problem.take().map_or(Ok(None), Err)
    }

    async fn before(&self, attempt: &mut Attempt) -> Result<(), String> {
        let is_primary = attempt.kept.role == Some(Role::Writer);
        disk::at(&self.data_dir, move |data_dir| {
            // The real server's process id may be in use in the sandbox.
            ignore_missing(fs::remove_file(data_dir.join("postmaster.pid")))?;
            if is_primary { write_standby(data_dir, "", None) } else { Ok(()) }
        })
        .await
    }

    async fn after(&self, _attempt: &mut Attempt, within: Duration) -> Result<(), String> {
        let own = &self.own;
        let step = &Step {
            tag: ProposalId::of_text("rehearsal"),
            token: String::new(),
            end: Instant::now() + within,
            stop: CancellationToken::new(),
        };
        if let Some(obstacle) = self.status(own, ASK).await?.obstacle {
            return Err(obstacle);
        }
        let other = self.client.members().into_iter().find(|member| member != own);
        let other = other.ok_or("[adapter.postgres] members names no other member")?;
        self.set_upstream(own, &other, step).await?;
        Wait::at_most(ASK, POLL).retry(|| self.check_upstream(&other)).await?;
        self.promote(own, step).await.map_err(|why| format!("the promotion failed: {why}"))?;
        // No standby can confirm a commit in the sandbox.
        self.client.change(own, &format!("SET synchronous_commit = local;\n{WRITE}"), step).await?;
        Ok(())
    }

    async fn observe(&self, _attempt: &Attempt, _depth: Depth, _within: Duration) -> Seen {
        let status = self.status(&self.own, ASK).await;
        status.map_or_else(Seen::silent, |it| Seen { data: Some(it.reading), ..Seen::default() })
    }
}

impl Postgres {
    async fn check_upstream(&self, primary: &MemberId) -> Result<(), String> {
        let shown = self.client.query(&self.own, "SHOW primary_conninfo;", ASK).await?;
        if shown.trim() == self.client.upstream(&self.own, primary)? {
            return Ok(());
        }
        Err("the server ignores a new primary_conninfo; remove that from its start command"
            .to_owned())
    }
}
