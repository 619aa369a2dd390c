name: Release

# A tag v* builds, tests and publishes; a run by hand builds and tests only. One platform that fails stops the release.
#
# The workflow publishes through npm's trusted publishing, so it needs no token. But npm can only trust a workflow, or stage a
# version, for a package that already exists. A maintainer therefore publishes the first version by hand, with a second factor,
# and that version has no provenance statement. Do this once:
#
# 1. Enable two-factor authentication for your npm account. On GitHub, create the environment `npm` for tags `v*` only.
# 2. Remove what begins with "Until it is on npm" from README.md and the pages in docs/. Prepare the release
#    as CONTRIBUTING.md says and push the commit, but not yet the tag.
# 3. Run this workflow by hand on that commit, with `release` checked. When it has passed, download and unzip its artifact
#    `package`.
# 4. In a terminal, run `npm login`, `npm publish ./quorlock-x.y.z.tgz` and `npm publish ./quorlock-redlock-x.y.z.tgz`.
# 5. With npm 11.15+, run
#    `npm trust github quorlock --repo <owner>/<name> --file release.yml --env npm --allow-publish`, and the same for
#    `quorlock-redlock`. In the settings of both packages, forbid tokens.
# 6. Push the tag, because the links in the published pages lead to it. The workflow skips versions that are already on npm.
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
    inputs:
      release:
        description: The package of this run will be published by hand
        type: boolean
        default: false

permissions:
  contents: read

env:
  RUST_VERSION: "1.95"
  MACOSX_DEPLOYMENT_TARGET: "11.0"

jobs:
  build:
    name: Build ${{ matrix.target }}
    runs-on: ${{ matrix.host }}
    timeout-minutes: 40
    strategy:
      matrix:
        include:
          # --cross-compile is cargo-zigbuild, which links against the glibc that it is given
          - { host: ubuntu-24.04, target: x86_64-unknown-linux-gnu, glibc: .2.17, how: --cross-compile }
          - { host: ubuntu-24.04, target: aarch64-unknown-linux-gnu, glibc: .2.17, how: --cross-compile }
          - { host: ubuntu-24.04, target: x86_64-unknown-linux-musl, how: --cross-compile }
          - { host: ubuntu-24.04, target: aarch64-unknown-linux-musl, how: --cross-compile }
          - { host: macos-15, target: aarch64-apple-darwin }
          - { host: macos-15, target: x86_64-apple-darwin }
          # with the C runtime inside: Windows may lack it
          - { host: windows-2025, target: x86_64-pc-windows-msvc, rustflags: -C target-feature=+crt-static }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-node@249970729cb0ef3589644e2896645e5dc5ba9c38 # v6.5.0
        with:
          node-version: 24
      - uses: dtolnay/rust-toolchain@3c5f7ea28cd621ae0bf5283f0e981fb97b8a7af9 # master
        with:
          toolchain: ${{ env.RUST_VERSION }}
          targets: ${{ matrix.target }}
      - if: matrix.how == '--cross-compile'
        uses: mlugg/setup-zig@d1434d08867e3ee9daa34448df10607b98908d29 # v2.2.1
        with:
          version: 0.14.1
      - if: matrix.how == '--cross-compile'
        uses: taiki-e/install-action@ba47c86ac325773530516bb756137ac718732518 # v2.86.5
        with:
          tool: cargo-zigbuild
      - run: npm ci --ignore-scripts
      - run: npm run build -- --target ${{ matrix.target }}${{ matrix.glibc }} ${{ matrix.how }}
        env:
          RUSTFLAGS: ${{ matrix.rustflags }}
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: addon-${{ matrix.target }}
          path: native/*.node
          if-no-files-found: error

  pack:
    name: Pack
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-node@249970729cb0ef3589644e2896645e5dc5ba9c38 # v6.5.0
        with:
          node-version: 24
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: addon-*
          path: addons
          merge-multiple: true
      - name: The pages know of the release
        if: github.ref_type == 'tag' || inputs.release
        run: '! grep --recursive --line-number --include="*.md" "Until it is on npm" README.md docs'
      - uses: dtolnay/rust-toolchain@3c5f7ea28cd621ae0bf5283f0e981fb97b8a7af9 # master
        with:
          toolchain: ${{ env.RUST_VERSION }}
      - run: cargo install --locked cargo-about@0.9.3 --features cli
      - run: cargo install --locked cargo-cyclonedx@0.5.10
      - run: scripts/release/licences.sh addons
      - run: node scripts/release/pack.mjs addons
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: package
          path: quorlock-*.tgz
          if-no-files-found: error

  test:
    name: Test on ${{ matrix.platform }}
    needs: pack
    runs-on: ${{ matrix.host }}
    timeout-minutes: 15
    strategy:
      fail-fast: false
      matrix:
        include:
          # with an image the test runs inside it: the oldest glibc that Node 20 images are made for, and Alpine
          - { platform: Linux x64, host: ubuntu-24.04, image: "node:20-bullseye-slim" }
          - { platform: Linux arm64, host: ubuntu-24.04-arm, image: "node:20-bullseye-slim" }
          - { platform: Alpine x64, host: ubuntu-24.04, image: "node:20-alpine" }
          - { platform: Alpine arm64, host: ubuntu-24.04-arm, image: "node:20-alpine" }
          - { platform: macOS arm64, host: macos-15 }
          - { platform: macOS x64, host: macos-15-intel }
          - { platform: Windows x64, host: windows-2025 }
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: package
      - if: matrix.image
        run: docker run --detach --network host redis:7.4
      - if: matrix.image
        run: >-
          docker run --rm --network host --volume "$PWD:/release:ro" --workdir /release ${{ matrix.image }}
          node scripts/release/smoke.mjs quorlock-[0-9]*.tgz --server redis://127.0.0.1:6379
      - if: "!matrix.image"
        uses: actions/setup-node@249970729cb0ef3589644e2896645e5dc5ba9c38 # v6.5.0
        with:
          node-version: 20
      - if: "!matrix.image"
        run: node scripts/install-redis.mjs
      - if: "!matrix.image"
        run: node scripts/release/smoke.mjs quorlock-[0-9]*.tgz

  publish:
    name: Publish
    if: github.ref_type == 'tag'
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: npm
    permissions:
      contents: read
      # npm trusts this workflow, and its provenance statement
      id-token: write
    steps:
      - uses: actions/setup-node@249970729cb0ef3589644e2896645e5dc5ba9c38 # v6.5.0
        with:
          # its npm is 11.5.1 or later, which needs no token
          node-version: 24
          registry-url: https://registry.npmjs.org
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: package
      - name: The tag is the version
        run: ls "quorlock-${GITHUB_REF_NAME#v}.tgz" "quorlock-redlock-${GITHUB_REF_NAME#v}.tgz"
      - name: Publish
        run: |
          case "$GITHUB_REF_NAME" in *-*) tag=next ;; *) tag=latest ;; esac
          version="${GITHUB_REF_NAME#v}"
          for name in quorlock quorlock-redlock; do
            if [ "$(npm view "$name@$version" version 2>/dev/null)" = "$version" ]; then
              echo "::notice::$name $version is already on npm, so it is not published again."
            else
              npm publish "./$name-$version.tgz" --provenance --access public --tag "$tag"
            fi
          done
