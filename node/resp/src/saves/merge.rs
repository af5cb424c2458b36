//! What a client has changed since it read a session, applied to what the session is by now.

use super::{
    marks::{Known, Marker, Since},
    object::{Field, Object},
};
use std::collections::{BTreeMap, BTreeSet};

/// See [`merge`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Merged {
    /// The session with the client's changes.
    pub text: String,
    /// Whether others have changed the session since the client read it.
    pub is_crossed: bool,
    /// How many fields both have changed. The client's changes are later, and stand.
    pub overwritten: u64,
}

/// The field in which `express-session` and its relatives keep until when the browser has its cookie. Each save sets it anew, and the
/// later one is right, so that is no conflict.
///
/// It has to be known by its name. What changes in it is not only a time: `originalMaxAge` drifts by some milliseconds.
const COOKIE: &str = "cookie";

/// Merges what a client saves into the `current` session. The client knew `known`.
pub fn merge(marker: &Marker, known: &Known, saved: &Object<'_>, current: &Object<'_>) -> Merged {
    let ours: BTreeMap<&str, &Field<'_>> = saved.0.iter().map(|field| (&*field.name, field)).collect();
    let theirs: BTreeSet<&str> = current.0.iter().map(|field| &*field.name).collect();
    let (mut fields, mut same, mut overwritten) = (Vec::new(), 0, 0);
    for field in &current.0 {
        let mark = marker.mark(field);
        let by_others = known.since(&mark);
        let by_client = ours.get(&*field.name).map(|&ours| (ours, marker.mark(ours)));
        let (stands, is_overwritten) = match by_client {
            Some((_, new)) if known.since(&new) == Since::Same => (Some(field), false),
            Some((ours, new)) => (Some(ours), new != mark && field.name != COOKIE),
            None if by_others == Since::Added => (Some(field), false),
            None => (None, true),
        };
        fields.extend(stands.cloned());
        same += usize::from(by_others == Since::Same);
        overwritten += u64::from(is_overwritten && by_others != Since::Same);
    }
    for field in saved.0.iter().filter(|field| !theirs.contains(&*field.name)) {
        match known.since(&marker.mark(field)) {
            // Others have removed it, and the client has not touched it.
            Since::Same => continue,
            Since::Changed => overwritten += 1,
            Since::Added => {}
        }
        fields.push(field.clone());
    }
    let is_crossed = same < current.0.len() || same < known.0.len();
    Merged { text: Object(fields).text(), is_crossed, overwritten }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use sojourn_core::{Key, NamespaceId, minted_ids::MintKey};

    fn merged(read: &str, saved: &str, current: &str) -> Merged {
        let [read, saved, current] = [read, saved, current].map(|text| Object::parse(text.as_bytes()).unwrap());
        let marker = Marker::new(&MintKey::default(), &Key::new(NamespaceId(1), b"s").unwrap());
        merge(&marker, &Known::of(&marker, &read), &saved, &current)
    }

    #[test]
    fn each_keeps_what_it_has_not_changed_as_it_is_written() {
        let (read, saved) = (r#"{"a": 1.50, "b": "\u00e9", "c": 3}"#, r#"{"a":1.5,"b":"é","d":4}"#);
        let merged = merged(read, saved, r#"{"b": "\u00e9", "a": 1.50, "c": 3, "e": [ 5 ]}"#);
        assert_eq!(merged.text, r#"{"b":"\u00e9","a":1.50,"e":[ 5 ],"d":4}"#);
        assert_eq!((merged.is_crossed, merged.overwritten), (true, 0));
    }

    #[test]
    fn a_cookie_that_ends_later_is_no_conflict() {
        let session =
            |cookie: u32, views: u32| format!(r#"{{"cookie":{{"originalMaxAge":{cookie}}},"views":{views}}}"#);
        let crossed = merged(&session(3_600_000, 1), &session(3_599_999, 1), &session(3_599_998, 2));
        assert_eq!(crossed, Merged { text: session(3_599_999, 2), is_crossed: true, overwritten: 0 });
        assert_eq!(merged(&session(1, 1), &session(2, 2), &session(3, 3)).overwritten, 1);
    }

    type Model = BTreeMap<String, u8>;

    fn any_model() -> impl Strategy<Value = Model> {
        proptest::collection::btree_map("[a-d]", 0..3_u8, 0..5)
    }

    proptest! {
        #[test]
        fn merging_is_what_it_is_on_maps(read in any_model(), saved in any_model(), current in any_model()) {
            let text = |model: &Model| serde_json::to_string(model).unwrap();
            let merged = merged(&text(&read), &text(&saved), &text(&current));
            let (mut expected, mut overwritten) = (Model::new(), 0);
            for name in ["a", "b", "c", "d"] {
                let [was, ours, theirs] = [&read, &saved, &current].map(|model| model.get(name));
                let stands = if ours == was { theirs } else { ours };
                expected.extend(stands.map(|value| (name.to_owned(), *value)));
                overwritten += u64::from(ours != was && theirs != was && ours != theirs);
            }
            prop_assert_eq!(serde_json::from_str::<Model>(&merged.text).unwrap(), expected);
            prop_assert_eq!((merged.is_crossed, merged.overwritten), (read != current, overwritten));
        }
    }
}
