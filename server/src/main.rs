//! The `quorate` server.

/// A request makes some dozens of short-lived allocations, which are often freed by another thread than made them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    quorate_server::main()
}
