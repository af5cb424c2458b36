//! The `sojourn` binary.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How long the allocator keeps freed memory before it returns it to the system, in ms. A busy node frees and
/// allocates the same megabytes all the time. If they were returned at once, page faults and zeroing would take a
/// fifth of its CPU time.
const FREED_MEMORY_KEPT_MS: std::ffi::c_long = 10_000;

fn main() -> std::process::ExitCode {
    // The allocator uses small parts of many blocks of 2 MiB, and asks the kernel to back all of its memory with huge pages: each
    // would take such a block whole. A kernel without this setting has no huge pages to refuse.
    let _unknown = rustix::thread::disable_transparent_huge_pages(true);
    mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, FREED_MEMORY_KEPT_MS);
    match sojourn_node::cli::run() {
        Ok(()) => std::process::ExitCode::SUCCESS,
        Err(error) => {
            let _unheard =
                std::io::Write::write_all(&mut std::io::stderr(), format!("sojourn: {error:#}\n").as_bytes());
            std::process::ExitCode::FAILURE
        }
    }
}
