//! The style sheet, the icon and the script, compiled into the program.

use axum::{
    extract::Path,
    http::header,
    response::{IntoResponse as _, Response},
};

use super::error::PageError;

const STYLE: &str = include_str!("../../../assets/board.css");
const ICON: &str = include_str!("../../../assets/icon.svg");
const SCRIPT: &str = include_str!("../../../assets/board.js");

pub(super) async fn asset(Path(name): Path<String>) -> Result<Response, PageError> {
    let (kind, body) = match name.as_str() {
        "board.css" => ("text/css; charset=utf-8", STYLE),
        "board.js" => ("text/javascript; charset=utf-8", SCRIPT),
        "icon.svg" => ("image/svg+xml", ICON),
        _ => return Err(PageError::not_found(format!("there is no asset {name}"))),
    };
    Ok(([(header::CONTENT_TYPE, kind)], body).into_response())
}
