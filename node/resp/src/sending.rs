//! Sends replies to a client that may still be sending requests.
//!
//! Many libraries send a whole pipeline before they read the first reply. A node that waited until its replies are taken would
//! leave the client waiting until its requests are, both for ever. So requests are taken in meanwhile, though not run.

use super::counter::Counter;
use bytes::BytesMut;
use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

/// By how much the buffer for requests grows at least.
const AT_ONCE: usize = 64 << 10;

/// Sends `replies`. Until all of them are taken, requests gather in `input`, up to about `input_max` bytes. `bytes_in` counts them.
/// `on_blocked` gets the size of both whenever the client has made progress and has to be waited for.
///
/// # Errors
/// The connection is broken.
pub async fn send(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    replies: &[u8],
    (input, input_max): (&mut BytesMut, usize),
    bytes_in: &Counter,
    mut on_blocked: impl FnMut(usize),
) -> io::Result<()> {
    let (mut left, mut is_open) = (replies, true);
    let mut reported = None;
    poll_fn(|cx| {
        let sent = poll_send(stream, &mut left, cx);
        while sent.is_pending() && is_open && input.len() < input_max {
            if input.len() == input.capacity() {
                input.reserve(AT_ONCE);
            }
            match pin!(stream.read_buf(input)).poll(cx) {
                Poll::Ready(Ok(bytes @ 1..)) => bytes_in.add(bytes as u64),
                // Whoever reads next finds the end, too.
                Poll::Ready(Ok(_) | Err(_)) => is_open = false,
                Poll::Pending => break,
            }
        }
        let progress = (left.len(), input.len());
        if sent.is_pending() && reported.replace(progress) != Some(progress) {
            on_blocked(replies.len() + input.len());
        }
        sent
    })
    .await
}

/// Writes what is `left`. TLS keeps the end of it that the socket has no room for.
fn poll_send(stream: &mut (impl AsyncWrite + Unpin), left: &mut &[u8], cx: &mut Context<'_>) -> Poll<io::Result<()>> {
    while !left.is_empty() {
        match ready!(Pin::new(&mut *stream).poll_write(cx, left))? {
            0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
            sent => *left = &left[sent..],
        }
    }
    Pin::new(stream).poll_flush(cx)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::time::Duration;
    use tokio::{
        io::{AsyncWriteExt, duplex},
        time::timeout,
    };

    #[tokio::test]
    async fn a_client_may_send_everything_before_it_reads() {
        const BYTES: usize = 300_000;
        let (mut near, mut far) = duplex(1_000);
        let client = tokio::spawn(async move {
            far.write_all(&vec![b'q'; BYTES]).await.expect("it is taken in");
            let mut replies = vec![0; BYTES];
            far.read_exact(&mut replies).await.expect("all replies");
            replies
        });
        let (mut input, bytes_in) = (BytesMut::new(), Counter::default());
        let replies = vec![b'r'; BYTES];
        let sent = send(&mut near, &replies, (&mut input, usize::MAX), &bytes_in, |_| {});
        timeout(Duration::from_secs(60), sent).await.expect("neither waits for the other").expect("sent");
        assert_eq!((client.await.expect("it ends"), input.len()), (replies, BYTES));
        assert_eq!(bytes_in.total(), BYTES as u64);
    }

    #[tokio::test]
    async fn a_stranger_is_not_listened_to_meanwhile() {
        let (mut near, mut far) = duplex(10);
        far.write_all(b"requests").await.expect("room");
        let (mut input, bytes_in) = (BytesMut::new(), Counter::default());
        assert!(send(&mut near, b"more than fits", (&mut input, 0), &bytes_in, |_| {}).now_or_never().is_none());
        assert!(input.is_empty());
        drop(far);
        assert!(send(&mut near, b"more", (&mut input, 0), &bytes_in, |_| {}).await.is_err());
    }
}
