//! Parses a leaf as text, by `docs/reference/formats.md` alone.
//!
//! It deliberately does not use the product's parser, whose bugs it would share.

use std::collections::BTreeSet;

use base64ct::{Base64, Encoding as _};
use ed25519_dalek::{Signature, VerifyingKey};

/// One leaf of the decision log.
#[derive(Debug, Clone)]
pub struct Leaf {
    /// Its index.
    pub index: u64,
    /// The header and the statements in it.
    pub parts: Vec<Part>,
}

/// One text inside a leaf, with the signatures under it.
#[derive(Debug, Clone, Default)]
pub struct Part {
    /// The exact text that is signed.
    pub text: String,
    lines: Vec<(String, String)>,
    signatures: Vec<(String, Vec<u8>)>,
}

impl Leaf {
    /// Reads the bytes of a leaf.
    #[must_use]
    pub fn read(index: u64, bytes: &[u8]) -> Self {
        let text = std::str::from_utf8(bytes).expect("a leaf is a text");
        let mut parts: Vec<Part> = Vec::new();
        for block in text.trim_end_matches('\n').split("\n\n") {
            if !block.starts_with('\u{2014}') {
                parts.push(Part::read(block));
            } else if let Some(signed) = parts.last_mut() {
                signed.signatures = block.lines().filter_map(signature).collect();
            }
        }
        Self { index, parts }
    }

    /// Returns the leaf's kind, such as `decision`, `void`, `outcome` or `charter`.
    #[must_use]
    pub fn kind(&self) -> &str {
        self.parts[0].kind()
    }

    /// The value of a line of the header.
    #[must_use]
    pub fn word(&self, key: &str) -> &str {
        self.parts[0].word(key)
    }

    /// The same as a number; 0 if it is none.
    #[must_use]
    pub fn number(&self, key: &str) -> u64 {
        self.parts[0].number(key)
    }

    /// The statement of this kind in it.
    #[must_use]
    pub fn part(&self, kind: &str) -> Option<&Part> {
        self.parts.iter().find(|part| part.kind() == kind)
    }

    /// Returns the number of the decision that it cancels.
    #[must_use]
    pub fn cancelled(&self) -> Option<u64> {
        self.word("detail").strip_prefix("cancelled ")?.split(' ').next()?.parse().ok()
    }

    /// Returns whether it is the outcome of an executor that refused to act.
    #[must_use]
    pub fn is_decline(&self) -> bool {
        self.part("report").is_some_and(|report| {
            report.word("effect") == "none" && report.word("answer").starts_with("refused-")
        })
    }

    /// The digest of the proposal in it.
    #[must_use]
    pub fn proposal(&self) -> Option<String> {
        self.part("proposal").map(Part::digest)
    }
}

impl Part {
    /// Returns the members that a first or cold start is to bring back; `None` for another proposal.
    #[must_use]
    pub fn returning(&self) -> Option<Vec<String>> {
        self.params("start").next()?;
        Some(self.params("fenced").map(str::to_owned).collect())
    }

    /// Returns whether this proposal is a first start.
    #[must_use]
    pub fn is_first_start(&self) -> bool {
        self.params("start").any(|kind| kind == "first")
    }

    fn read(block: &str) -> Self {
        let line = |line: &str| {
            let (key, value) = line.split_once(' ').unwrap_or((line, ""));
            (key.to_owned(), value.to_owned())
        };
        let lines = block.lines().map(line).collect();
        Self { text: format!("{block}\n"), lines, signatures: Vec::new() }
    }

    /// `decision` of `quorate-decision/v1`.
    #[must_use]
    pub fn kind(&self) -> &str {
        let first = self.lines.first().map_or("", |(first, _)| first);
        first.trim_start_matches("quorate-").trim_end_matches("/v1")
    }

    /// The value of the first line with this key; empty if there is none.
    #[must_use]
    pub fn word(&self, key: &str) -> &str {
        self.words(key).next().unwrap_or_default()
    }

    /// The values of all lines with this key.
    pub fn words<'a>(&'a self, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        let key = key.to_owned();
        self.lines.iter().filter(move |(found, _)| *found == key).map(|(_, value)| value.as_str())
    }

    /// The value as a number; 0 if it is none.
    #[must_use]
    pub fn number(&self, key: &str) -> u64 {
        self.word(key).parse().unwrap_or_default()
    }

    /// Returns whether this charter gives each party one vote.
    #[must_use]
    pub fn has_parties(&self) -> bool {
        self.words("rule").any(|rule| rule == "* parties on")
    }

    /// Returns the first value of each of this proposal's parameters with that key.
    pub fn params<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.words("param").filter_map(move |param| {
            let mut words = param.split(' ');
            words.next().filter(|found| *found == key).and(words.next())
        })
    }

    /// The id of this text.
    #[must_use]
    pub fn digest(&self) -> String {
        use sha2::Digest as _;
        let hash = sha2::Sha256::digest(self.text.as_bytes());
        let hex: String = hash.iter().map(|byte| format!("{byte:02x}")).collect();
        format!("sha256:{hex}")
    }

    /// Which of `keys` signed exactly this text. A key counts once, whatever it is called.
    #[must_use]
    pub fn signers<'a>(&self, keys: &'a [Key]) -> BTreeSet<&'a str> {
        let signed = |key: &&Key| {
            self.signatures.iter().any(|(name, bytes)| *name == key.name && key.signed(self, bytes))
        };
        keys.iter().filter(signed).map(|key| key.name.as_str()).collect()
    }
}

/// `— <name> base64(key id[4] || signature[64])`.
fn signature(line: &str) -> Option<(String, Vec<u8>)> {
    let (name, encoded) = line.trim_start_matches("\u{2014} ").split_once(' ')?;
    let bytes = Base64::decode_vec(encoded).ok()?;
    Some((name.to_owned(), bytes.get(4..)?.to_vec()))
}

/// A public key of the charter.
#[derive(Debug, Clone)]
pub struct Key {
    /// Its name.
    pub name: String,
    key: VerifyingKey,
}

impl Key {
    /// Reads `<name>+<key id>+<base64 of type and key>`.
    #[must_use]
    pub fn read(vkey: &str) -> Option<Self> {
        let mut parts = vkey.splitn(3, '+');
        let (name, encoded) = (parts.next()?, parts.nth(1)?);
        let bytes = Base64::decode_vec(encoded).ok()?;
        let key = VerifyingKey::from_bytes(bytes.get(1..)?.try_into().ok()?).ok()?;
        Some(Self { name: name.to_owned(), key })
    }

    fn signed(&self, part: &Part, signature: &[u8]) -> bool {
        Signature::from_slice(signature)
            .is_ok_and(|signature| self.key.verify_strict(part.text.as_bytes(), &signature).is_ok())
    }
}
