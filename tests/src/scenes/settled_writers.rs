//! Operators settle while the readings show a second writer, running or stopped (*one-writer*).

use quorate_ops::settle::members::only_writer;
use quorate_proto::pb::v1::{ClusterReading, MemberReading, MemberRole, ReadingSource};

use crate::seed::Seed;

pub(super) fn play(_: Seed) -> Vec<String> {
    let writer = |member: &str, source: ReadingSource| MemberReading {
        member: member.to_owned(),
        role: MemberRole::Writer.into(),
        source: source.into(),
        current: source != ReadingSource::Memory,
        ..MemberReading::default()
    };
    let mut violations = Vec::new();
    for (source, running, is_split) in [
        (ReadingSource::Running, &["n1", "n2"][..], true),
        (ReadingSource::Disk, &["n1"][..], true),
        // A leader that has stopped is only remembered as one.
        (ReadingSource::Memory, &["n1"][..], false),
    ] {
        let read = ClusterReading {
            members: vec![writer("n1", ReadingSource::Running), writer("n2", source)],
            writers: running.iter().map(|it| (*it).to_owned()).collect(),
            ..ClusterReading::default()
        };
        if only_writer(&read, &["n1", "n2"]).is_err() != is_split {
            let guarantee = if is_split { "one-writer" } else { "progress" };
            violations.push(format!("{guarantee}: a settlement misjudges a writer ({source:?})"));
        }
        if !matches!(only_writer(&read, &["n1"]), Ok(Some("n1"))) {
            violations.push("progress: a settlement that ends n2 is refused".to_owned());
        }
    }
    violations
}
