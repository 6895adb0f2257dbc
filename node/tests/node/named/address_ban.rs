//! The targets and settings that `nftables` and `setban` refuse. A FAKE `nft` lists no tables.

use quorate_attest::remediation::Kind;
use serde_json::json;

use crate::common::adapter::{action_with, configured, try_prepare};

const NO_TABLES: &str = r#"["sh", "-c", "echo '{\"nftables\": []}'"]"#;

async fn prepare(table: &str, target: &str) -> Result<String, String> {
    let adapter = configured(Kind::BanPeer, table);
    let ban = action_with(Kind::BanPeer, target, &["ttl-ms 1000"]);
    let prepared = try_prepare(&*adapter, &ban).await.map_err(|refused| refused.to_string())?;
    Ok(prepared.witness.get("addresses").value().expect("addresses").to_owned())
}

fn nftables(command: &str) -> String {
    format!(
        "[adapter.nftables]\ncommand = {command}\n[adapter.nftables.members]\n\
         n1 = \"192.0.2.1:20333\"\nn2 = [\"192.0.2.2\", \"[2001:db8::2]:20333\"]\n\
         n3 = \"192.0.2.3:20333\"\nn4 = \"192.0.2.3:20334\""
    )
}

#[tokio::test]
async fn a_target_resolves_to_all_of_its_addresses() {
    for (target, addresses) in [
        ("member:n2", "192.0.2.2 2001:db8::2"),
        ("peer:n2", "192.0.2.2 2001:db8::2"),
        ("peer:192.0.2.9:20333", "192.0.2.9"),
        ("peer:::ffff:192.0.2.9", "192.0.2.9"),
        ("peer:[2001:db8::9]:20334", "2001:db8::9"),
    ] {
        assert_eq!(prepare(&nftables(NO_TABLES), target).await.as_deref(), Ok(addresses));
    }
}

#[tokio::test]
async fn a_target_that_cannot_be_banned_safely_is_refused_with_the_next_step() {
    for (target, advice) in [
        // The floor rules count a member only by its name.
        ("peer:192.0.2.2", "target member:n2 instead"),
        ("peer:::ffff:192.0.2.2", "target member:n2 instead"),
        ("member:n3", "shares 192.0.2.3 with n4"),
        ("member:n1", "own member"),
        ("member:n5", "add the P2P address of n5"),
        ("peer:192.0.2.9:22", "22 is not a P2P port"),
        ("peer:0.0.0.0", "not a host's address"),
        ("peer:7", "an IP address or a host name"),
        ("peer:192.0.2.0/24", "an IP address or a host name"),
        ("pubkey:02ab", "member:ID or peer:ADDRESS"),
    ] {
        let refused = prepare(&nftables(NO_TABLES), target).await.expect_err(target);
        assert!(refused.contains(advice), "{refused}");
    }
}

/// Returns the command of a FAKE `nft` whose table blocks 192.0.2.9 as `peer:192.0.2.9:20333`.
fn with_one_ban() -> String {
    let entry = json!({ "elem": { "val": "192.0.2.9", "comment": "peer:192.0.2.9:20333" } });
    let mut objects = vec![json!({ "rule": { "comment": "demo/n1" } }); 8];
    objects.extend([
        json!({ "table": { "name": "quorate" } }),
        json!({ "set": { "name": "ports", "elem": [20333, 20334] } }),
        json!({ "set": { "name": "banned4", "elem": [entry] } }),
    ]);
    format!(r#"["sh", "-c", 'echo "$0"', '{}']"#, json!({ "nftables": objects }))
}

#[tokio::test]
async fn an_unban_must_name_the_target_as_the_ban_did() {
    let adapter = configured(Kind::UnbanPeer, &nftables(&with_one_ban()));
    for (target, advice) in [
        ("peer:192.0.2.9", "it is banned as peer:192.0.2.9:20333"),
        ("peer:192.0.2.2", "target member:n2 instead"),
    ] {
        let unban = action_with(Kind::UnbanPeer, target, &[]);
        let refused = try_prepare(&*adapter, &unban).await.expect_err(target).to_string();
        assert!(refused.contains(advice), "{refused}");
    }
    let unban = action_with(Kind::UnbanPeer, "peer:192.0.2.9:20333", &[]);
    let prepared = try_prepare(&*adapter, &unban).await.expect("the same target");
    assert_eq!(prepared.witness.get("blocked").value(), Some("192.0.2.9"));
}

#[tokio::test]
async fn a_missing_program_privilege_or_cookie_is_named() {
    let setban =
        "[adapter.setban]\nurl = \"http://127.0.0.1:1\"\ncookie_file = \"/missing/.cookie\"";
    for (table, advice) in [
        (nftables(r#"["/missing/nft"]"#), "install nftables"),
        (nftables(r#"["false"]"#), "CAP_NET_ADMIN"),
        (setban.to_owned(), "cannot read /missing/.cookie"),
    ] {
        let refused = prepare(&table, "peer:192.0.2.9").await.expect_err(advice);
        assert!(refused.contains(advice), "{refused}");
    }
}
