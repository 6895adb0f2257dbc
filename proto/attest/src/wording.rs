//! The decoder of released sentences.
//!
//! Some causes travel as text, because a released signature, message or file has no field for them.
//! Only this module reads such text; all other code branches on the values that it returns. Older
//! programs write and read the same sentences, so the tests below freeze them.
//!
//! Give a new cause a type or a field, never a sentence here.

mod first_step;

pub use self::first_step::FirstStep;
use crate::id::Digest;

/// The reason why an incident's file has no record of an outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MissingRecord {
    /// The report names no record.
    NoneNamed,
    /// The record is lost, and an operator has signed that off.
    Lost,
}

impl MissingRecord {
    /// Returns the reason that `text` states, or `None` for any other text.
    pub fn decode(text: &str) -> Option<Self> {
        [Self::NoneNamed, Self::Lost].into_iter().find(|reason| text == reason.sentence())
    }

    /// Returns the released sentence.
    pub const fn sentence(self) -> &'static str {
        match self {
            Self::NoneNamed => "the signed report names no record",
            Self::Lost => "no coordinator holds it, and an operator closes without it",
        }
    }
}

/// The start of the list of checks at the end of the reason that closes an incident.
pub(crate) const SIGN_OFF: &str = "(signed off: ";

/// The checks that the signed reason of a close signs off.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SignOff<'a> {
    Only(Vec<&'a str>),
    AllBut(Vec<&'a str>),
}

impl<'a> SignOff<'a> {
    pub(crate) fn decode(reason: &'a str) -> Self {
        let list = reason.strip_suffix(')').and_then(|rest| rest.rsplit_once(SIGN_OFF));
        let names: Vec<&str> =
            list.map(|(_, names)| names.split(' ').collect()).unwrap_or_default();
        match names.as_slice() {
            ["all", "but", except @ ..] => Self::AllBut(except.to_vec()),
            ["all", _, "checks"] => Self::AllBut(Vec::new()),
            _ => Self::Only(names),
        }
    }
}

/// The start of a record's note that holds measurements.
pub(crate) const SAMPLE_NOTE: &str = "measured at ";

/// Returns whether a record's `note` holds measurements, and not an adapter's remark.
pub fn is_sample(note: &str) -> bool {
    note.starts_with(SAMPLE_NOTE)
}

/// The start of the stored reason of a hold for a first or cold start. A digest follows.
pub const START_HOLD: &str = "cluster start ";

/// Returns the digest that a start cites, if `reason` belongs to a hold for that start.
pub fn start_of_hold(reason: &str) -> Option<Digest> {
    reason.strip_prefix(START_HOLD)?.parse().ok()
}

/// The end of the request for a permit, which a gate prints to its member's log.
pub const PERMIT_REQUEST_END: &str = "FIRST.permit SECOND.permit";

/// Returns `log` up to the end of a gate's request for a permit, if it has one.
pub fn permit_request(log: &str) -> Option<&str> {
    log.get(..log.find(PERMIT_REQUEST_END)? + PERMIT_REQUEST_END.len())
}

/// The text that a recovery plan stores for an agent whose address is unknown.
pub const NO_AGENT_ADDRESS: &str =
    "its address is unknown; add --agent ID=HOST:PORT or --agent-state FILE";

/// Returns why an agent was not heard, without any advice to name it by an option.
pub fn without_agent_options(why: &str) -> &str {
    why.split_once("; add --agent").map_or(why, |(cause, _)| cause)
}

/// The words in a refusal's message before the time at which the refusal ends.
pub const NEXT_ALLOWED: &str = "; next allowed ";

/// Returns a refusal's `message` up to the time at which the refusal ends.
pub fn without_next_allowed(message: &str) -> &str {
    // The first digit of the year tells a time from an operator's quoted words.
    message.split_once(&format!("{NEXT_ALLOWED}2")).map_or(message, |(cause, _)| cause)
}

/// Returns the first word of the fact `name` in a refusal's `facts`, which are `NAME=VALUE …`.
fn fact<'a>(facts: &'a str, name: &str) -> Option<&'a str> {
    facts.split(' ').find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
}

/// Returns whether a refusal by `rule` with `facts` only waits for an executor's preflight.
pub fn is_preflight_pending(rule: &str, facts: &str) -> bool {
    rule == "preflight" && fact(facts, "state") == Some("pending")
}

/// Lists the former hosts for which a refusal by `rule` with `facts` asks for an attestation.
pub fn unattested_hosts<'a>(rule: &str, facts: &'a str) -> Vec<&'a str> {
    let hosts = fact(facts, "hosts").filter(|_| rule == "former-hosts");
    hosts.into_iter().flat_map(|hosts| hosts.split(',')).collect()
}

/// Adds the quoted `option` to a suggested `command`, before any arguments that follow `--`.
pub fn with_option(command: &str, option: &str) -> String {
    match command.split_once(" -- ") {
        Some((options, arguments)) => format!("{options} {option} -- {arguments}"),
        None => format!("{command} {option}"),
    }
}

/// The content of a field that suggests a command, such as that of a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Suggestion {
    /// The field is empty.
    Nothing,
    /// The command that overrides a rule.
    Override,
    /// Any other command that runs as it stands.
    Command,
    /// A sentence, such as `quorate agent run, on the host of n2`.
    Prose,
}

impl Suggestion {
    /// Classifies `line`.
    pub fn decode(line: &str) -> Self {
        let line = line.replace(r"\'", "");
        let mut unquoted = line.split('\'').step_by(2);
        let is_prose = |part: &str| [", ", ";", "`", "…"].iter().any(|mark| part.contains(*mark));
        if line.is_empty() {
            Self::Nothing
        } else if !line.starts_with("quorate ") || unquoted.any(is_prose) {
            Self::Prose
        } else if line.starts_with("quorate override ") {
            Self::Override
        } else {
            Self::Command
        }
    }

    /// Returns whether a shell can run the line as it stands.
    pub const fn is_command(self) -> bool {
        matches!(self, Self::Override | Self::Command)
    }
}

/// Names the coordinator `id` in the `message` of a refusal that is local to it.
pub fn with_coordinator(id: u64, message: &str) -> String {
    format!("coordinator {id}: {message}")
}

/// Returns why a call to the coordinator `id` at `address` failed, without that id, that address and
/// the operating system's error number.
pub fn cause_of_failed_call<'a>(why: &'a str, id: u64, address: &str) -> &'a str {
    let why = why.rsplit_once(&format!("{address}: ")).map_or(why, |(_, cause)| cause);
    let why = why.strip_prefix(&with_coordinator(id, "")).unwrap_or(why);
    why.split_once(" (os error").map_or(why, |(cause, _)| cause)
}

/// Names `cluster` in the `summary` of a notification.
pub fn with_cluster(cluster: &str, summary: &str) -> String {
    format!("{cluster}: {summary}")
}

/// Undoes [`with_cluster`].
pub fn without_cluster<'a>(cluster: &str, summary: &'a str) -> &'a str {
    summary.strip_prefix(&with_cluster(cluster, "")).unwrap_or(summary)
}

/// Returns whether the `summary` of a notification already quotes its `command`.
pub fn quotes_command(summary: &str, command: &str) -> bool {
    summary.contains(&format!("`{command}`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sentences_of_an_incident_are_frozen() {
        for (reason, text) in [
            (MissingRecord::NoneNamed, "the signed report names no record"),
            (MissingRecord::Lost, "no coordinator holds it, and an operator closes without it"),
        ] {
            assert_eq!(MissingRecord::decode(text), Some(reason));
            assert_eq!(MissingRecord::decode(&format!("{text}.")), None);
        }
        for (reason, checks) in [
            ("repaired (signed off: a b)", SignOff::Only(vec!["a", "b"])),
            ("repaired (signed off: all but a)", SignOff::AllBut(vec!["a"])),
            ("repaired (signed off: all 9 checks)", SignOff::AllBut(Vec::new())),
            ("(signed off: a) repaired", SignOff::Only(Vec::new())),
        ] {
            assert_eq!(SignOff::decode(reason), checks);
        }
        assert_eq!(SAMPLE_NOTE, "measured at ");
        assert!(is_sample("measured at 9 times") && !is_sample("it was measured at once"));
    }

    #[test]
    fn the_sentences_in_holds_logs_and_plans_are_frozen() {
        let digest = Digest::of(b"start");
        assert_eq!(start_of_hold(&format!("cluster start {digest}")), Some(digest));
        assert_eq!(start_of_hold("cluster start failed"), None);

        assert_eq!(PERMIT_REQUEST_END, "FIRST.permit SECOND.permit");
        let request = "gate: n1 waits\n  quorate permit apply FIRST.permit SECOND.permit";
        assert_eq!(permit_request(&format!("{request}\ngate: n2 is silent")), Some(request));
        assert_eq!(permit_request("gate: n1 waits"), None);

        let stored = "its address is unknown; add --agent ID=HOST:PORT or --agent-state FILE";
        assert_eq!(NO_AGENT_ADDRESS, stored);
        assert_eq!(without_agent_options(stored), "its address is unknown");
        assert_eq!(without_agent_options("no answer; start it"), "no answer; start it");
    }

    #[test]
    fn the_messages_of_a_coordinator_are_frozen() {
        assert_eq!(without_next_allowed("used up; next allowed 2030-01-01T00:00:00Z"), "used up");
        assert_eq!(without_next_allowed("paused; next allowed soon"), "paused; next allowed soon");
        for why in ["coordinator 2: refused", "cannot connect to b:7700: refused (os error 111)"] {
            assert_eq!(cause_of_failed_call(why, 2, "b:7700"), "refused");
        }
        assert_eq!(without_cluster("kv", "kv: n1 is down"), "n1 is down");
        assert_eq!(without_cluster("kv", "kv is down"), "kv is down");
        assert!(quotes_command("n1 is down; run `quorate status`", "quorate status"));
        assert!(!quotes_command("run `quorate status --check`", "quorate status"));
        for (line, suggestion) in [
            ("", Suggestion::Nothing),
            ("quorate override sign --rule floor --print > override.note", Suggestion::Override),
            (r"quorate restart n1 --reason 'it'\''s slow, very'", Suggestion::Command),
            ("quorate agent run, on the host of n2", Suggestion::Prose),
            ("add peers, or run `quorate override sign`", Suggestion::Prose),
        ] {
            assert_eq!(Suggestion::decode(line), suggestion, "{line}");
        }
    }

    #[test]
    fn the_facts_of_a_refusal_are_frozen() {
        assert!(is_preflight_pending("preflight", "agent=net/agent/n1 state=pending"));
        assert!(!is_preflight_pending("preflight", "state=failed cause=it has state=pending"));
        assert!(!is_preflight_pending("floor", "state=pending"));
        assert_eq!(unattested_hosts("former-hosts", "hosts=n1/0a,n2/0b"), ["n1/0a", "n2/0b"]);
        assert!(unattested_hosts("floor", "hosts=n1/0a").is_empty());
    }
}
