//! Packet loss, from the kernel's count of retransmissions. Late acknowledgements would not tell it from a busy peer.

use std::{os::fd::RawFd, time::Duration};
use tokio::time::Instant;

const WINDOW: Duration = Duration::from_secs(60);

/// Losses within a shorter time are one outage.
const SPREAD_MIN: Duration = Duration::from_secs(15);

/// The packet loss of one link.
#[derive(Clone, Copy, Debug, Default)]
pub struct PacketLoss {
    /// The share of packets that was lost in the last whole minute, unless they were lost in one burst.
    pub ratio: f64,
    began: Option<Instant>,
    first_loss: Option<Instant>,
    is_spread: bool,
    sent: u64,
    lost: u64,
}

impl PacketLoss {
    pub(super) fn note(&mut self, sent: u32, lost: u32, now: Instant) {
        (self.sent, self.lost) = (self.sent + u64::from(sent), self.lost + u64::from(lost));
        self.is_spread |= lost > 0 && *self.first_loss.get_or_insert(now) + SPREAD_MIN <= now;
        if *self.began.get_or_insert(now) + WINDOW <= now {
            let ratio = if self.is_spread { self.lost as f64 / self.sent.max(self.lost) as f64 } else { 0.0 };
            *self = Self { ratio, began: Some(now), ..Self::default() };
        }
    }
}

/// How many data packets a TCP socket has sent, and how many it had to send again. Both wrap.
pub(super) fn counters(socket: RawFd) -> Option<(u32, u32)> {
    // Positions in Linux's `struct tcp_info`, which only ever grows. `libc` lacks the later fields on some targets.
    const TOTAL_RETRANS: usize = 25;
    const DATA_SEGS_OUT: usize = 39;
    const DSACK_DUPS: usize = 54;
    let mut info = [0_u32; DSACK_DUPS + 1];
    let mut length = size_of_val(&info) as libc::socklen_t;
    // SAFETY: the kernel writes at most `length` bytes to `info`, and any bytes are valid there.
    #[allow(unsafe_code)]
    let result =
        unsafe { libc::getsockopt(socket, libc::IPPROTO_TCP, libc::TCP_INFO, info.as_mut_ptr().cast(), &mut length) };
    (result == 0).then(|| (info[DATA_SEGS_OUT], info[TOTAL_RETRANS].saturating_sub(info[DSACK_DUPS])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_loss_is_reported_and_one_outage_is_not() {
        let ratio = |lost: fn(u64) -> u32| {
            let (mut loss, began) = (PacketLoss::default(), Instant::now());
            (0..=12).for_each(|step| loss.note(100, lost(step), began + Duration::from_secs(5 * step)));
            loss.ratio
        };
        assert_eq!(ratio(|_| 1), 0.01);
        assert_eq!(ratio(|step| if step < 2 { 50 } else { 0 }), 0.0);
    }
}
