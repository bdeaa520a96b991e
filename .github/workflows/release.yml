# NEVER RUN: only checked with actionlint. See docs/internals/publishing.md.
# It keeps the packages as an artifact of the run, and publishes nothing.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    container:
      # The checks install Debian's packages, and need privileges to make network namespaces.
      image: rust:1.100-bookworm
      options: --privileged --init --shm-size=2g
    steps:
      - uses: actions/checkout@v4
        with:
          # The checks read the last release from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: .ci/run --before-release

  packages:
    needs: check
    runs-on: ubuntu-24.04
    # The packages need this image's glibc, and Handfast's image copies libraries from it.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: apt-get upgrade -qq
        env:
          DEBIAN_FRONTEND: noninteractive
      - run: cargo xtask dist
      - uses: actions/upload-artifact@v4
        with:
          name: packages-linux-x64
          path: target/packages
          if-no-files-found: error
