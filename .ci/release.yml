# Builds the release artifacts for a version tag, and publishes them as a GitHub release.
# GitHub runs it only from .github/workflows: copy it there to enable it.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    # The binary must run with Debian 12's libraries.
    container: rust:1.95-bookworm
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        run: |
          package=$(cargo pkgid --locked varve)
          if [ "v${package##*[#@]}" != "$GITHUB_REF_NAME" ]; then
            echo "The tag $GITHUB_REF_NAME does not match $package" >&2
            exit 1
          fi
      # `cargo xtask dist` installs Helm with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Build the artifacts
        run: |
          apt-get update
          cargo xtask dist
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: target/dist
          if-no-files-found: error

  # A separate job, so that the build scripts of dependencies never see a token with write access.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: dist
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Varve ${GITHUB_REF_NAME#v}" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)." ./*
