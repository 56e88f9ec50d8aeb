//! The entry point of `tepui`. Every new commit compiles this file again, so all code is in the library.

fn main() -> std::process::ExitCode {
    tepui::main(git_commit::id!())
}
