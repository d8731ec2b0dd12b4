# Makes a release when somebody pushes a tag such as v0.2.0. `cargo xtask release` does the same on any machine.
name: release
on:
  push:
    tags: ["v*"]

permissions:
  contents: write
  packages: write

jobs:
  release:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - name: The tag, the version and the changelog agree
        run: |
          version="${GITHUB_REF_NAME#v}"
          test "$version" = "$(cargo pkgid --package willow | sed 's/.*[#@]//')"
          grep --quiet "^## \[\?$version" CHANGELOG.md
      - run: rustup target add x86_64-unknown-linux-gnu aarch64-unknown-linux-gnu
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends lintian mmdebstrap systemd-container debian-archive-keyring
      - name: Build the archives, Debian packages, wheels and npm packages
        run: cargo xtask release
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
