//! The one command on a new host that reaches a coordinator: it asks, fetches, installs and starts.

use std::fs::{File, TryLockError};
use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::Path;

use quorate_attest::id::Digest;
use quorate_platform::file::{self, Replace};
use quorate_proto::names::last;

use super::attested::Attested;
use super::reporter::{Reporter, Turn};
use super::settings::explain_file;
use super::{GrowthOptions, Options, new_host};
use crate::deployment::HostPort;
use crate::failure::exit::{CommandResult, Exit};
use crate::failure::{Failure, LocalReason};
use crate::files;
use crate::guide::confirm::{Danger, Question};
use crate::guide::console::Console;
use crate::guide::report::{Next, Place};
use crate::join::signed_grant::{self, Verified};
use crate::join::{self, Grant, MemberName, RequestLine, fetch, launch};

pub(super) struct NewHost<'a> {
    pub(super) agent: &'a (MemberName, Option<HostPort>),
    pub(super) args: &'a Options,
    pub(super) directory: &'a Path,
    pub(super) pin: Digest,
    pub(super) console: &'a dyn Console,
}

impl NewHost<'_> {
    pub(super) async fn run(&self, reporter: &mut Reporter<'_>) -> CommandResult {
        let (directory, member) = (self.directory, self.agent.0.member.as_str());
        if launch::is_installed(directory) {
            return self.installed(reporter);
        }
        let installer =
            if self.args.growth.no_install { None } else { launch::installer(directory)? };
        let path = directory.join("join.request");
        self.check_addresses()?;
        new_host::request(self.agent, self.args, directory, &path)?;
        let lock = File::open(&path).map_err(|why| Failure::file(&path, why))?;
        if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
            return Err(Failure::file(directory, "another run of this command is using it")
                .help("go on in that run's terminal, or end it and repeat this command"));
        }
        let ticket = fetch::ticket(directory)?;
        let line = RequestLine::new(files::read_note(&path)?, Digest::of(&ticket));
        let line = line.map_err(|why| Failure::file(&path, why))?;
        let Some(grant) = Box::pin(self.grant(&line, &ticket, reporter)).await? else {
            return Ok(Exit::Ok);
        };
        let accepted = join::accept(directory, &grant)?;
        let certificates = new_host::certificates(&accepted, member);
        if !certificates.is_empty() {
            let summary =
                "This host has joined. Install its certificates, and then repeat this command.";
            reporter.end(("accepted", summary.to_owned()), certificates, Exit::Ok)?;
            return Ok(Exit::Ok);
        }
        accepted.warnings.iter().for_each(|it| self.console.explain(&format!("warning: {it}")));
        if let Some(installer) = installer {
            launch::install(&installer, directory)?;
            return self.installed(reporter);
        }
        if new_host::has_unit(directory) {
            let summary =
                "This host has joined. Its member has a unit, which needs the installation.";
            reporter.end(
                ("accepted", summary.to_owned()),
                new_host::daemons(&accepted, member, directory),
                Exit::Ok,
            )?;
            return Ok(Exit::Ok);
        }
        launch::in_background(&accepted.roles).await?;
        let summary = format!(
            "This host has joined, and the operators' commands now rejoin {member}.\nIts daemons run in \
             the background, with their logs and process ids in {}. They are not installed as \
             services, so repeat this command after each boot.",
            directory.display()
        );
        reporter.end(("started", summary), Vec::new(), Exit::Ok).map(|_| Exit::Ok)
    }

    /// Refuses a mistyped address before operators sign it into the charter.
    fn check_addresses(&self) -> Result<(), Failure> {
        for address in self.args.coordinator.iter().chain(&self.agent.1) {
            let bound = TcpListener::bind((address.listen().ip(), 0));
            if bound.is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable) {
                return Err(Failure::usage(format!(
                    "{} is not an address of this host, so its daemons could not listen there",
                    address.host
                ))
                .help("give an address that `ip address` shows; behind NAT, give a DNS name"));
            }
        }
        Ok(())
    }

    fn installed(&self, reporter: &mut Reporter<'_>) -> CommandResult {
        launch::remove_copies(self.directory)?;
        let summary = format!(
            "This host has joined, and its services are installed. The operators' commands rejoin {}.\n\
             The copies of its keys in {} are deleted now. Delete that folder before this host ever \
             joins anew.",
            self.agent.0.member,
            self.directory.display()
        );
        reporter.end(("started", summary), Vec::new(), Exit::Ok).map(|_| Exit::Ok)
    }

    /// Returns the grant once the host's owner has agreed to it, or `None` if the run does not wait.
    async fn grant(
        &self,
        line: &RequestLine,
        ticket: &[u8],
        reporter: &mut Reporter<'_>,
    ) -> Result<Option<Grant>, Failure> {
        let verify = |bytes: &[u8]| {
            signed_grant::verify(bytes, &line.request, self.pin).map_err(|why| {
                Failure::unverified(format!("the grant is refused: {why}")).help(
                    "compare --from and --pin with what the operator's `quorate declare-dead` prints, \
                     and repeat this command; if this host has joined before, add --into NEW_DIR",
                )
            })
        };
        let agreed = self.directory.join("join.signed-grant");
        if agreed.exists() {
            return Ok(Some(verify(&files::read_bytes(&agreed)?)?.grant));
        }
        let GrowthOptions { from: endpoints, server_keys, .. } = &self.args.growth;
        let client = fetch::anonymous(endpoints, server_keys, line.request.network())?;
        loop {
            let mut causes = Vec::new();
            for endpoint in endpoints {
                match client.fetch_grant(endpoint.id, ticket.to_vec()).await {
                    Ok(Some(bytes)) => {
                        let verified = verify(&bytes)?;
                        self.review(&verified)?;
                        file::replace(&agreed, &bytes, Replace::PRIVATE)
                            .map_err(|why| Failure::file(&agreed, why))?;
                        return Ok(Some(verified.grant));
                    }
                    Ok(None) => {}
                    Err(error) => causes.push(error.to_string()),
                }
            }
            if causes.len() == endpoints.len() {
                reporter.note(format!(
                    "warning: check --from, --server-key and --network: {}",
                    causes.join("; ")
                ));
            }
            let summary = format!(
                "This host asks for: {}. Its fingerprint is {}.\nSend this line to the operators. It \
                 holds no secret:\n{line}",
                line.request.roles().join(", "),
                line.request.fingerprint()
            );
            let why = "Give the lines of all new hosts for REQUEST, separated by commas:";
            let next = Next::new(
                Place::Operator,
                None,
                why,
                &reporter.line().option("--approve", "REQUEST"),
            );
            let next =
                next.with_placeholders(&["REQUEST"]).answered(reporter.answers(&Attested::NONE));
            if let Turn::End(_) = reporter
                .hand_over(("requested", summary), vec![next.optional(true)], Exit::Ok)
                .await?
            {
                return Ok(None);
            }
        }
    }

    fn review(&self, verified: &Verified) -> Result<(), Failure> {
        for (path, text) in verified.settings() {
            explain_file(self.console, &path, &text);
        }
        let signer = last(verified.signer.as_str());
        self.console.explain(&format!(
            "The operators have approved this host, and {signer} has signed its configuration."
        ));
        let act = "Run this host with the settings and commands above";
        let other = "have the operators approve a new request, which --into NEW_DIR makes";
        self.ask(act, verified.grant.is_pinned(), other)
    }

    /// Asks the host's owner. `--confirm` answers only for commands that the charter pins, because no
    /// second person has seen any others. `other` is the way on without a yes.
    fn ask(&self, act: &str, is_pinned: bool, other: &str) -> Result<(), Failure> {
        if !is_pinned {
            let why = "the operators have not signed these commands in the charter";
            if !self.console.can_ask() {
                return Err(Failure::local(LocalReason::NotConfirmed, format!("{act}: {why}"))
                    .help(format!("read them and answer on a terminal, or {other}")));
            }
            self.console.explain(&format!("warning: {why}; after a no, {other}"));
        }
        let cluster = self.args.cluster.as_ref().map(ToString::to_string).unwrap_or_default();
        let question = Question::new(Danger::Local, cluster, act.to_owned(), Vec::new());
        question
            .settle(&self.args.confirm.clone().filter(|_| is_pinned), None, self.console)
            .map(drop)
    }
}
