//! The next steps of a gate that refuses its member's data.

use quorate_attest::reading::data::DiskClass;
use quorate_attest::shell;
use quorate_node::config::Config;
use quorate_node::gate::{Awaited, WrongData};
use quorate_systems as systems;

const MANUAL: &str = "docs/how-to/bring-members-back.md";

fn rejoin(config: &Config) -> shell::Command {
    shell::quorate("rejoin").argument(&config.member).option("--cluster", &config.cluster)
}

pub(super) fn next_step(wrong: &WrongData, config: &Config) -> String {
    let rejoins = systems::declarations(&config.adapter).any(|it| it.rejoins);
    let other = match wrong.awaited {
        Awaited::Outcome => return "see `quorate status`".to_owned(),
        Awaited::Reading if wrong.class != DiskClass::Unread => return "wait".to_owned(),
        Awaited::Reading | Awaited::Identity => return unidentified(wrong, rejoins, config),
        Awaited::Cluster if rejoins => format!(
            "keep its agent running and start the other members; if they already take writes, run `{}`",
            rejoin(config)
        ),
        Awaited::Cluster => "keep its agent running and start the other members".to_owned(),
        Awaited::Rejoin if rejoins => format!("if other members serve, run `{}`", rejoin(config)),
        Awaited::Rejoin => "add the member to its cluster by hand".to_owned(),
        Awaited::Vote => "move this data aside and follow `quorate status`".to_owned(),
    };
    let last = if wrong.class == DiskClass::Emptied {
        "If the cluster's data is lost, or was removed on purpose"
    } else {
        "To go on with this data instead"
    };
    format!("mount its own volume, or {other}. {last}, see {MANUAL}")
}

fn unidentified(wrong: &WrongData, rejoins: bool, config: &Config) -> String {
    let first = if wrong.awaited == Awaited::Reading {
        "wait".to_owned()
    } else if rejoins {
        format!("mount its own volume, or run `{}`", rejoin(config))
    } else {
        "mount its own volume".to_owned()
    };
    let accept = shell::quorate("agent accept-disk")
        .option("--config", config.file.display())
        .option("--reason", "checked by hand");
    format!("{first}. If you know that the disk is its own, run as root on this host: {accept}")
}
