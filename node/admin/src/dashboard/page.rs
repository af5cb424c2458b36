//! The page itself. Who may look finds the first number in it, before any script has run.

use super::{HTML, Watcher, plain, safe};
use crate::{Node, admin};
use axum::{
    Extension,
    extract::ConnectInfo,
    http::{HeaderMap, header},
    response::{IntoResponse, Response},
};
use sojourn_core::access::Role;
use sojourn_gateway::connections::Peer;
use std::sync::Arc;

/// Where the page's scripts put figures. They replace what is there.
const EMPTY: &str = "<section id=\"figures\" aria-label=\"Statistics\"></section>";

/// `GET /dashboard`.
pub async fn page(
    node: Node,
    Extension(watcher): Extension<Arc<Watcher>>,
    ConnectInfo(Peer { address, .. }): ConnectInfo<Peer>,
    headers: HeaderMap,
) -> Response {
    let may_look = admin::caller(&node, &headers, address.ip()).await.is_ok_and(|caller| caller.role >= Role::Viewer);
    let Some(sessions) = watcher.sessions().filter(|_| may_look) else { return plain(&headers) };
    ([(header::CACHE_CONTROL, "no-store")], safe(HTML), with_number(super::FILES[0].2, sessions)).into_response()
}

fn with_number(page: &str, sessions: u64) -> String {
    let figure = format!("<div class=\"figure\"><dt>Sessions</dt><dd>{}</dd></div>", grouped(sessions));
    let section =
        format!("<section id=\"figures\" aria-label=\"Statistics\"><dl class=\"grid\">{figure}</dl></section>");
    page.replace(EMPTY, &section)
}

/// `1,234,567`, as the page's scripts write it.
fn grouped(number: u64) -> String {
    if number < 1_000 { number.to_string() } else { format!("{},{:03}", grouped(number / 1_000), number % 1_000) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_number_comes_with_the_page() {
        let page = with_number(super::super::FILES[0].2, 12_600_431);
        assert!(page.contains("<dt>Sessions</dt><dd>12,600,431</dd>"), "{page}");
        assert_eq!([0, 999, 1_000, 123_456].map(grouped), ["0", "999", "1,000", "123,456"]);
    }
}
