//! The style sheet, the icon and the script, compiled into the program.

use std::sync::LazyLock;

use axum::{
    extract::Path,
    http::header,
    response::{IntoResponse as _, Response},
};

use super::error::PageError;

pub(super) const STYLE: &str = include_str!("../../../assets/board.css");
const ICON: &str = include_str!("../../../assets/icon.svg");

/// The script's modules. Each imports only from those before it, on single lines.
const MODULES: [&str; 9] = [
    include_str!("../../../assets/crypto.js"),
    include_str!("../../../assets/formats.js"),
    include_str!("../../../assets/charter.js"),
    include_str!("../../../assets/decision.js"),
    include_str!("../../../assets/certificate.js"),
    include_str!("../../../assets/walk.js"),
    include_str!("../../../assets/trust.js"),
    include_str!("../../../assets/verify.js"),
    include_str!("../../../assets/live.js"),
];

/// The modules as one, which also runs inline in a saved page, where nothing can be imported.
pub(super) static SCRIPT: LazyLock<String> = LazyLock::new(|| {
    let lines = MODULES.iter().flat_map(|module| module.split_inclusive('\n'));
    lines.filter(|line| !line.starts_with("import ")).collect()
});

pub(super) async fn asset(Path(name): Path<String>) -> Result<Response, PageError> {
    let (kind, body) = match name.as_str() {
        "board.css" => ("text/css; charset=utf-8", STYLE),
        "board.js" => ("text/javascript; charset=utf-8", SCRIPT.as_str()),
        "icon.svg" => ("image/svg+xml", ICON),
        _ => return Err(PageError::not_found(format!("there is no asset {name}"))),
    };
    Ok(([(header::CONTENT_TYPE, kind)], body).into_response())
}
