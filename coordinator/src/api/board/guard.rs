//! Protects the board in the browser: a strict content security policy, and a check of `Host`.

use std::{net::IpAddr, sync::Arc};

use axum::{
    Router,
    extract::{Request, State},
    http::{HeaderValue, StatusCode, header, uri::Authority},
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
};

const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

pub(super) async fn add_headers(mut response: Response) -> Response {
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Refuses requests for other hosts than the loopback names and `allowed`. A plain-text listener
/// needs this: any web site could otherwise point its own name at 127.0.0.1 and read the board.
pub(crate) fn local_hosts_only(router: Router, allowed: Vec<String>) -> Router {
    router.route_layer(middleware::from_fn_with_state(Arc::new(allowed), check_host))
}

async fn check_host(
    State(allowed): State<Arc<Vec<String>>>,
    request: Request,
    next: Next,
) -> Response {
    let named = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    let named = request.uri().authority().map(Authority::as_str).or(named);
    if named.is_some_and(|named| is_allowed(named, &allowed)) {
        return next.run(request).await;
    }
    let why = "the board does not answer for this host name; open it as localhost or 127.0.0.1, or \
               run `quorate board --allow-host NAME`\n";
    (StatusCode::FORBIDDEN, why).into_response()
}

fn is_allowed(authority: &str, allowed: &[String]) -> bool {
    let Ok(authority) = authority.parse::<Authority>() else { return false };
    let host = authority.host();
    host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
        || host.eq_ignore_ascii_case("localhost")
        || allowed.iter().any(|name| name.eq_ignore_ascii_case(host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_names_and_listed_ones_are_allowed() {
        let allowed = ["board.test".to_owned()];
        for host in ["localhost", "LOCALHOST:7710", "127.0.0.1:80", "[::1]:7710", "board.test:1"] {
            assert!(is_allowed(host, &allowed), "{host}");
        }
        for host in ["", "other.test", "localhost.other.test", "127.0.0.1.other.test", "10.0.0.1"] {
            assert!(!is_allowed(host, &allowed), "{host}");
        }
    }
}
