//! `quorate charter diff`, and the same comparison before a charter is signed or submitted.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_attest::charter::Charter;
use quorate_attest::signed::Signed;
use quorate_node::playbook::Playbook;
use quorate_ops::amendment::Review;
use quorate_ops::failure::{Failure, chain};
use quorate_ops::files::{self, playbook};
use quorate_proto::pb::v1::{self, Consistency, GetCharterRequest};
use serde::Serialize;

use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::{Paper, View};

/// The longest wait for the previous charter, because signing must also work offline.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Arguments of `charter diff`.
#[derive(Debug, Args)]
pub(crate) struct DiffArgs {
    /// The draft, signed or not; `-` for standard input
    charter: PathBuf,
    #[command(flatten)]
    comparison: Comparison,
}

/// The inputs of a comparison.
#[derive(Debug, Args)]
pub(super) struct Comparison {
    /// The charter that it amends [default: the pinned one, or fetched from a coordinator]
    #[arg(long, value_name = "FILE")]
    pub(super) previous: Option<PathBuf>,
    /// A pinned playbook of your own, to check the charter against its time limits
    #[arg(long = "playbook", value_name = "FILE")]
    pub(super) playbooks: Vec<PathBuf>,
}

impl Comparison {
    /// Prints the changes of `draft` on standard error, or why they cannot be shown. Returns them
    /// with the charter that it amends.
    pub(super) async fn explain(
        &self,
        draft: &Charter,
        env: &Env,
    ) -> Result<Option<(Review, Charter)>, Failure> {
        let playbooks = playbooks(&self.playbooks, draft)?;
        if draft.previous.is_none() && self.previous.is_none() {
            return Ok(None);
        }
        match self.predecessor(draft, env).await {
            Ok(old) => Ok(Some((show(&old, draft, &playbooks, env), old))),
            Err(failure) if self.previous.is_some() => Err(failure),
            Err(failure) => {
                env.printer.explain(format!(
                    "warning: cannot show the changes: {}; run `quorate charter diff` with \
                     --previous FILE",
                    failure.message
                ));
                Ok(None)
            }
        }
    }

    /// Finds the charter that `draft` amends. The draft names its digest, so the source need not be
    /// trusted.
    async fn predecessor(&self, draft: &Charter, env: &Env) -> Result<Charter, Failure> {
        let Some(id) = draft.previous else {
            return Err(Failure::usage("the charter is of epoch 1, so it amends none")
                .help("`quorate charter settings --file FILE` lists its values"));
        };
        let old = match &self.previous {
            Some(path) => files::read_amendment(path)?.statement,
            None => {
                let pinned =
                    env.context()?.charter.and_then(|path| files::read_amendment(&path).ok());
                match pinned.filter(|pinned| pinned.statement.id() == id) {
                    Some(pinned) => pinned.statement,
                    None => fetch(draft.epoch.get() - 1, env).await?,
                }
            }
        };
        if old.id() != id {
            return Err(Failure::unverified(format!(
                "the draft amends charter {id}, not charter {} of epoch {}",
                old.id(),
                old.epoch
            ))
            .help("`quorate charter show --note` prints the charter in force"));
        }
        Ok(old)
    }
}

async fn fetch(epoch: u64, env: &Env) -> Result<Charter, Failure> {
    let mut env = env.clone();
    env.global.connection.timeout = env.global.connection.timeout.min(FETCH_TIMEOUT);
    let (consistency, view) = (Consistency::Stale.into(), v1::View::Full.into());
    let request = GetCharterRequest { epoch, consistency, view };
    let note = env.session()?.client.get_charter(request).await?.charter.unwrap_or_default().note;
    let signed = Signed::<Charter>::parse(&note);
    signed.map(|signed| signed.statement).map_err(|error| Failure::unverified(chain(&error)))
}

/// Reads playbooks that `charter` must pin.
pub(crate) fn playbooks(paths: &[PathBuf], charter: &Charter) -> Result<Vec<Playbook>, Failure> {
    let read = |path: &PathBuf| {
        let playbook = playbook::read_for(path, Some(charter))?;
        playbook.check_pinned(charter).map_err(|why| playbook::refused(path, &why))?;
        Ok(playbook)
    };
    paths.iter().map(read).collect()
}

/// Prints the changes from `old` to `new`, and their risks, on standard error.
pub(crate) fn show(old: &Charter, new: &Charter, playbooks: &[Playbook], env: &Env) -> Review {
    let review = Review::of(old, new, playbooks);
    env.printer.explain(format!("Changes from epoch {} to {}:", old.epoch, new.epoch));
    for line in review.lines() {
        env.printer.explain(format!("  {line}"));
    }
    review
}

pub(super) async fn diff(args: &DiffArgs, env: &Env) -> CommandResult {
    let draft = files::read_amendment(&args.charter)?.statement;
    let playbooks = playbooks(&args.comparison.playbooks, &draft)?;
    let old = args.comparison.predecessor(&draft, env).await?;
    env.succeed(&Review::of(&old, &draft, &playbooks))
}

impl View for Review {
    fn draw(&self, paper: &mut Paper) {
        for line in self.lines() {
            paper.line(line);
        }
    }
}

/// A result with the review that a person saw on standard error, for programs.
#[derive(Serialize)]
pub(in crate::command) struct ReviewedResult<V> {
    #[serde(flatten)]
    pub(super) result: V,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) review: Option<Review>,
}

impl<V: View> View for ReviewedResult<V> {
    fn draw(&self, paper: &mut Paper) {
        self.result.draw(paper);
    }
}
