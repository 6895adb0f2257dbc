//! The steps of a failover for a rehearsal: the copy starts as a standby, is pointed at another member,
//! and is promoted.

use std::fs;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::Answer;
use quorate_attest::id::{MemberId, ProposalId};
use quorate_attest::number::{DecisionNumber, FencingToken, Incarnation};
use quorate_attest::reading::Role;
use tokio_util::sync::CancellationToken;

use super::driver::WRITE;
use super::rejoin::write_standby;
use super::{ASK, Postgres, disk};
use crate::action::role::{AloneSteps, Footprint};
use crate::action::{MemberReader as _, Order};
use crate::host::durable::ignore_missing;
use crate::member::wait::Wait;
use crate::remediations::failover::replication::Replication as _;

const POLL: Duration = Duration::from_millis(250);

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl AloneSteps for Postgres {
    async fn footprint(&self) -> Result<Footprint, String> {
        let copies = self.forensic_dir.clone();
        Ok(Footprint { data: self.directories(ASK).await, other: Vec::new(), copies })
    }

    async fn before_start(&self) -> Result<Option<u64>, String> {
        disk::require_data(&self.data_dir).await?;
        let reading = disk::read(&self.data_dir).await?;
        if let Some(problem) = reading.problem {
            return Err(problem);
        }
        let is_primary = reading.role == Some(Role::Writer);
        disk::at(&self.data_dir, move |data_dir| {
            // The real server's process id may be in use in the sandbox.
            ignore_missing(fs::remove_file(data_dir.join("postmaster.pid")))?;
            if is_primary { write_standby(data_dir, "", None) } else { Ok(()) }
        })
        .await?;
        Ok(reading.position)
    }

    async fn after_start(&self, kept: Option<u64>, within: Duration) -> Result<u64, String> {
        let (own, kept) = (&self.own, kept.unwrap_or(0));
        let order = &Order {
            proposal: ProposalId::of_text("rehearsal"),
            token: FencingToken { incarnation: Incarnation::MIN, number: DecisionNumber::MIN },
            deadline: within,
            copy: Duration::ZERO,
            stop: CancellationToken::new(),
        };
        let standby = Wait::at_most(within, POLL).retry(|| self.status(own, ASK)).await?;
        if let Some(obstacle) = standby.obstacle {
            return Err(obstacle);
        }
        let other = self.client.members().into_iter().find(|member| member != own);
        let other = other.ok_or("[adapter.postgres] members names no other member")?;
        self.set_upstream(own, &other, order).await?;
        Wait::at_most(ASK, POLL).retry(|| self.check_upstream(&other)).await?;
        let promoted = self.promote(own, order).await;
        if promoted.answer != Answer::Applied {
            return Err(format!("the promotion failed: {}", promoted.detail));
        }
        // No standby can confirm a commit in the sandbox.
        self.client
            .change(own, &format!("SET synchronous_commit = local;\n{WRITE}"), order)
            .await?;
        let position = self.status(own, ASK).await?.reading.position.unwrap_or(0);
        if position < kept {
            return Err(format!("the new primary is at {position}, but its disk held {kept}"));
        }
        Ok(position)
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
