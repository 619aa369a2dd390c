//! Sets up linking for N-API.

fn main() {
    println!("cargo::rerun-if-changed=src/build.rs");
    napi_build::setup();
}
