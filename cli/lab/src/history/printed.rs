//! Finds the commands and flags that Quorate's output suggests, as a person would.
//!
//! Only this module reads Quorate's sentences. The operator takes every other value from JSON.

use quorate_ops::settle::NONE_HEARD;

use super::event::Event;
use super::refusal::Refusal;

/// The flags that a refusal may ask for, each with the number of its words.
const FLAGS: [(&str, usize); 4] =
    [("--accept-loss ", 2), ("--incarnation ", 2), (FORMER, 3), (SURVIVOR_DESTROYED, 1)];

/// The start of the flag that attests that a member's former host is off.
const FORMER: &str = "--param 'former=";

/// The flag that attests that the survivor of an earlier recovery is gone.
pub(super) const SURVIVOR_DESTROYED: &str = "--survivor-destroyed";

/// The evidence that a host is off.
const POWERED_OFF: &str = "attest:powered-off";
/// The evidence that it also stays off until the survivor has started.
const STAYS_OFF: &str = "attest:stays-off";

/// Lists the commands in `text`: those that begin a line, and those between backticks.
pub(super) fn commands(text: &str) -> impl Iterator<Item = &str> {
    let candidates = text.lines().flat_map(|line| {
        let own = line.trim_start();
        let own = own.strip_prefix("help ").unwrap_or(own).trim_start();
        [own].into_iter().chain(line.split('`').skip(1).step_by(2))
    });
    candidates.filter(|it| it.starts_with("quorate ")).map(|command| {
        let end = ["  #", ", on ", "; "].into_iter().filter_map(|it| command.find(it)).min();
        command[..end.unwrap_or(command.len())].trim_end()
    })
}

/// Returns whether `command` runs the subcommand `verb`, such as `recover plan`.
pub(super) fn is(command: &str, verb: &str) -> bool {
    let rest = command.strip_prefix("quorate ").and_then(|it| it.strip_prefix(verb));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
}

/// Returns the most complete command in `text` that runs `verb`.
pub(super) fn find<'a>(text: &'a str, verb: &str) -> Option<&'a str> {
    commands(text).filter(|it| is(it, verb)).max_by_key(|it| it.len())
}

/// Returns the word after `flag` in `command`.
fn value<'a>(command: &'a str, flag: &str) -> Option<&'a str> {
    command.split(' ').skip_while(|word| *word != flag).nth(1)
}

/// Lists the flags that the refusal in `text` asks for.
pub(super) fn requested_flags(text: &str) -> Vec<String> {
    if let Some(Refusal { message, help, .. }) = Refusal::read(text) {
        return flags_in(&format!("{message}\n{help}"));
    }
    let Some((_, refusal)) = text.rsplit_once("error: ") else { return Vec::new() };
    if let Some(at) = refusal.find("; add --confirm") {
        return Vec::from_iter(refusal[at + "; add ".len()..].lines().next().map(str::to_owned));
    }
    flags_in(refusal)
}

fn flags_in(refusal: &str) -> Vec<String> {
    let flag = |(start, words): (&str, usize)| {
        let rest = refusal[refusal.find(start)?..].split_whitespace();
        let flag = Vec::from_iter(rest.take(words)).join(" ");
        Some(flag.trim_end_matches([',', ';', '.', '`']).to_owned())
    };
    FLAGS.into_iter().filter_map(flag).collect()
}

/// Returns whether `command` already has the requested `flag`, with the same value.
pub(super) fn has_flag(command: &str, flag: &str) -> bool {
    command.contains(flag)
}

/// The thing that an attestation says has stopped.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stopped {
    Host,
    Member,
}

/// Lists the members about which `command` has an attestation.
pub(super) fn attestations(command: &str) -> impl Iterator<Item = (&str, Stopped)> {
    command.split(' ').filter_map(|word| {
        let (member, how) = word.split_once("=attest:")?;
        Some((member, if how.ends_with("off") { Stopped::Host } else { Stopped::Member }))
    })
}

/// Lists the kinds of attestation about hosts in the command or plan `text`.
pub(super) fn attestation_events(text: &str) -> Vec<Event> {
    let kinds = [(STAYS_OFF, Event::StaysOff), (POWERED_OFF, Event::PoweredOff)];
    kinds.into_iter().filter(|(how, _)| text.contains(*how)).map(|(_, event)| event).collect()
}

/// Makes `command` attest that the hosts which are off also stay off.
pub(super) fn staying_off(command: &str) -> String {
    command.replace(POWERED_OFF, STAYS_OFF)
}

/// Returns the member whose former host `flag` attests to be off.
pub(super) fn former_member(flag: &str) -> Option<&str> {
    Some(flag.strip_prefix(FORMER)?.split_once('/')?.0)
}

/// A command that a waiting proposal suggests, and that an operator can run without doing harm.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Remedy<'a> {
    /// The override of a rule that only rations actions.
    Override,
    /// A hold or a release on the host of this member.
    OnHost(&'a str),
    /// A command for an operator's machine.
    Plain,
}

/// Returns the first command in `line`, if it is a remedy.
pub(super) fn remedy(line: &str) -> Option<(&str, Remedy<'_>)> {
    let command = commands(line).next()?;
    let plain = ["decision ack", "budget reset", "vote approve", "proposal withdraw"];
    let remedy = if is(command, "override sign") {
        matches!(value(command, "--rule")?, "budget" | "gap" | "retry-cap")
            .then_some(Remedy::Override)?
    } else if is(command, "agent hold") || is(command, "agent release") {
        Remedy::OnHost(line.split_once(", on the host of ")?.1.trim().trim_start_matches("member:"))
    } else {
        plain.into_iter().any(|verb| is(command, verb)).then_some(Remedy::Plain)?
    };
    Some((command, remedy))
}

/// Returns the command in the output of `apply` that attests that the former host is off.
pub(super) fn former_host_attestation(text: &str) -> Option<&str> {
    commands(text).find(|command| command.ends_with("=attest:off"))
}

/// Returns the command in the output of `recover settle` that signs, with the two `--key` options.
pub(super) fn settlement_signing(text: &str, [first, second]: [&str; 2]) -> Option<String> {
    let sign = commands(text).find(|command| command.contains("FIRST_KEY"))?;
    Some(sign.replace("--key FIRST_KEY", first).replace("--key SECOND_KEY", second))
}

/// Returns whether the signers of a recovery plan promise to erase the old hosts.
pub(super) fn asks_for_wipe(plan: &str) -> bool {
    plan.contains("and wipe them") || plan.contains("then erased")
}

/// Returns whether `recover plan` has reached no agent.
pub(super) fn has_heard_no_agent(text: &str) -> bool {
    text.contains(NONE_HEARD)
}

/// Returns whether `recover verify` has nothing left to submit.
pub(super) fn is_submitted(text: &str) -> bool {
    text.contains("is submitted") || !has_error(text)
}

/// Returns whether `status` warns that a part of its page is missing.
pub(super) fn is_page_incomplete(stderr: &str) -> bool {
    stderr.contains("run `quorate status` again")
}

/// Returns the last line of progress in the output of a `--wait` that has timed out.
pub(super) fn unfinished_progress(text: &str) -> Option<String> {
    text.lines().rfind(|line| line.starts_with("decision ")).filter(|_| has_error(text)).map(gist)
}

/// Returns whether `agent start-member` has found its member running.
pub(super) fn was_running(text: &str) -> bool {
    text.contains("is already running")
}

/// Returns whether the outcome in `text` says where the replaced data is.
pub(super) fn names_copy(text: &str) -> bool {
    text.contains("the old data is in ")
}

/// Returns whether a command has printed an error.
pub(super) fn has_error(text: &str) -> bool {
    text.contains("error: ")
}

/// Returns the refusal in `text`, or else all of it, on one line.
pub(super) fn gist(text: &str) -> String {
    let refusal = text.rsplit_once("error: ").map_or(text, |(_, refusal)| refusal);
    Vec::from_iter(refusal.split_whitespace()).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_found_without_their_comments() {
        let text = "Add more with `quorate apply` or `etcdctl member add`.\nNext\n  \
                    quorate apply quorate.toml --key KEY  # and --own-ca\n    \
                    quorate agent hold --reason WHY, on the host of n2\n  \
                    help    quorate proposal show 9f; fix the cause\n";
        let expected = [
            "quorate apply",
            "quorate apply quorate.toml --key KEY",
            "quorate agent hold --reason WHY",
            "quorate proposal show 9f",
        ];
        assert_eq!(Vec::from_iter(commands(text)), expected);
        assert_eq!(find(text, "apply"), Some(expected[1]));
        assert_eq!(find(text, "agent ho"), None);
        assert_eq!(value(expected[2], "--reason"), Some("WHY"));
    }

    #[test]
    fn only_a_refusal_asks_for_flags() {
        for (text, flags) in [
            (
                "give --accept-loss 4\nerror: it needs a confirmation; add --confirm=kv \
                 --expect-answering 1\n  reason  NOT_CONFIRMED",
                vec!["--confirm=kv --expect-answering 1"],
            ),
            ("error: no; give --accept-loss 4+unknown.", vec!["--accept-loss 4+unknown"]),
            (
                r#"{"error":{"message":"no","help":"give --accept-loss 4"}}"#,
                vec!["--accept-loss 4"],
            ),
            ("warning: give --accept-loss 4", vec![]),
        ] {
            assert_eq!(requested_flags(text), flags, "{text}");
        }
    }

    #[test]
    fn no_remedy_overrides_a_safety_rule() {
        for (line, expected) in [
            ("quorate override sign --rule budget --proposal 9f", Some(Remedy::Override)),
            ("quorate override sign --rule min-healthy --proposal 9f", None),
            ("quorate agent release, on the host of member:n2", Some(Remedy::OnHost("n2"))),
            ("quorate agent hold --reason WHY, on the old host of n2", None),
            ("wait, or run `quorate decision ack 4`", Some(Remedy::Plain)),
        ] {
            assert_eq!(remedy(line).map(|(_, remedy)| remedy), expected, "{line}");
        }
    }

    #[test]
    fn signed_stops_are_not_attestations() {
        let command = "quorate proposal create declare-dead --dead n2=stop --dead n3=attest:off";
        assert_eq!(Vec::from_iter(attestations(command)), [("n3", Stopped::Host)]);
        assert_eq!(Vec::from_iter(attestations("n3=attest:stopped")), [("n3", Stopped::Member)]);
    }

    #[test]
    fn each_kind_of_attestation_is_counted_as_its_own_event() {
        let command = "quorate system start --dead n3=attest:powered-off";
        assert!(matches!(attestation_events(command)[..], [Event::PoweredOff]));
        assert!(matches!(attestation_events(&staying_off(command))[..], [Event::StaysOff]));
        assert!(attestation_events("quorate system start --dead n3=stop").is_empty());
    }
}
