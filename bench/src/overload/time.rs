//! Advances log time by opening and withdrawing a proposal.
//!
//! The callers' statements carry no time, so a log without other leaves remembers all of them against replay. Any
//! decision or void lets it forget the expired ones.

use anyhow::{Context as _, Result};
use quorate_attest::log_time::Span;
use quorate_attest::text::Statement as _;
use quorate_proto::client::Client;
use quorate_proto::pb::v1::{OpenProposalRequest, VetoProposalRequest};

use crate::deployment::Deployment;
use crate::halt::{Parties, halt, withdrawal};
use crate::world::{World, last};

/// Longer than it takes to withdraw it.
const OPEN_FOR: Span = Span::from_secs(60);

/// An operator who withdraws what it has just opened.
pub(super) struct Timekeeper {
    world: World,
    client: Client,
    told: u64,
}

impl Timekeeper {
    pub(super) fn of(deployment: &Deployment, world: World) -> Result<Self> {
        let folder = deployment.operator(last(world.operators[0].vkey().name()));
        let client = deployment.client_of(&folder, deployment.ids())?;
        Ok(Self { world, client, told: 0 })
    }

    pub(super) async fn tell(&mut self) -> Result<()> {
        let World { charter, cluster, agents, operators } = &self.world;
        let executor = &agents.first().context("an agent")?.name;
        let parties = Parties { cluster, proposer: operators[0].vkey().name(), executor };
        let proposal = halt(&charter.statement, &parties, "time", self.told, OPEN_FOR)?;
        self.told += 1;
        let text = proposal.text().into_bytes();
        self.client.open_proposal(OpenProposalRequest { text, ..Default::default() }).await?;
        let note = operators[0].signed(withdrawal(&proposal)?).to_bytes();
        self.client.veto_proposal(VetoProposalRequest { note, ..Default::default() }).await?;
        Ok(())
    }
}
