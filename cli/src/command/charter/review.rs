//! The comparison of two charters, before one is signed or submitted.

use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_node::playbook::Playbook;
use quorate_ops::admission::signed_charter;
use quorate_ops::amendment::Review;
use quorate_ops::failure::Failure;
use quorate_ops::files::{self, playbook};
use quorate_proto::pb::v1::Consistency;
use serde::Serialize;

use crate::command::round::brief_session;
use crate::env::Env;
use crate::output::{Paper, View};

/// Like [`predecessor`], but only warns if no charter is named and none is found.
pub(super) async fn basis(
    draft: &Charter,
    previous: Option<&Path>,
    env: &Env,
) -> Result<Option<Charter>, Failure> {
    match predecessor(draft, previous, env).await {
        Err(failure) if previous.is_none() => {
            env.printer.explain(format!(
                "warning: cannot show the changes: {}; run `quorate sign` with --dry-run and \
                 --previous FILE",
                failure.message
            ));
            Ok(None)
        }
        found => found,
    }
}

/// Finds the charter that `draft` amends, unless it is a first one. The draft names its digest, so the
/// source need not be trusted.
pub(super) async fn predecessor(
    draft: &Charter,
    previous: Option<&Path>,
    env: &Env,
) -> Result<Option<Charter>, Failure> {
    let (id, old) = match (draft.previous, previous) {
        (None, None) => return Ok(None),
        (None, Some(_)) => {
            return Err(Failure::usage("the charter is of epoch 1, so it amends none")
                .help("leave --previous out"));
        }
        (Some(id), Some(path)) => (id, files::read_amendment(path)?.statement),
        (Some(id), None) => {
            let pinned = env.context()?.charter.and_then(|path| files::read_amendment(&path).ok());
            match pinned.filter(|pinned| pinned.statement.id() == id) {
                Some(pinned) => (id, pinned.statement),
                None => (id, fetch(draft.epoch.get() - 1, env).await?),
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
    Ok(Some(old))
}

async fn fetch(epoch: u64, env: &Env) -> Result<Charter, Failure> {
    let mut session = brief_session(env)?;
    session.consistency = Consistency::Stale.into();
    Ok(signed_charter(&session, epoch).await?.statement)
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
