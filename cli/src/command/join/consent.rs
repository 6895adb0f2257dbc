//! Shows a grant's settings to the host's owner, and takes the owner's consent to exactly those.

use std::path::{Path, PathBuf};

use quorate_attest::id::Digest;
use quorate_ops::failure::{Failure, LocalReason};
use quorate_ops::join::Offer;
use quorate_proto::shell;
use serde::Serialize;

use super::draw_advice;
use crate::confirm;
use crate::env::Env;
use crate::output::{Paper, View};

/// The settings that a grant would write.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct OfferView {
    digest: String,
    settings: Vec<Settings>,
    summary: Vec<String>,
    next_steps: Vec<String>,
}

#[derive(Serialize)]
struct Settings {
    file: PathBuf,
    text: String,
}

impl OfferView {
    pub(super) fn of(offer: &Offer<'_>, next_steps: Vec<String>) -> Self {
        let settings = offer.settings().into_iter();
        Self {
            digest: offer.digest().to_string(),
            settings: settings.map(|(file, text)| Settings { file: file.into(), text }).collect(),
            summary: offer.summary(),
            next_steps,
        }
    }
}

impl View for OfferView {
    fn draw(&self, paper: &mut Paper) {
        for Settings { file, text } in &self.settings {
            paper.heading(file.display());
            let lines = text.lines().filter(|line| !line.is_empty());
            lines.for_each(|line| paper.line(format_args!("    {line}")));
        }
        paper.heading("Charter");
        self.summary.iter().for_each(|line| paper.line(line));
        paper.facts(&[("digest", self.digest.clone())]);
        if !self.next_steps.is_empty() {
            draw_advice(paper, &[], "If you agree to these settings, run", &self.next_steps);
        }
    }
}

/// Prints the settings on standard error.
pub(super) fn show(offer: &Offer<'_>, env: &Env) {
    env.printer.explain_view(&OfferView::of(offer, Vec::new()));
}

/// Returns the command that accepts exactly the settings of `offer`.
pub(super) fn command(offer: &Offer<'_>, dir: &Path, grant: &Path, own: Option<&Path>) -> String {
    let mut accept =
        shell::quorate("join accept").argument(dir.display()).argument(grant.display());
    if let Some(own) = own {
        accept = accept.option("--own", own.display());
    }
    format!("{accept} --confirm={}", offer.digest())
}

/// Shows the settings, and takes the owner's consent from `confirmed` or at a prompt. Without parties,
/// none is needed.
pub(super) fn take(offer: &Offer<'_>, confirmed: Option<Digest>, env: &Env) -> Result<(), Failure> {
    show(offer, env);
    let cause = match confirmed {
        Some(given) if given == offer.digest() => return Ok(()),
        Some(_) => "the settings or the charter differ from those that --confirm names",
        None if !offer.has_parties() => return Ok(()),
        None if !confirm::can_ask() && !offer.needs_consent() => return Ok(()),
        None if !confirm::can_ask() => "this host's owner has not agreed to the settings",
        None => {
            let answer =
                confirm::ask("Run this host with the settings and commands above? [y/N] ")?;
            if matches!(answer.to_lowercase().as_str(), "y" | "yes") {
                return Ok(());
            }
            "the answer was no"
        }
    };
    Err(Failure::local(LocalReason::NotConfirmed, format!("nothing is written: {cause}")).help(
        "read the settings with --dry-run, and agree with the --confirm=DIGEST that it prints; \
         --own FILE replaces those that you do not want",
    ))
}
