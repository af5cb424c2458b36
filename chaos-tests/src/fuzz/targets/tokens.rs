//! Texts that clients bring back: minted session ids and tokens. And the hashes by which their passwords are checked.

use super::{Corpus, Target, grown::grown};
use sojourn_cluster::api::passwords;
use sojourn_core::{
    NamespaceId, RegionId, Slot, Token,
    minted_ids::{MintKey, Minted, Provenance, id_in, stated},
};
use std::str;

pub const TARGETS: &[Target] = &[
    Target::new("id", "session ids, of which some were minted", ids, recognise),
    Target::new("token", "tokens of what a client has seen", tokens, read_token),
    Target::new("password", "hashes of passwords", hashes, take_apart),
];

const NAMESPACE: NamespaceId = NamespaceId(3);
const KEY: MintKey = MintKey::new([7; 32]);

fn ids() -> Corpus {
    let slots = [0, 77, 16_383].into_iter().filter_map(Slot::new);
    let minted = Minted { region: RegionId(2), absolute_deadline: 1_800_000_000_000 };
    let ids = slots
        .flat_map(|slot| [KEY.mint(NAMESPACE, minted, u128::from(slot.number()), slot).into(), id_in(slot).to_vec()]);
    Corpus { inputs: ids.collect(), words: &["{", "}", "-", "_", "Sg"] }
}

/// Whether the id was minted here. Whatever it is, it has a slot.
fn recognise(id: &[u8]) -> bool {
    let slot = Slot::of(id);
    assert!(Slot::new(slot.number()) == Some(slot), "an id has no slot");
    match KEY.provenance(NAMESPACE, id) {
        Provenance::Minted(minted) => {
            assert!(stated(id) == Some(minted), "a minted id states something else");
            true
        }
        Provenance::Foreign | Provenance::Forged => false,
    }
}

fn tokens() -> Corpus {
    let tokens = grown::<Token>().into_iter().map(|token| token.to_string().into_bytes());
    Corpus { inputs: tokens.collect(), words: &[".", ".x", "ffffffffffffffff", "10000000000000000", "0"] }
}

fn read_token(input: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(input) else { return false };
    let Ok(token) = text.parse::<Token>() else { return false };
    assert!(token.to_string() == text, "a token is not read as it was written");
    true
}

fn hashes() -> Corpus {
    let hash = "pbkdf2-sha256$120000$73616c74$55ac046e56e3089fec1691c22544b605f94185216dde0465e68b9d57c20dacbc";
    Corpus::of_texts(&[hash], &["$", "$$", "pbkdf2-sha256", "+1", "F", "\u{e9}"])
}

/// Only takes the hash apart: to compute one takes long, as it should.
fn take_apart(input: &[u8]) -> bool {
    let Some((rounds, salt, hash)) = str::from_utf8(input).ok().and_then(passwords::parse) else { return false };
    let again = format!("pbkdf2-sha256${rounds}${}${}", hex::encode(&salt), hex::encode(hash));
    assert!(passwords::parse(&again) == Some((rounds, salt, hash)), "a hash is not read as it was written");
    true
}
