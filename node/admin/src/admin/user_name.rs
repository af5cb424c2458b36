//! Finds out which user a request means. Listings escape names, but operators also paste them as they are, and `CORP\x41` can be
//! either.

use super::{HttpError, Node};
use sojourn_cluster::backend::bulk::revocation_of;
use sojourn_core::{NamespaceId, query::Filter};
use sojourn_gateway::notation::{escape, unescape};

/// The user that `text` names. A name as listings show it always means the listed user.
pub(super) async fn resolve(node: &Node, namespace: NamespaceId, text: &str) -> Result<Vec<u8>, HttpError> {
    let (literal, decoded) = (text.as_bytes(), unescape(text));
    let shown = escape(&decoded);
    if decoded == literal || shown == text && is_known(node, namespace, &decoded).await? {
        return Ok(decoded);
    }
    // Nobody escapes plain ASCII. Decoding it would name an unrelated user once the intended one has no sessions.
    let is_needless = decoded.is_ascii() && shown != text && !decoded.iter().any(u8::is_ascii_control);
    Ok(if is_needless || is_known(node, namespace, literal).await? { literal.to_vec() } else { decoded })
}

async fn is_known(node: &Node, namespace: NamespaceId, user: &[u8]) -> Result<bool, HttpError> {
    let filter = Filter { user: Some(user.into()), ..Filter::default() };
    Ok(node.backend.count_sessions(namespace, filter).await?.sessions > 0
        || !revocation_of(&*node.backend, namespace, user).await?.counts.is_empty())
}
