//! An operator that adds a leaf and waits until it is certified.

use anyhow::{Context as _, Result};
use quorate_proto::client::Client;
use quorate_proto::pb::v1::SubmitPauseRequest;

use crate::deployment::Deployment;
use crate::leader::{certified, leader};
use crate::texts::Texts;
use crate::world::World;

/// The first operator, with client and key.
pub(super) struct Operator {
    client: Client,
    texts: Texts,
}

impl Operator {
    pub(super) fn open(deployment: &Deployment, world: &World) -> Result<Self> {
        let client = deployment.client(deployment.ids())?;
        let texts = Texts::of(deployment, world, deployment.chair())?;
        Ok(Self { client, texts })
    }

    /// Adds one leaf to the log; answers the size of the log that holds it.
    pub(super) async fn add_leaf(&self) -> Result<u64> {
        let request = SubmitPauseRequest { note: self.texts.next()?, ..Default::default() };
        let recorded = self.client.submit_pause(request).await?;
        Ok(recorded.leaf_index.context("the statement made no leaf")? + 1)
    }

    /// The leader's id, once one is known.
    pub(super) async fn leader(&self) -> Result<u64> {
        leader(&self.client).await
    }

    /// Waits until `id` holds a certified head of `size`; answers the size it holds.
    pub(super) async fn certified(&self, id: u64, size: u64) -> Result<u64> {
        certified(&self.client, id, size).await
    }

    /// Waits until every coordinator holds a certified head of `size`.
    pub(super) async fn everywhere(&self, size: u64) -> Result<()> {
        for endpoint in self.client.endpoints() {
            self.certified(endpoint.id, size).await?;
        }
        Ok(())
    }
}
