//! The commands that point clients at the primary: a DNS record, a load balancer, a virtual address.

use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::terminal;
use serde::Deserialize;

use super::call::run;
use crate::action::Order;
use crate::toolkit::command::SiteCommand;
use crate::toolkit::table::{AdapterConfigError, Site, Table};

/// The table `route` of `[adapter.failover]` or `[adapter.postgres]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RouteTable {
    switch: Vec<String>,
    current: Vec<String>,
}

/// The routing of one cluster.
#[derive(Debug, Clone)]
pub(crate) struct Route {
    switch: SiteCommand,
    current: SiteCommand,
}

impl Route {
    pub(crate) fn new(
        site: &Site<'_>,
        table: &Table,
        route: Option<&RouteTable>,
    ) -> Result<Option<Self>, AdapterConfigError> {
        let Some(route) = route else { return Ok(None) };
        Ok(Some(Self {
            switch: SiteCommand::new(site, table, "route.switch", &route.switch)?,
            current: SiteCommand::new(site, table, "route.current", &route.current)?,
        }))
    }

    pub(crate) async fn switch(&self, primary: &MemberId, order: &Order) -> Result<(), String> {
        let command = self.switch.env("QUORATE_PRIMARY", primary);
        run(&command, Some(order), order.deadline).await.map(drop)
    }

    /// Checks that clients are sent to `primary`.
    pub(crate) async fn leads_to(&self, primary: &MemberId, limit: Duration) -> Result<(), String> {
        let output = run(&self.current, None, limit).await?;
        if output.trim() == primary.as_str() {
            return Ok(());
        }
        Err(format!("clients are routed to `{:.64}`", terminal::escape(output.trim()).to_string()))
    }
}
