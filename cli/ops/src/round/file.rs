//! A round that travels as one file. A person has named each file, so a bad one is refused.

use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::host_permit::HostPermit;
use quorate_attest::offline_start::StartRequest;
use quorate_attest::operator_statement::{Act, Override, Pause};
use quorate_attest::proposal::Proposal;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_attest::vote::Vote;
use quorate_platform::file::{self, Replace};

use super::{Document, Round, note};
use crate::failure::Failure;
use crate::files;

/// The largest document: a recovery plan holds two charters of up to a mebibyte each.
const BYTES_MAX: u64 = 16 << 20;

/// The kinds of document that operators sign.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An amendment, or a first charter.
    Charter,
    /// The plan that recovers the coordinators.
    Plan,
    /// A proposal, which a vote answers.
    Proposal,
    /// Votes on one proposal.
    Vote,
    /// A waiting gate's request, which a start permit answers.
    StartRequest,
    /// An override, or a start permit.
    Override,
    /// The permit to go on without a shared host.
    HostPermit,
    /// A pause, or its end.
    Pause,
    /// An acknowledgement, a reset, the close of an incident, or an enrolment.
    Act,
}

impl Kind {
    /// Recognises a document by its first line.
    pub(super) fn of(text: &str) -> Option<Self> {
        Some(match text.lines().next()? {
            Charter::FIRST_LINE => Self::Charter,
            Proposal::FIRST_LINE => Self::Proposal,
            Vote::FIRST_LINE => Self::Vote,
            StartRequest::FIRST_LINE => Self::StartRequest,
            Override::FIRST_LINE => Self::Override,
            HostPermit::FIRST_LINE => Self::HostPermit,
            Pause::FIRST_LINE => Self::Pause,
            Act::FIRST_LINE => Self::Act,
            json if json.starts_with('{') => Self::Plan,
            _ => return None,
        })
    }
}

/// A file that is read once, so that the text which is signed is the one that was shown.
#[derive(Debug)]
pub struct Source {
    /// Its path; `-` is standard input.
    pub path: PathBuf,
    text: String,
}

impl Source {
    /// Reads a document, as editors and mail programs may have saved it.
    pub fn read(path: impl AsRef<Path>) -> Result<Self, Failure> {
        let path = path.as_ref().to_owned();
        let bytes = file::tidy_note(files::read_at_most(&path, BYTES_MAX)?);
        Ok(Self { path, text: String::from_utf8_lossy(&bytes).into_owned() })
    }

    /// Recognises the document.
    pub fn kind(&self) -> Result<Kind, Failure> {
        let kind = Kind::of(&self.text);
        if kind == Some(Kind::Plan) && self.path.as_os_str() == "-" {
            return Err(Failure::usage("a recovery plan is not read from standard input")
                .help("save it, and name its file"));
        }
        kind.ok_or_else(|| {
            self.refuse("line 1: is no document that operators sign").help(
                "name a charter, a recovery plan, a proposal's text, a vote, a permit, an override, a \
                 resume or an act",
            )
        })
    }

    /// Returns its text, with any signatures.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Parses it, and verifies nothing.
    pub fn parse<S: Statement>(&self) -> Result<Signed<S>, Failure> {
        note::from_text(&self.text).map_err(|why| self.refuse(&why))
    }

    fn refuse(&self, why: &str) -> Failure {
        Failure::unverified(format!("{}: {why}", self.path.display()))
    }
}

impl<D: Document> Round<D> {
    /// Reads copies of one text, signed or not, and merges them.
    pub fn read(paths: &[impl AsRef<Path>], basis: Option<&Charter>) -> Result<Self, Failure> {
        Self::merge(&paths.iter().map(Source::read).collect::<Result<Vec<_>, _>>()?, basis)
    }

    /// Merges copies of one text.
    ///
    /// # Errors
    /// There is none, or one is refused by [`Self::add`].
    pub fn merge(copies: &[Source], basis: Option<&Charter>) -> Result<Self, Failure> {
        let first = copies.first().ok_or_else(|| Failure::usage("no note"))?;
        let mut round = Self::new(first.parse()?.statement, basis);
        copies.iter().try_for_each(|copy| round.add_file(copy))?;
        Ok(round)
    }

    fn add_file(&mut self, copy: &Source) -> Result<(), Failure> {
        self.add(&copy.parse()?).map_err(|mut failure| {
            failure.message = format!("{}: {}", copy.path.display(), failure.message);
            failure
        })
    }

    /// Returns the content of its file: the note, or the bare text while nobody has signed.
    pub fn to_text(&self) -> String {
        note::to_text(&self.signed)
    }

    /// Writes the round atomically, together with the signatures that the file has already.
    ///
    /// # Errors
    /// The file holds anything but this text, or the disk failed.
    pub fn write(&mut self, path: &Path) -> Result<(), Failure> {
        if let Ok(found) = path.symlink_metadata() {
            let copy = found.is_file().then(|| Source::read(path)).transpose()?;
            let is_own = |it: &Source| it.parse::<D>().is_ok_and(|it| it.statement == *self.text());
            match copy {
                Some(copy) if is_own(&copy) => self.add_file(&copy)?,
                Some(copy) if copy.text.is_empty() => {}
                Some(_) | None => {
                    let why = format!(
                        "is no file of this {}, and is not overwritten",
                        self.text().noun()
                    );
                    return Err(Failure::exists(path, &why).help("name another file with --out"));
                }
            }
        }
        file::replace(path, self.to_text().as_bytes(), Replace::DURABLE)
            .map_err(|why| Failure::file(path, why))
    }
}
