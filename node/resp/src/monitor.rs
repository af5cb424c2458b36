//! Formats commands for `MONITOR`.

use super::{call::Call, command_table::Spec};
use bytes::Bytes;

/// Commands that are not shown, since their arguments contain passwords.
const SECRET: [&str; 2] = ["auth", "hello"];

/// How many bytes of an argument are shown.
const SHOWN_BYTES_MAX: usize = 1_024;

/// Sends a command to all monitoring connections in Redis's format: time, database, address, quoted words. Ids and
/// values are hashed, because an id is a bearer credential, unless the permissions allow to show them.
pub fn tell(call: &Call<'_>) {
    if SECRET.contains(&call.spec.name) {
        return;
    }
    let Some(selected) = &call.session.namespace else { return };
    let namespace = call.session.region().namespaces.get(&selected.id);
    let show = namespace
        .is_some_and(|namespace| (call.server.options.permissions)(namespace, call.session.client.peer.ip()).show_ids);
    let now = call.server.backend.now_ms();
    let mut line =
        format!("{}.{:03}000 [{} {}]", now / 1000, now % 1000, selected.database(), call.session.client.peer);
    for (at, word) in call.args.iter().enumerate() {
        line.push_str(" \"");
        if show || at == 0 || is_plain(call.spec, at) {
            line.push_str(&quoted(&word[..word.len().min(SHOWN_BYTES_MAX)]));
        } else {
            line.push_str(&call.server.hashed_id(word));
        }
        line.push('"');
    }
    call.server.hub.tell_monitors(Bytes::from(line));
}

/// Whether a word can be shown because it is the name of a subcommand.
fn is_plain(spec: &Spec, at: usize) -> bool {
    at == 1 && spec.name.contains('|')
}

/// Escapes bytes like Redis's `sdscatrepr`, without the surrounding quotes.
pub fn quoted(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for &byte in bytes {
        match byte {
            b'\\' | b'"' => text.extend(['\\', char::from(byte)]),
            b'\n' => text.push_str("\\n"),
            b'\r' => text.push_str("\\r"),
            b'\t' => text.push_str("\\t"),
            7 => text.push_str("\\a"),
            8 => text.push_str("\\b"),
            b' '..=b'~' => text.push(char::from(byte)),
            other => text.push_str(&format!("\\x{other:02x}")),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn bytes_are_quoted_as_redis_does() {
        assert_eq!(super::quoted(b"a\"\\\n\x01\xff~"), "a\\\"\\\\\\n\\x01\\xff~");
    }
}
