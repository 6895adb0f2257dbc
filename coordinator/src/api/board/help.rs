//! The page that explains the board.

use askama::Template;
use axum::extract::State;

use super::{
    Board,
    error::{Page, render},
    frame::Frame,
};

#[derive(Template)]
#[template(path = "help.html")]
struct HelpPage {
    frame: Frame,
}

pub(super) async fn help(State(board): State<Board>) -> Page {
    render(&HelpPage { frame: Frame::read(&board, "Help").await? })
}
