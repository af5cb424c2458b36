use super::*;
use futures::executor::block_on;
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

const GROUP: GroupId = 3;

fn write(engine: &FjallEngine, number: u32) {
    let rows = (0..50_u32).map(|row| (row.to_be_bytes().to_vec(), Some(number.to_be_bytes().to_vec())));
    block_on(engine.write(GROUP, rows.collect())).expect("written");
}

fn compacts(engine: &FjallEngine) -> bool {
    matches!(&*engine.inner.state.lock(), Files::Open(open) if open.compacts())
}

fn tables(engine: &FjallEngine) -> usize {
    engine.inner.look(GROUP).expect("open").generation.expect("written").keyspace.table_count()
}

fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < Duration::from_secs(60), "{what}");
        sleep(Duration::from_millis(5));
    }
}

#[test]
fn it_compacts_again_after_a_compaction_has_failed() {
    let directory = tempfile::tempdir().expect("a directory");
    let engine = FjallEngine::open(directory.path(), CorruptionAlarm::default()).expect("an engine");
    // The first table is moved to the last level; the fourth one after it starts a compaction.
    write(&engine, 0);
    let unmoved = || engine.inner.look(GROUP).expect("open").generation.expect("written").keyspace.l0_table_count();
    until("the first table is moved", || unmoved() == 0);
    (1..4).for_each(|number| write(&engine, number));
    let keyspaces = fs::read_dir(directory.path().join("keyspaces")).expect("keyspaces");
    let tables_in = keyspaces.map(|entry| entry.expect("an entry").path().join("tables"));
    let tables_in = tables_in.filter(|path| path.read_dir().is_ok_and(|mut files| files.next().is_some()));
    let tables_in = tables_in.last().expect("the group's tables");
    // What has the name of a compaction's new table makes it fail, as a full disk does.
    let names = tables_in.read_dir().expect("tables").filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let last: u32 = names.filter_map(|name| name.parse().ok()).max().expect("a number");
    let obstacles: Vec<PathBuf> = (last + 2..last + 9).map(|next| tables_in.join(next.to_string())).collect();
    obstacles.iter().for_each(|path| fs::create_dir(path).expect("created"));
    write(&engine, 4);
    until("a compaction fails", || !compacts(&engine));
    obstacles.iter().for_each(|path| fs::remove_dir(path).expect("removed"));

    let view = engine.view(GROUP).expect("a view");
    write(&engine, 5);
    assert!(!compacts(&engine), "a view is in use");
    drop(view);
    (6..60).for_each(|number| write(&engine, number));
    assert!(compacts(&engine));
    until("tables are merged", || tables(&engine) < 10);
    let read = engine.read(GROUP, &[7_u32.to_be_bytes().to_vec()]).expect("read");
    assert_eq!(read, [Some(59_u32.to_be_bytes().to_vec())]);
}

#[test]
fn a_replacement_outlasts_restarts_after_one_was_given_up() {
    let directory = tempfile::tempdir().expect("a directory");
    let run = |work: &dyn Fn(&FjallEngine)| {
        let engine = FjallEngine::open(directory.path(), CorruptionAlarm::default()).expect("an engine");
        work(&engine);
        engine.close();
    };
    let begin = |engine: &FjallEngine| {
        let mut replacement = engine.replace(GROUP).expect("a replacement");
        replacement.put(b"key", b"installed").expect("written");
        replacement
    };
    run(&|engine| {
        write(engine, 1);
        (0..3).for_each(|_attempt| drop(begin(engine)));
    });
    run(&|engine| block_on(begin(engine).commit()).expect("committed"));
    run(&|engine| assert_eq!(engine.read(GROUP, &[b"key".to_vec()]).expect("read"), [Some(b"installed".to_vec())]));
}

#[test]
fn the_inputs_of_a_compaction_are_deleted_once_no_view_needs_them() {
    let directory = tempfile::tempdir().expect("a directory");
    let engine = FjallEngine::open(directory.path(), CorruptionAlarm::default()).expect("an engine");
    write(&engine, 0);
    let view = engine.view(GROUP).expect("a view");
    (1..9).for_each(|number| write(&engine, number));
    until("tables are merged", || tables(&engine) < 5);
    assert!(matches!(&*engine.inner.state.lock(), Files::Open(open) if !open.tidy(&engine.inner.upkeep, GROUP)));
    let mut values = Vec::new();
    let mut note = |_: &[u8], value: &[u8]| {
        values.push(value.to_vec());
        Ok(())
    };
    view.scan(&[], MARK, &mut note).expect("a scan");
    assert_eq!(values, vec![[0; 4]; 50]);
    drop(view);
    let files = || fs::read_dir(directory.path().join("keyspaces/1/tables")).expect("tables").count();
    until("only current tables are left", || files() == tables(&engine));
}

#[test]
fn a_directory_without_its_lock_file_opens() {
    let directory = tempfile::tempdir().expect("a directory");
    let engine = FjallEngine::open(directory.path(), CorruptionAlarm::default()).expect("an engine");
    write(&engine, 1);
    engine.close();
    fs::remove_file(directory.path().join(LOCK_FILE)).expect("a lock file");
    let engine = FjallEngine::open(directory.path(), CorruptionAlarm::default()).expect("the data is whole");
    assert_eq!(tables(&engine), 1);
}
