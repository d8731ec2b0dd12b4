# Makes a release when somebody pushes a tag such as v0.3.0. packaging/README.md says how to do the same by hand.
name: release
on:
  push:
    tags: ["v*"]

permissions:
  contents: write
  packages: write

jobs:
  # Only the platform itself can train a program, and only a Mac has the SDK for macOS.
  programs:
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, target: x86_64-unknown-linux-gnu }
          - { runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-gnu }
          - { runner: macos-15-intel, target: x86_64-apple-darwin }
          - { runner: macos-15, target: aarch64-apple-darwin }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    permissions:
      contents: read
    env:
      PROGRAM: target/pgo/${{ matrix.target }}/dist/willow
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version-file: clients/go/go.mod
      - run: cargo xtask dist
      - name: Its wheel and its npm packages run the main job
        run: cargo xtask packages --willow "$PROGRAM"
      - name: The storage works on this file system
        run: cargo test --package willow-storage
      - name: The test fixtures find the program and start it
        run: |
          python3 -m venv "$RUNNER_TEMP/venv"
          "$RUNNER_TEMP/venv/bin/pip" install target/packages/*.whl
          "$RUNNER_TEMP/venv/bin/python" -c 'from willow_client import testing
          with testing.cluster(): pass'
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.target }}
          path: ${{ env.PROGRAM }}
          if-no-files-found: error

  release:
    needs: programs
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - name: The tag, the version and the changelog agree
        run: |
          version="${GITHUB_REF_NAME#v}"
          test "$version" = "$(cargo pkgid --package willow | sed 's/.*[#@]//')"
          grep --quiet "^## \[\?$version" CHANGELOG.md
      - uses: actions/download-artifact@v4
        with:
          path: target/programs
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends lintian mmdebstrap systemd-container debian-archive-keyring
      - name: Build the archives, Debian packages, wheels and npm packages
        run: cargo xtask release --programs target/programs
      - name: The package can be installed, upgraded and removed
        run: sudo --preserve-env=PATH packaging/try-package.sh target/dist
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Publish the images
        run: |
          version="${GITHUB_REF_NAME#v}"
          image="ghcr.io/${GITHUB_REPOSITORY,,}"
          build() { docker buildx build --push --platform linux/amd64,linux/arm64 "$@"; }
          build --file packaging/Dockerfile --tag "$image:$version" target/dist/image
          build --file packaging/deployments.Dockerfile --tag "$image-deployments:$version" clients/go
      - name: Publish the files
        run: gh release create "$GITHUB_REF_NAME" --title "$GITHUB_REF_NAME" --notes-file target/dist/NOTES.md target/dist/willow* target/dist/SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
      - name: Publish the Go modules
        run: |
          packaging/tag-go-modules.sh "$GITHUB_REF_NAME"
          git push origin --tags
