//! The signed bytes and proofs that the browser verifies, as text. It trusts none of them.

use axum::extract::{Path, State};
use base64ct::{Base64, Encoding as _};
use quorate_attest::{export::export_leaf, number::LeafIndex};
use quorate_proto::pb::v1 as pb;

use super::{Board, error::PageError, source::PAGE_MAX};

type Text = Result<String, PageError>;

fn text(bytes: Vec<u8>) -> Text {
    String::from_utf8(bytes)
        .map_err(|error| PageError::unavailable(format!("the coordinator sent no text: {error}")))
}

async fn head(board: &Board) -> Result<pb::Head, PageError> {
    let request = pb::GetCheckpointRequest::default();
    Ok(board.source.get_checkpoint(request).await?.head.unwrap_or_default())
}

/// Returns the newest certified head.
pub(super) async fn checkpoint(State(board): State<Board>) -> Text {
    text(head(&board).await?.note)
}

/// Lists the index of each certified charter's last entry, one a line, from epoch 1 on.
pub(super) async fn charters(State(board): State<Board>) -> Text {
    let certified = head(&board).await?.size;
    let mut request = pb::ListChartersRequest { page_size: PAGE_MAX, ..Default::default() };
    let mut lines = String::new();
    loop {
        let page = board.source.list_charters(request.clone()).await?;
        let indexes = page.charters.iter().map(|charter| charter.leaf_index);
        lines.extend(indexes.filter(|index| *index < certified).map(|index| format!("{index}\n")));
        if page.next_page_token.is_empty() {
            return Ok(lines);
        }
        request.page_token = page.next_page_token;
    }
}

/// Returns the signed charter of an epoch, whole.
pub(super) async fn charter(State(board): State<Board>, Path(epoch): Path<u64>) -> Text {
    let request = pb::GetCharterRequest { epoch, consistency: 0, view: pb::View::Full.into() };
    text(board.source.get_charter(request).await?.charter.unwrap_or_default().note)
}

/// Returns the consistency proof between two sizes, one hash in base64 a line.
pub(super) async fn consistency(
    State(board): State<Board>,
    Path((from_size, to_size)): Path<(u64, u64)>,
) -> Text {
    let request = pb::GetConsistencyProofRequest { from_size, to_size, consistency: 0 };
    let hashes = board.source.get_consistency_proof(request).await?.hashes;
    Ok(hashes.iter().map(|hash| Base64::encode_string(hash) + "\n").collect())
}

/// Returns the next leaves from an index on, as lines of an export.
pub(super) async fn leaves(State(board): State<Board>, Path(from_index): Path<u64>) -> Text {
    let request = pb::ListLeavesRequest {
        page_size: PAGE_MAX,
        from_index,
        view: pb::View::Full.into(),
        ..Default::default()
    };
    let leaves = board.source.list_leaves(request).await?.leaves;
    let line = |leaf: &pb::Leaf| Some(export_leaf(LeafIndex::new(leaf.index).ok()?, &leaf.content));
    Ok(leaves.iter().filter_map(line).collect())
}
