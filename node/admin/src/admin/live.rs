//! `GET /v1/live`: what the dashboard shows, as a WebSocket. The first message is the whole picture, each further one a JSON merge
//! patch (RFC 7396) of what has changed.

use super::HttpError;
use crate::dashboard::Watcher;
use axum::{
    Extension,
    extract::ws::{Message, WebSocket, WebSocketUpgrade, rejection::WebSocketUpgradeRejection},
    http::{HeaderMap, HeaderName, StatusCode, header},
    response::Response,
};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{
    sync::broadcast::error::RecvError,
    time::{MissedTickBehavior, interval, sleep, timeout},
};

/// A browser answers pings, which keeps the connection from counting as idle.
const PING_EVERY: Duration = Duration::from_secs(20);

/// After this time the viewer has to connect anew, and so to pass the guard again: whoever is logged out sees no more.
const VIEW_MAX: Duration = Duration::from_secs(300);

/// A viewer that takes nothing for this long is gone.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// Viewers have nothing to say.
const MESSAGE_BYTES_MAX: usize = 1 << 10;

pub async fn live(
    Extension(watcher): Extension<Arc<Watcher>>,
    headers: HeaderMap,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, HttpError> {
    if !is_same_origin(&headers) {
        let error = "cross-origin WebSocket requests are not allowed";
        return Err(HttpError::new(StatusCode::FORBIDDEN, error, "open the dashboard at the node's own address"));
    }
    let not_one = |_| {
        HttpError::new(
            StatusCode::UPGRADE_REQUIRED,
            "this endpoint requires a WebSocket connection",
            "use `GET /v1/stats` for statistics over plain HTTP",
        )
    };
    let upgrade = upgrade.map_err(not_one)?.max_message_size(MESSAGE_BYTES_MAX);
    let watcher = Arc::downgrade(&watcher);
    Ok(upgrade.on_upgrade(move |socket| tell(socket, watcher)))
}

/// Browsers say which page opens a WebSocket, and let pages of other hosts do it. Other programs do not say.
fn is_same_origin(headers: &HeaderMap) -> bool {
    let text = |name: HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let Some(origin) = text(header::ORIGIN) else { return true };
    let from = origin.split_once("://").map(|(_, host)| host);
    from.is_some() && from == text(header::HOST)
}

/// Tells a viewer what changes until it leaves, its time is over, or the node stops.
async fn tell(mut socket: WebSocket, watcher: Weak<Watcher>) {
    let Some((whole, mut news)) = watcher.upgrade().map(|watcher| watcher.view()) else { return };
    let over = sleep(VIEW_MAX);
    tokio::pin!(over);
    let mut ping = interval(PING_EVERY);
    ping.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut next = Message::Text(whole);
    loop {
        let Ok(Ok(())) = timeout(SEND_TIMEOUT, socket.send(next)).await else { return };
        next = loop {
            tokio::select! {
                told = news.recv() => match told {
                    Ok(patch) => break Message::Text(patch),
                    // Too slow for single changes. The page connects anew and is told everything.
                    Err(RecvError::Lagged(_) | RecvError::Closed) => return,
                },
                said = socket.recv() => match said {
                    Some(Ok(Message::Close(_)) | Err(_)) | None => return,
                    Some(Ok(_)) => {}
                },
                _ = ping.tick() => break Message::Ping(Default::default()),
                () = &mut over => return,
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;

    #[test]
    fn only_the_nodes_own_page_may_look() {
        let asks = |origin: Option<&'static str>| {
            let origin = origin.map(|origin| (header::ORIGIN, HeaderValue::from_static(origin)));
            let host = (header::HOST, HeaderValue::from_static("127.0.0.1:7402"));
            is_same_origin(&HeaderMap::from_iter([host].into_iter().chain(origin)))
        };
        assert!(asks(Some("http://127.0.0.1:7402")) && asks(Some("https://127.0.0.1:7402")) && asks(None));
        for other in ["http://127.0.0.1:8080", "http://evil.example", "null", "", "127.0.0.1:7402"] {
            assert!(!asks(Some(other)), "{other}");
        }
    }
}
