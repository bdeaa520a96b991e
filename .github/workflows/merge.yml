# NEVER RUN: only checked with actionlint. See docs/internals/publishing.md.
name: Merge

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: merge-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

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
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: .ci/run
