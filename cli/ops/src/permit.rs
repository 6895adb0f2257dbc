//! Emergency permits: operators let one member start without a fresh head. Works offline.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::history::History;
use quorate_attest::id::{ClusterId, KeyName, MemberId};
use quorate_attest::log_time::LogTime;
use quorate_attest::offline_start::{is_permit, permit_signers};
use quorate_attest::operator_statement::Override;
use quorate_attest::signed::{Signatures, Signed};
use quorate_node::config::Config;
use quorate_node::gate::GateState;
use quorate_node::gate::grounds::PermitFiles;
use quorate_node::log::trust::Anchor;
use quorate_platform::wait;
use quorate_proto::error_code::ErrorCode;

use crate::failure::{Failure, LocalReason, chain};
use crate::files;
use crate::mailbox::{Gathered, gather};
use crate::session::{Options, Session};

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

/// Joins and verifies the operators' notes, and passes them to the gate that waits on this host.
/// Returns the signers once the gate has taken the permit.
pub fn apply(config: &Config, notes: &[PathBuf]) -> Result<BTreeSet<KeyName>, Failure> {
    offer(config, join(notes)?)
}

/// Returns the topic of the letters that hold permits for `member`.
pub fn topic(cluster: &ClusterId, member: &MemberId) -> String {
    format!("permit/{cluster}/{member}/")
}

/// Like [`apply`], with the newest permit that operators have left in the coordinators' mailboxes.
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
    let notes = letters.iter().rev().filter_map(|it| Signed::<Override>::parse(&it.body).ok());
    let notes = Vec::from_iter(notes.filter(|note| {
        is_permit(&note.statement)
            && note
                .verify_strict(Signatures::Verify, |it| charter.full_operator_of_line(it))
                .is_ok()
    }));
    let newest = notes.first().map(|note| note.statement.clone());
    let newest = newest.ok_or_else(|| not_found(&config.member, &charter, &gathered))?;
    let lines = notes.into_iter().filter(|note| note.statement == newest).flat_map(|it| it.lines);
    let lines = BTreeMap::from_iter(lines.map(|line| (line.name.clone(), line)));
    offer(config, Signed::new(newest, lines.into_values().collect()))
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
            "{signers} run `quorate permit sign` with --share; or name their notes' files"
        ));
    }
    let refusal = refusals.values().next().cloned();
    let mut failure = refusal.unwrap_or_else(|| Failure::known(ErrorCode::NoQuorum, ""));
    failure.message = message;
    failure.help(format!(
        "{signers} save the output of `quorate permit sign`; copy those files here, and name them"
    ))
}

/// Returns the log that this host's agent has verified.
fn own_history(config: &Config) -> Result<History, Failure> {
    let pinned = Signed::<Charter>::parse(&files::read_note(&config.charter)?)
        .map_err(|why| Failure::config(chain(&why)))?;
    history_in(&GateState::path(&config.data_dir), &pinned)
}

fn offer(config: &Config, permit: Signed<Override>) -> Result<BTreeSet<KeyName>, Failure> {
    let history = own_history(config)?;
    let operators = permit_signers(&permit, history.charter()).map_err(|why| {
        Failure::unverified(format!("the permit is refused: {why}")).help(format!(
            "{} of the charter each run the `quorate permit sign` that the gate printed; if another \
             shared note hides theirs, they leave out --share and you name their files",
            signers_needed(history.charter())
        ))
    })?;
    let (files, nonce) = (PermitFiles::new(&config.data_dir), permit.statement.nonce);
    let failed = |why| Failure::file(&config.data_dir, why);
    files.offer(&permit).map_err(failed)?;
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

/// Combines the signatures of several notes with the same text.
fn join(paths: &[PathBuf]) -> Result<Signed<Override>, Failure> {
    let mut joined: Option<Signed<Override>> = None;
    for path in paths {
        let wrong = |why: &str| {
            Failure::unverified(format!("{}: {why}", path.display())).help(
                "each operator runs the `quorate permit sign` that the gate printed, unchanged",
            )
        };
        let note = Signed::<Override>::parse(&files::read_note(path)?)
            .map_err(|why| wrong(&format!("is not a permit: {}", chain(&why))))?;
        if !is_permit(&note.statement) {
            return Err(wrong("is not a permit"));
        }
        joined = Some(match joined {
            None => note,
            Some(first) if first.statement == note.statement => {
                Signed::new(first.statement, [first.lines, note.lines].concat())
            }
            Some(_) => return Err(wrong("signs a different request than the first note")),
        });
    }
    joined.ok_or_else(|| Failure::usage("no note"))
}
