//! Redis's profile. It has no adapter of its own, but agents read it, and the gate checks its start
//! command.

mod info;
mod reader;
mod run;
mod saved;
mod settings;
mod snapshot;
mod unsaved;

use std::path::Path;

use quorate_member::host::launch::{Launch, last_setting};
use quorate_member::host::mark::MarkName;
use quorate_member::profile::{Profile, StartCheck};

const PROGRAM: &str = "redis-server";
/// Since version 7, Redis refuses a manifest that it cannot parse, even with `appendonly no`.
const MARK: MarkName =
    MarkName { file: "appendonlydir/appendonly.aof.manifest", beside: "dump.rdb", data_key: "" };

pub(crate) fn profile() -> Profile {
    Profile {
        name: "redis".into(),
        position_unit: Some("bytes"),
        port_probe: Some((6379, "redis://{address}".into())),
        reader: Some(reader::build),
        mark: Some(MARK),
        start: Some(StartCheck::new(|it| it.arguments_of(PROGRAM).is_some(), data_directory)),
        ..Profile::default()
    }
}

fn data_directory(launch: &Launch) -> Option<String> {
    let arguments = launch.arguments_of(PROGRAM)?;
    if let Some(pair) = arguments.windows(2).rfind(|pair| pair[0] == "--dir") {
        return Some(pair[1].clone());
    }
    let path = launch.path(Path::new(arguments.first().filter(|it| !it.starts_with('-'))?));
    last_setting(&path, "dir")?
}
