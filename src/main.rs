//! The `strongroom` command: the only place that ends the process.

use std::process::ExitCode;

/// sled is 1.7 times as fast with it as with the system's allocator.
#[cfg(unix)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // Transparent huge pages make a node some 100 MiB larger and no faster. The allocator does not ask for them, but many
    // distributions hand them out unasked. A kernel that refuses this call only costs that memory.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    strongroom_cli::run(std::env::args_os())
}
