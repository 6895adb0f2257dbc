//! Operators who keep `quorate status --watch` open and paste the commands that it prints.

use std::cell::RefCell;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::site::{MEMBERS, Site};

/// The path of the agent's configuration in commands that are meant for a member's host.
const INSTALLED_CONFIG: &str = "/etc/quorate/agent/agent.toml";
const WATCH: [&str; 4] = ["status", "--watch=1", "-o", "json"];

/// The part of a status page that operators act on.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Page {
    leader_id: String,
    recovery: Vec<Recovery>,
}

#[derive(Debug, Clone, Deserialize)]
struct Recovery {
    summary: String,
    next: Vec<Step>,
}

/// A command that `status` suggests.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Step {
    action: String,
    member: Option<String>,
    command: String,
    arguments: Vec<String>,
}

/// The operators of a site. Dropping it ends their watch.
pub(super) struct Operators<'a> {
    site: &'a Site,
    page: watch::Receiver<Page>,
    typed: RefCell<Vec<String>>,
    _watch: JoinSet<()>,
}

impl<'a> Operators<'a> {
    /// Starts the watch, which counts as the first command.
    pub(super) fn new(site: &'a Site) -> Result<Self> {
        let mut command = Command::from(site.command(None, &WATCH));
        let mut child =
            command.stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true).spawn()?;
        let mut lines = BufReader::new(child.stdout.take().context("no pipe")?).lines();
        let (newest, page) = watch::channel(Page::default());
        let mut task = JoinSet::new();
        task.spawn(async move {
            let _killed_on_drop = child;
            while let Ok(Some(line)) = lines.next_line().await {
                let Ok(page) = serde_json::from_str(&line) else { return };
                newest.send_replace(page);
            }
        });
        let typed = RefCell::new(vec![format!("quorate {}", WATCH.join(" "))]);
        Ok(Self { site, page, typed, _watch: task })
    }

    /// Returns the commands typed so far.
    pub(super) fn typed(&self) -> Vec<String> {
        self.typed.borrow().clone()
    }

    /// Describes what `status` advises now, for an error message.
    pub(super) fn advice(&self) -> String {
        let page = self.page.borrow();
        let lines = page.recovery.iter().flat_map(|recovery| {
            let commands = recovery.next.iter().map(|step| step.command.as_str());
            std::iter::once(recovery.summary.as_str()).chain(commands)
        });
        lines.collect::<Vec<_>>().join("; ")
    }

    async fn until<T>(&self, find: impl Fn(&Page) -> Option<T>) -> Result<T> {
        let mut page = self.page.clone();
        page.mark_unchanged();
        loop {
            page.changed().await.context("`quorate status --watch` ended, or printed no status")?;
            if let Some(found) = find(&page.borrow_and_update()) {
                return Ok(found);
            }
        }
    }

    /// Waits for the next page that names a leader; returns its id.
    pub(super) async fn leader(&self) -> Result<String> {
        self.until(|page| Some(page.leader_id.clone()).filter(|id| !matches!(&**id, "" | "0")))
            .await
    }

    /// Waits until `status` finds nothing to recover.
    pub(super) async fn until_healthy(&self) -> Result<()> {
        self.until(|page| page.recovery.is_empty().then_some(())).await
    }

    /// Waits until `status` suggests `action`: for member `at` if given, and containing `word`.
    pub(super) async fn suggested(
        &self,
        action: &str,
        at: Option<usize>,
        word: &str,
    ) -> Result<Step> {
        self.until(|page| {
            let mut steps = page.recovery.iter().flat_map(|recovery| &recovery.next);
            let is_it = |step: &&Step| {
                step.action == action
                    && at.is_none_or(|at| step.member.as_deref() == Some(MEMBERS[at]))
                    && step.command.contains(word)
            };
            steps.find(is_it).cloned()
        })
        .await
    }

    /// Runs a suggested command, on its member's host if it is meant for one.
    ///
    /// Answering its confirmation prompt is part of the same command.
    pub(super) async fn paste(&self, step: &Step) -> Result<()> {
        self.typed.borrow_mut().push(step.command.clone());
        let is_local = step.arguments.iter().any(|word| word == INSTALLED_CONFIG);
        let host = MEMBERS.iter().position(|name| is_local && step.member.as_deref() == Some(name));
        let config = host.map(|at| self.site.agent_config(at)).unwrap_or_default();
        let words = step.arguments.iter().skip(1);
        let words: Vec<&str> = words
            .map(|word| if word == INSTALLED_CONFIG { &config } else { word }.as_str())
            .collect();
        self.site.confirm(host, &words).await.map(drop)
    }

    /// Waits until `status` suggests a step, and runs it.
    pub(super) async fn follow(&self, action: &str, at: Option<usize>, word: &str) -> Result<()> {
        self.paste(&self.suggested(action, at, word).await?).await
    }
}
