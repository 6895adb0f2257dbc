//! `quorate notify`: sinks, deliveries and the webhook key.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use quorate_ops::failure::Failure;
use quorate_ops::session::Session;
use quorate_proto::pb::v1::{
    Decision, InspectSinksResponse, ListNotificationsRequest, TestSinkResponse,
};

use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::Format;
use crate::view::notify::{Keys, Tests, draw_notification};

/// Subcommands of `notify`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List notifications and their deliveries, newest first
    #[command(after_help = "\
Examples:
  quorate notify list
  quorate notify list --undelivered -o json")]
    List(ListArgs),
    /// Have every coordinator send a test event; exits with 3 unless all arrive
    #[command(after_help = "\
Examples:
  quorate notify test
  quorate notify test pager --coordinator 2

A test opens one PagerDuty alert of severity `info`, and resolves it after 15 s.
`quorate doctor --all` lists each coordinator's sinks.")]
    Test(TestArgs),
}

/// Arguments of `notify list`.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Only those with a delivery that is pending or has failed
    #[arg(long)]
    undelivered: bool,
    /// The most to list
    #[arg(long, value_name = "N", default_value = "50", value_parser = clap::value_parser!(u16).range(1..))]
    limit: u16,
}

/// Arguments of `notify test`.
#[derive(Debug, Args)]
pub(crate) struct TestArgs {
    /// The sink's name [default: all]
    sink: Option<String>,
    /// Only from this coordinator
    #[arg(long, value_name = "ID")]
    coordinator: Option<u64>,
}

pub(crate) async fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::List(args) => list(&args, env).await,
        Verb::Test(args) => test(&args, env).await,
    }
}

/// Prints the public keys that verify the coordinators' webhooks.
pub(super) async fn webhook_keys(env: &Env) -> CommandResult {
    let (coordinators, _) = inspect(&env.session()?, None, env).await?;
    let public_keys: BTreeSet<String> =
        coordinators.into_iter().flat_map(|one| one.public_keys).collect();
    if public_keys.is_empty() {
        let failure = Failure::config("no coordinator has a key");
        return Err(failure.help("run `quorate up` on each coordinator's host"));
    }
    env.succeed(&Keys { public_keys })
}

async fn list(args: &ListArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let mut request = ListNotificationsRequest {
        page_size: args.limit.into(),
        undelivered: args.undelivered,
        consistency: session.consistency,
        ..ListNotificationsRequest::default()
    };
    let mut all = session.client.list_notifications(request.clone()).await?;
    while !all.next_page_token.is_empty() && all.notifications.len() < usize::from(args.limit) {
        let left = usize::from(args.limit) - all.notifications.len();
        (request.page_size, request.page_token) =
            (left.try_into().unwrap_or(1), all.next_page_token);
        let page = session.client.list_notifications(request.clone()).await?;
        all.notifications.extend(page.notifications);
        all.next_page_token = page.next_page_token;
    }
    env.printer.print(&all)?;
    env.printer.note_more(&all.next_page_token);
    Ok(Exit::Ok)
}

/// Prints the notifications about a decision below its page.
pub(super) async fn show_deliveries(decision: &Decision, session: &Session, env: &Env) {
    if env.printer.format() != Format::Table {
        return;
    }
    let action = format!("action/{}/{}", decision.cluster, decision.number);
    let topics =
        vec![format!("proposal/{}", decision.proposal_id), format!("{action}/stuck"), action];
    let request =
        ListNotificationsRequest { topics, consistency: session.consistency, ..Default::default() };
    let found = session.client.list_notifications(request).await.unwrap_or_default().notifications;
    if !found.is_empty() {
        let mut paper = env.printer.aside();
        paper.heading("Notifications");
        found.iter().rev().for_each(|one| draw_notification(&mut paper, one));
        env.printer.explain_page(paper);
    }
}

/// Returns the answers of all coordinators or of `only`, and whether none is missing.
async fn inspect(
    session: &Session,
    only: Option<u64>,
    env: &Env,
) -> Result<(Vec<InspectSinksResponse>, bool), Failure> {
    let (mut answers, mut failed) = (Vec::new(), None);
    let (charter, mut all) =
        tokio::join!(Box::pin(session.charter()), session.client.inspect_sinks());
    // The configuration may still name a coordinator that an amendment has removed.
    if let Ok(charter) = charter {
        all.retain(|(id, _)| charter.node_ids().any(|listed| listed == *id));
    }
    for (id, answer) in all.into_iter().filter(|(id, _)| only.is_none_or(|only| only == *id)) {
        match answer.map_err(Failure::from) {
            Ok(answer) => answers.push(answer),
            Err(failure) => {
                env.printer.explain(format!("warning: coordinator {id}: {}", failure.message));
                failed = Some(failure);
            }
        }
    }
    if answers.is_empty() {
        let unknown = || Failure::usage("there is no such coordinator").help("quorate quorum list");
        return Err(failed.unwrap_or_else(unknown));
    }
    Ok((answers, failed.is_none()))
}

async fn test(args: &TestArgs, env: &Env) -> CommandResult {
    let session = env.session()?;
    let (coordinators, is_whole) = inspect(&session, args.coordinator, env).await?;
    let known = coordinators.iter().flat_map(|one| &one.sinks).map(|sink| &sink.name);
    let names: BTreeSet<&String> =
        known.filter(|name| args.sink.as_ref().is_none_or(|only| only == *name)).collect();
    if names.is_empty() {
        let which = args.sink.as_ref().map(|name| format!(" named {name}")).unwrap_or_default();
        let failure = Failure::config(format!("there is no sink{which}"));
        return Err(failure.help("add [notify.sinks.NAME] to coordinator.toml, and restart"));
    }
    let mut tests = Vec::new();
    for one in &coordinators {
        for name in &names {
            let (coordinator_id, sink) = (one.coordinator_id, (*name).clone());
            tests.push(if one.sinks.iter().any(|it| it.name == sink) {
                session.client.test_sink(coordinator_id, sink).await?
            } else {
                let error = "it has no such sink; see `quorate doctor --all`".to_owned();
                TestSinkResponse { coordinator_id, sink, delivered: false, error }
            });
        }
    }
    let is_good = is_whole && tests.iter().all(|test| test.delivered);
    env.printer.print(&Tests { tests })?;
    Ok(if is_good { Exit::Ok } else { Exit::Negative })
}
