//! Makes Rust constants of the table in `lib/engine/completion.ts`, so JavaScript and native code always have the same numbers.

use std::path::PathBuf;
use std::{env, fs, io};

const TABLE: &str = "lib/engine/completion.ts";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=src/build.rs");
    println!("cargo::rerun-if-changed={TABLE}");
    napi_build::setup();
    let constant = |line: &str| {
        let (name, value) = line.strip_prefix("  ")?.split_once(": ")?;
        Some(format!("pub(super) const {name}: usize = {};\n", value.split_once(',')?.0))
    };
    let constants: String = fs::read_to_string(TABLE)?.lines().filter_map(constant).collect();
    fs::write(PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default()).join("table.rs"), constants)
}
