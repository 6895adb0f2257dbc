//! A unit's command line: quotes and escapes, specifiers, prefixes and variables, as in systemd.service(5).

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::str::Chars;

use quorate_platform::file;

use super::{SUFFIX, Setting, UnitFiles};
use crate::unit_environment::Variables;

/// The letters that may precede the program.
const PREFIXES: [char; 6] = ['-', '@', ':', '+', '!', '|'];

/// One `ExecStart=`.
#[derive(Debug, Clone)]
pub struct StartLine {
    /// The line as it is written.
    pub setting: Setting,
    /// The letters in front of the program.
    pub prefix: String,
    /// The program and its arguments, whose variables are not replaced yet.
    pub words: Vec<String>,
}

impl UnitFiles {
    /// Returns the unit's command.
    ///
    /// # Errors
    /// It has none or several, or one that cannot be interpreted.
    pub fn start(&self) -> Result<StartLine, String> {
        let not_one = || {
            format!(
                "{name} must have exactly one ExecStart= command; see `systemctl cat {name}`, and \
                 correct or unmask it",
                name = self.name
            )
        };
        let [setting] = self.list("ExecStart")[..] else { return Err(not_one()) };
        let mut words = split(&setting.value, true).map_err(|why| wrong(setting, &why))?;
        words.pop_if(|last| last.is_separator);
        if words.iter().any(|word| word.is_separator) {
            return Err(not_one());
        }
        let first = &mut words.first_mut().ok_or_else(not_one)?.text;
        let prefix = first.drain(..first.len() - first.trim_start_matches(PREFIXES).len());
        let prefix = prefix.collect();
        let words = words.iter().map(|word| self.specified(&word.text));
        let words = words.collect::<Result<_, _>>().map_err(|why| wrong(setting, &why))?;
        Ok(StartLine { setting: setting.clone(), prefix, words })
    }

    /// Returns the words of the list `key`, as far as they can be interpreted.
    pub fn words(&self, key: &str) -> Vec<String> {
        let entries = self.list(key).into_iter();
        let words = entries.flat_map(|it| split(&it.value, true).unwrap_or_default());
        words.filter_map(|word| self.specified(&word.text).ok()).collect()
    }

    /// Replaces the specifiers in `word`.
    fn specified(&self, word: &str) -> Result<String, String> {
        let (mut text, mut letters) = (String::new(), word.chars());
        while let Some(letter) = letters.next() {
            match (letter == '%').then(|| letters.next()).flatten() {
                None => text.push(letter),
                Some('%') => text.push('%'),
                Some(other) if !other.is_ascii_alphanumeric() => text.extend(['%', other]),
                Some(name) => {
                    text += &self.specifier(name).ok_or_else(|| {
                        format!("the gate does not know %{name}; pass it through Environment=")
                    })?;
                }
            }
        }
        Ok(text)
    }

    fn specifier(&self, name: char) -> Option<String> {
        let stem = self.name.strip_suffix(SUFFIX)?;
        let (prefix, instance) = stem.split_once('@').unwrap_or((stem, ""));
        let last = prefix.rsplit('-').next()?;
        let line = |path| Some(file::read_text(path, file::LINE_BYTES_MAX).ok()?.trim().to_owned());
        let unescaped = |text: &str| {
            let words = split(&text.replace('-', "/"), true).ok()?;
            Some(String::from_iter(words.into_iter().map(|word| word.text)))
        };
        let fixed = match name {
            'n' => self.name.as_str(),
            'N' => stem,
            'p' => prefix,
            'i' => instance,
            'j' => last,
            'P' => return unescaped(prefix),
            'I' => return unescaped(instance),
            'J' => return unescaped(last),
            'f' => {
                let path = unescaped(if instance.is_empty() { prefix } else { instance })?;
                return Some(format!("/{}", path.trim_start_matches('/')));
            }
            'H' => return line("/proc/sys/kernel/hostname"),
            'l' => return self.specifier('H')?.split('.').next().map(str::to_owned),
            'v' => return line("/proc/sys/kernel/osrelease"),
            'b' => return Some(line("/proc/sys/kernel/random/boot_id")?.replace('-', "")),
            'm' => return line("/etc/machine-id"),
            'd' => return Some(format!("/run/credentials/{}", self.name)),
            // These describe the manager, and not the unit's User=.
            'u' | 'g' => "root",
            'U' | 'G' => "0",
            'h' => "/root",
            't' => "/run",
            'S' => "/var/lib",
            'C' => "/var/cache",
            'L' => "/var/log",
            'E' => "/etc",
            'T' => "/tmp",
            'V' => "/var/tmp",
            _ => return None,
        };
        Some(fixed.to_owned())
    }

    /// Finds `program` as systemd does, which ignores `PATH`.
    pub(super) fn find(&self, program: &str) -> Option<PathBuf> {
        if program.starts_with('/') {
            return Some(program.into());
        }
        let mut folders = self.words("ExecSearchPath").join(":");
        if folders.is_empty() {
            folders = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".to_owned();
        }
        let paths = folders.split(':').map(|folder| Path::new(folder).join(program));
        paths.filter(|_| !program.contains('/')).find(|path| path.is_file())
    }
}

fn wrong(setting: &Setting, why: &str) -> String {
    format!("{}= in {}: {why}", setting.key, setting.file.display())
}

struct Word {
    text: String,
    /// Whether it is a lone `;`, which begins another command.
    is_separator: bool,
}

/// Splits `text` at white space outside of quotes. In a variable's value, which `has_escapes` is not, a
/// backslash only protects the next letter, and a quote may stay open.
fn split(text: &str, has_escapes: bool) -> Result<Vec<Word>, String> {
    let is_space = |letter: char| " \t\r\n".contains(letter);
    let (mut words, mut rest) = (Vec::new(), text.trim_start_matches(is_space));
    while !rest.is_empty() {
        let written = rest.split(is_space).next();
        let (mut text, mut quote, mut letters) = (String::new(), None, rest.chars());
        while let Some(letter) = letters.next() {
            match (letter, quote) {
                ('\\', _) if has_escapes && written != Some("\\;") => {
                    text += &unescape(&mut letters)?;
                }
                ('\\', _) => text.extend(letters.next()),
                ('"' | '\'', None) => quote = Some(letter),
                (_, Some(open)) if letter == open => quote = None,
                (_, None) if is_space(letter) => break,
                _ => text.push(letter),
            }
        }
        if quote.is_some() && has_escapes {
            return Err("a quote is not closed; correct it".to_owned());
        }
        words.push(Word { text, is_separator: written == Some(";") });
        rest = letters.as_str().trim_start_matches(is_space);
    }
    Ok(words)
}

/// Reads what follows a backslash. systemd keeps an unknown escape as it is.
fn unescape(letters: &mut Chars<'_>) -> Result<String, String> {
    let rest = letters.as_str();
    let Some(letter) = letters.next() else { return Ok("\\".to_owned()) };
    let named = "a\x07b\x08f\x0cn\nr\rt\tv\x0bs \\\\\"\"''".as_bytes();
    if let Some([_, meant]) =
        named.chunks(2).find(|it| it.first() == u8::try_from(letter).ok().as_ref())
    {
        return Ok(char::from(*meant).to_string());
    }
    let (digits, radix, limit) = match letter {
        'x' => (1..3, 16, 0x80),
        'u' => (1..5, 16, u32::MAX),
        'U' => (1..9, 16, u32::MAX),
        '0'..='7' => (0..3, 8, 0x80),
        _ => return Ok(format!("\\{letter}")),
    };
    let number =
        rest.get(digits.clone()).filter(|it| it.chars().all(|digit| digit.is_digit(radix)));
    let number = number.and_then(|it| u32::from_str_radix(it, radix).ok());
    let Some(number) = number.filter(|number| *number != 0) else {
        return Ok(format!("\\{letter}"));
    };
    *letters = rest.get(digits.end..).unwrap_or_default().chars();
    let meant = char::from_u32(number).filter(|_| number < limit).map(String::from);
    meant.ok_or_else(|| {
        "the gate takes no escaped byte beyond ASCII; write the letter itself".into()
    })
}

/// Replaces the variables in `word`: a lone `$NAME` by words, and `${NAME}` in place.
pub(crate) fn expand(word: &str, variables: &Variables) -> Vec<OsString> {
    let value = |name: &str| variables.get(OsStr::new(name)).cloned().unwrap_or_default();
    if let Some(name) = word.strip_prefix('$').filter(|name| !name.starts_with(['{', '$'])) {
        let words = split(&value(name).to_string_lossy(), false).unwrap_or_default();
        return words.into_iter().map(|word| word.text.into()).collect();
    }
    let (mut text, mut rest) = (OsString::new(), word);
    while let Some((before, after)) = rest.split_once('$') {
        text.push(before);
        let braced = after.strip_prefix('{').and_then(|it| it.split_once('}'));
        if let Some((name, after)) = braced.filter(|(name, _)| !name.contains(':')) {
            text.push(value(name));
            rest = after;
        } else {
            text.push("$");
            rest = after.strip_prefix('$').unwrap_or(after);
        }
    }
    text.push(rest);
    vec![text]
}
