//! `quorate playbook`: validates and shows playbooks offline.

mod show;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use quorate_attest::charter::{Charter, ClusterLine};
use quorate_attest::id::ClusterId;
use quorate_attest::remediation::Kind;
use quorate_node::adapters::{carrier_of, carriers_of, is_out_of_reach};
use quorate_node::playbook::{Playbook, PlaybookRefused, Step};
use quorate_ops::failure::Failure;
use quorate_ops::files::playbook::{read_for, refused};
use quorate_ops::files::read_amendment;
use serde::Serialize;

use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, View, items};

/// Subcommands of `playbook`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Validate and list playbooks, and check that a charter pins them
    #[command(after_help = "\
Examples:
  quorate playbook check deploy/playbooks/*.toml
  quorate playbook check s35-node-crash.toml --details
  quorate playbook check s35-node-crash.toml --charter prod/charter.leaf")]
    Check(Files),
}

/// Playbooks, and the charter to check them against.
#[derive(Debug, Args)]
pub(crate) struct Files {
    /// The playbooks
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// The charter, signed or not, that should pin them
    #[arg(long, value_name = "FILE")]
    charter: Option<PathBuf>,
    /// Only this cluster of the charter
    #[arg(long, value_name = "NAME", requires = "charter")]
    cluster: Option<ClusterId>,
    /// Show each playbook's triggers, steps and closing checks
    #[arg(long)]
    details: bool,
}

pub(crate) fn run(Verb::Check(files): Verb, env: &Env) -> CommandResult {
    let warnings = if files.details {
        let page = page(&files, show::PlaybookDetails::of)?;
        env.printer.print(&page)?;
        page.warnings
    } else {
        let page = page(&files, Row::of)?;
        env.printer.print(&page)?;
        page.warnings
    };
    warnings.iter().for_each(|warning| env.printer.say(warning));
    env.printer.say(format!("well formed: {}", files.files.len()));
    Ok(Exit::Ok)
}

/// Checks that every step sets or asks for the parameters that its adapter needs.
fn check_parameters(playbook: &Playbook) -> Result<(), PlaybookRefused> {
    playbook.check_parameters(&|kind| carrier_of(playbook.system.as_str(), kind))
}

fn page<T>(files: &Files, describe: fn(&Playbook, &Path) -> T) -> Result<Page<T>, Failure> {
    let charter = files.charter.as_deref().map(read_amendment).transpose()?;
    let charter = charter.map(|signed| signed.statement);
    let (mut playbooks, mut warnings) = (Vec::new(), Vec::new());
    for path in &files.files {
        let playbook = read_for(path, charter.as_ref())?;
        check_parameters(&playbook).map_err(|why| refused(path, &why))?;
        let left = playbook.left_to_people().into_iter();
        warnings.extend(left.map(|what| format!("{} {what}", playbook.id)));
        if let Some(charter) = &charter {
            against(&playbook, charter, files.cluster.as_ref())
                .map_err(|why| refused(path, &why))?;
            warnings.extend(out_of_reach(&playbook, charter, files.cluster.as_ref()));
        }
        playbooks.push(describe(&playbook, path));
    }
    Ok(Page { playbooks, warnings })
}

/// Checks that a charter pins the playbook, and that every selected cluster can follow it.
fn against(
    playbook: &Playbook,
    charter: &Charter,
    cluster: Option<&ClusterId>,
) -> Result<(), PlaybookRefused> {
    playbook.check_pinned(charter)?;
    if let Some(cluster) = cluster {
        return playbook.check(charter, cluster);
    }
    charter.cluster.iter().try_for_each(|line| playbook.check(charter, &line.name))
}

/// Lists the steps that no adapter could execute in the playbook's clusters, each with the adapters
/// that could.
fn out_of_reach(playbook: &Playbook, charter: &Charter, only: Option<&ClusterId>) -> Vec<String> {
    let asked = charter.cluster.iter().filter(|line| only.is_none_or(|only| line.name == *only));
    let meant = asked.filter(|line| playbook.is_for(&line.adapter));
    let of = |line: &ClusterLine| {
        let lost = playbook.steps.iter().filter(|step| {
            let adapter = line.adapter.as_str();
            is_out_of_reach(adapter, step.kind)
        });
        let warning = |step: &Step| {
            format!(
                "{} {}: {} is irreversible, so in {} only the charter's adapter may execute \
                     it, and {} cannot; the charter would have to name {}",
                playbook.id,
                step.name,
                step.kind,
                line.name,
                line.adapter,
                able(step.kind)
            )
        };
        lost.map(warning).collect::<Vec<_>>()
    };
    meant.flat_map(of).collect()
}

fn able(kind: Kind) -> String {
    carriers_of(kind).collect::<Vec<_>>().join(" or ")
}

#[derive(Serialize)]
struct Page<T> {
    playbooks: Vec<T>,
    /// Valid settings that nothing acts on, and steps that cannot be executed under the charter.
    warnings: Vec<String>,
}

/// One playbook in a list.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    id: String,
    file: PathBuf,
    title: String,
    system: String,
    severity: String,
    ladder: Vec<String>,
    digest: String,
}

impl Row {
    fn of(playbook: &Playbook, path: &Path) -> Self {
        let step = |step: &Step| match step.attempts {
            1 => step.kind.to_string(),
            several => format!("{}×{several}", step.kind),
        };
        Self {
            id: playbook.id.to_string(),
            file: path.to_owned(),
            title: playbook.title.to_text(),
            system: playbook.system.to_string(),
            severity: playbook.urgency.level.to_string(),
            ladder: playbook.steps.iter().map(step).collect(),
            digest: playbook.digest.to_string(),
        }
    }
}

impl View for Page<Row> {
    fn draw(&self, paper: &mut Paper) {
        let rows = self.playbooks.iter().map(|row| {
            vec![
                row.id.clone(),
                row.severity.clone(),
                row.system.clone(),
                row.ladder.join(" → "),
                row.title.clone(),
            ]
        });
        paper.table(&["ID", "SEVERITY", "SYSTEM", "STEPS", "TITLE"], rows.collect());
    }

    fn items(&self) -> Option<Vec<serde_json::Value>> {
        items(&self.playbooks)
    }
}

impl View for Page<show::PlaybookDetails> {
    fn draw(&self, paper: &mut Paper) {
        for (index, playbook) in self.playbooks.iter().enumerate() {
            if index > 0 {
                paper.line("");
            }
            playbook.draw(paper);
        }
    }

    fn items(&self) -> Option<Vec<serde_json::Value>> {
        items(&self.playbooks)
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::leaf::Leaf;

    use super::*;

    fn charter() -> Charter {
        let leaf = include_bytes!("../../../proto/attest/tests/vectors/examples/charter.leaf");
        let Ok(Leaf::Charter(signed)) = Leaf::parse(leaf) else { panic!("the example's charter") };
        signed.statement
    }

    #[test]
    fn a_step_that_nobody_can_carry_out_is_warned_of() {
        let read = |text: &str| Playbook::parse(text).unwrap();
        let corrupt = include_str!("../../../deploy/playbooks/s36-database-corruption.toml");
        let mut charter = charter();
        // A capability restores and resyncs beside any adapter.
        assert_eq!(out_of_reach(&read(corrupt), &charter, None), Vec::<String>::new());
        let lost = include_str!("../../../deploy/playbooks/e1-etcd-quorum-lost.toml");
        let lost = lost.replacen("system = \"etcd\"", "system = \"neo\"", 1);
        assert_eq!(
            out_of_reach(&read(&lost), &charter, None),
            ["e1 declare: declare-dead is irreversible, so in neo-testnet only the charter's \
              adapter may execute it, and neo cannot; the charter would have to name etcd or exec \
              or http or inferadb-ledger or jsonrpc or system"]
        );

        // Named by the charter, a program does it; the gate's own needs no name.
        charter.cluster[0].adapter = "exec".parse().unwrap();
        let copy = lost.replacen("system = \"neo\"", "system = \"exec\"", 1);
        assert_eq!(out_of_reach(&read(&copy), &charter, None), Vec::<String>::new());
        charter.cluster[0].adapter = "inferadb-ledger".parse().unwrap();
        let back = read(include_str!("../../../deploy/playbooks/s15-old-member-returns.toml"));
        assert_eq!(out_of_reach(&back, &charter, None), Vec::<String>::new());
    }
}
