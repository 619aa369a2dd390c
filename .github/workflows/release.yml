name: Release

# Pushing a tag v* builds, tests and publishes. A run by hand only builds and tests, even on a tag. One platform that fails
# stops the release. CONTRIBUTING.md has the checklist, and the steps for the first release.
#
# No job restores a cache, because another workflow could have poisoned it.
on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

# Two releases that overlap could leave the wrong one as `latest`.
concurrency:
  group: release

env:
  RUST_VERSION: "1.100"
  NODE_VERSION: "26.15.1"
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
          - { host: ubuntu-26.04, target: x86_64-unknown-linux-gnu, glibc: .2.17, how: --cross-compile }
          - { host: ubuntu-26.04, target: aarch64-unknown-linux-gnu, glibc: .2.17, how: --cross-compile }
          - { host: ubuntu-26.04, target: x86_64-unknown-linux-musl, how: --cross-compile }
          - { host: ubuntu-26.04, target: aarch64-unknown-linux-musl, how: --cross-compile }
          - { host: macos-26, target: aarch64-apple-darwin }
          - { host: macos-26, target: x86_64-apple-darwin }
          # with the C runtime inside: Windows may lack it
          - { host: windows-2025, target: x86_64-pc-windows-msvc, rustflags: -C target-feature=+crt-static }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: ${{ env.NODE_VERSION }}
          package-manager-cache: false
      - uses: dtolnay/rust-toolchain@d915a31d3cb64096b97269d1c7dd6373c82e7d31 # master
        with:
          toolchain: ${{ env.RUST_VERSION }}
          targets: ${{ matrix.target }}
      - if: matrix.how == '--cross-compile'
        uses: mlugg/setup-zig@d1434d08867e3ee9daa34448df10607b98908d29 # v2.2.1
        with:
          version: 0.17.1
          use-cache: false
      - if: matrix.how == '--cross-compile'
        uses: taiki-e/install-action@81b89d44df846439960c6ad4e5581e1a72ab5ba7 # v2.91.16
        with:
          tool: cargo-zigbuild@0.25.1
      - run: npm ci --ignore-scripts
      - run: npm run build -- --target ${{ matrix.target }}${{ matrix.glibc }} ${{ matrix.how }}
        env:
          RUSTFLAGS: ${{ matrix.rustflags }}
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: addon-${{ matrix.target }}
          path: native/*.node
          if-no-files-found: error

  pack:
    name: Pack
    needs: build
    runs-on: ubuntu-26.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: ${{ env.NODE_VERSION }}
          package-manager-cache: false
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          pattern: addon-*
          path: addons
          merge-multiple: true
      - name: The pages know of the release
        if: github.ref_type == 'tag'
        run: '! grep --recursive --line-number --include="*.md" "Until it is on npm" README.md docs'
      - uses: dtolnay/rust-toolchain@d915a31d3cb64096b97269d1c7dd6373c82e7d31 # master
        with:
          toolchain: ${{ env.RUST_VERSION }}
      - run: cargo install --locked cargo-about@0.9.3 --features cli
      - run: cargo install --locked cargo-cyclonedx@0.5.10
      - run: scripts/release/licences.sh addons
      - run: node scripts/release/pack.mjs addons
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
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
          # with an image the test runs inside it: the oldest glibc that Node 26 images are made for, and Alpine
          - { platform: Linux x64, host: ubuntu-26.04, image: "node:26-bookworm-slim" }
          - { platform: Linux arm64, host: ubuntu-26.04-arm, image: "node:26-bookworm-slim" }
          - { platform: Alpine x64, host: ubuntu-26.04, image: "node:26-alpine" }
          - { platform: Alpine arm64, host: ubuntu-26.04-arm, image: "node:26-alpine" }
          - { platform: macOS arm64, host: macos-26 }
          - { platform: macOS x64, host: macos-26-intel }
          - { platform: Windows x64, host: windows-2025 }
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: package
      - if: matrix.image
        run: docker run --detach --network host redis:8
      - if: matrix.image
        run: >-
          docker run --rm --network host --volume "$PWD:/release:ro" --workdir /release ${{ matrix.image }}
          node scripts/release/smoke.mjs quorlock-[0-9]*.tgz --server redis://127.0.0.1:6379
      - if: "!matrix.image"
        uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
          package-manager-cache: false
      # On macOS, this takes the Redis that Homebrew has. It only serves the test, and leaves no trace in the package.
      - if: "!matrix.image"
        run: node scripts/install-redis.mjs
      - if: "!matrix.image"
        run: node scripts/release/smoke.mjs quorlock-[0-9]*.tgz

  publish:
    name: Publish
    if: github.event_name == 'push' && github.ref_type == 'tag'
    needs: test
    runs-on: ubuntu-26.04
    timeout-minutes: 15
    environment: npm
    permissions:
      contents: read
      id-token: write # npm trusts this workflow, and its provenance statement
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          # its npm is 11.5.1 or later, which needs no token
          node-version: ${{ env.NODE_VERSION }}
          package-manager-cache: false
          registry-url: https://registry.npmjs.org
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: package
      # This fails unless the tag is the version of the tarballs.
      - run: scripts/release/publish.sh "${GITHUB_REF_NAME#v}" --provenance
