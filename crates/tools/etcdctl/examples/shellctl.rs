//! etcdctl alone.

fn main() -> std::process::ExitCode {
    etcdctl::main(std::env::args_os().collect())
}
