# Attaches the files of deploy/release to the release of a tag. This workflow is linted, but has never run on a hosted runner.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  files:
    # The runner has Rust, Docker and dpkg-deb.
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - name: Check that the tag names the workspace's version
        run: |
          version=$(cargo metadata --no-deps --format-version 1 | jq -r '.packages[] | select(.name == "quorate").version')
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "the tag must be v$version" >&2; exit 1; }
      - run: deploy/release dist
      - name: Attach the files
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release view "$GITHUB_REF_NAME" >/dev/null 2>&1 ||
            gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md."
          gh release upload "$GITHUB_REF_NAME" dist/* --clobber
