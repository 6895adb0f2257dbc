//! The system's own member list, as a reading prints it: `NAME [votes=N] [arbiter] [self]`.

use quorate_attest::id::{MemberId, Word};
use quorate_attest::reading::health::{Health, Peer};

/// Parses the entries that the member `own` has printed.
pub(super) fn parse<'a>(
    entries: impl Iterator<Item = &'a str>,
    own: &MemberId,
) -> Result<Vec<Peer>, String> {
    let entries = entries.filter(|entry| !entry.trim().is_empty());
    let mut peers = Vec::new();
    for (number, text) in (1..).zip(entries) {
        peers.push(entry(text, own).ok_or_else(|| {
            format!("member {number} of its list is not NAME [votes=NUMBER] [arbiter] [self]")
        })?);
    }
    if peers.len() > Health::PEERS_MAX {
        return Err(format!("it lists over {} members; list only the voters", Health::PEERS_MAX));
    }
    peers.sort_by(|left, right| left.name.cmp(&right.name));
    // A system may list a restarted member twice for a moment.
    peers.dedup_by(|left, right| left.name == right.name);
    Ok(peers)
}

fn entry(text: &str, own: &MemberId) -> Option<Peer> {
    let mut words = text.split_whitespace();
    let name = words.next().filter(|name| name.parse::<Word>().is_ok())?;
    let mut peer = Peer::new(name, 1);
    peer.address = name.contains([':', '.']).then(|| name.to_owned());
    for word in words {
        match word {
            "arbiter" => peer.is_arbiter = true,
            "self" => peer.member = Some(own.clone()),
            _ => peer.votes = word.strip_prefix("votes=")?.parse().ok()?,
        }
    }
    Some(peer)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(printed: &str) -> Result<Vec<Peer>, String> {
        parse(printed.lines(), &"n1".parse().unwrap())
    }

    #[test]
    fn entries_are_sorted_and_have_one_vote_by_default() {
        let peers = list("x self votes=2\nb:1\nb:1\n\nc:2 votes=0\nc:3 arbiter").unwrap();
        let found = peers.iter().map(|peer| {
            (&*peer.name, peer.votes, peer.is_arbiter, peer.member.as_ref().map(MemberId::as_str))
        });
        let expected = [
            ("b:1", 1, false, None),
            ("c:2", 0, false, None),
            ("c:3", 1, true, None),
            ("x", 2, false, Some("n1")),
        ];
        assert_eq!(Vec::from_iter(found), expected);
    }

    #[test]
    fn a_malformed_or_long_list_is_refused() {
        assert!(list("a\nb votes=many").unwrap_err().starts_with("member 2 "));
        assert!(list(&"a\n".repeat(65)).unwrap_err().contains("over 64"));
    }
}
