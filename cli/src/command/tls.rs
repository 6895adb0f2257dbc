//! `quorate tls`: requests, issues, installs and renews TLS certificates, all offline.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_attest::id::NetworkName;
use quorate_attest::shell;
use quorate_ops::deployment::parse_host;
use quorate_ops::failure::Failure;
use quorate_ops::{files, tls};
use quorate_platform::identity::Identity;

use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::time::parse_span;
use crate::view::tls::{Certificates, RequestView};

const RELOAD: &str = "Next: send SIGHUP to each running daemon that uses these files.";

/// Subcommands of `tls`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Renew certificates on the host that has the authority's key, also after they have expired
    #[command(after_help = "\
Examples:
  quorate tls renew prod/coordinator-* prod/agent-* prod/operators/* prod/reader --authority prod
  quorate tls renew prod/coordinator-1 --authority prod --host q1.example.org --new-key")]
    Renew(RenewArgs),
    /// Write a certificate request to DIR/tls.csr; the key is created in DIR and stays there
    #[command(after_help = "\
Examples:
  quorate tls request /etc/quorate/coordinator
  quorate tls request grafana --name example.org/prod/reader/grafana")]
    Request(RequestArgs),
    /// Issue the certificate for a request
    #[command(after_help = "\
Examples:
  quorate tls issue tls.csr --authority prod --out issued.pem
  quorate tls issue tls.csr --authority prod --name example.org/prod/agent/n1 --out n1.pem")]
    Issue(IssueArgs),
    /// Check an issued certificate and put it into DIR
    #[command(after_help = "\
Examples:
  quorate tls install /etc/quorate/coordinator issued.pem
  quorate tls install grafana issued.pem --ca ca.pem")]
    Install(InstallArgs),
    /// Set the authorities that directories trust
    #[command(after_help = "\
Examples:
  quorate tls trust /etc/quorate/agent --ca old/ca.pem --ca new/ca.pem
  quorate tls trust /etc/quorate/agent --ca new/ca.pem")]
    Trust(TrustArgs),
    /// Create a certificate authority, valid for ten years: DIR/ca.pem and DIR/ca.key
    #[command(after_help = "\
Examples:
  quorate tls create-authority /etc/quorate/ca-next --network example.org/prod
  quorate tls create-authority new --network example.org/prod")]
    CreateAuthority(CreateAuthorityArgs),
    /// Show the names and expiry of certificates, and the digests of authorities' keys
    #[command(after_help = "\
Examples:
  quorate tls show /etc/quorate/coordinator
  quorate tls show issued.pem -o json")]
    Show(ShowArgs),
}

/// The options of a new request.
#[derive(Debug, Args)]
struct Subject {
    /// A host name or IP address for the certificate; repeatable [default: those of the installed
    /// certificate and of DIR/coordinator.toml]
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',', value_parser = parse_host)]
    hosts: Vec<String>,
    /// Replace the TLS key too
    #[arg(long)]
    new_key: bool,
}

/// The options of the issuing side.
#[derive(Debug, Args)]
struct Issuer {
    /// The directory with ca.pem and ca.key
    #[arg(long, value_name = "DIR")]
    authority: PathBuf,
    /// How long the certificate is valid
    #[arg(long, value_name = "DURATION", default_value = "365d", value_parser = parse_validity)]
    valid_for: Duration,
}

/// Arguments of `tls renew`.
#[derive(Debug, Args)]
pub(crate) struct RenewArgs {
    /// Directories with tls.pem, tls.key and ca.pem
    #[arg(required = true, value_name = "DIR")]
    directories: Vec<PathBuf>,
    #[command(flatten)]
    issuer: Issuer,
    #[command(flatten)]
    subject: Subject,
}

/// Arguments of `tls request`.
#[derive(Debug, Args)]
pub(crate) struct RequestArgs {
    /// The identity's directory; created if it is missing
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// NETWORK/ROLE/ID, where ROLE is coordinator, agent, operator, reader or alertmanager
    /// [default: the installed certificate's]
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    name: Option<Identity>,
    #[command(flatten)]
    subject: Subject,
}

/// Arguments of `tls issue`.
#[derive(Debug, Args)]
pub(crate) struct IssueArgs {
    /// The request; `-` is standard input
    request: PathBuf,
    #[command(flatten)]
    issuer: Issuer,
    /// Refuse a request for another identity than this NETWORK/ROLE/ID
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    name: Option<Identity>,
    /// The file to create; never overwritten
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

/// Arguments of `tls install`.
#[derive(Debug, Args)]
pub(crate) struct InstallArgs {
    /// The directory in which the request was created
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// The certificate and any intermediate certificates, in PEM
    #[arg(required = true, value_name = "FILE")]
    certificates: Vec<PathBuf>,
    /// Replace DIR/ca.pem with the authorities in this file
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
}

/// Arguments of `tls trust`.
#[derive(Debug, Args)]
pub(crate) struct TrustArgs {
    /// Directories with tls.pem, tls.key and ca.pem
    #[arg(required = true, value_name = "DIR")]
    directories: Vec<PathBuf>,
    /// An authority's certificate; repeatable. Authorities that are not named are dropped
    #[arg(long, required = true, value_name = "FILE")]
    ca: Vec<PathBuf>,
}

/// Arguments of `tls create-authority`.
#[derive(Debug, Args)]
pub(crate) struct CreateAuthorityArgs {
    /// The authority's directory; created if it is missing
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// The deployment's name, as given to `init`
    #[arg(long, value_name = "NAME")]
    network: NetworkName,
}

/// Arguments of `tls show`.
#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// PEM files, or directories with tls.pem or ca.pem
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
}

fn parse_name(text: &str) -> Result<Identity, String> {
    let mut parts = text.rsplitn(3, '/');
    let (Some(id), Some(role), Some(network)) = (parts.next(), parts.next(), parts.next()) else {
        return Err("expected NETWORK/ROLE/ID, such as example.org/prod/reader/grafana".to_owned());
    };
    let network = NetworkName::new(network).map_err(|error| error.to_string())?;
    let role = role.parse().map_err(|error| {
        format!("{error}; the roles are coordinator, agent, operator, reader and alertmanager")
    })?;
    Identity::new(network, role, id).map_err(|error| error.to_string())
}

fn parse_validity(text: &str) -> Result<Duration, String> {
    let validity = parse_span(text)?;
    if validity < Duration::from_secs(60) {
        return Err("a certificate must be valid for at least 1m".to_owned());
    }
    Ok(validity)
}

pub(crate) fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Renew(args) => renew(&args, env),
        Verb::Request(args) => request(&args, env),
        Verb::Issue(args) => issue(&args, env),
        Verb::Install(args) => install(&args, env),
        Verb::Trust(args) => trust(&args, env),
        Verb::CreateAuthority(args) => create_authority(&args, env),
        Verb::Show(args) => show(&args, env),
    }?;
    Ok(Exit::Ok)
}

fn renew(args: &RenewArgs, env: &Env) -> Result<(), Failure> {
    let Subject { hosts, new_key } = &args.subject;
    if !hosts.is_empty() && args.directories.len() > 1 {
        return Err(Failure::usage("--host would give every directory the same hosts")
            .help("renew one directory at a time"));
    }
    let authority = tls::authority(&args.issuer.authority)?;
    change_each(&args.directories, tls::CERTIFICATE, env, |directory| {
        tls::renew(directory, &authority, hosts, *new_key, args.issuer.valid_for).map(drop)
    })
}

fn trust(args: &TrustArgs, env: &Env) -> Result<(), Failure> {
    change_each(&args.directories, tls::AUTHORITIES, env, |directory| {
        tls::trust(directory, &args.ca).map(drop)
    })
}

/// Changes the file `name` of each directory, and stops at the first failure.
fn change_each(
    directories: &[PathBuf],
    name: &str,
    env: &Env,
    change: impl Fn(&Path) -> Result<(), Failure>,
) -> Result<(), Failure> {
    for (done, directory) in directories.iter().enumerate() {
        change(directory).map_err(|mut failure| {
            if done > 0 {
                failure.message += "; the directories before this one were changed";
            }
            failure.with("directory", directory.display())
        })?;
    }
    print(directories.iter().map(|directory| directory.join(name)), env)?;
    env.printer.explain(RELOAD);
    Ok(())
}

fn request(args: &RequestArgs, env: &Env) -> Result<(), Failure> {
    let Subject { hosts, new_key } = &args.subject;
    let request = tls::request(&args.directory, args.name.as_ref(), hosts, *new_key)?;
    env.printer.print(&RequestView::of(&request, &args.directory.join(tls::REQUEST)))?;
    let name = request.identity().to_string();
    let issue = ["quorate", "tls", "issue", tls::REQUEST, "--name", &name];
    env.printer.explain(format!(
        "The request is public. Next, on the authority's host: {} --authority DIR --out issued.pem",
        shell::command(issue)
    ));
    Ok(())
}

fn issue(args: &IssueArgs, env: &Env) -> Result<(), Failure> {
    let request = tls::parse_request(&files::read_edited(&args.request)?).map_err(|failure| {
        Failure::unverified(format!("{}: {}", args.request.display(), failure.message))
    })?;
    if let Some(expected) = args.name.as_ref().filter(|name| *name != request.identity()) {
        let message = format!("the request is for {}, not {expected}", request.identity());
        return Err(Failure::unverified(message).help("ask its sender for the right request"));
    }
    let authority = tls::authority(&args.issuer.authority)?;
    files::create(&args.out, tls::issue(&authority, &request, args.issuer.valid_for)?.as_bytes())?;
    print([args.out.clone()], env)?;
    env.printer.explain(format!(
        "Next, on the requester's host: quorate tls install DIR {}",
        shell::command([args.out.to_string_lossy()])
    ));
    Ok(())
}

fn install(args: &InstallArgs, env: &Env) -> Result<(), Failure> {
    // Bytes that are not text are reported as a file without PEM certificates.
    let read = |path: &PathBuf| {
        files::read_bytes(path).map(|bytes| quorate_platform::file::tidy_pem(&bytes).to_string())
    };
    let chain = args.certificates.iter().map(read).collect::<Result<String, _>>()?;
    let authorities = args.ca.as_ref().map(read).transpose()?;
    tls::install(&args.directory, &chain, authorities.as_deref())?;
    print([args.directory.join(tls::CERTIFICATE)], env)?;
    env.printer.explain(RELOAD);
    Ok(())
}

fn create_authority(args: &CreateAuthorityArgs, env: &Env) -> Result<(), Failure> {
    tls::create_authority(&args.directory, &args.network)?;
    print([args.directory.join(tls::AUTHORITIES)], env)?;
    env.printer.explain(
        "Keep ca.key offline. To replace an authority, next run on every host: quorate tls trust \
         DIR --ca OLD/ca.pem --ca NEW/ca.pem",
    );
    Ok(())
}

fn show(args: &ShowArgs, env: &Env) -> Result<(), Failure> {
    let files = args.paths.iter().flat_map(|path| {
        if !path.is_dir() {
            return vec![path.clone()];
        }
        let own = Some(path.join(tls::CERTIFICATE)).filter(|own| own.exists());
        own.into_iter().chain([path.join(tls::AUTHORITIES)]).collect()
    });
    let mut view = Certificates::default();
    for file in files {
        view.add(&file, &tls::inspect(&file)?, &tls::key_digests(&file).unwrap_or_default());
    }
    env.printer.print(&view)
}

fn print(files: impl IntoIterator<Item = PathBuf>, env: &Env) -> Result<(), Failure> {
    let mut view = Certificates::default();
    for file in files {
        view.add(&file, &tls::inspect(&file)?, &[]);
    }
    env.printer.print(&view)
}
