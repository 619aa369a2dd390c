#!/usr/bin/env bash
# `scripts/release/licences.sh <folder>` writes two files about the crates inside the addon into that folder: their
# licence texts, and a software bill of materials (SBOM). It needs cargo-about and cargo-cyclonedx.
set -eu
folder=$(cd "$1" && pwd)
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

cargo fetch --locked
cargo about generate --frozen --fail --config scripts/release/about.toml \
  --output-file "$folder/THIRD_PARTY_LICENSES" scripts/release/about.hbs

# This writes a file for each crate of the workspace, of which we need only the addon's.
cargo cyclonedx --format json --spec-version 1.5 --target all --no-build-deps
sed "s|file://$PWD|file:///quorlock|" quorlock.cdx.json >"$folder/crates.cdx.json" # without the folder of this build
rm quorlock.cdx.json crates/*/*.cdx.json
