//! `quorate join`: adds and replaces coordinators, agents, operators and clusters.

pub(super) mod approve;
mod consent;
mod describe;
pub(super) mod newcomer;

use clap::Subcommand;

use crate::env::{Env, block_on};
use crate::exit::CommandResult;
use crate::output::{Paper, Tone};

/// Subcommands of `join`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// On the new host: generate the keys, and write a public request
    #[command(after_help = "\
Examples:
  quorate join request /etc/quorate --network example.org/prod --coordinator 10.0.0.4
  quorate join request /etc/quorate --network q.org --coordinator b --agent n2=b:2379
  quorate join request ~/quorate --network example.org/prod --operator dana
  quorate join request bot --network example.org/prod --validator bot --vote-only
  quorate join request org1 --network q.org --party org1 --coordinator b --agent n1 --operator org1

The keys stay in DIR/coordinator, DIR/agent and DIR/operator. Send only the request.")]
    Request(Box<newcomer::RequestArgs>),
    /// Amend the charter for requests with the operators' keys, and write the grants
    #[command(after_help = "\
Examples:
  quorate join approve d.request --replace coordinator/3 --key ana.pem --key ben.pem
  quorate join approve b.request c.request --replace agent/n2,agent/n3 --key ana.pem --key ben.pem
  quorate join approve --remove party/org4 --share

If the keys are on different machines, add --share; or use `join draft`, `charter sign`,
`charter amend` and `join grant`.")]
    Approve(Box<approve::ApproveArgs>),
    /// Print the next charter with the keys of requests, for the operators to sign
    #[command(after_help = "\
Examples:
  quorate join draft dana.request > next.charter
  quorate join draft --remove operator/chen > next.charter")]
    Draft(approve::DraftArgs),
    /// Write the grants for requests that the charter lists: certificates and configuration
    #[command(after_help = "\
Examples:
  quorate join grant dana.request
  quorate join grant requests/*.request --deployment prod --note signed.note --key ana.pem

Each grant is written beside its request, as NAME.grant. It holds no key.")]
    Grant(approve::GrantArgs),
    /// On the new host: show a grant's settings, and complete the folders with empty stores
    #[command(after_help = "\
Examples:
  quorate join accept new new/join.grant
  quorate join accept /etc/quorate d.grant
  quorate join accept org2 org2.grant --own own.toml --dry-run

With parties it asks before it writes. A script passes the digest that --dry-run prints to --confirm.")]
    Accept(newcomer::AcceptArgs),
    /// Describe a guarded cluster, so that its agents can join
    #[command(after_help = "\
Examples:
  quorate join cluster --cluster web --members w1=a:80,w2=b:80,w3=c:80 --command nginx
  quorate join cluster --cluster db --adapter etcd --members d1,d2,d3

It takes the cluster's flags of `init` and writes cluster-NAME.toml. Approving the requests of all
its agents adds the cluster to the charter.")]
    Cluster(Box<describe::DescribeArgs>),
    /// Draft the first charter of a new deployment from requests, and create its TLS authority
    #[command(after_help = "\
Examples:
  quorate join found prod *.request --cluster kv --adapter etcd --members n1,n2,n3 --faults 1
  quorate join found prod *.request --cluster kv --adapter etcd --members n1,n2,n3 --one-team

If each request has an operator, each is a party with one vote, unless you add --one-team. Unlike
`init`, it generates no key but the authority's. If the requests name parties, each party has its own
authority, and it generates none.")]
    Found(Box<describe::FoundArgs>),
}

pub(crate) fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Request(args) => newcomer::request(*args, env),
        Verb::Approve(args) => block_on(Box::pin(approve::approve(&args, env))),
        Verb::Draft(args) => block_on(approve::draft(&args, env)),
        Verb::Grant(args) => block_on(approve::grant(&args, env)),
        Verb::Accept(args) => newcomer::accept(&args, env),
        Verb::Cluster(args) => describe::cluster(*args, env),
        Verb::Found(args) => describe::found(*args, env),
    }
}

/// Draws warnings, and then the next steps under `heading`.
fn draw_advice(paper: &mut Paper, warnings: &[String], heading: &str, steps: &[String]) {
    for warning in warnings {
        paper.toned(Tone::Warn, format!("● {warning}"));
    }
    paper.steps(heading, steps);
}
