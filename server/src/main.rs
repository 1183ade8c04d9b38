//! The `quorate` binary.

/// A request makes dozens of short-lived allocations, which another thread often frees.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    quorate_server::main()
}
