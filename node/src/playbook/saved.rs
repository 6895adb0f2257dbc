//! Playbook files as editors save them.
//!
//! A charter pins the digest of a playbook's text. Saving the file with other line ends or in
//! another encoding must not unpin it.

use quorate_proto::file;

use super::{Playbook, PlaybookRefused};

impl Playbook {
    /// Parses a playbook file, and returns it with the text that its digest covers.
    ///
    /// That text is the file itself if it is valid UTF-8 TOML. Otherwise it is the file after
    /// [`file::decode`] and [`file::tidy`].
    ///
    /// # Errors
    /// The outer error is an unknown encoding, the inner one an invalid playbook.
    pub fn from_file(bytes: Vec<u8>) -> std::io::Result<Result<(Self, String), PlaybookRefused>> {
        if let Ok(text) = std::str::from_utf8(&bytes)
            && let Ok(playbook) = Self::parse(text)
        {
            return Ok(Ok((playbook, text.to_owned())));
        }
        let text = file::tidy(&file::decode(bytes)?);
        Ok(Self::parse(&text).map(|playbook| (playbook, text)))
    }

    /// Parses `text` again with LF line ends, one final line end, and neither a byte-order mark
    /// nor trailing white space. Returns `None` if it already has that form.
    #[must_use]
    pub fn normalised(text: &str) -> Option<Self> {
        let lines = text.trim_start_matches('\u{feff}').trim().lines();
        let plain: String = lines.flat_map(|line| [line.trim_end(), "\n"]).collect();
        (plain != text).then(|| Self::parse(&plain).ok()).flatten()
    }
}
