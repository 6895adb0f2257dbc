//! The folder `mailbox`: one file for each operator and topic. It outlasts a restart and a recovery.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use quorate_attest::{
    hex,
    id::{Digest, KeyName},
    log_time::{LogTime, Span},
    text::{TextReader, TextWriter},
};
use quorate_platform::file::{self, Replace};
use quorate_proto::client::RENEWAL_TOPIC;

const FIRST_LINE: &str = "quorate-letter/v1";
pub(crate) const TOPIC_BYTES_MAX: usize = 200;
pub(crate) const BODY_BYTES_MAX: usize = 3 << 20;
/// The largest request for a certificate, which every key of the charter may leave.
pub(crate) const RENEWAL_BYTES_MAX: usize = 32 << 10;
/// The most letters and bytes of one author. Its oldest letters make room, and never another's.
pub(crate) const AUTHOR_LETTERS_MAX: usize = 64;
pub(crate) const AUTHOR_BYTES_MAX: usize = 8 << 20;
pub(crate) const KEPT_FOR: Span = Span::from_secs(7 * 24 * 3_600);

/// One operator's document on one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Letter {
    pub topic: String,
    pub author: KeyName,
    pub time: LogTime,
    pub body: Vec<u8>,
}

impl Letter {
    /// Returns what orders the letters, and tells them apart.
    pub(crate) fn key(&self) -> String {
        format!("{} {}", self.topic, self.author)
    }

    /// Returns whether it is a request for the next certificate, which is answered up to a year later.
    fn stands(&self) -> bool {
        self.topic == RENEWAL_TOPIC
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut writer = TextWriter::start(FIRST_LINE);
        writer.line("topic", &self.topic).line("author", &self.author).line("time", self.time);
        let mut bytes = writer.finish().into_bytes();
        bytes.push(b'\n');
        bytes.extend_from_slice(&self.body);
        bytes
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let end = bytes.windows(2).position(|pair| pair == b"\n\n")?;
        let header = std::str::from_utf8(&bytes[..=end]).ok()?;
        let mut reader = TextReader::start(header, FIRST_LINE).ok()?;
        Some(Self {
            topic: reader.value("topic").ok()?,
            author: reader.value("author").ok()?,
            time: reader.value("time").ok()?,
            body: bytes[end + 2..].to_vec(),
        })
    }
}

/// All letters, in memory and on the disk.
#[derive(Debug)]
pub struct Letters {
    folder: PathBuf,
    held: BTreeMap<String, Letter>,
}

impl Letters {
    /// Reads the letters. A damaged one is left out, because its author can post it again.
    pub fn load(data_dir: &Path) -> Self {
        let mut letters = Self { folder: data_dir.join("mailbox"), held: BTreeMap::new() };
        for path in
            fs::read_dir(&letters.folder).into_iter().flatten().flatten().map(|it| it.path())
        {
            let bytes = file::read(&path, BODY_BYTES_MAX as u64 + 4_096).unwrap_or_default();
            match Letter::parse(&bytes).filter(|it| letters.path(&it.key()) == path) {
                Some(letter) => drop(letters.held.insert(letter.key(), letter)),
                None => tracing::warn!(?path, "this is no readable letter, and can be deleted"),
            }
        }
        letters
    }

    /// Returns the letters that have not expired, by their keys.
    pub(crate) fn current(&self, now: LogTime) -> impl Iterator<Item = &Letter> {
        self.held.values().filter(move |it| it.stands() || now.since(it.time) <= KEPT_FOR)
    }

    /// Stores a letter durably. One without a body only removes the earlier one.
    pub fn post(&mut self, letter: Letter) -> io::Result<()> {
        fs::create_dir_all(&self.folder)?;
        file::sync_directory(file::parent(&self.folder))?;
        for key in self.displaced_by(&letter) {
            self.remove(&key)?;
        }
        let key = letter.key();
        if letter.body.is_empty() {
            self.remove(&key)?;
            return file::sync_directory(&self.folder);
        }
        file::replace(&self.path(&key), &letter.to_bytes(), Replace::PRIVATE)?;
        self.held.insert(key, letter);
        Ok(())
    }

    /// Deletes the requests for certificates of the names that have left the charter. They never expire.
    pub(crate) fn forget_unlisted(
        &mut self,
        is_listed: impl Fn(&KeyName) -> bool,
    ) -> io::Result<()> {
        let left = self.held.values().filter(|it| it.stands() && !is_listed(&it.author));
        Vec::from_iter(left.map(Letter::key)).iter().try_for_each(|key| self.remove(key))
    }

    /// Returns the keys of the letters that have expired, or must make room for `new`.
    fn displaced_by(&self, new: &Letter) -> Vec<String> {
        let mut others: Vec<&Letter> =
            self.held.values().filter(|it| it.key() != new.key() && !it.stands()).collect();
        others.sort_by_key(|it| std::cmp::Reverse(it.time));
        let (mut count, mut bytes) = (usize::from(!new.body.is_empty()), new.body.len());
        others.retain(|it| {
            let is_own = it.author == new.author;
            if is_own {
                (count, bytes) = (count + 1, bytes + it.body.len());
            }
            let is_full = count > AUTHOR_LETTERS_MAX || bytes > AUTHOR_BYTES_MAX;
            is_own && is_full || new.time.since(it.time) > KEPT_FOR
        });
        others.into_iter().map(Letter::key).collect()
    }

    fn remove(&mut self, key: &str) -> io::Result<()> {
        let path = self.path(key);
        if path.exists() {
            fs::remove_file(path)?;
        }
        self.held.remove(key);
        Ok(())
    }

    fn path(&self, key: &str) -> PathBuf {
        self.folder.join(hex(Digest::of(key.as_bytes()).as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn letter(author: &str, second: u64, bytes: usize) -> Letter {
        Letter {
            topic: format!("plan/{second:03}"),
            author: format!("example.org/prod/operator/{author}").parse().unwrap(),
            time: LogTime::MIN.saturating_add(Span::from_secs(second)),
            body: vec![b'\n'; bytes],
        }
    }

    fn stored(data_dir: &Path) -> Vec<String> {
        Letters::load(data_dir).current(LogTime::MIN).map(|it| it.topic.clone()).collect()
    }

    #[test]
    fn the_frozen_letter_is_read_and_written_alike() {
        let frozen = include_bytes!("../../../tests/fixtures/mailbox-1/letter");
        let letter = Letter::parse(frozen).unwrap();
        assert_eq!(letter.body, b"any\n\nbytes\n");
        assert_eq!(letter.to_bytes(), frozen);
    }

    #[test]
    fn an_author_displaces_only_its_own_oldest_letters() {
        let folder = tempfile::tempdir().unwrap();
        let mut letters = Letters::load(folder.path());
        letters.post(letter("ben", 0, 1)).unwrap();
        for second in 1..=65 {
            letters.post(letter("ana", second, 1)).unwrap();
        }
        assert_eq!(stored(folder.path())[..2], ["plan/000", "plan/002"]);
        for second in 66..=68 {
            letters.post(letter("ana", second, BODY_BYTES_MAX)).unwrap();
        }
        assert_eq!(stored(folder.path()), ["plan/000", "plan/067", "plan/068"]);
    }

    #[test]
    fn a_request_for_a_certificate_neither_expires_nor_makes_room() {
        let folder = tempfile::tempdir().unwrap();
        let mut letters = Letters::load(folder.path());
        letters.post(Letter { topic: RENEWAL_TOPIC.to_owned(), ..letter("ana", 0, 1) }).unwrap();
        for second in (1..=65).chain([30_000_000]) {
            letters.post(letter("ana", second, 1)).unwrap();
        }
        let current = letters.current(letter("ana", 30_000_000, 0).time);
        assert_eq!(Vec::from_iter(current.map(|it| &it.topic)), [RENEWAL_TOPIC, "plan/30000000"]);
    }

    #[test]
    fn the_request_of_a_name_that_has_left_is_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let mut letters = Letters::load(folder.path());
        for author in ["ana", "ben"] {
            letters
                .post(Letter { topic: RENEWAL_TOPIC.to_owned(), ..letter(author, 0, 1) })
                .unwrap();
        }
        letters.forget_unlisted(|name| name.as_str().ends_with("/ben")).unwrap();
        let held = Letters::load(folder.path()).held;
        assert_eq!(
            Vec::from_iter(held.values().map(|it| &it.author)),
            [&letter("ben", 0, 0).author]
        );
    }

    #[test]
    fn withdrawn_expired_and_damaged_letters_are_gone() {
        let folder = tempfile::tempdir().unwrap();
        let mut letters = Letters::load(folder.path());
        for (second, bytes) in [(1, 9), (2, 9), (3, 9), (2, 0)] {
            letters.post(letter("ana", second, bytes)).unwrap();
        }
        fs::write(letters.path(&letter("ana", 3, 0).key()), "quorate-letter/v1\n\n").unwrap();
        assert_eq!(stored(folder.path()), ["plan/001"]);
        let late = letter("ben", 700_000, 1);
        assert_eq!(letters.current(late.time).count(), 0);
        letters.post(late).unwrap();
        assert_eq!(stored(folder.path()), ["plan/700000"]);
    }
}
