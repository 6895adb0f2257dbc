//! The tables `[[test.event]]`: a system's own events for `quorate system test --everyday`.

use std::time::Duration;

use super::parse::Section;
use super::placeholder::OF_MEMBER;
use super::script::Script;
use super::settings::SystemFileError;

/// The keys of one table.
pub(super) const KEYS: &str =
    "name on needs flags prepare begin end lasts cause shows restarts changes_members";
const LASTS: Duration = Duration::from_secs(30);
const LASTS_MAX: Duration = Duration::from_mins(30);

/// The hosts on which an event's commands run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventHosts {
    /// One member that is not the writer.
    Follower,
    /// The primary or leader.
    Writer,
    /// Every member, at the same time.
    All,
}

/// A fault or a piece of maintenance that is particular to one system.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TestEvent {
    /// Its name in reports.
    pub name: String,
    /// The hosts on which it happens.
    pub on: EventHosts,
    /// The programs without which the event is skipped.
    pub needs: Vec<String>,
    /// Further flags of `init`.
    pub flags: Vec<String>,
    /// Runs on each host in turn, after `[test] create` and before `init`.
    pub prepare: Option<Script>,
    /// The commands that cause it.
    pub begin: Script,
    /// The cure that a person applies.
    pub end: Option<Script>,
    /// The time between the end of `begin` and the cure.
    pub lasts: Duration,
    /// The cause that `status` must give for a member.
    pub cause: Option<String>,
    /// A text that the output of `status` must contain.
    pub shows: Option<String>,
    /// Whether only a restart cures the members, so that Quorate may restart them.
    pub restarts: bool,
    /// Whether the system's member list differs afterwards. The event's one member may then stay out.
    pub changes_members: bool,
}

impl TestEvent {
    pub(super) fn scripts(&self) -> impl Iterator<Item = &Script> {
        self.prepare.iter().chain([&self.begin]).chain(&self.end)
    }
}

/// Reads the events of the table `test`.
pub(super) fn parse(test: &Section<'_>) -> Result<Vec<TestEvent>, SystemFileError> {
    let mut events = Vec::<TestEvent>::new();
    for table in test.tables("event", "test.event")? {
        let event = event(&table)?;
        if events.iter().any(|earlier| earlier.name == event.name) {
            return Err(table.refuse("name", "an earlier event has this name; choose another"));
        }
        events.push(event);
    }
    Ok(events)
}

fn event(table: &Section<'_>) -> Result<TestEvent, SystemFileError> {
    let name = table.need("name", table.string("name")?, "add one, such as \"flow-control\"")?;
    if name.starts_with('-') || !name.chars().all(|it| it.is_ascii_alphanumeric() || it == '-') {
        return Err(table.refuse("name", "write letters and digits, with hyphens between words"));
    }
    let choices = "\"follower\", \"writer\" or \"all\"";
    let on = table.value("on", choices, |value| match value.as_str()? {
        "follower" => Some(EventHosts::Follower),
        "writer" => Some(EventHosts::Writer),
        "all" => Some(EventHosts::All),
        _ => None,
    })?;
    let list = |key| table.strings(key).map(|all| all.into_iter().map(str::to_owned).collect());
    let begin = table.script("begin", OF_MEMBER)?;
    Ok(TestEvent {
        name: name.to_owned(),
        on: table.need("on", on, &format!("write {choices}"))?,
        needs: list("needs")?,
        flags: list("flags")?,
        prepare: table.script("prepare", OF_MEMBER)?,
        begin: table.need("begin", begin, "add the command that causes the event")?,
        end: table.script("end", OF_MEMBER)?,
        lasts: table.time("lasts", LASTS_MAX)?.unwrap_or(LASTS),
        cause: table.string("cause")?.map(str::to_owned),
        shows: table.string("shows")?.map(str::to_owned),
        changes_members: table.flag("changes_members")?.unwrap_or(false),
        restarts: table.flag("restarts")?.unwrap_or(false),
    })
}

#[cfg(test)]
mod tests {
    use super::super::TestCommands;
    use super::*;

    const TEST: &str = "write = 'touch {key}'\nread = 'ls'\n";
    const EVENT: &str = "[[event]]\nname = 'sealed'\non = 'all'\nbegin = 'seal {host}'\n";

    #[test]
    fn an_event_needs_only_a_name_its_hosts_and_a_beginning() {
        let events = TestCommands::parse("t", &format!("{TEST}{EVENT}")).unwrap().events;
        let [event] = &events[..] else { panic!("{events:?}") };
        assert_eq!((&*event.name, event.on, event.lasts), ("sealed", EventHosts::All, LASTS));
    }

    #[test]
    fn a_mistake_in_an_event_is_refused_with_its_line() {
        for (events, line, remedy) in [
            (EVENT.replace("'all'", "'leader'"), 5, "\"writer\""),
            (EVENT.replace("sealed", "a,b"), 4, "hyphens"),
            (EVENT.replace("begin", "end"), 3, "begin: it is missing"),
            (format!("{EVENT}lasts = 30"), 7, "in quotes"),
            (EVENT.repeat(2), 8, "an earlier event"),
        ] {
            let said = TestCommands::parse("t", &format!("{TEST}{events}")).unwrap_err().0;
            assert!(said.contains(&format!("line {line}:")) && said.contains(remedy), "{said}");
        }
    }
}
