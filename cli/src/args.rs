//! The global options, and option groups that several commands share.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_ops::deployment::check_count;
use quorate_ops::guide::submission;
use quorate_proto::pb::v1::Expectations;

use crate::output::time::parse_span;
use crate::output::{ColorChoice, Format, TimeFormat};

/// Options that every command accepts.
#[derive(Debug, Clone, Args)]
pub(crate) struct Global {
    /// Output format
    #[arg(
        short,
        long,
        global = true,
        value_enum,
        default_value = "table",
        value_name = "FORMAT",
        env = "QUORATE_OUTPUT",
        hide_env_values = true,
        help_heading = "Output"
    )]
    pub output: Format,
    /// When to use colours; NO_COLOR and TERM=dumb are honoured
    #[arg(
        long,
        global = true,
        value_enum,
        default_value = "auto",
        value_name = "WHEN",
        hide_possible_values = false,
        help_heading = "Output"
    )]
    pub color: ColorChoice,
    /// Format of times in tables
    #[arg(
        long,
        global = true,
        value_enum,
        default_value = "relative",
        value_name = "FORMAT",
        help_heading = "Output"
    )]
    pub time_format: TimeFormat,
    /// Attest that these members stay stopped until their hosts are armed or their data is wiped
    // Any command that approves may need it, but only in a watched cluster. Its refusal names the flag.
    #[arg(long, global = true, hide = true, value_delimiter = ',', value_name = "MEMBER,…")]
    pub off_until_armed: Vec<String>,
    /// Options for commands that call coordinators.
    #[command(flatten)]
    pub connection: Connection,
}

/// The coordinators to call, and the identity to call them with.
#[derive(Debug, Clone, Args)]
pub(crate) struct Connection {
    /// Coordinators to connect to, each as ID=HOST:PORT
    #[arg(
        long,
        global = true,
        value_delimiter = ',',
        value_name = "ID=ADDR,…",
        env = "QUORATE_ENDPOINTS",
        hide_env_values = true,
        help_heading = "Connection"
    )]
    pub endpoints: Vec<String>,
    /// Directory with the caller's tls.pem, tls.key, ca.pem and signing key, key.pem
    #[arg(
        long,
        global = true,
        value_name = "DIR",
        env = "QUORATE_IDENTITY",
        hide_env_values = true,
        help_heading = "Connection"
    )]
    pub identity: Option<PathBuf>,
    /// Context to use from the client configuration file
    #[arg(
        long,
        global = true,
        value_name = "NAME",
        env = "QUORATE_CONTEXT",
        hide_env_values = true,
        help_heading = "Connection"
    )]
    pub context: Option<String>,
    /// Client configuration file [default: $XDG_CONFIG_HOME/quorate/config.toml]
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "QUORATE_CONFIG",
        hide_env_values = true,
        help_heading = "Connection"
    )]
    pub client_config: Option<PathBuf>,
    /// Read from any coordinator, without a quorum; the output shows the data's age
    #[arg(long, global = true, help_heading = "Connection")]
    pub stale: bool,
    /// Timeout of one call
    #[arg(long, global = true, value_name = "SPAN", default_value = "10s",
        value_parser = parse_span,
        help_heading = "Connection")]
    pub timeout: Duration,
}

/// Options of commands that change state.
#[derive(Debug, Clone, Args)]
pub(crate) struct Mutation {
    /// Show what would happen, without changing anything
    #[arg(long)]
    pub dry_run: bool,
    /// Idempotency key, for safely retrying a request whose outcome is unknown
    #[arg(long, value_name = "UUID")]
    pub request_id: Option<uuid::Uuid>,
}

impl Mutation {
    /// Returns the given request id, or a new one.
    pub(crate) fn request_id(&self) -> String {
        self.request_id.unwrap_or_else(uuid::Uuid::new_v4).to_string()
    }
}

/// Preconditions that the server checks atomically with the request.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct Expect {
    /// Fail unless this charter epoch is in force
    #[arg(long, value_name = "EPOCH")]
    pub expect_epoch: Option<u64>,
    /// Fail unless this coordinator is the leader
    #[arg(long, value_name = "ID")]
    pub expect_leader: Option<u64>,
    /// Fail unless this is the cluster's highest fencing token, as INCARNATION.NUMBER
    #[arg(long, value_name = "TOKEN")]
    pub expect_token: Option<String>,
    /// Fail unless exactly this many members have answered recently
    #[arg(long, value_name = "N")]
    pub expect_answering: Option<u32>,
}

impl Expect {
    /// Builds the API message. `confirmed` holds the cluster name that the operator typed.
    pub(crate) fn message(&self, confirmed: Option<&Confirmation>) -> Expectations {
        Expectations {
            epoch: self.expect_epoch,
            leader_id: self.expect_leader,
            token: self.expect_token.clone(),
            answering: self.expect_answering,
            cluster: confirmed.and_then(|it| it.confirm.clone().flatten()),
        }
    }
}

/// The non-interactive confirmation of a dangerous action.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct Confirmation {
    /// Skip the prompt; an irreversible action needs the cluster's name: --confirm=CLUSTER
    /// (the network's for a charter or a recovery plan)
    #[arg(long, num_args = 0..=1, require_equals = true, value_name = "CLUSTER")]
    pub confirm: Option<Option<String>>,
}

/// The `--wait` option.
#[derive(Debug, Clone, Args)]
pub(crate) struct Wait {
    /// Wait for completion and print each change [default timeout: 5m]
    #[arg(long, num_args = 0..=1, require_equals = true, value_name = "SPAN",
        value_parser = parse_span)]
    pub wait: Option<Option<Duration>>,
}

impl Wait {
    /// Returns the timeout, or `None` without `--wait`.
    pub(crate) fn span(&self) -> Option<Duration> {
        self.wait.map(|span| span.unwrap_or(Duration::from_secs(300)))
    }
}

/// Options of the commands that write a proposal themselves and approve it. The help is that of `system start`.
#[derive(Debug, Clone, Args)]
pub(crate) struct Proposing {
    /// A further parameter of the proposal: KEY=VALUE, or KEY='VALUE MORE'
    #[arg(long = "param", value_name = "KEY=VALUE")]
    pub params: Vec<String>,
    /// The reason, in any language, up to 1,000 characters [default: first start, or cold start]
    #[arg(long, value_name = "SENTENCE")]
    pub reason: Option<String>,
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
}

/// Options of the commands that open a proposal or vote on one.
#[derive(Debug, Clone, Args)]
pub(crate) struct Submission {
    #[command(flatten)]
    pub mutation: Mutation,
    #[command(flatten)]
    pub expect: Expect,
    #[command(flatten)]
    pub confirmation: Confirmation,
    #[command(flatten)]
    pub wait: Wait,
}

impl Submission {
    /// Returns these options for the runner, which signs with `key`.
    pub(crate) fn signed_by(&self, key: Option<PathBuf>) -> submission::Submission {
        submission::Submission {
            key,
            dry_run: self.mutation.dry_run,
            request_id: self.mutation.request_id.map(|id| id.to_string()),
            expect: self.expect.message(None),
            confirm: self.confirmation.confirm.clone(),
            wait: self.wait.span(),
            ..Default::default()
        }
    }

    /// Builds the API message of its preconditions.
    pub(crate) fn expectations(&self) -> Expectations {
        self.expect.message(Some(&self.confirmation))
    }
}

pub(crate) fn parse_count(text: &str) -> Result<u16, String> {
    check_count(text.parse().unwrap_or(0)).map_err(str::to_owned)
}
