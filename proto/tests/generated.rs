//! The code that is generated from the `.proto` files is committed, so that nobody who builds Sojourn or its client needs a
//! compiler of them. Here it is made anew and compared.

use std::{env, fs, path::Path};

const PACKAGE: &str = "sojourn.sessions.v1.rs";

const CODEC: &str = "crate::sessions::codec::SmallBuffers";

/// Behind pointers, so that a message full of empty calls takes little more memory than it has bytes.
const BOXED: &str = ".sojourn.sessions.v1.Call.request";

const FILES: [&str; 3] = ["session.proto", "errors.proto", "sessions.proto"];

#[test]
fn the_committed_code_is_what_the_proto_files_say() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files = FILES.map(|file| root.join("proto/sojourn/sessions/v1").join(file));
    let descriptors = protox::compile(files, [root.join("proto")]).expect("the files are in order");
    let out = tempfile::tempdir().expect("a directory");
    let mut builder = tonic_prost_build::configure().bytes(".").codec_path(CODEC).boxed(BOXED).out_dir(out.path());
    // Cargo tells build scripts only what else is generated for.
    builder = builder.emit_rerun_if_changed(false);
    builder.compile_fds(descriptors).expect("code");
    let made = fs::read_to_string(out.path().join(PACKAGE)).expect("the package");
    let committed = root.join("src/sessions/generated").join(PACKAGE);
    if env::var_os("SOJOURN_GENERATE").is_some() {
        fs::write(&committed, &made).expect("written");
    }
    let found = fs::read_to_string(&committed).expect("the committed code");
    assert!(
        found == made,
        "{PACKAGE} is outdated; to write it anew: SOJOURN_GENERATE=1 cargo test --workspace --test generated"
    );
}
