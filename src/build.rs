//! Sets up linking for N-API, and generates Rust constants from the table in `lib/engine/completion.ts`, so that
//! JavaScript and Rust always agree on the layout of a completion.

use std::path::PathBuf;
use std::{env, fs, io};

const TABLE_PATH: &str = "lib/engine/completion.ts";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=src/build.rs");
    println!("cargo::rerun-if-changed={TABLE_PATH}");
    napi_build::setup();

    // An entry of the table is an indented line such as `WORDS: 12,`.
    let to_constant = |line: &str| {
        let (name, value) = line.strip_prefix("  ")?.split_once(": ")?;
        Some(format!("pub(super) const {name}: usize = {};\n", value.split_once(',')?.0))
    };
    let constants: String = fs::read_to_string(TABLE_PATH)?.lines().filter_map(to_constant).collect();
    fs::write(PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default()).join("table.rs"), constants)
}
