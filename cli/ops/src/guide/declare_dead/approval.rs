//! Approves new hosts through a coordinator's mailbox, so that nobody copies a file.
//!
//! The operator who can issue certificates drafts the amendment, because a charter must not list
//! coordinators that cannot start. That operator also posts the grants and proposes the rejoins.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::Digest;
use quorate_attest::shell;
use quorate_attest::signed::{Signatures, Signed};
use quorate_proto::client::grant_topic;
use quorate_proto::names::last;
use quorate_proto::pb::v1::ProposalState;
use quorate_proto::planner::Agenda;

use super::reporter::Turn;
use super::{Guide, names};
use crate::clock;
use crate::declare_dead::changes_only_hosts;
use crate::failure::Failure;
use crate::failure::exit::Exit;
use crate::guide::report::{Next, Place};
use crate::join::{self, Request, RequestLine, Standing, fetch, materials, signed_grant};
use crate::signing::Signer;

const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// The time for which a posted request is offered to operators who have not named it.
const OFFERED_SECONDS: u64 = 15 * 60;

/// Returns the requests of `lines`, each with its member.
fn named(lines: &[RequestLine]) -> Vec<(&str, Request)> {
    lines.iter().map(|line| (line.member(), line.request.clone())).collect()
}

impl Guide<'_> {
    /// Returns the first coordinator that has a mailbox. Letters are not replicated, so all operators
    /// must choose alike. New coordinators get higher ids, and do not change the choice.
    pub(super) async fn find_mailbox(&mut self, charter: &Charter) -> Option<u64> {
        let client = self.session.client.clone().with_deadline(ANSWER_WITHIN);
        let mut ids = Vec::from_iter(charter.node_ids());
        ids.sort_unstable();
        for id in ids {
            if self.memory.growth.mailbox.is_none()
                && client.read_letters(id, &self.requests_topic()).await.is_ok()
            {
                self.memory.growth.mailbox = Some(id);
            }
        }
        self.memory.growth.mailbox
    }

    fn requests_topic(&self) -> String {
        format!("join/{}/requests", self.cluster)
    }

    /// Returns the options with which a new host finds and verifies its grant, if there is a mailbox.
    pub(super) async fn source(
        &mut self,
        charter: &Charter,
    ) -> Option<[(&'static str, String); 3]> {
        let (id, session) = (self.find_mailbox(charter).await?, self.session);
        let endpoint = session.client.endpoints().find(|it| it.id == id)?;
        let key = match self.memory.growth.server_key.filter(|(of, _)| *of == id) {
            Some((_, key)) => key,
            None => {
                let read = fetch::server_key(session, endpoint).await;
                read.map_err(|why| self.reporter.note(format!("warning: {}", why.message))).ok()?
            }
        };
        self.memory.growth.server_key = Some((id, key));
        Some([
            ("--from", format!("{id}={}", endpoint.address)),
            ("--server-key", key.to_string()),
            ("--pin", signed_grant::pin(charter).to_string()),
        ])
    }

    /// Takes the next step for the hosts of `--approve`. They come before any rejoin, because they may
    /// replace a host whose agent still runs.
    pub(super) async fn approve_named(
        &mut self,
        charter: &Charter,
        agenda: &Agenda,
    ) -> Result<Option<Turn>, Failure> {
        if self.args.growth.approve.is_empty() || self.memory.growth.has_approved || !agenda.serves
        {
            return Ok(None);
        }
        if let Some(running) =
            agenda.proposals.iter().find(|it| it.state() == ProposalState::Decided)
        {
            self.memory.awaited.insert(running.target.clone(), running.id.clone());
            return Box::pin(self.follow(running.target.clone())).await.map(Some);
        }
        let dead = names(&agenda.dead);
        let turn = Box::pin(self.approve_hosts(charter, &Vec::from_iter(&dead), agenda)).await?;
        self.memory.growth.has_approved = turn.is_none();
        Ok(turn)
    }

    /// Takes the next step for the new hosts of `absent` that were named here or by another operator.
    pub(super) async fn approve_hosts(
        &mut self,
        charter: &Charter,
        absent: &[&String],
        agenda: &Agenda,
    ) -> Result<Option<Turn>, Failure> {
        let Some(mailbox) = self.find_mailbox(charter).await else {
            if self.args.growth.approve.is_empty() {
                return Ok(None);
            }
            return Err(Failure::usage(
                "--approve needs a coordinator's mailbox, and none answers",
            )
            .help("repeat this command, or join the hosts with `quorate join`"));
        };
        let lines = self.exchange_requests(mailbox, charter, absent).await;
        let mut lines = lines.inspect_err(|_| self.memory.growth.mailbox = None)?;
        let is_known =
            |fingerprint: Digest| lines.iter().any(|it| it.request.fingerprint() == fingerprint);
        if let Some(host) = self.args.growth.approve.iter().find(|it| !is_known(it.fingerprint)) {
            let summary = format!(
                "No operator has passed on a request with the fingerprint {} yet. The first operator \
                 must give the new host's whole line to --approve.",
                host.fingerprint
            );
            return self
                .reporter
                .hand_over(("requested", summary), Vec::new(), Exit::Precondition)
                .await
                .map(Some);
        }
        lines.retain(|line| absent.iter().any(|member| member.as_str() == line.member()));
        let (listed, new): (Vec<_>, Vec<_>) =
            lines.into_iter().partition(|line| line.request.is_listed_in(charter));
        let (joined, lost) = (names(&agenda.joined), names(&agenda.lost));
        let is_silent =
            |line: &RequestLine| joined.iter().chain(&lost).any(|it| it == line.member());
        // The coordinators would take that agent's signs of life for those of its successor.
        if let Some(line) =
            new.iter().find(|line| !is_silent(line) && self.has_named(&line.request))
        {
            let summary = format!(
                "Another agent of {} still runs. To replace it, stop it and any coordinator on its \
                 host; to keep it, leave the new request out of --approve.",
                line.member()
            );
            return self
                .reporter
                .hand_over(("advice", summary), Vec::new(), Exit::Precondition)
                .await
                .map(Some);
        }
        let new = Vec::from_iter(new.into_iter().filter(is_silent));
        if !new.is_empty()
            && let Some(turn) = Box::pin(self.amend_for(mailbox, charter, new, absent)).await?
        {
            return Ok(Some(turn));
        }
        // A host that has joined and was lost later needs a successor, and not its grant.
        let listed = Vec::from_iter(
            listed.into_iter().filter(|line| joined.iter().any(|it| it == line.member())),
        );
        if listed.is_empty() {
            return Ok(None);
        }
        Box::pin(self.grant_hosts(mailbox, charter, &listed)).await.map(Some)
    }

    /// Returns the newest request for each member, and posts those of the command line.
    async fn exchange_requests(
        &mut self,
        mailbox: u64,
        charter: &Charter,
        absent: &[&String],
    ) -> Result<Vec<RequestLine>, Failure> {
        let (client, topic, hosts) =
            (&self.session.client, self.requests_topic(), &self.args.growth.approve);
        let mut letters = client.read_letters(mailbox, &topic).await?;
        letters.sort_by_key(|letter| letter.post_time.map(|time| (time.seconds, time.nanos)));
        let (mut newest, now) = (BTreeMap::new(), clock::now()?.get() / 1000);
        for letter in letters {
            let is_recent = letter.post_time.is_some_and(|time| {
                now.saturating_sub(time.seconds.unsigned_abs()) < OFFERED_SECONDS
            });
            let text = String::from_utf8_lossy(&letter.body);
            for line in text.lines().filter_map(|line| line.parse::<RequestLine>().ok()) {
                if is_recent || self.has_named(&line.request) || line.request.is_listed_in(charter)
                {
                    newest.insert(line.member().to_owned(), line);
                }
            }
        }
        let mut typed = BTreeMap::new();
        for line in hosts.iter().filter_map(|host| host.line.as_ref()) {
            let is_due = absent.iter().any(|it| it.as_str() == line.member())
                || line.request.is_listed_in(charter);
            if typed.insert(line.member().to_owned(), line.clone()).is_some() || !is_due {
                return Err(self.unfit(line));
            }
        }
        let must_post = !typed.is_empty() && !self.memory.growth.has_posted;
        newest.extend(typed);
        if must_post {
            // One letter holds them all, so that nobody drafts an amendment for only some.
            let body = Vec::from_iter(newest.values().map(ToString::to_string)).join("\n");
            client.post_letter(mailbox, &topic, body.into_bytes()).await?;
            self.memory.growth.has_posted = true;
        }
        Ok(newest.into_values().collect())
    }

    pub(super) fn has_named(&self, request: &Request) -> bool {
        self.args.growth.approve.iter().any(|host| host.fingerprint == request.fingerprint())
    }

    fn unfit(&self, line: &RequestLine) -> Failure {
        Failure::usage(format!(
            "cannot approve the request {} ({}): each dead member of {} takes one \
             request, with keys that have not joined before",
            line.request.fingerprint(),
            line.request.roles().join(", "),
            self.cluster
        ))
        .help("leave it out, or repeat the new host's command with --into NEW_DIR for new keys")
    }

    /// Returns the files that this machine lacks to issue grants.
    pub(super) fn missing_materials(&self) -> Vec<String> {
        let mut files = vec![materials::record(&self.cluster)];
        files.extend((!self.args.own_ca).then(|| materials::AUTHORITY_KEY.to_owned()));
        files.retain(|file| {
            materials::find(file, self.args.deployment.as_deref(), &self.session.context).is_none()
        });
        files
    }

    async fn await_issuer(&mut self, stage: &'static str) -> Result<Turn, Failure> {
        let summary = format!(
            "The new hosts need an operator who has {}, which this machine lacks.",
            self.missing_materials().join(" and ")
        );
        let why = "Unless it runs there already, that operator runs this. Add `--deployment DIR` if \
                   the files are in another directory, or --own-ca for your own TLS authority:";
        let next = Next::new(Place::Operator, None, why, &self.reporter.line());
        self.reporter
            .hand_over((stage, summary), vec![next.optional(self.reporter.waits())], Exit::Ok)
            .await
    }

    /// Drafts, signs or submits the amendment for `lines`.
    async fn amend_for(
        &mut self,
        mailbox: u64,
        old: &Charter,
        mut lines: Vec<RequestLine>,
        absent: &[&String],
    ) -> Result<Option<Turn>, Failure> {
        let Some(standing) = self.standing(old, absent).await? else {
            return Ok(Some(Turn::Again));
        };
        let fits =
            |line: &RequestLine| standing.can_replace(&self.cluster, line.member(), &line.request);
        if let Some(line) = lines.iter().find(|line| !fits(line) && self.has_named(&line.request)) {
            return Err(self.unfit(line));
        }
        lines.retain(fits);
        if lines.is_empty() {
            return Ok(None);
        }
        let (requests, topic) = (named(&lines), format!("join/{}/amendment", self.cluster));
        let letters = self.session.client.read_letters(mailbox, &topic).await?;
        let drafts =
            letters.iter().filter_map(|letter| Signed::<Charter>::parse(&letter.body).ok());
        let mut signed = match self.merge(drafts.collect(), &standing, &lines, absent) {
            Some(signed) => signed,
            None if self.missing_materials().is_empty() => {
                Box::pin(self.draft_amendment(&standing, &requests, absent)).await?
            }
            None => return self.await_issuer("requested").await.map(Some),
        };
        Box::pin(self.fetch_settings(old)).await;
        if self.sign_amendment(&mut signed, old, &requests)? {
            self.session.client.post_letter(mailbox, &topic, signed.to_bytes()).await?;
        }
        if join::check_successor(old, &signed).is_ok() {
            // Each signer's run submits it, in case the last one is interrupted.
            if let Err(failure) = self.commands.amend(old, &signed).await
                && self.session.charter().await? != signed.statement
            {
                return Err(failure);
            }
            self.reporter.restart();
            return Ok(Some(Turn::Again));
        }
        let fingerprints =
            Vec::from_iter(lines.iter().map(|it| it.request.fingerprint().to_string()));
        let mut next = self.ask_for_signatures(&signed, old);
        for step in &mut next {
            step.arguments.extend(["--approve".to_owned(), fingerprints.join(",")]);
            step.command = shell::command(&step.arguments);
        }
        let summary = "The amendment for the new hosts needs another signature.".to_owned();
        self.reporter.hand_over(("sign-charter", summary), next, Exit::Ok).await.map(Some)
    }

    /// Returns the first of `drafts` that does only what `lines` ask for, with all of its signatures.
    fn merge(
        &self,
        mut drafts: Vec<Signed<Charter>>,
        standing: &Standing,
        lines: &[RequestLine],
        absent: &[&String],
    ) -> Option<Signed<Charter>> {
        let (old, requests) =
            (&standing.charter, Vec::from_iter(lines.iter().map(|it| it.request.clone())));
        drafts.retain(|draft| {
            changes_only_hosts(old, &draft.statement, &self.cluster, absent)
                && standing.adds_exactly(&draft.statement, &requests)
                && requests.iter().all(|request| request.is_listed_in(&draft.statement))
                && draft
                    .verify_strict(Signatures::Verify, |line| old.full_operator_of_line(line))
                    .is_ok()
        });
        let first = drafts.first()?.statement.clone();
        let signatures =
            drafts.into_iter().filter(|it| it.statement == first).flat_map(|it| it.lines).collect();
        Some(Signed::new(first, signatures))
    }

    /// Posts the grants of `lines` if this machine can, and waits for their hosts.
    async fn grant_hosts(
        &mut self,
        mailbox: u64,
        charter: &Charter,
        lines: &[RequestLine],
    ) -> Result<Turn, Failure> {
        self.memory.has_newcomers = true;
        for line in lines {
            let topic = grant_topic(&line.ticket);
            let posted = self.session.client.read_letters(mailbox, &topic).await?;
            // Each run issues anew, because the earlier grant may lack its certificates.
            if self.missing_materials().is_empty() && !self.memory.growth.granted.contains(&topic) {
                let Some(grant) = Box::pin(self.issue(&line.request, posted.is_empty())).await?
                else {
                    continue;
                };
                // A later amendment or another copy of the description changes the files too.
                if grant.is_pinned() || !posted.iter().any(|it| signed_grant::is_pinned(&it.body)) {
                    let signer = Signer::open(&self.keys()?.swap_remove(0).0)?;
                    let body = signed_grant::sign(grant, &line.request, &signer)?;
                    self.session.client.post_letter(mailbox, &topic, body).await?;
                } else {
                    self.reporter.note(format!(
                        "{} keeps the settings that the operators have signed; to change them, \
                         make a new request there",
                        line.member()
                    ));
                }
                self.memory.growth.granted.insert(topic);
                self.memory.drafter = None;
            } else if let Some(first) = posted.first() {
                let is_own = self.own_name().is_some_and(|name| name.as_str() == first.author);
                self.memory.drafter = (!is_own).then(|| last(&first.author).to_owned());
            } else if self.memory.drafter.is_some() && self.reporter.waits() && self.is_settling() {
                return self.reporter.pause().await;
            } else {
                return self.await_issuer("start-hosts").await;
            }
        }
        let source = self.source(charter).await.into_iter().flatten();
        let source = Vec::from_iter(source.map(|(flag, it)| format!("{flag} {it}"))).join(" ");
        let summary = format!(
            "The new hosts of {} are approved. Their commands ({source}) now fetch the \
             grants and ask before they start; repeat any that has stopped. If a new host keeps \
             waiting, or you replace it, give its line to --approve again.",
            Vec::from_iter(lines.iter().map(RequestLine::member)).join(", ")
        );
        let again = (!self.reporter.waits())
            .then(|| self.by_caller("Once their daemons run, this proposes the rejoins:"));
        self.reporter.hand_over(("start-hosts", summary), Vec::from_iter(again), Exit::Ok).await
    }
}
