# Tests a version tag, builds its artifacts for x86-64 and arm64, and publishes them as a GitHub release and one image.
# A manual run does the same for any branch or tag, but publishes nothing.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  check:
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        if: github.ref_type == 'tag'
        run: |
          package=$(cargo pkgid --locked varve)
          if [ "v${package##*[#@]}" != "$GITHUB_REF_NAME" ]; then
            echo "The tag $GITHUB_REF_NAME does not match $package" >&2
            exit 1
          fi
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: cargo xtask deny --advisories

  build:
    strategy:
      # A failure on one architecture must not hide the result of the other, which takes hours.
      fail-fast: false
      matrix:
        include:
          - {arch: x86_64, runner: ubuntu-24.04}
          - {arch: aarch64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    # The image is made from this container's Debian release. The program needs only the sysroot's glibc.
    container: rust:1.100-trixie
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # `cargo xtask dist` installs the sysroot and Helm with it.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Build the artifacts
        shell: bash
        run: |
          apt-get update
          cargo xtask dist --image-repository "ghcr.io/${GITHUB_REPOSITORY,,}"
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.arch }}
          path: target/dist
          if-no-files-found: error

  # Fails if the build had no sysroot.
  smoke:
    needs: build
    strategy:
      matrix:
        include:
          - {arch: x86_64, runner: ubuntu-24.04}
          - {arch: aarch64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 10
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: ${{ matrix.arch }}
      - name: Store and query a sample with glibc 2.28
        run: |
          tar --extract --strip-components=1 --file varve-*.tar.gz
          docker run --detach --network host --volume "$PWD/varve:/usr/bin/varve:ro" almalinux:8 \
            varve run --web.listen-address=127.0.0.1:9009
          curl --fail --retry 30 --retry-delay 1 --retry-all-errors 127.0.0.1:9009/-/ready
          curl --fail --data 'smoke value=42' 127.0.0.1:9009/write
          curl --fail '127.0.0.1:9009/api/v1/query?query=smoke' | grep '"42"'

  # A separate job, so that the build scripts of dependencies never see a token with write access.
  publish:
    if: github.event_name == 'push'
    needs: [test, check, smoke]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v7
      # Both builds have the same chart.
      - name: Collect the artifacts
        run: |
          mkdir release
          for arch in aarch64 x86_64; do
            (cd "$arch" && sha256sum --check SHA256SUMS)
            cp "$arch"/varve* release
          done
          cd release
          sha256sum varve* > SHA256SUMS
      - name: Push one image for both architectures
        run: |
          version=${GITHUB_REF_NAME#v}
          image=ghcr.io/${GH_REPO,,}:$version
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          for arch in aarch64 x86_64; do
            skopeo copy "oci-archive:release/varve-$version-linux-$arch.oci.tar" "docker://$image-$arch"
          done
          docker buildx imagetools create --tag "$image" "$image-aarch64" "$image-x86_64"
      # GitHub creates a package as private, and the released chart could not pull from it.
      - name: Check that everybody can pull the image
        run: |
          image=ghcr.io/${GH_REPO,,}:${GITHUB_REF_NAME#v}
          docker logout ghcr.io
          if ! skopeo inspect --no-creds --raw "docker://$image"; then
            echo "Cannot pull $image without a login. Make the package public in its settings, and run this job again." >&2
            exit 1
          fi
      - name: Publish the release
        run: |
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Varve ${GITHUB_REF_NAME#v}" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)." release/*
