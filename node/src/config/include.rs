//! The `include` key: a second file with the tables that describe the guarded system.
//!
//! A table of the main file replaces the included table of the same name whole. Merging key by key
//! would combine half of one start command's settings with half of another's.

use std::path::Path;

use config::{ConfigBuilder, Format as _, Map, Source, Value, builder::DefaultState};
use quorate_attest::redact;
use quorate_platform::file;

use super::ConfigError;

/// The tables that an included file may hold.
const TABLES: [&str; 3] = ["member_process", "gate", ADAPTERS];
/// The table whose entries, `[adapter.NAME]`, are replaced one by one.
const ADAPTERS: &str = "adapter";

/// Reads the configuration at `path` and the file that it includes, if any.
pub(super) fn read(path: &Path) -> Result<ConfigBuilder<DefaultState>, ConfigError> {
    let main = parse(path).map_err(|error| unreadable(path, error))?;
    let mut builder = config::Config::builder().add_source(ParsedFile(main.clone()));
    let Some(name) = main.get("include") else { return Ok(builder) };
    let name = name.clone().into_string().map_err(|error| unreadable(path, error))?;
    let included = path.parent().unwrap_or(Path::new(".")).join(&name);
    let refused = |why: String| ConfigError::Name { key: "include", value: name.clone(), why };
    if !included.is_file() {
        return Err(refused(format!(
            "there is no file {}; copy it from the folder that `quorate init` wrote",
            included.display()
        )));
    }
    let failed = |error| unreadable(&included, error);
    for (key, value) in parse(&included).map_err(failed)? {
        if !TABLES.contains(&key.as_str()) {
            let key = redact::value(&key);
            return Err(refused(format!(
                "it sets {key}, but may hold only [member_process], [gate] and [adapter.NAME]; \
                 move {key} to {}",
                path.display()
            )));
        }
        let kept = match main.get(&key) {
            None => value,
            Some(own) if key == ADAPTERS => {
                let own = own.clone().into_table().map_err(|error| unreadable(path, error))?;
                let mut kept: Map<String, Value> = value.into_table().map_err(failed)?;
                kept.retain(|name, _| !own.contains_key(name));
                kept.into()
            }
            Some(_) => continue,
        };
        builder = builder.set_default(key, kept).map_err(failed)?;
    }
    Ok(builder)
}

/// Parses one file. Each value remembers the file, for later errors.
fn parse(path: &Path) -> Result<Map<String, Value>, config::ConfigError> {
    let text = file::read_edited(path, file::TEXT_BYTES_MAX)
        .map_err(|why| config::ConfigError::Message(why.to_string()))?;
    if text.trim().is_empty() {
        let why = "it is empty; copy it again from the folder that `quorate init` wrote";
        return Err(config::ConfigError::Message(why.to_owned()));
    }
    let uri = Some(path.display().to_string());
    let parsed = config::FileFormat::Toml.parse(uri.as_ref(), &text);
    parsed.map_err(|cause| config::ConfigError::FileParse { uri, cause })
}

/// A parsed file as a configuration source.
#[derive(Debug, Clone)]
struct ParsedFile(Map<String, Value>);

impl Source for ParsedFile {
    fn clone_into_box(&self) -> Box<dyn Source + Send + Sync> {
        Box::new(self.clone())
    }

    fn collect(&self) -> Result<Map<String, Value>, config::ConfigError> {
        Ok(self.0.clone())
    }
}

/// Builds the error for a file that is missing or cannot be parsed.
pub(super) fn unreadable(path: &Path, source: config::ConfigError) -> ConfigError {
    let path = path.to_owned();
    if path.exists() {
        let source = config::ConfigError::Message(redact::parser_message(&source));
        ConfigError::Read { path, source: Box::new(source) }
    } else {
        ConfigError::Missing { path }
    }
}
