# NEVER RUN. See docs/internals/publishing.md.
name: Tools
description: Adds the tools that .ci/run needs to Rust's Debian image. It installs the servers itself.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        # The checkout belongs to the runner's user, and the container runs as root.
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        rustup component add clippy rustfmt
        apt-get update -qq
        DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends jq procps zip
    - uses: actions/setup-node@v4
      with:
        node-version: 26
    - uses: actions/setup-go@v5
      with:
        go-version-file: sdks/go/go.mod
        cache: false
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    # Debian's versions of these are too old.
    - shell: bash
      run: |
        micromamba create --yes --quiet --override-channels --channel conda-forge \
          --prefix /opt/languages python=3.15 openjdk=25 maven=3.10
        echo /opt/languages/bin >> "$GITHUB_PATH"
