//! The parts of `quorate recover` that settle what a restore lost.

use std::path::PathBuf;

use clap::Args;
use quorate_attest::memory::Subject;
use quorate_attest::number::Incarnation;
use quorate_attest::text::Statement as _;
use quorate_ops::failure::Failure;
use quorate_ops::files;
use quorate_ops::guide::plan_draft::Choices;
use quorate_ops::round::Round;
use quorate_ops::settle::{self, Inquiry};
use quorate_proto::shell;

use super::charter::{Submission, sign, submit};
use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::view::recover::Step;

/// The sources of a settlement.
#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Settlement")]
struct Sources {
    /// An agent to ask, at its peer_statements.listen; it names the others of its cluster
    #[arg(long = "agent", value_name = "ID=HOST:PORT")]
    agents: Vec<String>,
    /// A copy of gate.state, from an agent that cannot be asked
    #[arg(long, value_name = "FILE")]
    agent_state: Vec<PathBuf>,
    /// Do not ask this agent
    #[arg(long, value_name = "ID")]
    ignore_agent: Vec<String>,
    /// Keep the log's value for this difference, such as life:shop/n2
    #[arg(long, value_name = "SUBJECT")]
    keep: Vec<Subject>,
}

impl Sources {
    fn inquiry(&self) -> Inquiry {
        let mut inquiry = Inquiry::default();
        inquiry.addresses.clone_from(&self.agents);
        inquiry.states.clone_from(&self.agent_state);
        inquiry.ignored.clone_from(&self.ignore_agent);
        inquiry.keep.clone_from(&self.keep);
        inquiry
    }

    /// Returns the `recover settle` that finds the same differences again.
    fn command(&self) -> shell::Command {
        shell::quorate("recover settle")
            .options("--agent", &self.agents)
            .options("--agent-state", self.agent_state.iter().map(|it| it.display()))
            .options("--ignore-agent", &self.ignore_agent)
            .options("--keep", &self.keep)
    }
}

/// The options of `recover plan` for the settlement.
#[derive(Debug, Default, Args)]
pub(super) struct SettlementArgs {
    /// The lowest number for the new incarnation [default: above every known one]
    #[arg(long, value_name = "N", help_heading = "Settlement")]
    incarnation: Option<Incarnation>,
    /// An earlier charter that the log must hold, if the context's is newer than the log
    #[arg(long, value_name = "FILE", help_heading = "Settlement")]
    charter: Option<PathBuf>,
    #[command(flatten)]
    sources: Sources,
}

impl SettlementArgs {
    pub(super) fn choices(&self) -> Choices {
        let (charter, inquiry) = (self.charter.clone(), self.sources.inquiry());
        Choices { charter, incarnation: self.incarnation, inquiry, ..Choices::default() }
    }
}

/// Arguments of `recover settle`.
#[derive(Debug, Args)]
pub(crate) struct SettleArgs {
    /// Sign with this operator's key and submit; repeat it for each operator
    #[arg(long = "key", value_name = "FILE")]
    keys: Vec<PathBuf>,
    /// Write the amendment to this file, for `quorate sign` and `quorate submit`
    #[arg(long, value_name = "FILE", conflicts_with = "keys")]
    out: Option<PathBuf>,
    #[command(flatten)]
    submission: Submission,
    #[command(flatten)]
    sources: Sources,
}

/// Lists the differences, and submits or saves the amendment that settles them.
pub(super) async fn settle(args: &SettleArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let charter = session.charter().await?;
    // Nothing else runs meanwhile. The log is read afterwards, so it is no older than the answers.
    let survey = settle::survey(&session.context, &charter, &args.sources.inquiry())?;
    let replay = settle::read(&session, &charter).await?;
    let (listing, next) = settle::amendment(&replay, &survey)?;
    let Some(next) = next else {
        env.printer.print(&Step { result: listing, next_steps: Vec::new() })?;
        env.printer.explain(
            "If `quorate status` still shows an open settlement, add that agent with --agent or \
             --agent-state; if its account is false, remove its host with `quorate apply`.",
        );
        return Ok(Exit::Ok);
    };
    env.printer.explain(crate::view::settlement::ATTEST_ONE_WRITER);
    // The coordinators hold no reading of an agent whose key the log lacks.
    let heard = settle::members::review_heard(&survey, &replay, &next);
    if !args.keys.is_empty() {
        env.printer.explain_view(&listing);
        heard?;
        // An agent's account has no authority, and nobody reads the list before this signature.
        let adds_operator = next.operator.iter().any(|line| !charter.operator.contains(line));
        if adds_operator && args.submission.confirmation.confirm.is_some() {
            return Err(Failure::usage("the settlement adds an operator's key, on agents' word alone")
                .help("check the keys above, and repeat this command without --confirm, or with --out FILE"));
        }
        let impact = format!("settles     {} differences", listing.differences.len());
        let mut round = Round::new(next, None);
        sign(&mut round, &args.keys, env)?;
        return submit(round.signed(), &args.submission, Some(impact), env).await;
    }
    // The listing names the subjects for --keep, so only the submission is refused.
    let reviewed = settle::members::review(&session, &replay, &next).await;
    match heard.and(reviewed) {
        Ok(sentences) => sentences.into_iter().for_each(|it| env.printer.explain(it)),
        Err(why) => env.printer.explain(format!("warning: {}", why.message)),
    }
    let next_steps = match &args.out {
        Some(out) => {
            files::create(out, next.text().as_bytes())?;
            ["sign", "submit"]
                .map(|verb| shell::quorate(verb).argument(out.display()).into())
                .to_vec()
        }
        None => vec![
            format!("{} --key FIRST_KEY --key SECOND_KEY", args.sources.command()),
            format!("{} --out settlement.charter  # if the keys are apart", args.sources.command()),
        ],
    };
    env.succeed(&Step { result: listing, next_steps })
}

#[cfg(test)]
mod tests {
    use quorate_ops::incarnation::agent_addresses;

    use super::*;

    #[test]
    fn the_command_that_signs_repeats_the_sources() {
        let sources = Sources {
            agents: vec!["n1=10.0.0.7:7702".to_owned()],
            agent_state: vec!["n2.state".into()],
            ignore_agent: vec!["n3".to_owned()],
            keep: vec!["gate:kv/n1".parse().unwrap()],
        };
        assert_eq!(
            sources.command().arguments().join(" "),
            "quorate recover settle --agent n1=10.0.0.7:7702 --agent-state n2.state \
             --ignore-agent n3 --keep gate:kv/n1"
        );
    }

    #[test]
    fn a_collection_gives_the_addresses_of_its_agents() {
        let mut collection = quorate_ops::incarnation::Collection {
            coordinator: 2,
            ..quorate_ops::incarnation::Collection::default()
        };
        for (id, listen) in
            [("n1", "192.0.2.1:7710"), ("n2", "0.0.0.0:7711"), ("n=3", "192.0.2.3:7712")]
        {
            collection.listeners.insert(id.to_owned(), listen.parse().unwrap());
        }
        let folder = tempfile::tempdir().unwrap();
        let logs = ["collection", "export"].map(|name| folder.path().join(name));
        let summary = serde_json::to_string(&collection).unwrap();
        std::fs::write(&logs[0], format!("quorate-collection/v1\n{summary}\n")).unwrap();
        std::fs::write(&logs[1], quorate_attest::export::HEADER).unwrap();
        let mut context = quorate_ops::session::Context::default();
        assert_eq!(agent_addresses(&logs, &context), ["n1=192.0.2.1:7710"]);
        for (id, address) in [(1, "other.example:7700"), (2, "[2001:db8::2]:7700")] {
            let address = address.to_owned();
            context.endpoints.push(quorate_proto::client::Endpoint { id, address });
        }
        assert_eq!(
            agent_addresses(&logs, &context),
            ["n1=192.0.2.1:7710", "n2=[2001:db8::2]:7711"]
        );
    }
}
