//! The tables `[limit.NAME]`: configurations that the file's recovery does not cover, with their checks.

use std::time::Duration;

use quorate_member::host::cause_lines;
use quorate_member::host::join::join_all;
use quorate_member::primitive::{LIMIT, Precondition, Preflight};
use quorate_proto::pb::v1::{HostCheck, HostCheckResult};

use super::adapter::FileAdapter;
use super::cause::{check_name, clause};
use super::installation::Installation;
use super::parse::{Parsed, Section};
use super::placeholder::{OF_MEMBER, Text, Values};
use super::script::Script;

/// The time limit of a check. All run at once, and each may start a slow client.
const CHECK_MAX: Duration = Duration::from_secs(20);
const EDIT: &str = "correct the agent's copy of the system file, and restart the agent";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Limit {
    name: String,
    pub(super) when: Script,
    detail: Text,
    cure: Text,
    /// Whether a start alone would fail or do harm.
    blocks: bool,
}

pub(super) fn parse(top: &Section<'_>) -> Parsed<Vec<Limit>> {
    let tables = top.named_tables("limit")?.into_iter();
    tables.map(|(name, table)| Limit::parse(name, &table)).collect()
}

impl Limit {
    fn parse(name: &str, table: &Section<'_>) -> Parsed<Self> {
        check_name(name, table)?;
        let when = table.script("when", OF_MEMBER)?;
        let when = table.need("when", when, "add a command that exits with 0 if it applies")?;
        Ok(Self {
            name: name.to_owned(),
            when: when.named(format!("[limit.{name}] when")),
            detail: clause(table, "detail", "say what the recovery does not cover")?,
            cure: clause(table, "cure", "say what a person should change")?,
            blocks: table.flag("blocks")?.unwrap_or(false),
        })
    }

    /// Returns a finding, unless the limit is known not to apply.
    async fn check(&self, here: &Installation, values: &Values) -> Option<HostCheck> {
        let printed = match here.question(&self.when, values, CHECK_MAX).await {
            Ok(printed) => printed?,
            Err(why) => return Some(unchecked(&why)),
        };
        let first = cause_lines(printed.trim().lines().next().unwrap_or_default(), 1).pop();
        let remark = first.map(|line| format!(" ({line})")).unwrap_or_default();
        let fact = format!("{}: {}{remark}", self.name, self.detail.fill(values).trim());
        let result = if self.blocks { HostCheckResult::Failed } else { HostCheckResult::Warning };
        Some(HostCheck::new(result, LIMIT, fact, self.cure.fill(values).trim()))
    }
}

pub(super) fn unchecked(why: &str) -> HostCheck {
    let fix = "start the member if it is stopped; otherwise correct that command or its rights";
    HostCheck::unknown(LIMIT, format!("a check of the system file gave no answer: {why}"), fix)
}

impl Installation {
    /// Checks the data directory, and the limits that are `wanted`.
    async fn check_limits(&self, values: &Values, wanted: fn(&Limit) -> bool) -> Vec<HostCheck> {
        let mut checks = Vec::new();
        for limit in &self.file.limits {
            checks.extend(wanted(limit).then(|| limit.check(self, values)));
        }
        let (found, used) = tokio::join!(join_all(checks), self.unguarded_data(values));
        let directory = used.transpose().map(|used| match used {
            Ok(used) => {
                let (used, guarded) = (used.display(), self.data.display());
                HostCheck::failed(
                    LIMIT,
                    format!("the member keeps its data in {used}, but its agent guards {guarded}"),
                    format!(
                        "set [gate] directory in agent.toml to {used}, and restart the agent; for a \
                         new deployment, give that path to `init --data-dir`"
                    ),
                )
            }
            Err(why) => unchecked(&why),
        });
        directory.into_iter().chain(found.into_iter().flatten()).collect()
    }
}

impl FileAdapter {
    /// Returns all that `doctor` should say about the file on this host.
    pub(super) async fn findings(&self) -> Vec<HostCheck> {
        let values = self.values();
        let (mut found, directories, list) = tokio::join!(
            Box::pin(self.here.check_limits(&values, |_| true)),
            Box::pin(self.here.directories(&values)),
            Box::pin(self.check_member_list())
        );
        found.extend(directories.err().map(|why| HostCheck::failed(LIMIT, why, EDIT)));
        found.extend(list);
        found.extend(self.files.finding().await);
        found.extend(self.flushes.borrow().finding());
        found.extend(self.here.file.warnings.iter().map(|it| HostCheck::warning(LIMIT, it, EDIT)));
        found
    }

    /// Adds the limits that block a start alone. A check without an answer only warns, because it may
    /// need the quorum that the recovery is to bring back.
    pub(super) async fn add_limits(&self, preflight: &mut Preflight) {
        let mut blocking = Vec::new();
        let mut checks = self.here.check_limits(&self.values(), |limit| limit.blocks).await;
        checks.extend(self.files.finding().await);
        for check in checks {
            if check.result() == HostCheckResult::Failed {
                blocking.push(format!("{}; {}", check.fact, check.fix));
            } else {
                preflight.warnings.push(check.fact);
            }
        }
        if !blocking.is_empty() {
            preflight.preconditions.push(Precondition::of(LIMIT, Err(blocking.join(". "))));
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::pb::v1::HostCheckResult::{Failed, Unspecified, Warning};

    use super::super::installation::tests::installed;

    #[tokio::test]
    async fn only_a_silent_exit_with_1_shows_that_a_limit_does_not_apply() {
        for (when, blocks, expected) in [
            ("false", true, None),
            ("echo db9", true, Some((Failed, "arbiter: n1 has one (db9)"))),
            ("true", false, Some((Warning, "arbiter: n1 has one"))),
            ("echo denied >&2; false", true, Some((Unspecified, "denied"))),
            ("exit 2", true, Some((Unspecified, "[limit.arbiter] when ended with exit status: 2"))),
        ] {
            let (_folder, here) = installed(&format!(
                "[limit.arbiter]\nwhen = '{when}'\ndetail = '{{member}} has one'\n\
                 cure = 'remove it'\nblocks = {blocks}"
            ));
            let found = here.check_limits(&here.values(None), |_| true).await.pop();
            assert_eq!(found.as_ref().map(|it| it.result()), expected.map(|it| it.0), "{when}");
            assert!(
                found.zip(expected).is_none_or(|(it, (_, end))| it.fact.ends_with(end)),
                "{when}"
            );
        }
    }
}
