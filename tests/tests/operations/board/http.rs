//! The board without a browser: who may read it, its headers, and bad requests.

use std::os::unix::process::CommandExt as _;

use quorate_harness::board::Board;
use quorate_harness::process::isolated;
use quorate_tests::deployment::Options;
use quorate_tests::wait;
use reqwest::RequestBuilder;
use serde_json::json;

use super::{Site, WITHIN, assert_has};

/// Returns the status, and the headers and body as text.
async fn fetch(request: RequestBuilder) -> (u16, String) {
    let response = request.send().await.expect("a response");
    let (status, headers) = (response.status().as_u16(), format!("{:?}", response.headers()));
    (status, headers + &response.text().await.expect("a body"))
}

/// Returns a client that trusts the deployment, and has no certificate.
fn anonymous(site: &Site) -> reqwest::Client {
    let authority = quorate_platform::tls::certificates(&site.deployment.root.join("ca.pem"));
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(authority.expect("a certificate"));
    let provider = quorate_platform::tls::provider();
    let tls =
        rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let tls = tls.expect("versions").with_root_certificates(roots).with_no_client_auth();
    reqwest::Client::builder().no_proxy().tls_backend_preconfigured(tls).build().expect("a client")
}

/// Waits until a page has `words`, and returns it.
async fn page_with(site: &Site, url: &str, words: &str) -> String {
    wait::until(words, WITHIN, async || {
        Some(fetch(site.client().get(url)).await.1).filter(|page| page.contains(words))
    })
    .await
}

/// A coordinator and a board without a pin claim nothing, and another charter makes all invalid.
async fn only_a_pinned_board_verifies(site: &Site, pinned: &Board, embedded: &str) {
    let stranger = site.deployment.root.join("stranger.leaf");
    std::fs::write(&stranger, &quorate_world::World::new().leaves[0]).expect("a file");
    let mispinned = site.board(&["--charter", &stranger.display().to_string()]);
    let unpinned = site.unpinned_board(&[]);
    let pin = site.deployment.charter.statement.id().to_string();
    for path in ["/", "/log", "/log/1"] {
        let page = page_with(site, &pinned.url(path), "✔ verified on this host").await;
        assert_has(&page, &["verifies decisions on this host", &pin]);
        let page = page_with(site, &mispinned.url(path), "✖ INVALID").await;
        assert_has(&page, &["does not verify", "does not contain the trusted charter"]);
        assert!(!page.contains("✔ verified"), "{page}");
        for url in [format!("{embedded}{path}"), unpinned.url(path)] {
            let page = page_with(site, &url, ">not verified<").await;
            assert_has(&page, &["Nothing on this page is verified", "quorate board --charter"]);
            assert!(!page.contains("✔ verified"), "{page}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn coordinators_and_the_command_serve_the_same_read_only_pages() {
    let site = Site::start(Options::of(3)).await;
    site.halt(1);
    site.deployment.certified(3).await;
    let (board, client) = (site.board(&[]), site.client());
    let embedded = format!("https://{}", site.deployment.coordinators[&1].endpoint.address);
    let token = site.deployment.coordinators[&1].folder.join("alertmanager.token");
    let token = std::fs::read_to_string(token).expect("init wrote a token");
    let alert = json!({"version": "4", "alerts": [{
        "status": "firing", "labels": {"alertname": "MemberDown", "quorate_target": "n2"},
        "annotations": {"summary": "n2 is <b>down"}, "startsAt": "2026-01-01T00:00:00Z",
    }]});
    let post =
        anonymous(&site).post(format!("{embedded}/api/v1/alertmanager")).bearer_auth(token.trim());
    assert_eq!(fetch(post.body(alert.to_string())).await.0, 200);
    wait::until("the draft", WITHIN, async || {
        fetch(client.get(board.url("/"))).await.1.contains("Drafts from alerts").then_some(())
    })
    .await;
    let cluster = format!("/clusters/{}", site.cluster);
    for base in [embedded.clone(), board.url("")] {
        for (path, status, words) in [
            ("/", 200, "service:s1"),
            (&cluster, 200, "service:s1"),
            ("/", 200, "data-testid=\"halted\""),
            ("/help", 200, "data-testid=\"verdict\""),
            ("/", 200, "n2 is &#60;b&#62;down"),
            ("/", 200, "<code>quorate draft approve "),
            ("/members", 200, "n3"),
            ("/incidents", 200, "decisions: 1"),
            ("/log?q=MAINTENANCE+o2&kind=decision", 200, "halt service:s1"),
            ("/log?q=nothing-has-this", 200, "No match"),
            ("/log/1", 200, "quorate-vote/v1"),
            ("/log/1.json", 200, "LEAF_KIND_DECISION"),
            ("/log/1.bin", 200, "quorate-decision/v1\n"),
            ("/log/1.tlog-proof", 200, "c2sp.org/tlog-proof@v1\n"),
            ("/drills", 200, "quorate drill run"),
            ("/help", 200, "Badges"),
            ("/assets/board.js", 200, "text/javascript"),
            ("/log/99", 400, "the log has 3 leaves"),
            ("/log/1.exe", 404, ".tlog-proof"),
            ("/proposals/xyz", 400, "id"),
            ("/clusters/%3Cscript%3E", 404, "no cluster &#60;script&#62;"),
        ] {
            let (found, text) = fetch(client.get(format!("{base}{path}"))).await;
            assert_eq!(found, status, "{base}{path}: {text}");
            assert_has(
                &text,
                &[words, "default-src 'none'; script-src 'self'", "nosniff", "no-referrer"],
            );
        }
        assert_eq!(fetch(client.post(format!("{base}/"))).await.0, 405);
    }

    only_a_pinned_board_verifies(&site, &board, &embedded).await;

    let (status, text) = fetch(anonymous(&site).get(format!("{embedded}/"))).await;
    assert!(status == 401 && !text.contains("service:s1"), "{status}: {text}");
    let (status, text) = fetch(client.get(board.url("/")).header("host", "other.test")).await;
    assert!(status == 403 && !text.contains(&site.cluster), "{status}: {text}");
    assert_has(&text, &["--allow-host"]);
    let taken = board.url("").replace("http://", "");
    for (listen, code, words) in [("0.0.0.0:0", 2, "loopback only"), (&taken, 1, "another port")] {
        let output = site.deployment.quorate("o1", &["board", "--listen", listen]);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert_has(&String::from_utf8_lossy(&output.stderr), &[words]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and curl"]
async fn another_user_of_the_host_reads_the_board_only_if_it_is_admitted() {
    let site = Site::start(Options::of(3)).await;
    let read_as_nobody = |board: &Board| {
        let mut curl = isolated("curl");
        curl.args(["-qs", "--noproxy", "*", &board.url("/help")]).current_dir("/").uid(65534);
        String::from_utf8_lossy(&curl.output().expect("curl runs").stdout).into_owned()
    };
    let refusal = read_as_nobody(&site.board(&[]));
    assert!(refusal.contains("--allow-uid 65534") && !refusal.contains("Badges"), "{refusal}");
    assert_has(&read_as_nobody(&site.board(&["--allow-uid", "65534"])), &["Badges"]);
}
