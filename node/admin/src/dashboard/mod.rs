//! The dashboard: a page for browsers, inside the binary, and the watcher that finds out what it shows.
//!
//! The page is plain HTML, CSS and JavaScript modules, without a build step and without other hosts. It holds nothing secret;
//! figures come from `/v1/live`, and the first one with the page, behind the guard.

mod breakdown;
mod history;
mod manual;
mod page;
mod patch;
mod picture;
mod region_stats;
mod ring;
mod sources;
mod watcher;

pub(super) use page::page;
pub(super) use watcher::Watcher;

use axum::{
    Router,
    http::{HeaderMap, HeaderValue, StatusCode, header},
    response::{IntoResponse, Redirect, Response},
    routing::get,
};

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const MARKDOWN: &str = "text/markdown; charset=utf-8";
const SVG: &str = "image/svg+xml";

/// The path, the media type and the text of each file.
const FILES: [(&str, &str, &str); 27] = [
    ("/dashboard", HTML, include_str!("assets/index.html")),
    ("/dashboard/manual", HTML, include_str!("assets/manual.html")),
    ("/dashboard/style.css", CSS, include_str!("assets/style.css")),
    ("/dashboard/icon.svg", SVG, include_str!("assets/icon.svg")),
    ("/dashboard/main.js", SCRIPT, include_str!("assets/main.js")),
    ("/dashboard/actions.js", SCRIPT, include_str!("assets/actions.js")),
    ("/dashboard/alerts.js", SCRIPT, include_str!("assets/alerts.js")),
    ("/dashboard/api.js", SCRIPT, include_str!("assets/api.js")),
    ("/dashboard/changes.js", SCRIPT, include_str!("assets/changes.js")),
    ("/dashboard/charts.js", SCRIPT, include_str!("assets/charts.js")),
    ("/dashboard/dialog.js", SCRIPT, include_str!("assets/dialog.js")),
    ("/dashboard/dom.js", SCRIPT, include_str!("assets/dom.js")),
    ("/dashboard/figures.js", SCRIPT, include_str!("assets/figures.js")),
    ("/dashboard/format.js", SCRIPT, include_str!("assets/format.js")),
    ("/dashboard/health.js", SCRIPT, include_str!("assets/health.js")),
    ("/dashboard/history.js", SCRIPT, include_str!("assets/history.js")),
    ("/dashboard/incidents.js", SCRIPT, include_str!("assets/incidents.js")),
    ("/dashboard/land.js", SCRIPT, include_str!("assets/land.js")),
    ("/dashboard/load.js", SCRIPT, include_str!("assets/load.js")),
    ("/dashboard/manual.js", SCRIPT, include_str!("assets/manual.js")),
    ("/dashboard/markdown.js", SCRIPT, include_str!("assets/markdown.js")),
    ("/dashboard/node-charts.js", SCRIPT, include_str!("assets/node-charts.js")),
    ("/dashboard/nodes.js", SCRIPT, include_str!("assets/nodes.js")),
    ("/dashboard/overview.js", SCRIPT, include_str!("assets/overview.js")),
    ("/dashboard/table.js", SCRIPT, include_str!("assets/table.js")),
    ("/dashboard/users.js", SCRIPT, include_str!("assets/users.js")),
    ("/dashboard/world.js", SCRIPT, include_str!("assets/world.js")),
];

/// Only files of this page run, and it talks to its own node only. No form is sent by the browser itself: without its script, a
/// password would end up in a URL.
const SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                               form-action 'none'; base-uri 'none'; frame-ancestors 'none'";

/// The files that the page needs, and the runbooks. Everybody may have them, also while the node starts.
pub(super) fn routes<S: Clone + Send + Sync + 'static>() -> Router<S> {
    let manual = manual::PAGES.into_iter().map(|(path, text)| (path, MARKDOWN, text));
    let redirects = manual::MOVED.into_iter().fold(Router::<S>::new(), |router, (name, folder)| {
        // Relative, so that it also holds behind a proxy that adds a prefix.
        let redirect = Redirect::permanent(&format!("{folder}/{name}"));
        router.route(&format!("/dashboard/docs/{name}"), get(move || std::future::ready(redirect.clone())))
    });
    FILES.into_iter().skip(1).chain(manual).fold(redirects, |router, (path, media_type, text)| {
        let tag = tag(text);
        router.route(path, get(async move |headers: HeaderMap| file(&headers, media_type, &tag, text)))
    })
}

/// The page without any figures.
pub(super) fn plain(headers: &HeaderMap) -> Response {
    let (_, media_type, text) = FILES[0];
    file(headers, media_type, &tag(text), text)
}

fn tag(text: &str) -> String {
    format!("\"{:016x}\"", crc::Crc::<u64>::new(&crc::CRC_64_XZ).checksum(text.as_bytes()))
}

fn file(headers: &HeaderMap, media_type: &'static str, tag: &str, text: &'static str) -> Response {
    let known = headers.get(header::IF_NONE_MATCH).and_then(|tags| tags.to_str().ok()).unwrap_or_default();
    // Another build has other files under the same names, so browsers ask each time.
    let about = [(header::ETAG, tag), (header::CACHE_CONTROL, "no-cache")];
    if known.split(',').any(|known| known.trim().trim_start_matches("W/") == tag) {
        return (StatusCode::NOT_MODIFIED, about).into_response();
    }
    (about, safe(media_type), text).into_response()
}

/// The headers by which a browser takes a file for what it is, and for nothing else.
fn safe(media_type: &'static str) -> [(header::HeaderName, &'static str); 4] {
    [
        (header::CONTENT_TYPE, media_type),
        (header::CONTENT_SECURITY_POLICY, SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ]
}

/// Whether somebody looks with a browser, and not with a program that wants plain text.
pub(super) fn is_browser(headers: &HeaderMap) -> bool {
    headers.get(header::ACCEPT).is_some_and(|accept: &HeaderValue| accept.as_bytes().starts_with(b"text/html"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asking(name: header::HeaderName, value: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(name, HeaderValue::from_static(value))])
    }

    #[test]
    fn a_file_is_sent_once() {
        let answer = |headers: &HeaderMap| file(headers, HTML, "\"7\"", "text");
        let first = answer(&HeaderMap::new());
        assert_eq!(
            (first.status(), &first.headers()[header::ETAG]),
            (StatusCode::OK, &HeaderValue::from_static("\"7\""))
        );
        assert_eq!(answer(&asking(header::IF_NONE_MATCH, "\"6\", W/\"7\"")).status(), StatusCode::NOT_MODIFIED);
        assert_eq!(answer(&asking(header::IF_NONE_MATCH, "\"6\"")).status(), StatusCode::OK);
    }

    #[test]
    fn browsers_are_told_by_what_they_want_most() {
        assert!(is_browser(&asking(header::ACCEPT, "text/html,application/xhtml+xml,*/*;q=0.8")));
        assert!(!is_browser(&asking(header::ACCEPT, "*/*")) && !is_browser(&HeaderMap::new()));
    }

    #[test]
    fn the_page_needs_nothing_but_its_own_files() {
        for (path, _, text) in FILES {
            let foreign = text.split("http").skip(1).filter(|rest| rest.starts_with("://") || rest.starts_with("s://"));
            let foreign: Vec<&str> = foreign.filter(|rest| !rest.starts_with("://www.w3.org/2000/svg")).collect();
            assert!(foreign.is_empty(), "{path} names another host: {foreign:?}");
            assert!(
                !text.contains("innerHTML") && !text.contains(" style=\"") && !text.contains("onclick=\""),
                "{path}"
            );
            // Every module that is imported is there, and the page loads it at once instead of one after the other.
            for name in text.split("from \"./").skip(1).filter_map(|rest| rest.split('"').next()) {
                assert!(
                    FILES.iter().any(|(other, ..)| *other == format!("/dashboard/{name}")),
                    "{path} imports {name}"
                );
                let (page, link) = match path {
                    "/dashboard/manual.js" | "/dashboard/markdown.js" => (FILES[1].2, format!("href=\"{name}\"")),
                    _ => (FILES[0].2, format!("href=\"dashboard/{name}\"")),
                };
                assert!(page.contains(&link), "{name} is not preloaded");
            }
        }
    }
}
