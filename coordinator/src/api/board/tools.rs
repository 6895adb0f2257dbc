//! The pages without data of their own: the verifier, its offline copy, and help.

use askama::Template;
use axum::{
    extract::State,
    http::header,
    response::{IntoResponse as _, Response},
};

use super::{
    Board, assets,
    error::{Page, PageError, render},
    frame::Frame,
};

#[derive(Template)]
#[template(path = "verify.html")]
struct VerifyPage {
    frame: Frame,
}

#[derive(Template)]
#[template(path = "offline.html")]
struct OfflinePage {
    style: &'static str,
    script: &'static str,
}

#[derive(Template)]
#[template(path = "help.html")]
struct HelpPage {
    frame: Frame,
}

pub(super) async fn verify(State(board): State<Board>) -> Page {
    render(&VerifyPage { frame: Frame::read(&board, "Verify").await? })
}

/// Returns the verifier as one file that needs no server.
pub(super) async fn offline() -> Result<Response, PageError> {
    let page = render(&OfflinePage { style: assets::STYLE, script: assets::SCRIPT.as_str() })?;
    let download = [(header::CONTENT_DISPOSITION, "attachment; filename=\"quorate-verify.html\"")];
    Ok((download, page).into_response())
}

pub(super) async fn help(State(board): State<Board>) -> Page {
    render(&HelpPage { frame: Frame::read(&board, "Help").await? })
}
