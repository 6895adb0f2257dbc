//! The commands that point clients at the primary: a DNS record, a load balancer, a virtual address.

use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::terminal;
use serde::Deserialize;

use crate::host::program::Program;
use crate::primitive::step::Step;
use crate::site::Site;
use crate::table::{AdapterConfigError, Table};

/// The table `route` of `[adapter.failover]` or `[adapter.postgres]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RouteTable {
    switch: Vec<String>,
    current: Vec<String>,
}

/// The operator's commands that show and change the member to which clients are sent.
#[derive(Debug, Clone)]
pub struct Route {
    switch: Program,
    current: Program,
}

impl Route {
    /// Checks the commands of a table.
    pub fn new(
        site: &Site<'_>,
        table: &Table,
        route: Option<&RouteTable>,
    ) -> Result<Option<Self>, AdapterConfigError> {
        let Some(route) = route else { return Ok(None) };
        Ok(Some(Self {
            switch: Program::configured(site, table, "route.switch", &route.switch)?,
            current: Program::configured(site, table, "route.current", &route.current)?,
        }))
    }

    /// Sends the clients to `primary`.
    pub async fn switch(&self, primary: &MemberId, step: &Step) -> Result<(), String> {
        let command = self.switch.env("QUORATE_PRIMARY", primary);
        command.succeeds_in(step).await.map(drop)
    }

    /// Checks that clients are sent to `primary`.
    pub async fn leads_to(&self, primary: &MemberId, limit: Duration) -> Result<(), String> {
        let output = self.current.succeeds(limit).await?;
        if output.trim() == primary.as_str() {
            return Ok(());
        }
        Err(format!("clients are routed to `{:.64}`", terminal::escape(output.trim()).to_string()))
    }
}
