//! The stored forms that format 14 has released: a [`Login`] is labels with reserved names, and a [`Ban`] an absolute deadline.
//!
//! The engine's rows have no version, and digests must agree between releases. So logs, messages, rows, digests and exports all keep
//! these forms, and convert them here.

use super::{Ban, EndCause, Login, Origin};
use crate::{
    ids::{NEVER, RegionId, Stamp},
    session::{Owner, Record},
};
use std::collections::BTreeMap;

// In the order of their bytes.
const ANONYMOUS_UNTIL: &[u8] = b"sojourn:anonymous-until";
const CREATED: &[u8] = b"sojourn:created";
const ENDED_BY: &[u8] = b"sojourn:ended-by";
const FORMER_CREATED: &[u8] = b"sojourn:former-created";
const FORMER_EXPIRED: &[u8] = b"sojourn:former-expired";
const LOGIN: &[u8] = b"sojourn:login";
const LOGOUT_EPOCHS: &[u8] = b"sojourn:logouts";
const NAMED: &[u8] = b"sojourn:named";
const ORIGIN: &[u8] = b"sojourn:origin";

/// A region and its epoch.
const EPOCH_BYTES: usize = 10;

impl Ban {
    fn stored_deadline(self) -> Stamp {
        match self {
            Self::All => NEVER - 1,
            Self::Logins => NEVER - 2,
            Self::Saves => NEVER - 3,
        }
    }
}

impl Record {
    /// Its absolute deadline as it is stored.
    pub fn stored_deadline(&self) -> Stamp {
        self.ban.map_or(self.absolute_deadline, Ban::stored_deadline)
    }

    /// Converts a record whose absolute deadline is as it was stored.
    #[must_use]
    pub fn with_stored_ban(self) -> Self {
        let ban =
            [Ban::All, Ban::Logins, Ban::Saves].into_iter().find(|it| it.stored_deadline() == self.absolute_deadline);
        if ban.is_some() { Self { ban, absolute_deadline: NEVER, ..self } } else { self }
    }
}

impl Owner {
    /// Adds a label as it is stored. One with a reserved name stays a label unless it would be written back byte for byte.
    pub fn add_stored_label(&mut self, name: &[u8], value: &[u8]) {
        if self.login.read_label(name, value) {
            self.labels.remove(name);
        } else {
            self.labels.insert(name.into(), value.into());
        }
    }

    /// Visits the labels as they are stored, in the order of their names.
    pub fn for_each_stored_label(&self, mut visit: impl FnMut(&[u8], &[u8])) {
        let mut labels = self.labels.iter().peekable();
        self.login.for_each_label(|name, value| {
            while let Some((other, text)) = labels.next_if(|(other, _)| ***other <= *name) {
                if **other != *name {
                    visit(other, text);
                }
            }
            visit(name, value);
        });
        labels.for_each(|(name, value)| visit(name, value));
    }

    /// How many there are.
    pub fn stored_label_count(&self) -> u64 {
        let mut count = 0;
        self.for_each_stored_label(|_, _| count += 1);
        count
    }
}

impl Login {
    /// Whether a label has one of the names, which a client therefore cannot set.
    pub(crate) fn is_label(name: &[u8]) -> bool {
        [ANONYMOUS_UNTIL, CREATED, ENDED_BY, FORMER_CREATED, FORMER_EXPIRED, LOGIN, LOGOUT_EPOCHS, NAMED, ORIGIN]
            .contains(&name)
    }

    fn for_each_label(&self, mut visit: impl FnMut(&[u8], &[u8])) {
        let Self {
            created_at,
            logged_in_at,
            named_at,
            anonymous_until,
            former_expired_at,
            former_created_at,
            ref logout_epochs,
            origin,
            ended_by,
        } = *self;
        visit_stamp(ANONYMOUS_UNTIL, anonymous_until, &mut visit);
        visit_stamp(CREATED, created_at, &mut visit);
        if let Some(cause) = ended_by {
            visit(ENDED_BY, cause.name().as_bytes());
        }
        visit_stamp(FORMER_CREATED, former_created_at, &mut visit);
        visit_stamp(FORMER_EXPIRED, former_expired_at, &mut visit);
        visit_stamp(LOGIN, logged_in_at, &mut visit);
        if !logout_epochs.is_empty() {
            visit(LOGOUT_EPOCHS, &epoch_bytes(logout_epochs));
        }
        visit_stamp(NAMED, named_at, &mut visit);
        if let Some(Origin { id_hash, stamp }) = origin {
            visit(ORIGIN, [id_hash.to_be_bytes(), stamp.to_be_bytes()].as_flattened());
        }
    }

    /// Returns whether the label is one of these, with a valid value.
    pub(crate) fn read_label(&mut self, name: &[u8], value: &[u8]) -> bool {
        match name {
            ANONYMOUS_UNTIL => set(&mut self.anonymous_until, read_stamp(value)),
            CREATED => set(&mut self.created_at, read_stamp(value)),
            ENDED_BY => set(&mut self.ended_by, EndCause::ALL.into_iter().find(|it| it.name().as_bytes() == value)),
            FORMER_CREATED => set(&mut self.former_created_at, read_stamp(value)),
            FORMER_EXPIRED => set(&mut self.former_expired_at, read_stamp(value)),
            LOGIN => set(&mut self.logged_in_at, read_stamp(value)),
            LOGOUT_EPOCHS => {
                self.logout_epochs = read_epochs(value).unwrap_or_default();
                !self.logout_epochs.is_empty()
            }
            NAMED => set(&mut self.named_at, read_stamp(value)),
            ORIGIN => set(&mut self.origin, read_origin(value)),
            _ => false,
        }
    }
}

fn set<T>(field: &mut Option<T>, value: Option<T>) -> bool {
    *field = value;
    field.is_some()
}

/// In decimal. Every save passes here, so this allocates nothing.
fn visit_stamp(name: &[u8], stamp: Option<Stamp>, visit: &mut impl FnMut(&[u8], &[u8])) {
    let Some(mut rest) = stamp else { return };
    let mut digits = [0; 20];
    for start in (0..digits.len()).rev() {
        (digits[start], rest) = (b'0' + (rest % 10) as u8, rest / 10);
        if rest == 0 {
            return visit(name, &digits[start..]);
        }
    }
}

fn read_stamp(value: &[u8]) -> Option<Stamp> {
    let is_shortest = matches!(value, [b'0'] | [b'1'..=b'9', ..]);
    std::str::from_utf8(value).ok().filter(|_| is_shortest)?.parse().ok()
}

fn epoch_bytes(epochs: &BTreeMap<RegionId, u64>) -> Vec<u8> {
    epochs.iter().flat_map(|(region, epoch)| region.0.to_be_bytes().into_iter().chain(epoch.to_be_bytes())).collect()
}

fn read_epochs(value: &[u8]) -> Option<BTreeMap<RegionId, u64>> {
    let read = |bytes: &[u8]| {
        let (region, epoch) = bytes.split_first_chunk()?;
        Some((RegionId(u16::from_be_bytes(*region)), u64::from_be_bytes(epoch.try_into().ok()?)))
    };
    value.chunks(EPOCH_BYTES).map(read).collect::<Option<_>>().filter(|epochs| epoch_bytes(epochs) == value)
}

fn read_origin(value: &[u8]) -> Option<Origin> {
    let (id_hash, stamp) = value.split_first_chunk()?;
    Some(Origin { id_hash: u64::from_be_bytes(*id_hash), stamp: u64::from_be_bytes(stamp.try_into().ok()?) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection, prelude::*, sample::select};

    type Labels = Vec<(Vec<u8>, Vec<u8>)>;

    fn stored(owner: &Owner) -> Labels {
        let mut labels = Labels::new();
        owner.for_each_stored_label(|name, value| labels.push((name.to_vec(), value.to_vec())));
        labels
    }

    fn read(labels: &Labels) -> Owner {
        let mut owner = Owner::default();
        labels.iter().for_each(|(name, value)| owner.add_stored_label(name, value));
        owner
    }

    #[test]
    fn a_login_is_stored_as_sorted_labels_and_read_back() {
        let login = Login {
            created_at: Some(0),
            logged_in_at: Some(u64::MAX),
            named_at: Some(3),
            anonymous_until: Some(40),
            former_expired_at: Some(5),
            former_created_at: Some(6),
            logout_epochs: [(RegionId(1), 7), (RegionId(300), 8)].into(),
            origin: Some(Origin { id_hash: 9, stamp: 10 }),
            ended_by: Some(EndCause::Limit),
        };
        let owner = Owner { login, ..Owner::default() };
        let labels = stored(&owner);
        assert!(labels.is_sorted() && labels.iter().all(|(name, _)| Login::is_label(name)), "{labels:?}");
        assert_eq!(labels[0], (b"sojourn:anonymous-until".to_vec(), b"40".to_vec()));
        assert_eq!((read(&labels), owner.stored_label_count()), (owner, 9));
    }

    #[test]
    fn a_ban_is_stored_as_a_deadline() {
        let bans =
            [(NEVER, None), (NEVER - 1, Some(Ban::All)), (NEVER - 2, Some(Ban::Logins)), (NEVER - 3, Some(Ban::Saves))];
        for (stored, ban) in bans {
            let record = Record { absolute_deadline: stored, ..crate::samples::live_record() }.with_stored_ban();
            assert_eq!((record.ban, record.absolute_deadline, record.stored_deadline()), (ban, NEVER, stored));
        }
    }

    proptest! {
        #[test]
        fn any_labels_are_written_back_as_they_were_read(
            labels in collection::btree_map(
                select(vec![&b"a"[..], CREATED, ENDED_BY, b"sojourn:m", LOGIN, LOGOUT_EPOCHS, ORIGIN, b"z"]),
                prop_oneof!["[+0-9]{0,21}|limit".prop_map(String::into_bytes), collection::vec(0..3_u8, 0..31)],
                0..8,
            )
        ) {
            let labels = Labels::from_iter(labels.into_iter().map(|(name, value)| (name.to_vec(), value)));
            prop_assert_eq!(stored(&read(&labels)), labels);
        }
    }
}
