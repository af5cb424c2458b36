//! session-file-store.

use crate::{fields, get, records, store, without_cookie};
use sojourn_stores::{Found, SessionStore, StoreError, StoredSession};
use std::{fs, path::Path, sync::Arc};
use tempfile::TempDir;

const ID: &[u8] = b"mNgqpM0hnggFmCuv0CVQGqOodlQRIF_b";
/// The beginning of 2035, in ms.
const LATER: u64 = 2_051_222_400_000;

/// A store in a directory; `secret` goes into a file beside it.
async fn files(directory: &Path, secret: &str, more: &[(&str, &str)]) -> Arc<dyn SessionStore> {
    let secret_file = directory.with_extension("secret");
    fs::write(&secret_file, secret).expect("a secret");
    let url = format!("file:{}", directory.display());
    store(&[&[("url", &*url), ("secret_file", secret_file.to_str().expect("text"))], more].concat()).await
}

/// A copy of the records of one set of options.
fn copy(options: &str) -> (TempDir, std::path::PathBuf, String) {
    let home = tempfile::tempdir().expect("a directory");
    let directory = home.path().join("sessions");
    fs::create_dir(&directory).expect("a directory");
    let record = fs::read_dir(records("session-file-store").join(options))
        .expect("records")
        .next()
        .expect("one")
        .expect("a file");
    fs::copy(record.path(), directory.join(record.file_name())).expect("a copy");
    let id = record.path().file_stem().expect("a name").to_str().expect("text").to_owned();
    (home, directory, id)
}

#[tokio::test]
async fn every_form_opens_and_keeps_its_form_and_its_end() {
    for options in ["default", "browser-session", "extension", "secret", "secret-asn1", "secret-asn1-base64"] {
        let (_home, directory, id) = copy(options);
        let extension = if options == "extension" { ".sess" } else { ".json" };
        let more = [("extension", extension), ("idle_timeout", "3650d")];
        let store = files(&directory, "squirrel", &more).await;
        let found = get(&store, &id).await;
        assert_eq!(without_cookie(&found), fields(), "{options}");

        let file = directory.join(format!("{id}{extension}"));
        let start = |text: String| text.chars().take(2).collect::<String>();
        let before = start(fs::read_to_string(&file).expect("text"));
        assert_eq!(store.touch(id.as_bytes(), Some(LATER)).await, Ok(true));
        let Found::Session(touched) = get(&store, &id).await else { panic!("{options}: gone") };
        assert_eq!(touched.deadline, Some(LATER), "{options}");
        store.set(id.as_bytes(), &StoredSession { deadline: None, ..touched.clone() }).await.expect("written");
        assert_eq!(get(&store, &id).await, Found::Session(StoredSession { deadline: None, ..touched }), "{options}");
        assert_eq!(start(fs::read_to_string(&file).expect("text")), before, "{options}");
        assert_eq!(fs::read_dir(&directory).expect("files").count(), 1, "nothing unfinished is left");
    }
}

#[tokio::test]
async fn a_new_session_is_sealed_as_the_others_are() {
    let (_home, directory, _) = copy("secret-asn1");
    let session = StoredSession::value(*br#"{"cookie":{}}"#, Some(LATER));
    files(&directory, "squirrel", &[]).await.set(b"new", &session).await.expect("written");
    assert!(fs::read_to_string(directory.join("new.json")).expect("text").starts_with("0\u{82}"));
}

#[tokio::test]
async fn another_secret_opens_nothing() {
    let (_home, directory, id) = copy("secret");
    let found = get(&files(&directory, "Squirrel", &[]).await, &id).await;
    assert!(matches!(&found, Found::Unreadable(reason) if reason.contains("a different secret")), "{found:?}");
}

#[tokio::test]
async fn ids_cannot_leave_the_directory() {
    let (home, directory, _) = copy("default");
    let outside = home.path().join("outside.json");
    fs::write(&outside, r#"{"cookie":{}}"#).expect("a file");
    let store = store(&[("url", &format!("file://{}", directory.display()))]).await;
    let session = StoredSession::value(*br#"{"cookie":{}}"#, None);
    for id in ["../outside", "", "a\0", &*"x".repeat(300)] {
        assert_eq!(get(&store, id).await, Found::Nothing, "{id}");
        assert!(matches!(store.set(id.as_bytes(), &session).await, Err(StoreError::Unfit(_))), "{id}");
        assert_eq!(store.destroy(&[id.as_bytes().into()]).await, Ok(()));
    }
    assert!(outside.exists());
    store.destroy(&[ID.into()]).await.expect("destroyed");
    assert_eq!(store.count().await, Ok(0));
    fs::remove_dir_all(&directory).expect("removed");
    assert!(
        matches!(store.get(&[ID.into()]).await, Err(StoreError::Layout(_))),
        "a directory that is away is no logout"
    );
}

#[tokio::test]
async fn pages_go_on_after_a_restart() {
    let (_home, directory, _) = copy("default");
    for id in 0..10 {
        fs::write(directory.join(format!("s{id}.json")), "{}").expect("a file");
    }
    fs::write(directory.join("s3.json.part"), "{").expect("a file");
    let url = format!("file:{}", directory.display());
    let (mut ids, mut from) = (Vec::new(), None);
    loop {
        let page = store(&[("url", &url)]).await.scan(from.as_deref(), 3).await.expect("a page");
        ids.extend(page.ids);
        // Whatever comes or goes in between does not move the others.
        fs::remove_file(directory.join("s0.json")).ok();
        from = page.next;
        if from.is_none() {
            break;
        }
    }
    let expected = [ID.to_vec()].into_iter().chain((0..10).map(|id| format!("s{id}").into_bytes()));
    assert_eq!(ids, expected.map(Vec::into_boxed_slice).collect::<Vec<_>>());
}
