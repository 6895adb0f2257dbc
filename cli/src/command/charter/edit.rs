//! The charter's named settings, and the options of every command that drafts an amendment.

use std::path::{Path, PathBuf};

use clap::Args;
use quorate_attest::charter::Charter;
use quorate_attest::text::Statement;
use quorate_ops::amendment::{self, Setting};
use quorate_ops::failure::Failure;
use quorate_ops::round::Round;
use quorate_proto::pb::v1::Expectations;
use serde::Serialize;

use super::review::{self, ReviewedResult};
use super::signing::{pass_on, sign};
use super::{Submission, base, submit};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::{Paper, View, items};

/// Arguments of `charter set`.
#[derive(Debug, Args)]
pub(crate) struct SetArgs {
    /// The settings and their new values, such as `grace=5m`
    #[arg(value_name = "NAME=VALUE", required = true)]
    assignments: Vec<String>,
    #[command(flatten)]
    drafting: DraftArgs,
}

/// Options of the commands that print an amendment's draft, or sign and submit it.
#[derive(Debug, Args)]
pub(crate) struct DraftArgs {
    /// The charter to amend [default: the current one]
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Sign with this operator's key and submit; repeat it for each operator
    #[arg(long = "key", value_name = "FILE")]
    keys: Vec<PathBuf>,
    /// Sign with your own key, and leave the amendment with the coordinators for `quorate sign`
    #[arg(long)]
    share: bool,
    #[command(flatten)]
    submission: Submission,
}

#[derive(Serialize)]
struct Settings {
    epoch: String,
    settings: Vec<Setting>,
}

impl View for Settings {
    fn draw(&self, paper: &mut Paper) {
        let row = |setting: &Setting| {
            let value = setting.value.as_deref().unwrap_or("unset");
            [&*setting.name, value, setting.description].map(str::to_owned).to_vec()
        };
        paper.table(&["setting", "value", "meaning"], self.settings.iter().map(row).collect());
    }

    fn items(&self) -> Option<Vec<serde_json::Value>> {
        items(&self.settings)
    }
}

/// An unsigned charter.
#[derive(Serialize)]
struct Draft {
    text: String,
}

impl View for Draft {
    fn draw(&self, paper: &mut Paper) {
        self.text.lines().for_each(|line| paper.line(line));
    }
}

pub(super) async fn settings(file: Option<&Path>, env: &Env) -> CommandResult {
    let charter = base(file, env).await?;
    let (epoch, settings) = (charter.epoch.to_string(), amendment::settings(&charter));
    env.succeed(&Settings { epoch, settings })
}

pub(super) async fn set(args: &SetArgs, env: &Env) -> CommandResult {
    let change = |old: &Charter| {
        let unchanged = amendment::next(old)?;
        let mut draft = unchanged.clone();
        amendment::set(&mut draft, &args.assignments)?;
        if draft == unchanged {
            return Err(Failure::usage("nothing to amend: the charter already has these values"));
        }
        Ok(draft)
    };
    args.drafting.run(change, env).await
}

impl DraftArgs {
    /// Prints or submits the draft that `change` derives from the charter.
    pub(crate) async fn run(
        &self,
        change: impl FnOnce(&Charter) -> Result<Charter, Failure>,
        env: &Env,
    ) -> CommandResult {
        let old = base(self.file.as_deref(), env).await?;
        let draft = change(&old)?;
        if self.share || !self.keys.is_empty() {
            let mut round = Round::new(draft, Some(&old));
            if self.share {
                return Box::pin(pass_on(&old, round, &self.keys, &self.submission, env)).await;
            }
            sign(&mut round, &self.keys, env)?;
            return submit(round.signed(), &self.submission, None, env).await;
        }
        let Submission { mutation, expect, .. } = &self.submission;
        if mutation.request_id.is_some() || expect.message(None) != Expectations::default() {
            return Err(Failure::usage("a draft takes no --request-id and no --expect option")
                .help("give them to `quorate submit`"));
        }
        let playbooks = review::playbooks(&self.submission.playbooks, &draft)?;
        let review = Some(review::show(&old, &draft, &playbooks, env));
        env.printer.print(&ReviewedResult { result: Draft { text: draft.text() }, review })?;
        env.printer.explain(
            "This draft is not in force. Save it, have operators run `quorate sign FILE`, then run \
             `quorate submit FILE`. With --share, nobody has to copy a file.",
        );
        Ok(Exit::Ok)
    }
}
