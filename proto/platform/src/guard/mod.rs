//! The guard: a validator never signs two texts for one question (*sign-once*).
//!
//! Before a signature is released, the question (origin, epoch, proposal; or an old origin, for an
//! incarnation) and the text are appended to the guard and fsynced under a file lock. The same text
//! is signed again; another text is refused and the first one shown. A copy of the key without its
//! guard can be made to contradict itself.
//!
//! A guard has a file beside the key, a file in a data directory, or both. Every file is read, and
//! every writable one receives the records that it lacks. Nothing is ever removed, so an interrupted
//! copy loses nothing, and a read-only file still counts.
//!
//! An operator's guard also keeps the text of every declaration that the key approved, and refuses
//! an emergency permit for a member that one of them lists. In turn it keeps every permit, and while a
//! gate may still accept one, it refuses a declaration that only attests that member's stop
//! (*dead-stays-dead*).

mod file;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use quorate_attest::declaration::{Declaration, How, STAYS_OFF};
use quorate_attest::failpoint::Failpoint;
use quorate_attest::history::History;
use quorate_attest::id::{Digest, MemberId, Origin, ProposalId};
use quorate_attest::incarnation::{Release, Suspension};
use quorate_attest::key::{SignRefused, SigningKey, VerifierKey};
use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;
use quorate_attest::number::Incarnation;
use quorate_attest::offline_start::{PERMIT_LIFETIME, StartRequest};
use quorate_attest::operator_statement::{IncarnationStatement, Override};
use quorate_attest::proposal::Proposal;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_attest::vote::{Vote, VoteChoice};
use thiserror::Error;

use self::file::{Entry, GuardFile, GuardFileFault, hex};
use crate::file::with_suffix;
use crate::file::{check_writable, parent, reserve};
use quorate_attest::shell;

/// The environment variable that names the directory for the guards of command-line keys.
pub const GUARD_DIR: &str = "QUORATE_GUARD_DIR";
/// The first word of the question whose text is an approved declaration.
const DECLARATION: &str = "declaration";
/// The first word of the question whose text is the request of a signed permit.
const PERMIT: &str = "permit";
/// The first word of the question whose text is a signed incarnation.
const INCARNATION: &str = "incarnation";

/// The reason why a statement is not signed.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum GuardError {
    /// Another text was signed for this question. The first one is kept and shown.
    #[error("another text was signed for {question} before:\n{before}")]
    SignedOtherwise {
        question: String,
        /// The text signed before.
        before: String,
    },
    /// A line is corrupt, so what this key has signed is unknown.
    #[error("line {line} of the vote guard {path} is damaged; {}", start_anew(path))]
    Damaged {
        path: PathBuf,
        /// The line, from 1.
        line: usize,
    },
    /// The file is incomplete, or cannot be locked, read or made durable. Nothing was released.
    #[error("cannot use the vote guard {path}: {source}")]
    Disk { path: PathBuf, source: io::Error },
    /// This key approved a declaration that lists the member, and it may have been decided.
    #[error(
        "this key approved the declaration {proposal}, which lists {member} as dead or fenced, and \
         the gate of {member} has not seen how it ended; starting {member} could form a second cluster"
    )]
    DeclaredDead {
        member: MemberId,
        /// The declaration.
        proposal: ProposalId,
    },
    /// This key signed a permit with which a member of the declaration may still start.
    #[error(
        "this key signed a permit with which the gate of {member} can start it until {}, and the \
         declaration only attests that {member} is stopped; that start would form a second cluster",
        until.utc()
    )]
    Permitted { member: MemberId, until: LogTime },
    /// The guard has allowed the statement and recorded it, but the key has refused.
    #[error(transparent)]
    Key(#[from] SignRefused),
}

/// The guard of one key.
#[derive(Debug, Clone)]
pub struct Guard {
    key: PathBuf,
    /// The file in a data directory, which must be writable.
    own: Option<PathBuf>,
    /// Makes a file or directory durable: `fsync`, but for a test of its failure.
    sync: fn(&File) -> io::Result<()>,
}

impl Guard {
    /// Returns the guard beside the key file `key`: `<key>.guard`.
    #[must_use]
    pub fn beside(key: &Path) -> Self {
        Self { key: key.to_owned(), own: None, sync: File::sync_all }
    }

    /// Adds the file `vote-<fingerprint of key>.guard` in `directory`. The key's own folder may then
    /// be read-only.
    #[must_use]
    pub fn in_directory(self, directory: &Path, key: &VerifierKey) -> Self {
        let fingerprint = hex(&Digest::of(key.public().as_bytes()).as_bytes()[..8]);
        Self { own: Some(directory.join(format!("vote-{fingerprint}.guard"))), ..self }
    }

    /// Checks that a vote could be recorded now, and copies missing records between the files.
    /// Returns warnings for a person.
    pub fn check(&self) -> Result<Vec<String>, GuardError> {
        let mut files = self.locked()?;
        let is_doubtful = |one: &&GuardFile| one.is_torn && !one.fragments.is_empty();
        let warning = |one: &GuardFile| {
            format!(
                "the vote guard {} ends in the middle of a line. After a crash that is harmless. If \
                 the file was truncated, votes are missing from it: repeat only the verdicts that \
                 `quorate proposal show` lists for this key",
                one.path.display()
            )
        };
        let warnings = files.iter().filter(is_doubtful).map(warning).collect();
        if complete(&mut files, None)? {
            self.commit(&files)?;
        }
        if let Some(own) = &self.own {
            reserve::with_space(parent(own), || check_writable(parent(own)))
                .map_err(|why| failed(own, GuardFileFault::Io(why)))?;
        }
        Ok(warnings)
    }

    /// Signs a vote, unless another verdict was signed on that proposal. The text is durable first.
    ///
    /// # Errors
    /// [`GuardError`]; nothing was signed.
    pub fn sign_vote(
        &self,
        signer: &dyn SigningKey,
        vote: Vote,
    ) -> Result<Signed<Vote>, GuardError> {
        let question = format!("vote {} {} {}", vote.origin, vote.epoch, vote.proposal);
        self.permit(&question, &vote.text())?;
        Ok(Signed::by(signer, vote)?)
    }

    /// Signs an operator's vote on `proposal`. An approved declaration is recorded too, for
    /// [`Self::sign_permit`], and is refused while a permit of this key contradicts it.
    ///
    /// # Errors
    /// [`GuardError`]; nothing was released.
    pub fn sign_vote_on(
        &self,
        signer: &dyn SigningKey,
        proposal: &Proposal,
        verdict: VoteChoice,
    ) -> Result<Signed<Vote>, GuardError> {
        let vote = Vote::on(proposal, verdict);
        if verdict != VoteChoice::Approve || !Declaration::declares(proposal) {
            return self.sign_vote(signer, vote);
        }
        self.check_no_permit(proposal)?;
        let vote = self.sign_vote(signer, vote)?;
        // Only now: a declaration that the key has refused must not block its permits.
        let (origin, epoch, id) = (&proposal.origin, proposal.epoch, proposal.id());
        self.permit(&format!("{DECLARATION} {origin} {epoch} {id}"), &proposal.text())?;
        // Another process may have signed a permit before that record.
        self.check_no_permit(proposal)?;
        Ok(vote)
    }

    /// Checks that no permit of this key can still start a member of the declaration `proposal`. A
    /// signed stop holds the member, and no permit survives on a host that is off.
    fn check_no_permit(&self, proposal: &Proposal) -> Result<(), GuardError> {
        let is_attested = |how: &How| matches!(how, How::Attest(how) if how != STAYS_OFF);
        let attested = Declaration::hows(proposal).filter(|(_, how)| is_attested(how));
        let attested = BTreeSet::from_iter(attested.map(|(member, _)| member));
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        for one in self.locked()? {
            for (line, entry) in &one.entries {
                let mut words = entry.question.split(' ');
                if words.next() != Some(PERMIT) {
                    continue;
                }
                let damaged = || failed(&one.path, GuardFileFault::Line(*line));
                let until = words.nth(1).and_then(|word| word.parse::<LogTime>().ok());
                let until = until.ok_or_else(damaged)?;
                let request = StartRequest::parse(&entry.text).map_err(|_| damaged())?;
                if now < u128::from(until.get())
                    && request.origin.network == proposal.origin.network
                    && request.cluster == proposal.cluster
                    && attested.contains(&request.member)
                    && !mutant::is("guard-forgets-permits")
                {
                    return Err(GuardError::Permitted { member: request.member, until });
                }
            }
        }
        Ok(())
    }

    /// Signs an emergency permit, unless this key approved a declaration that lists the member and
    /// may have tombstoned it without its gate knowing.
    ///
    /// A gate that knows how the declaration ended enforces the result itself: it refuses while the
    /// member is tombstoned, and after a readmission it starts only in the readmitted directory.
    /// If the gate does not know, `other_log`, verified by another agent, can show that the
    /// declaration ended undecided. The permit is recorded as signed `now`.
    ///
    /// # Errors
    /// [`GuardError`]; nothing was signed.
    pub fn sign_permit(
        &self,
        signer: &dyn SigningKey,
        request: &StartRequest,
        other_log: Option<&History>,
        now: LogTime,
    ) -> Result<Signed<Override>, GuardError> {
        // The files stay locked until the permit is recorded, so that no approval comes between.
        let mut files = self.locked()?;
        let entries = files.iter().flat_map(|one| one.entries.iter().map(move |it| (one, it)));
        for (one, (line, entry)) in entries {
            if !entry.question.starts_with(DECLARATION) {
                continue;
            }
            let damaged = |_| failed(&one.path, GuardFileFault::Line(*line));
            let proposal = Proposal::parse(&entry.text).map_err(damaged)?;
            let lists = proposal.origin.network == request.origin.network
                && proposal.cluster == request.cluster
                && Declaration::hows(&proposal).any(|(member, _)| member == request.member);
            let is_settled = request.knows_end_of(&proposal)
                || other_log.is_some_and(|log| is_unharmed(request, &proposal, log));
            if lists && !is_settled && !mutant::is("guard-permits-the-dead") {
                let member = request.member.clone();
                return Err(GuardError::DeclaredDead { member, proposal: proposal.id() });
            }
        }
        let permit = Signed::by(signer, request.permit())?;
        let until = now.saturating_add(PERMIT_LIFETIME);
        let question = format!("{PERMIT} {} {until} -", request.nonce);
        complete(&mut files, Some(Entry { question, text: request.text() }))?;
        self.commit(&files)?;
        Ok(permit)
    }

    /// Signs an incarnation, unless another successor of the old origin was signed that `release` does
    /// not cover (*sign-once*).
    ///
    /// # Errors
    /// [`GuardError`]; nothing was signed.
    pub fn sign_incarnation(
        &self,
        signer: &dyn SigningKey,
        incarnation: IncarnationStatement,
        release: &Release,
    ) -> Result<Signed<IncarnationStatement>, GuardError> {
        let is_released = |last| release.covers(last) || mutant::is("guard-signs-two-incarnations");
        let signed = self.incarnations()?;
        let attempt = match signed.iter().find(|(_, it)| it.old_origin == incarnation.old_origin) {
            Some((attempt, last)) if *last != incarnation && is_released(last) => attempt + 1,
            // Under the last question, `permit` refuses any other text.
            Some((attempt, _)) => *attempt,
            None => 1,
        };
        self.permit(&question_of_origin(&incarnation.old_origin, attempt), &incarnation.text())?;
        Ok(Signed::by(signer, incarnation)?)
    }

    /// Checks that this key signed no incarnation that replaces `origin` and may be running.
    ///
    /// # Errors
    /// [`GuardError::SignedOtherwise`] with that incarnation, or the guard is unusable.
    pub fn check_not_replaced(&self, origin: &Origin, release: &Release) -> Result<(), GuardError> {
        if mutant::is("host-permit-unguarded") {
            return Ok(());
        }
        // An abort only returns to the log that it names.
        let is_released = |signed: &IncarnationStatement| {
            release.survivor_destroyed || signed.old_origin == *origin && release.covers(signed)
        };
        let mut signed = self.incarnations()?.into_iter();
        // An incarnation from a backup replaces later ones than it continues.
        let replaces = |it: &IncarnationStatement| {
            it.old_origin.continues(origin) || it.origin != *origin && it.origin.continues(origin)
        };
        match signed.find(|(_, it)| replaces(it) && !is_released(it)) {
            Some((attempt, it)) => Err(GuardError::SignedOtherwise {
                question: question_of_origin(&it.old_origin, attempt),
                before: it.text(),
            }),
            None => Ok(()),
        }
    }

    /// Returns the highest number that may have run among the incarnations which this key signed,
    /// apart from one of the same recovery as `planned`. `was_aborted` selects the suspensions that
    /// ended without an incarnation.
    pub fn highest_incarnation(
        &self,
        planned: &IncarnationStatement,
        was_aborted: impl Fn(&Suspension) -> bool,
    ) -> Result<Option<Incarnation>, GuardError> {
        let number = |(_, signed): (u64, IncarnationStatement)| {
            let named = signed.suspensions();
            let is_sibling = signed.old_origin == planned.old_origin && !named.is_empty();
            let never_ran =
                is_sibling && (named == planned.suspensions() || named.iter().all(&was_aborted));
            // Each one is above all that this key had signed before.
            let highest = signed.origin.incarnation.get().saturating_sub(u64::from(never_ran));
            Incarnation::new(highest)
                .ok()
                .filter(|_| signed.origin.network == planned.origin.network)
        };
        Ok(self.incarnations()?.into_iter().filter_map(number).max())
    }

    /// Returns the declarations that this key has approved.
    pub fn declarations(&self) -> Result<Vec<Proposal>, GuardError> {
        let files = self.locked()?;
        let entries = files.iter().flat_map(|one| &one.entries).map(|(_, entry)| entry);
        let entries: BTreeSet<_> =
            entries.filter(|it| it.question.starts_with(DECLARATION)).collect();
        Ok(entries.into_iter().filter_map(|entry| Proposal::parse(&entry.text).ok()).collect())
    }

    /// Returns the successor signed last for each origin, with the number of that attempt.
    fn incarnations(&self) -> Result<Vec<(u64, IncarnationStatement)>, GuardError> {
        let mut all = Vec::new();
        for one in self.locked()? {
            for (line, entry) in &one.entries {
                let mut words = entry.question.split(' ');
                if words.next() != Some(INCARNATION) {
                    continue;
                }
                let attempt = words.nth(1).and_then(|word| word.parse().ok()).unwrap_or(1_u64);
                let damaged = |_| failed(&one.path, GuardFileFault::Line(*line));
                all.push((attempt, IncarnationStatement::parse(&entry.text).map_err(damaged)?));
            }
        }
        all.sort_by_key(|(attempt, it)| (it.old_origin.to_string(), Reverse(*attempt)));
        all.dedup_by(|(_, earlier), (_, last)| earlier.old_origin == last.old_origin);
        Ok(all)
    }

    /// Records `text` as the answer to `question`, or finds that it is the recorded one.
    ///
    /// The lock is held from reading to fsync, so two processes with one key are one after the other.
    /// A recorded text is made durable too before it is released: the process that wrote it, or that
    /// made the file, may have been killed before its fsync (*sign-once*).
    fn permit(&self, question: &str, text: &str) -> Result<(), GuardError> {
        let mut files = self.locked()?;
        let entry = Entry { question: question.to_owned(), text: text.to_owned() };
        if !mutant::is("validator-signs-both") {
            refuse_contradiction(&files, &entry)?;
        }
        complete(&mut files, Some(entry))?;
        Failpoint::VoteToRecord.reach();
        self.commit(&files)?;
        Failpoint::VoteRecorded.reach();
        Ok(())
    }

    /// Opens, locks and reads all files. At least one of them is writable.
    fn locked(&self) -> Result<Vec<GuardFile>, GuardError> {
        let mut files = Vec::new();
        if let Some(own) = &self.own {
            let opened = GuardFile::open(own, parent(own));
            files.push(opened.map_err(|why| failed(own, GuardFileFault::Io(why)))?);
        }
        let ignores_old = self.own.is_some() && mutant::is("guard-forgets-old-file");
        let mut unwritable = None;
        // Beside the name that was given and beside the file itself, so that no link evades the guard.
        let target = self.key.canonicalize().ok().filter(|_| self.key.is_symlink());
        for key in std::iter::once(self.key.clone()).chain(target).filter(|_| !ignores_old) {
            let path = with_suffix(&key, ".guard");
            match GuardFile::open(&path, &key) {
                Ok(opened) => files.push(opened),
                Err(why) => {
                    if path.symlink_metadata().is_ok() {
                        let opened = GuardFile::open_read_only(&path);
                        files.push(opened.map_err(|why| failed(&path, GuardFileFault::Io(why)))?);
                    }
                    unwritable.get_or_insert((path, why));
                }
            }
        }
        if let Some((path, why)) = unwritable.filter(|_| !files.iter().any(|it| it.is_writable)) {
            let remedy = format!(
                "{why}; if the key's folder is read-only, set {GUARD_DIR} to a writable directory, \
                 and keep that directory for as long as the key"
            );
            return Err(GuardError::Disk { path, source: io::Error::new(why.kind(), remedy) });
        }
        // Every process locks in the same order, and no file twice.
        files.sort_by_key(|one| (one.inode, !one.is_writable));
        files.dedup_by_key(|one| one.inode);
        for one in &mut files {
            one.load().map_err(|why| failed(&one.path, why))?;
        }
        Ok(files)
    }

    fn commit(&self, files: &[GuardFile]) -> Result<(), GuardError> {
        files.iter().filter(|one| one.is_writable).try_for_each(|one| {
            one.commit(self.sync).map_err(|why| failed(&one.path, GuardFileFault::Io(why)))
        })
    }
}

/// Refuses `entry` if another text is recorded for its question, or may have been.
fn refuse_contradiction(files: &[GuardFile], entry: &Entry) -> Result<(), GuardError> {
    let recorded = files.iter().flat_map(|one| &one.entries).map(|(_, recorded)| recorded);
    let answers: Vec<&Entry> = recorded.filter(|it| it.question == entry.question).collect();
    if let Some(Entry { question, text }) = answers.iter().find(|it| it.text != entry.text) {
        let (question, before) = (question.clone(), text.clone());
        return Err(GuardError::SignedOtherwise { question, before });
    }
    let body = entry.body();
    let is_other = |line: &String| line.starts_with(&entry.question) && !line.starts_with(&body);
    match files.iter().find(|one| answers.is_empty() && one.fragments.iter().any(is_other)) {
        None => Ok(()),
        Some(one) => {
            let why = "its record of this vote is truncated, so the key may have signed another \
                       verdict; leave this proposal to the other voters, or withdraw it and propose anew";
            let source = io::Error::new(ErrorKind::InvalidData, why);
            Err(GuardError::Disk { path: one.path.clone(), source })
        }
    }
}

/// Appends to each writable file the records that it lacks, and `new`. Returns whether any did lack one.
fn complete(files: &mut [GuardFile], new: Option<Entry>) -> Result<bool, GuardError> {
    let recorded = files.iter().flat_map(|one| &one.entries).map(|(_, entry)| entry.clone());
    let all: BTreeSet<Entry> = recorded.chain(new).collect();
    let mut has_written = false;
    for one in files.iter_mut().filter(|one| one.is_writable) {
        let held: BTreeSet<&Entry> = one.entries.iter().map(|(_, entry)| entry).collect();
        let missing: Vec<&Entry> = all.iter().filter(|entry| !held.contains(entry)).collect();
        has_written |= !missing.is_empty();
        one.append(&missing).map_err(|why| failed(&one.path, why))?;
    }
    Ok(has_written)
}

fn failed(path: &Path, why: GuardFileFault) -> GuardError {
    let source = match why {
        GuardFileFault::Line(line) => return GuardError::Damaged { path: path.to_owned(), line },
        GuardFileFault::Incomplete(why) => {
            io::Error::new(ErrorKind::InvalidData, format!("{why}; {}", start_anew(path)))
        }
        GuardFileFault::Io(why) => {
            let remedy = "check its directory, its owner and the free space, and do not delete it";
            io::Error::new(why.kind(), format!("{why}; {remedy}"))
        }
    };
    GuardError::Disk { path: path.to_owned(), source }
}

/// Returns the remedy for a guard whose records are lost.
fn start_anew(path: &Path) -> String {
    let [from, to] =
        [path.to_owned(), with_suffix(path, ".damaged")].map(|it| it.display().to_string());
    format!(
        "wait until `quorate proposal list` shows no open proposal that this key may have voted on, \
         then run `{}`. An operator's key then forgets the declarations that it approved, so sign no \
         permit for a member that one of them lists",
        shell::command(["mv", "--", &from, &to])
    )
}

/// Tells whether `log` shows that `proposal` has ended, and that the member is neither tombstoned
/// nor readmitted by a decision that its gate has missed.
fn is_unharmed(request: &StartRequest, proposal: &Proposal, log: &History) -> bool {
    let StartRequest { cluster, member, .. } = request;
    // Of the charters that the gate has missed, `log` shows only the last.
    let may_have_missed_a_settlement = request.epoch < log.epoch()
        && (request.epoch.next() != Some(log.epoch()) || log.charter().settlement().is_some());
    let is_touched = log.cluster(cluster).is_some_and(|known| {
        let is_missed = known.standing.readmitted.get(member).is_some_and(|it| {
            match log.number_of(cluster, it.token) {
                Some(_) => Some(it.token.number) > request.decision,
                None => may_have_missed_a_settlement && !mutant::is("permit-ignores-a-settlement"),
            }
        });
        known.is_dead(member, None) || is_missed
    });
    *log.origin() == request.origin
        && StartRequest::new(log, cluster, member, request.nonce).knows_end_of(proposal)
        && !is_touched
}

fn question_of_origin(old: &Origin, attempt: u64) -> String {
    // Four words like a vote's question, so that one parser reads both.
    let attempt = if attempt > 1 { attempt.to_string() } else { "-".to_owned() };
    format!("{INCARNATION} {old} {attempt} -")
}

#[cfg(test)]
mod tests {
    use quorate_attest::key::{NoteSigner, SecretKey};
    use quorate_attest::number::Epoch;
    use zeroize::Zeroizing;

    use super::*;

    fn fails(_: &File) -> io::Result<()> {
        Err(io::Error::other("killed before its fsync"))
    }

    fn fails_on_directories(file: &File) -> io::Result<()> {
        if file.metadata()?.is_dir() { fails(file) } else { file.sync_all() }
    }

    #[test]
    fn a_recorded_text_is_not_released_before_it_and_its_name_are_durable() {
        let directory = tempfile::tempdir().unwrap();
        let name = "quorate.example/testnet/agent/n1".parse().unwrap();
        let signer = NoteSigner::new(name, SecretKey::from_seed(Zeroizing::new([7; 32])));
        let vote = Vote {
            origin: "quorate.example/testnet/1-0f0e0d0c0b0a09080706050403020100".parse().unwrap(),
            epoch: Epoch::MIN,
            proposal: quorate_attest::id::ProposalId(Digest::of(b"a")),
            verdict: VoteChoice::Approve,
            expires: LogTime::MAX,
        };
        let guard = Guard::beside(&directory.path().join("vote.pem"));
        for sync in [fails, fails_on_directories] {
            let killed = Guard { sync, ..guard.clone() };
            for _ in 0..2 {
                let refused = killed.sign_vote(&signer, vote.clone());
                assert!(matches!(refused, Err(GuardError::Disk { .. })), "{refused:?}");
            }
            let text = std::fs::read_to_string(directory.path().join("vote.pem.guard")).unwrap();
            assert_eq!(text.matches("\nvote ").count(), 1, "it is recorded all the same");
        }
        guard.sign_vote(&signer, vote).unwrap();
    }
}
