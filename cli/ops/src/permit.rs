//! Emergency permits: operators let one member start without a fresh head. Works offline.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::history::History;
use quorate_attest::id::{ClusterId, KeyName, MemberId};
use quorate_attest::log_time::LogTime;
use quorate_attest::offline_start::{StartRequest, is_permit, permit_signers};
use quorate_attest::operator_statement::Override;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_node::config::Config;
use quorate_node::gate::GateState;
use quorate_node::gate::grounds::PermitFiles;
use quorate_node::log::trust::Anchor;
use quorate_platform::wait;
use quorate_proto::error_code::ErrorCode;

use crate::failure::{Failure, LocalReason, chain};
use crate::files;
use crate::mailbox::{Gathered, gather};
use crate::round::Round;
use crate::session::{Options, Session};

/// The start of a request in the form of one word.
pub const REQUEST_PREFIX: &str = "start:";
/// The time a waiting gate has to take a permit: two rounds with peers that do not answer.
const TAKEN_WITHIN: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(100);

/// Reads the log that another agent has verified.
pub fn verified_state(path: &Path, charter: Option<&Path>) -> Result<History, Failure> {
    let charter = charter.ok_or_else(|| Failure::usage("--state needs --charter FILE"))?;
    let charter = Signed::<Charter>::parse(&files::read_note(charter)?)
        .map_err(|why| Failure::unverified(format!("{}: {}", charter.display(), chain(&why))))?;
    history_in(path, &charter)
}

/// Verifies a `gate.state` of any age and returns its log.
fn history_in(path: &Path, charter: &Signed<Charter>) -> Result<History, Failure> {
    let known = GateState::read_any(path)
        .and_then(|state| state.verify(path, Anchor::of(charter), LogTime::MAX))
        .map_err(|why| Failure::unverified(chain(&why)))?;
    let history = known.view.history().filter(|_| known.view.alarm().is_none()).cloned();
    history
        .ok_or_else(|| Failure::unverified(format!("{}: contains no usable log", path.display())))
}

/// Returns `request` as one word, which an operator can copy from a member's log.
pub fn request_word(request: &StartRequest) -> String {
    let text = request.text();
    format!("{REQUEST_PREFIX}{}", Vec::from_iter(text.lines().skip(1)).join(",").replace(' ', "="))
}

/// Parses what [`request_word`] wrote.
pub fn parse_request(word: &str) -> Result<StartRequest, Failure> {
    let lines = word.trim_start_matches(REQUEST_PREFIX).replace('=', " ").replace(',', "\n");
    StartRequest::parse(&format!("{}\n{lines}\n", StartRequest::FIRST_LINE)).map_err(|why| {
        Failure::usage(format!("the gate's request is damaged: {}", chain(&why)))
            .help("copy the whole line that the gate has printed")
    })
}

/// Returns the topic of the letters that hold permits for `member`.
pub fn topic(cluster: &ClusterId, member: &MemberId) -> String {
    format!("permit/{cluster}/{member}/")
}

/// Like [`offer`], with the newest permit that operators have left in the coordinators' mailboxes.
pub async fn apply_shared(
    config: &Config,
    timeout: Duration,
) -> Result<BTreeSet<KeyName>, Failure> {
    let mut endpoints =
        BTreeMap::from_iter(config.endpoints.iter().map(|it| (it.id, it.address.clone())));
    let charter = own_history(config)?.charter().clone();
    let joined = charter.coordinator_addresses();
    endpoints.extend(joined.into_iter().map(|(id, address)| (id, address.client)));
    let mut options = Options::new(timeout);
    options.endpoints = endpoints.iter().map(|(id, address)| format!("{id}={address}")).collect();
    options.identity = Some(quorate_platform::file::parent(&config.tls.certificate).to_owned());
    let client = Session::open(&options)?.client;
    let read = |id| {
        let (client, topic) = (client.clone(), topic(&config.cluster, &config.member));
        async move { client.read_letters(id, &topic).await }
    };
    let gathered = gather(endpoints.into_keys(), read).await;
    let mut letters = Vec::from_iter(gathered.answers.values().flatten());
    letters.sort_by_key(|letter| crate::clock::timestamp_ms(letter.post_time.as_ref()));
    let bodies = Vec::from_iter(letters.iter().map(|letter| letter.body.clone()));
    let rounds = Round::<Override>::among(&bodies, Some(&charter));
    let newest = rounds.iter().rfind(|round| is_permit(round.text()));
    offer(config, newest.ok_or_else(|| not_found(&config.member, &charter, &gathered))?.signed())
}

/// Names those who must sign a permit.
fn signers_needed(charter: &Charter) -> String {
    if charter.has_parties() {
        format!("operators of {} parties", charter.party_quorum())
    } else if charter.full_operators().count() > 3 {
        "more than half of the operators".to_owned()
    } else {
        "two operators".to_owned()
    }
}

/// Explains why the mailboxes have given no permit for `member`.
fn not_found<T>(member: &MemberId, charter: &Charter, gathered: &Gathered<T>) -> Failure {
    let Gathered { answers, refusals, silent } = gathered;
    let empty = answers.keys().map(|id| format!("coordinator {id} holds none"));
    let refused =
        refusals.iter().map(|(id, it)| format!("coordinator {id} refuses: {}", it.message));
    let silent = silent.iter().map(|id| format!("the mailbox of coordinator {id} does not answer"));
    let causes = Vec::from_iter(empty.chain(refused).chain(silent)).join("; ");
    let message = format!("no permit for {member} was found: {causes}");
    let signers = signers_needed(charter);
    if !answers.is_empty() {
        return Failure::usage(message).help(format!(
            "{signers} run the gate's `quorate sign` with --share; or name their notes' files"
        ));
    }
    let refusal = refusals.values().next().cloned();
    let mut failure = refusal.unwrap_or_else(|| Failure::known(ErrorCode::NoQuorum, ""));
    failure.message = message;
    failure.help(format!(
        "{signers} save the output of the gate's `quorate sign`; copy those files here, and name them"
    ))
}

/// Returns the log that this host's agent has verified.
fn own_history(config: &Config) -> Result<History, Failure> {
    let pinned = Signed::<Charter>::parse(&files::read_note(&config.charter)?)
        .map_err(|why| Failure::config(chain(&why)))?;
    history_in(&GateState::path(&config.data_dir), &pinned)
}

/// Verifies a permit, and passes it to the gate that waits on this host. Returns the signers once the
/// gate has taken it.
pub fn offer(config: &Config, permit: &Signed<Override>) -> Result<BTreeSet<KeyName>, Failure> {
    let history = own_history(config)?;
    let charter = history.charter();
    let operators = permit_signers(permit, charter).map_err(|why| {
        let missing = Round::of(permit, Some(charter)).ok().and_then(|round| round.missing());
        Failure::unverified(format!("the permit is refused: {why}")).help(format!(
            "{} must run the `quorate sign` that the gate printed; if another shared note hides \
             theirs, they leave out --share and you name their files",
            missing.map_or_else(|| signers_needed(charter), |missing| missing.to_string())
        ))
    })?;
    let (files, nonce) = (PermitFiles::new(&config.data_dir), permit.statement.nonce);
    let failed = |why| Failure::file(&config.data_dir, why);
    files.offer(permit).map_err(failed)?;
    wait::poll(TAKEN_WITHIN, POLL, || (!files.is_offered(nonce)).then_some(()));
    if files.withdraw(nonce).map_err(failed)? {
        let member = &config.member;
        let message = format!(
            "no gate of {member} accepted the permit within {} s; a permit is valid only for \
                 the gate that printed the request, and only while it waits",
            TAKEN_WITHIN.as_secs()
        );
        return Err(Failure::local(LocalReason::GateClosed, message).with("why", "permit").help(
            "read the gate's output; if it has ended, start it with --wait-for-permit 15m and sign \
             the new request",
        ));
    }
    Ok(operators)
}
