//! A stateful firewall that has lost its connection table. Pure.

use std::collections::BTreeSet;

const TCP: u8 = 6;
const SYN: u8 = 0x02;
const RST: u8 = 0x04;

/// What happens to the connections that were open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disconnect {
    /// Their packets vanish.
    Forget,
    Reset,
}

/// Filters both directions of a link.
pub struct Firewall {
    policy: Disconnect,
    /// Address and port of both ends, sorted.
    known: BTreeSet<[[u8; 6]; 2]>,
}

impl Firewall {
    pub fn new(policy: Disconnect) -> Self {
        Self { policy, known: BTreeSet::new() }
    }

    /// Whether an IPv4 packet from the kernel passes. It may be turned into a reset.
    pub fn admit(&mut self, packet: &mut [u8]) -> bool {
        let header_bytes = usize::from(packet[0] & 0xf) * 4;
        let (ip, tcp) = packet.split_at_mut(header_bytes);
        if ip[9] != TCP || tcp.len() < 20 {
            return true;
        }
        let mut ends = [(12, 0), (16, 2)].map(|(a, p)| [ip[a], ip[a + 1], ip[a + 2], ip[a + 3], tcp[p], tcp[p + 1]]);
        ends.sort_unstable();
        if tcp[13] & SYN == 0 && !self.known.contains(&ends) {
            match self.policy {
                Disconnect::Forget => return false,
                // Once is enough: the receiver's kernel answers later packets with a reset of its own.
                Disconnect::Reset => set_reset(tcp),
            }
        }
        self.known.insert(ends);
        true
    }
}

/// Sets the flag, and adds it to the one's complement checksum.
fn set_reset(tcp: &mut [u8]) {
    let (sum, carry) = (!u16::from_be_bytes([tcp[16], tcp[17]])).overflowing_add(u16::from(RST & !tcp[13]));
    tcp[13] |= RST;
    tcp[16..18].copy_from_slice(&(!(sum + u16::from(carry))).to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packet(from: u8, to: u8, flags: u8) -> [u8; 40] {
        let mut bytes = [0; 40];
        (bytes[0], bytes[9], bytes[21], bytes[23], bytes[33], bytes[37]) = (0x45, TCP, from, to, flags, 0x20 - flags);
        bytes
    }

    #[test]
    fn only_new_connections_pass_and_in_both_directions() {
        let mut firewall = Firewall::new(Disconnect::Forget);
        let packets = [packet(1, 9, 0), packet(2, 9, SYN), packet(9, 2, 0), packet(9, 1, 0)];
        assert_eq!(packets.map(|mut packet| firewall.admit(&mut packet)), [false, true, true, false]);
    }

    #[test]
    fn an_old_connection_is_reset_once_with_a_valid_checksum() {
        let (mut firewall, mut packets) = (Firewall::new(Disconnect::Reset), [packet(1, 9, 0); 2]);
        assert!(packets.iter_mut().all(|packet| firewall.admit(packet)));
        assert_eq!(packets, [packet(1, 9, RST), packet(1, 9, 0)]);
    }
}
