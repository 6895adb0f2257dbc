//! Plays what may happen to a FAKE member's files. Each is named `log.POSITION` or `snapshot.POSITION`.

use std::fs::{self, File};
use std::time::SystemTime;

use super::*;

/// Lists the newest snapshot and the logs after it, as a system file would.
fn listing(data: &Path, committed: &str) -> Listing {
    let positions = |kind: &str| {
        let names = fs::read_dir(data).unwrap().map(|it| it.unwrap().file_name());
        let position = |name: &str| name.strip_prefix(kind)?.parse::<u64>().ok();
        Vec::from_iter(names.filter_map(|name| position(name.to_str()?)))
    };
    let (snapshot, logs) = (positions("snapshot.").into_iter().max(), positions("log."));
    let first = logs.iter().filter(|it| **it <= snapshot.unwrap_or(0) + 1).max();
    let line = |kind: &str, at: &u64| format!("{kind}_file={at} {}/{kind}.{at}\n", data.display());
    let logs = logs.iter().filter(|it| Some(*it) >= first).map(|at| line("log", at));
    let printed = String::from_iter(logs.chain(snapshot.map(|at| line("snapshot", &at))));
    Listing::parse(&format!("{printed}committed={committed}"), |it| it.parse().ok()).unwrap()
}

/// Plays `story` on a member that has written two logs, and returns the last fault without its folder.
async fn play(story: &str) -> Option<String> {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    fs::create_dir(&data).unwrap();
    let (mut watch, mut fault) = (FileWatch::new(folder.path()), None);
    let story = format!("own snapshot.5 log.1; run 9; own log.20; run 25; {story}");
    for step in story.split("; ") {
        let words = Vec::from_iter(step.split(' '));
        let paths = words[1..].iter().map(|name| data.join(name));
        match words[0] {
            "own" => paths.for_each(|path| fs::write(path, "own").unwrap()),
            "other" => paths.for_each(|path| fs::write(path, "else").unwrap()),
            "zeros" => paths.for_each(|path| fs::write(path, [0; 64]).unwrap()),
            "rm" => paths.for_each(|path| fs::remove_file(path).unwrap()),
            "age" => paths.for_each(|path| {
                File::open(path).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
            }),
            "run" | "refused" | "ungated" => {
                let runs = [("refused", Run::Refused), ("ungated", Run::Unchecked)];
                let run = runs.iter().find(|it| it.0 == words[0]).map_or(Run::Checked, |it| it.1);
                let mut reading = Reading { participating: Some(true), ..Reading::default() };
                watch.running(&mut reading, listing(&data, words[1]), run).await;
                fault = watch.finding().await.map(|it| it.fact);
            }
            "stop" => watch.stopped(false).await,
            "emptied" => watch.emptied().await,
            "gate" => {
                watch.stopped(true).await;
                fault = watch.judge(listing(&data, ""), words[1].parse().ok()).await;
            }
            "new-agent" => watch = FileWatch::new(folder.path()),
            "accept" => fs::remove_file(FILE.inside(folder.path()).path()).unwrap(),
            unknown => panic!("{unknown}"),
        }
    }
    fault.map(|fault| fault.replace(&format!("{}/", data.display()), ""))
}

#[tokio::test]
async fn foreign_files_and_missing_logs_are_found() {
    for (story, expected) in [
        ("other log.20; gate 25", "log.20 is not the log"),
        ("other log.20; new-agent; run 26", "log.20 is not the log"),
        ("stop; other log.90; gate 95", "log.90 was not written"),
        ("stop; other snapshot.90; gate 90", "snapshot.90 was not written"),
        ("stop; other log.7; gate 25", "log.7 was not written"),
        ("stop; other log.90; stop; new-agent; stop; gate 95", "log.90 was not written"),
        ("rm snapshot.5 log.1 log.20; stop; other snapshot.90; gate 90", "snapshot.90 was not"),
        ("new-agent; other log.90; age log.90; gate 95", "log.90 was not written"),
        ("new-agent; stop; other log.90; gate 95", "log.90 was not written"),
        ("other log.90; age log.90; run 26", "log.90 was not written"),
        ("stop; other log.90; gate 95; refused 95", "log.90 was not written"),
        ("rm log.1; gate 25", "log.1 is missing"),
        ("rm log.1; new-agent; gate 25", "log.1 is missing"),
        ("rm log.1; run 26; run 27", "log.1 is missing"),
        // A later election has raised the position, and no write has followed.
        ("stop; rm log.20; gate 40", "log.20 is missing"),
    ] {
        let fault = play(story).await.unwrap_or_default();
        assert!(fault.starts_with(expected), "{story}: {fault}");
    }
}

#[tokio::test]
async fn the_members_own_files_are_never_refused() {
    for story in [
        "gate 25",
        // It wrote a file just before its stop, or while no agent ran.
        "own log.26; stop; gate 27",
        "own log.24; stop; gate 27",
        "new-agent; own snapshot.90 log.91; rm snapshot.5 log.1 log.20; stop; gate 95",
        "gate 25; own log.26; stop; gate 27",
        // Its files were moved away, and copied back one by one.
        "own log.26; stop; rm snapshot.5 log.1 log.20 log.26; stop; own snapshot.5 log.1 log.20 log.26; gate 27",
        "own log.26; rm snapshot.5 log.1 log.20 log.26; stop; own log.26; stop; own snapshot.5 log.1 log.20; gate 27",
        "rm snapshot.5 log.1 log.20; new-agent; stop; own snapshot.5 log.1 log.20 log.26; gate 27",
        // A snapshot covers the deleted log, or the system has discarded an uncommitted one.
        "own snapshot.9; rm log.1; gate 25",
        "own log.26; run 25; rm log.26; own log.40; gate 41",
        // A power cut has lost the newest log, or its contents.
        "zeros log.20; gate 9",
        "rm log.20; gate 9; run 30; gate 30",
        "rm log.20; own log.10; run 30; gate 30",
        // The fault was undone, accepted or overcome.
        "stop; other log.90; gate 95; rm log.90; gate 25",
        "rm log.1; gate 25; own log.1; gate 25",
        "rm log.1; run 26; own snapshot.26; run 27",
        "rm log.1; gate 25; accept; gate 25",
        "rm log.1; gate 25; run 26; gate 26",
        "rm snapshot.5 log.1 log.20; stop; emptied; other log.1; run 30; gate 30",
        "new-agent; rm log.20; other log.1; ungated 30; gate 30",
    ] {
        assert_eq!(play(story).await, None, "{story}");
    }
}
