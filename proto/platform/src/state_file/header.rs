//! The part of a state file that precedes its body: the kind, the version and the checksum.

use std::ops::RangeInclusive;

use quorate_attest::id::Digest;

use super::Fault;

/// The layout of a header. Its first line is `<kind>/v<version>`.
#[derive(Debug, Clone)]
pub enum Header {
    /// The kind, and the versions whose second line is the body's digest. Use it for every new file.
    ///
    /// The last version is the newest. Those before the first are of releases that wrote no checksum.
    Checked(&'static str, RangeInclusive<u32>),
    /// Like [`Self::Checked`] with one version. It also opens a bare body, as releases or people wrote it,
    /// so the body's parser must refuse a damaged header.
    CheckedOrBare(&'static str, u32),
    /// The kind and version. The 32 bytes of the body's digest follow.
    BinaryChecksum(&'static str, u32),
    /// The kind and version alone, for a body that is empty or consists of signed notes.
    Unchecked(&'static str, u32),
    /// No header, for a file that people write, or whose name promises another format.
    None,
}

impl Header {
    fn kind(&self) -> Option<&'static str> {
        match self {
            Self::Checked(kind, _)
            | Self::CheckedOrBare(kind, _)
            | Self::BinaryChecksum(kind, _)
            | Self::Unchecked(kind, _) => Some(kind),
            Self::None => None,
        }
    }

    /// Returns the newest version.
    pub(super) const fn version(&self) -> u32 {
        match self {
            Self::Checked(_, versions) => *versions.end(),
            Self::CheckedOrBare(_, version)
            | Self::BinaryChecksum(_, version)
            | Self::Unchecked(_, version) => *version,
            Self::None => 0,
        }
    }

    /// Returns the bytes that lie between the first line and `body`.
    fn checksum(&self, version: u32, body: &[u8]) -> Vec<u8> {
        match self {
            Self::Checked(_, versions) if !versions.contains(&version) => Vec::new(),
            Self::Checked(..) | Self::CheckedOrBare(..) => {
                format!("{}\n", Digest::of(body)).into_bytes()
            }
            Self::BinaryChecksum(..) => Digest::of(body).as_bytes().to_vec(),
            Self::Unchecked(..) | Self::None => Vec::new(),
        }
    }

    /// Returns the whole file of `body`.
    pub(super) fn wrap(&self, version: u32, body: &[u8]) -> Vec<u8> {
        let line = self.kind().map(|kind| format!("{kind}/v{version}\n")).unwrap_or_default();
        [line.as_bytes(), &self.checksum(version, body), body].concat()
    }

    /// Checks the header of the file `bytes`, and returns its body.
    pub(super) fn body_of<'a>(&self, bytes: &'a [u8]) -> Result<&'a [u8], Fault> {
        let Some(kind) = self.kind() else { return Ok(bytes) };
        let Some((found, rest)) = first_line(kind, bytes) else {
            return matches!(self, Self::CheckedOrBare(..)).then_some(bytes).ok_or(Fault::Damaged);
        };
        if matches!(self, Self::CheckedOrBare(_, version) if found < *version) {
            return Err(Fault::Damaged);
        }
        // This precedes the checksum, which a newer version may lay out differently. The advice for damage could
        // make an operator remove an intact file.
        if found > self.version() {
            return Err(Fault::Newer { found, known: self.version() });
        }
        // Every checksum of a version has the same length.
        let parts = rest.split_at_checked(self.checksum(found, &[]).len());
        let whole = parts.filter(|(checksum, body)| *checksum == self.checksum(found, body));
        whole.map(|(_, body)| body).ok_or(Fault::Damaged)
    }
}

/// Returns the version in the first line of a file of this `kind`, and the bytes after that line.
fn first_line<'a>(kind: &str, bytes: &'a [u8]) -> Option<(u32, &'a [u8])> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    let number = str::from_utf8(&bytes[..end]).ok()?.strip_prefix(kind)?.strip_prefix("/v")?;
    Some((number.parse().ok().filter(|version| *version > 0)?, &bytes[end + 1..]))
}
