# Builds the archive and the image for a tag, and attaches them to a draft release.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build
        run: SOURCE_DATE_EPOCH=$(git log -1 --format=%ct) ./scripts/package --image
      - name: Check that the tag names the version
        run: diff <(echo "$GITHUB_REF_NAME") <(build/profiled/queenctl --version | awk '{print "v" $NF}')
      - name: Start the image
        timeout-minutes: 5
        run: |
          docker load --input build/package/queen-*.image.tar
          docker run --detach --name queen --env QUEEN_RAFT_DISK_HIGH_PCT=100 "queen:${GITHUB_REF_NAME#v}"
          trap 'docker logs queen' EXIT
          timeout 60 sh -c 'until docker exec queen queenctl ping; do sleep 1; done'
          echo '{"total": 42}' | docker exec --interactive queen queenctl push orders
          docker exec queen queenctl pop orders | grep total
          docker stop queen
          test "$(docker wait queen)" = 0
      - uses: actions/upload-artifact@v6
        with:
          name: x86_64
          path: build/package/
          if-no-files-found: error

  arm64:
    runs-on: ubuntu-24.04
    container: debian:13
    timeout-minutes: 120
    steps:
      - run: apt-get update && apt-get install --yes dpkg-dev git python3-pip
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build
        run: SOURCE_DATE_EPOCH=$(git -c safe.directory="$PWD" log -1 --format=%ct) ./scripts/package --image --arch arm64
      - uses: actions/upload-artifact@v6
        with:
          name: arm64
          path: build/package-arm64/
          if-no-files-found: error

  # A job of its own, so that the build and its dependencies never have a token that can write.
  draft:
    needs: [package, arm64]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          mv ./*/queen-* .
          cat ./*/SHA256SUMS > SHA256SUMS
          sha256sum --check --strict SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Queen ${GITHUB_REF_NAME#v}" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)." queen-* SHA256SUMS
