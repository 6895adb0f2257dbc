//! `quorate tls`: TLS certificates by hand, without a coordinator. `up` and `apply` do the usual renewal.

use std::path::PathBuf;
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
    /// Give directories a new certificate, also after expiry; without --authority, request one in DIR/tls.csr
    #[command(after_help = "\
Examples:
  quorate tls renew prod/coordinator-* prod/agent-* prod/operators/* prod/reader --authority prod
  quorate tls renew grafana --name example.org/prod/reader/grafana

`quorate apply` and `quorate up` renew the certificates of a running deployment.")]
    Renew(RenewArgs),
    /// Issue the certificate for a request
    #[command(after_help = "\
Examples:
  quorate tls issue tls.csr --authority prod --out issued.pem
  quorate tls issue tls.csr --authority prod --name example.org/prod/agent/n1 --out n1.pem")]
    Issue(IssueArgs),
    /// Check an issued certificate or the authorities to trust, and put them into DIR
    #[command(after_help = "\
Examples:
  quorate tls install /etc/quorate/coordinator issued.pem
  quorate tls install grafana --ca old/ca.pem --ca new/ca.pem")]
    Install(InstallArgs),
    /// Create a certificate authority, valid for ten years: DIR/ca.pem and DIR/ca.key
    #[command(after_help = "\
Examples:
  quorate tls create-authority /etc/quorate/ca-next --network example.org/prod
  quorate tls create-authority new --network example.org/prod")]
    CreateAuthority(CreateAuthorityArgs),
}

/// The validity of a new certificate.
#[derive(Debug, Args)]
struct Validity {
    /// How long the certificate is valid
    #[arg(long, value_name = "DURATION", default_value = "365d", value_parser = parse_validity, requires = "authority")]
    valid_for: Duration,
}

/// Arguments of `tls renew`.
#[derive(Debug, Args)]
pub(crate) struct RenewArgs {
    /// Directories with tls.pem, tls.key and ca.pem; a missing one is created, with its key
    #[arg(required = true, value_name = "DIR")]
    directories: Vec<PathBuf>,
    /// The directory with ca.pem and ca.key
    #[arg(long, value_name = "DIR")]
    authority: Option<PathBuf>,
    #[command(flatten)]
    validity: Validity,
    /// NETWORK/ROLE/ID, where ROLE is coordinator, agent, operator, reader or alertmanager
    /// [default: the installed certificate's]
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    name: Option<Identity>,
    /// A host name or IP address for the certificate; repeatable [default: those of the installed
    /// certificate and of DIR/coordinator.toml]
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',', value_parser = parse_host)]
    hosts: Vec<String>,
    /// Replace the TLS key too
    #[arg(long)]
    new_key: bool,
}

/// Arguments of `tls issue`.
#[derive(Debug, Args)]
pub(crate) struct IssueArgs {
    /// The request; `-` is standard input
    request: PathBuf,
    /// The directory with ca.pem and ca.key
    #[arg(long, value_name = "DIR")]
    authority: PathBuf,
    #[command(flatten)]
    validity: Validity,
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
    #[arg(required_unless_present = "ca", value_name = "FILE")]
    certificates: Vec<PathBuf>,
    /// An authority's certificate for DIR/ca.pem; repeatable. Authorities that are not named are dropped
    #[arg(long, value_name = "FILE")]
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
        Verb::Issue(args) => issue(&args, env),
        Verb::Install(args) => install(&args, env),
        Verb::CreateAuthority(args) => create_authority(&args, env),
    }?;
    Ok(Exit::Ok)
}

fn renew(args: &RenewArgs, env: &Env) -> Result<(), Failure> {
    let RenewArgs { directories, name, hosts, new_key, .. } = args;
    if (!hosts.is_empty() || name.is_some()) && directories.len() > 1 {
        return Err(Failure::usage("--host and --name would give every directory the same names")
            .help("renew one directory at a time"));
    }
    let Some(authority) = &args.authority else { return request(args, env) };
    let (authority, subject) = (tls::authority(authority)?, (name.as_ref(), &hosts[..], *new_key));
    for (done, directory) in directories.iter().enumerate() {
        tls::renew(directory, &authority, subject, args.validity.valid_for).map_err(
            |mut failure| {
                if done > 0 {
                    failure.message += "; the directories before this one were changed";
                }
                failure.with("directory", directory.display())
            },
        )?;
    }
    print(directories.iter().map(|directory| directory.join(tls::CERTIFICATE)), env)?;
    env.printer.explain(RELOAD);
    Ok(())
}

fn request(args: &RenewArgs, env: &Env) -> Result<(), Failure> {
    let [directory] = args.directories.as_slice() else {
        return Err(Failure::usage("without --authority, it only writes one directory's request")
            .help("add --authority DIR, or name one directory"));
    };
    let request = tls::request(directory, args.name.as_ref(), &args.hosts, args.new_key)?;
    env.printer.print(&RequestView::of(&request, &directory.join(tls::REQUEST)))?;
    let name = request.identity().to_string();
    let issue = ["quorate", "tls", "issue", tls::REQUEST, "--name", &name];
    env.printer.explain(format!(
        "Nothing is renewed yet. The request is public. Next, on the authority's host: {} \
         --authority DIR --out issued.pem",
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
    let authority = tls::authority(&args.authority)?;
    files::create(
        &args.out,
        tls::issue(&authority, &request, args.validity.valid_for)?.as_bytes(),
    )?;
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
        files::read_bytes(path)
            .map(|bytes| quorate_platform::file::tidy_pem(&bytes).to_string() + "\n")
    };
    let chain = args.certificates.iter().map(read).collect::<Result<String, _>>()?;
    let authorities = args.ca.iter().map(read).collect::<Result<String, _>>()?;
    if args.certificates.is_empty() {
        tls::trust(&args.directory, &authorities)?;
        print([args.directory.join(tls::AUTHORITIES)], env)?;
    } else {
        tls::install(&args.directory, &chain, (!args.ca.is_empty()).then_some(&*authorities))?;
        print([args.directory.join(tls::CERTIFICATE)], env)?;
    }
    env.printer.explain(RELOAD);
    Ok(())
}

fn create_authority(args: &CreateAuthorityArgs, env: &Env) -> Result<(), Failure> {
    tls::create_authority(&args.directory, &args.network)?;
    print([args.directory.join(tls::AUTHORITIES)], env)?;
    env.printer.explain(
        "Keep ca.key offline. To replace an authority, next list the old and the new ca.pem in \
         `authorities` of quorate.toml, and run `quorate up` on every host.",
    );
    Ok(())
}

fn print(files: impl IntoIterator<Item = PathBuf>, env: &Env) -> Result<(), Failure> {
    let mut view = Certificates::default();
    for file in files {
        view.add(&file, &tls::inspect(&file)?, &tls::key_digests(&file).unwrap_or_default());
    }
    env.printer.print(&view)
}
