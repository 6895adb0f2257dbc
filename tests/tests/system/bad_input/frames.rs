//! Faults in gRPC's five-byte message prefix.

use quorate_platform::identity::Role;
use quorate_proto::pb::v1::{Consistency, GetStatusRequest};
use tonic::Code;
use tonic::codegen::http::StatusCode;

use crate::bad_input::raw::{Answer, post, tls};
use crate::bad_input::site::{Delta, Site};

const STATUS: &str = "/quorate.v1.Status/GetStatus";
const VOTE: &str = "/quorate.v1.Votes/SubmitVote";

/// A message behind a flag and a length of any truth.
fn framed(flag: u8, length: u32, message: &[u8]) -> Vec<u8> {
    [&[flag][..], &length.to_be_bytes(), message].concat()
}

fn honest(message: &[u8]) -> Vec<u8> {
    framed(0, u32::try_from(message.len()).expect("a small one"), message)
}

/// A group within a group, so many times: what a recursive decoder would follow to the end of its stack.
fn nested(depth: usize) -> Vec<u8> {
    let (begin, end) = (vec![0x7b; depth], vec![0x7c; depth]);
    [begin, end].concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frame_with_a_false_header_is_refused() {
    let mut site = Site::begin().await;
    let reader = site.issue(Role::Reader, "frames");
    let operator = site.issue(Role::Operator, &site.deployment.operators[0]);
    let before = site.status().await;
    let stale = GetStatusRequest { consistency: Consistency::Stale.into(), with_hashes: false };
    let stale = prost::Message::encode_to_vec(&stale);
    let twice = [&[0x08, 1][..], &stale].concat();
    let gzip = [("grpc-encoding", "gzip")];
    type Row<'a> = (&'a str, &'a str, Vec<u8>, &'a [(&'a str, &'a str)], Code);
    let rows: Vec<Row<'_>> = vec![
        ("4 GiB announced", VOTE, framed(0, u32::MAX, b"x"), &[], Code::OutOfRange),
        ("a byte above the limit announced", VOTE, framed(0, 65_537, b""), &[], Code::OutOfRange),
        ("a message that ends early", VOTE, framed(0, 100, b"short"), &[], Code::Internal),
        ("half of the five bytes", VOTE, vec![0, 0], &[], Code::Internal),
        ("no message", VOTE, Vec::new(), &[], Code::Internal),
        ("a compressed one without a word of it", VOTE, framed(1, 0, b""), &[], Code::Internal),
        ("a flag that does not exist", VOTE, framed(7, 0, b""), &[], Code::Internal),
        ("gzip", VOTE, honest(&stale), &gzip, Code::Unimplemented),
        ("200 groups in each other", VOTE, honest(&nested(200)), &[], Code::Internal),
        ("a group that never ends", VOTE, honest(&[0x7b; 9]), &[], Code::Internal),
        (
            "bytes behind the message",
            STATUS,
            honest(&[&stale[..], &[0]].concat()),
            &[],
            Code::Internal,
        ),
        ("a single field twice: the last one counts", STATUS, honest(&twice), &[], Code::Ok),
        ("two messages", STATUS, honest(&stale).repeat(2), &[], Code::Internal),
        (
            "a second message that is none",
            STATUS,
            [honest(&stale), honest(b"\xff")].concat(),
            &[],
            Code::Internal,
        ),
    ];
    for (what, path, body, headers, code) in rows {
        let caller = if path == VOTE { &operator } else { &reader };
        let stream = tls(caller, b"h2", site.door()).await.expect("a connection");
        let answer = post(stream, path, body, headers).await;
        let answer = answer.unwrap_or_else(|error| panic!("{what}: {error}"));
        assert_eq!(answer, Answer { http: StatusCode::OK, code: Some(code) }, "{what}");
    }
    site.left("frames", Delta::Untouched, &before).await;
    site.is_well().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_header_list_is_refused() {
    let mut site = Site::begin().await;
    let reader = site.issue(Role::Reader, "headers");
    let long = "x".repeat(17 * 1024);
    let stream = tls(&reader, b"h2", site.door()).await.expect("a connection");
    let answer = post(stream, STATUS, honest(b""), &[("x-long", &long)]).await;
    let refused = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
    assert_eq!(answer.expect("an answer"), Answer { http: refused, code: None });
    site.is_well().await;
}
