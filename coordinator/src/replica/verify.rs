//! Verifies signed statements before they enter the Raft log.

use std::{collections::BTreeSet, sync::Arc};

use metrics::counter;
use quorate_attest::{
    agent_statement::{Claim, Observe, Report},
    charter::{Charter, CharterError},
    id::{ClusterId, KeyName, Origin},
    key::{KeyError, VerifierKey},
    note::{KeyRing, NoteError, SignatureLine},
    number::Epoch,
    offline_start::is_permit,
    operator_statement::{Act, Override, Pause},
    position::Position,
    preflight::Preflight,
    proposal::Proposal,
    reading::{ReadingNote, data::DataNote},
    signed::{Signed, SignedError},
    text::{Statement, TextError},
    vote::{Veto, Vote},
};
use quorate_platform::identity::{Identity, Role};
use quorate_proto::{error_code::ErrorCode, problem::Problem};
use tonic::Status;

use super::{authority, error::unless_behind};
use crate::{admission::Verifiers, replica::handle::Handle};

/// Largest note of a vote, veto, observation, claim, report, override, act or pause. The observation of
/// a large cluster and a note with all its votes come close.
pub(crate) const NOTE_BYTES_MAX: usize = 60 * 1024;

/// The charter in force with its key ring, built once per epoch.
#[derive(Debug)]
pub struct InForce {
    /// The charter.
    pub charter: Charter,
    /// Operators' and agents' keys.
    pub signers: KeyRing,
}

impl InForce {
    /// Sorts the keys of a charter that was validated when it became a leaf.
    pub fn new(charter: Charter) -> Self {
        let operators = charter.operator_ring();
        let agents = charter.agent_ring();
        let keys = operators.iter().chain(agents.iter()).cloned();
        // A charter holds every public key once, so this ring cannot be refused.
        let signers = KeyRing::new(keys).unwrap_or_default();
        Self { charter, signers }
    }
}

/// A statement that is bound to a log and an epoch.
pub(crate) trait EpochStatement: Statement + Send + 'static {
    /// Returns the log it names.
    fn origin(&self) -> &Origin;
    /// Returns the required epoch, or `None` if the state machine checks it.
    fn epoch(&self) -> Option<Epoch>;
    /// Returns the agent and cluster that the statement names.
    fn speaker(&self) -> Option<(&KeyName, &ClusterId)> {
        None
    }
}

macro_rules! bound {
    ($($statement:ty: $epoch:ident $(by $agent:ident)?),*) => {$(
        impl EpochStatement for $statement {
            fn origin(&self) -> &Origin {
                &self.origin
            }
            fn epoch(&self) -> Option<Epoch> {
                bound!(@$epoch self)
            }
            $(fn speaker(&self) -> Option<(&KeyName, &ClusterId)> {
                Some((&self.$agent, &self.cluster))
            })?
        }
    )*};
    (@in_force $self:ident) => { Some($self.epoch) };
    // Claims and reports name the epoch of their decision, and positions and readings name none.
    (@of_decision $self:ident) => { None };
}

bound!(
    Vote: in_force, Veto: in_force, Act: in_force, Pause: in_force, Proposal: in_force,
    Observe: in_force by agent, Preflight: in_force by agent,
    Claim: of_decision by agent, Report: of_decision by agent, Position: of_decision by agent,
    ReadingNote: of_decision by agent, DataNote: of_decision by agent
);

impl EpochStatement for Override {
    fn origin(&self) -> &Origin {
        &self.origin
    }

    fn epoch(&self) -> Option<Epoch> {
        // An emergency permit is logged afterwards, perhaps in a later epoch.
        (!is_permit(self)).then_some(self.epoch)
    }
}

/// Refuses an agent that submits any other override than an emergency permit.
pub(crate) fn may_submit_override(caller: &Identity, note: &[u8]) -> Result<(), Status> {
    let permit = || Signed::parse(note).is_ok_and(|signed| is_permit(&signed.statement));
    if caller.role() == Role::Operator || (note.len() <= NOTE_BYTES_MAX && permit()) {
        return Ok(());
    }
    let problem = Problem::new(ErrorCode::RoleNotAllowed, "an agent submits only used permits");
    let problem = problem.with("role", caller.role()).with("admits", "operator");
    Err(problem.with("method", "quorate.v1.Automation/SubmitOverride").into())
}

/// Parses a note and checks its log, epoch and signatures. Every signature must be valid and by a
/// known key.
pub(crate) async fn verified<S: EpochStatement>(
    handle: &Handle,
    verifiers: &Verifiers,
    note: &[u8],
) -> Result<Signed<S>, Status> {
    if note.len() > NOTE_BYTES_MAX {
        let why = format!("{} bytes, the limit is {NOTE_BYTES_MAX}", note.len());
        return Err(super::error::malformed("note", why));
    }
    let signed = Signed::<S>::parse(note).map_err(|error| not_a_note(&error))?;
    verified_text(handle, verifiers, signed).await
}

/// Returns the charter in force, without which nothing can be verified.
pub(crate) fn in_force(handle: &Handle) -> Result<Arc<InForce>, Status> {
    let none = || Problem::new(ErrorCode::NoQuorum, "the log has no charter yet").into();
    handle.in_force().ok_or_else(none)
}

/// Verifies a parsed statement's log, epoch, signatures and agent.
pub(crate) async fn verified_text<S: EpochStatement>(
    handle: &Handle,
    verifiers: &Verifiers,
    signed: Signed<S>,
) -> Result<Signed<S>, Status> {
    let in_force = in_force(handle)?;
    belongs(&signed.statement, &in_force.charter).map_err(|no| unless_behind(handle, *no))?;
    let is_single = signed.lines.len() == 1;
    let checked = move || {
        let answer = check(&signed, &in_force).and_then(|()| check_speaker(&signed, &in_force));
        (signed, answer)
    };
    // Verifying one signature is cheaper than moving to another thread.
    let (signed, answer) = if is_single { checked() } else { verifiers.run(checked).await? };
    let word = if answer.is_ok() { "good" } else { "refused" };
    counter!("quorate_votes_verified_total", "answer" => word).increment(1);
    answer.map(|()| signed).map_err(|refused| unless_behind(handle, *refused).into())
}

fn belongs<S: EpochStatement>(statement: &S, charter: &Charter) -> Result<(), Box<Problem>> {
    let (have, want) = (statement.origin(), &charter.origin);
    // A report names the origin of its decision, which may hold the slot across a recovery.
    let is_report = S::FIRST_LINE == Report::FIRST_LINE;
    if have != want && !(is_report && want.continues(have)) {
        return Err(Box::new(wrong_origin(have, want)));
    }
    match statement.epoch() {
        Some(have) if have != charter.epoch => {
            let want = charter.epoch;
            let what = format!("the statement is for epoch {have}, but epoch {want} is in force");
            let problem = Problem::new(ErrorCode::EpochMismatch, what);
            Err(Box::new(problem.with("have", have).with("want", want)))
        }
        Some(_) | None => reason_fits(statement, charter),
    }
}

/// Refuses a reason that is too long for a leaf under this charter.
fn reason_fits(statement: &impl Statement, charter: &Charter) -> Result<(), Box<Problem>> {
    statement.reason().map_or(Ok(()), |reason| charter.check_reason(reason)).map_err(|error| {
        Box::new(Problem::new(ErrorCode::Malformed, error.to_string()).with("field", "reason"))
    })
}

/// Returns the error for a statement of another log, distinguishing drills and demos.
pub(crate) fn wrong_origin(have: &Origin, want: &Origin) -> Problem {
    let is_drill = |origin: &Origin| {
        origin.network.as_str().split('/').any(|part| part == "drill" || part == "demo")
    };
    let code = if is_drill(have) == is_drill(want) {
        ErrorCode::WrongOrigin
    } else {
        ErrorCode::DrillMismatch
    };
    let what = format!("the statement is for the log {have}, but this is {want}");
    Problem::new(code, what).with("have", have).with("want", want)
}

/// Checks that every signature on an amendment is valid and by an operator of the old or new
/// charter.
pub(crate) async fn operators_signed(
    verifiers: &Verifiers,
    signed: Signed<Charter>,
    old: &Charter,
) -> Result<Signed<Charter>, Status> {
    let old = old.clone();
    let checked = verifiers.run(move || {
        let lookup = |line: &SignatureLine| {
            old.operator_of_line(line).or(signed.statement.operator_of_line(line))
        };
        let text = signed.statement.text();
        let bad = signed.lines.iter().find_map(|line| match lookup(line) {
            None => Some((ErrorCode::UnknownValidator, line.clone())),
            Some(key) if !line.signs_text(key, &text) => {
                Some((ErrorCode::SignatureInvalid, line.clone()))
            }
            Some(_) => None,
        });
        match bad {
            None => Ok(signed),
            Some((code, line)) => {
                let what = format!("the signature of {}+{} does not count", line.name, line.key_id);
                Err(Box::new(
                    Problem::new(code, what)
                        .with("key_id", line.key_id)
                        .with("name", &line.name)
                        .with("epoch", old.epoch),
                ))
            }
        }
    });
    checked.await?.map_err(|problem| (*problem).into())
}

fn check<S: Statement>(signed: &Signed<S>, in_force: &InForce) -> Result<(), Box<Problem>> {
    // A duplicate signature would be stored and sent twice.
    let mut keys = BTreeSet::new();
    let twice = signed.lines.iter().find(|line| !keys.insert((&line.name, line.key_id)));
    if let Some(line) = twice {
        let what = format!("{}+{} has signed twice", line.name, line.key_id);
        return Err(Box::new(Problem::new(ErrorCode::NotCanonical, what).with("field", "note")));
    }
    let unknown = signed.lines.iter().find(|line| in_force.signers.of_line(line).is_none());
    if let Some(line) = unknown {
        return Err(Box::new(unknown_validator(line, in_force)));
    }
    signed.verify(&in_force.signers).map(drop).map_err(|error| Box::new(refused(&error, in_force)))
}

/// Refuses an agent's statement that another key signed, or that is about another cluster. The
/// state machine checks this too, but cosigners and `status` use statements that never reach it.
fn check_speaker<S: EpochStatement>(
    signed: &Signed<S>,
    in_force: &InForce,
) -> Result<(), Box<Problem>> {
    let Some((agent, cluster)) = signed.statement.speaker() else { return Ok(()) };
    let other = signed.lines.iter().find(|line| line.name != agent.as_str());
    let what = match other {
        Some(line) => format!("the statement names {agent}, and {} signed it", line.name),
        None if in_force.charter.operator(agent).is_some() => format!("{agent} is not an agent"),
        None => return authority::check_name(&in_force.charter, agent, Some(cluster)),
    };
    Err(Box::new(Problem::new(ErrorCode::NotYours, what).with("owner", agent)))
}

fn unknown_validator(line: &SignatureLine, in_force: &InForce) -> Problem {
    let epoch = in_force.charter.epoch;
    let what =
        format!("{}+{} is not a key of the charter of epoch {epoch}", line.name, line.key_id);
    Problem::new(ErrorCode::UnknownValidator, what)
        .with("key_id", line.key_id)
        .with("name", &line.name)
        .with("epoch", epoch)
}

fn refused(error: &NoteError, in_force: &InForce) -> Problem {
    let problem = |code| Problem::new(code, error.to_string());
    match error {
        NoteError::BadSignature { name, key_id } => {
            problem(ErrorCode::SignatureInvalid).with("key_id", key_id).with("name", name)
        }
        NoteError::WrongKeyType { name, key_id, .. } => problem(ErrorCode::UnknownValidator)
            .with("key_id", key_id)
            .with("name", name)
            .with("epoch", in_force.charter.epoch),
        NoteError::NoKnownSignature => {
            problem(ErrorCode::UnknownValidator).with("epoch", in_force.charter.epoch)
        }
        // The signatures were parsed before, so only errors of form remain.
        NoteError::TooLarge { .. }
        | NoteError::BadUtf8 { .. }
        | NoteError::ControlCharacter { .. }
        | NoteError::NoFinalNewline
        | NoteError::NoEmptyLine
        | NoteError::NoSignature
        | NoteError::TooManyLines { .. }
        | NoteError::BadLine { .. }
        | NoteError::BadBase64 { .. }
        | NoteError::BadName { .. }
        | NoteError::ShortSignature { .. } => {
            problem(ErrorCode::NotCanonical).with("field", "note")
        }
    }
}

/// Converts the error of parsing a note.
pub(crate) fn not_a_note(error: &SignedError) -> Status {
    let code = match error {
        SignedError::Note(_) => ErrorCode::Malformed,
        SignedError::Text(error) => text_code(error),
    };
    let problem = Problem::new(code, error.to_string()).with("field", "note");
    match error {
        SignedError::Text(TextError::BadValue { value, .. }) => match weak_key(value) {
            Some(name) => Problem::new(ErrorCode::WeakKey, error.to_string()).with("name", name),
            None => problem,
        },
        SignedError::Note(_) | SignedError::Text(_) => problem,
    }
    .into()
}

/// Returns the name of a weak key, if that is why a charter line was refused. The key is the line's
/// last word.
fn weak_key(value: &str) -> Option<&str> {
    let key = value.rsplit(' ').next()?;
    match key.parse::<VerifierKey>() {
        Err(
            KeyError::NoPoint { .. }
            | KeyError::NotCanonical { .. }
            | KeyError::Weak { .. }
            | KeyError::Torsion { .. },
        ) => key.split('+').next(),
        Ok(_) | Err(_) => None,
    }
}

/// Classifies a parse error: an invalid value is malformed, and a valid one in another form is not
/// canonical.
pub(crate) fn text_code(error: &TextError) -> ErrorCode {
    match error {
        TextError::Charter(CharterError::SameKey { .. }) => ErrorCode::DuplicateKey,
        TextError::FirstLine { .. }
        | TextError::BadValue { .. }
        | TextError::TooLong { .. }
        | TextError::LineTooLong { .. }
        | TextError::MissingLine { .. }
        | TextError::Contradiction { .. }
        | TextError::Charter(_)
        | TextError::TooMany { .. } => ErrorCode::Malformed,
        // A blank of another kind is the right text in another form; other bytes are no text.
        TextError::ForeignByte { byte, .. } => match byte {
            b'\t' | b'\r' => ErrorCode::NotCanonical,
            _ => ErrorCode::Malformed,
        },
        TextError::NotCanonical { .. }
        | TextError::NoFinalLineFeed
        | TextError::WrongKey { .. }
        | TextError::ExtraLine { .. }
        | TextError::NotAscending { .. } => ErrorCode::NotCanonical,
    }
}
