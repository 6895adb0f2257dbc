//! The first steps of the scenario in which all three members' hosts are lost, and a backup in S3 is left.
//!
//! These steps follow the manual.

use std::time::Duration;

use anyhow::{Context as _, Result};
use quorate_harness::s3::{BUCKET, S3};
use tokio::time::sleep;

use super::site::{LOST, Site};
use super::terminal::Step;

const POLL: Duration = Duration::from_millis(250);

/// Returns the flags with which `init` schedules backups to `s3`.
pub(super) fn init_flags(s3: &S3) -> Vec<(&'static str, String)> {
    vec![
        ("--backup-store", format!("s3://{BUCKET}")),
        ("--s3-endpoint", s3.endpoint.clone()),
        ("--s3-credentials", s3.credentials.display().to_string()),
    ]
}

/// Takes the last backup before the loss.
pub(super) async fn back_up(site: &Site) -> Result<()> {
    site.succeed(Some(0), &["data", "backup", "--config", &site.agent_config(0)]).await.map(drop)
}

/// Gives n1 a new host, and returns the step that restores the newest backup on it.
pub(super) async fn first_step(site: &Site) -> Result<Step> {
    site.install_host(0).await?;
    let config = site.agent_config(0);
    let enrol = ["agent", "enrol", "n1", "--new-journal", &config, "--reason", "new host"];
    site.confirm(Some(0), &enrol).await?;
    site.start_agent(0)?;
    let listed =
        site.succeed(Some(0), &["data", "list", "--config", &config, "-o", "json"]).await?;
    let listed: serde_json::Value = serde_json::from_str(&listed)?;
    let digest = listed["backups"][0]["digest"].as_str().context("no backup is listed")?;
    // A script is faster than the detection, and would propose that the lost agents stop their members.
    while silent_agents(site).await? < LOST.len() {
        sleep(POLL).await;
    }
    Ok(Step::on_call(&format!("quorate data restore {digest}")))
}

async fn silent_agents(site: &Site) -> Result<usize> {
    let output = site.run(None, &["status", "-o", "json"]).await?;
    let status: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    let members = status["clusters"][0]["members"].as_array().into_iter().flatten();
    Ok(members.skip(1).filter(|member| member["agentState"] == "AGENT_STATE_SILENT").count())
}
