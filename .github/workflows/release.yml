# Users verify signatures against the path of this file, so it must keep its name.
name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

concurrency:
  group: release-${{ github.ref }}

jobs:
  ci:
    name: CI
    permissions:
      contents: read
    uses: ./.github/workflows/ci.yml

  # This job runs the code of dependencies, so it can neither publish nor sign. It restores no cache.
  build:
    name: Build
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    permissions:
      contents: read
      pages: read # Finds the address of the manual.
    # This is the container of ci.yml.
    container:
      image: rust:1.95.0-bookworm@sha256:6258907abe69656e41cd992e0b705cdcfabcbbe3db374f92ed2d47121282d4a1
      options: --privileged --init --cgroupns=host --shm-size=4g --sysctl net.ipv6.conf.all.disable_ipv6=0
      volumes: ["/lib/modules:/lib/modules:ro", /tmp, /var/tmp]
    outputs:
      artifact: ${{ steps.upload.outputs.artifact-id }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      # This fails unless GitHub Pages is enabled, so that no release names a site that is missing.
      - id: pages
        uses: actions/configure-pages@45bfe0192ca1faeb007ade9deae92b16b8254a0d # v6.0.0
      - run: packaging/release.sh "ghcr.io/${GITHUB_REPOSITORY,,}"
        shell: bash
        env:
          RELEASE_TAG: ${{ github.ref_name }}
          OXETCD_MANUAL_URL: ${{ steps.pages.outputs.base_url }}
      - id: upload
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: dist
          path: target/dist
          if-no-files-found: error
      - name: Keep the logs of a failed torture run
        if: failure()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: torture
          path: target/torture
          if-no-files-found: ignore

  publish:
    name: Publish
    needs: [ci, build]
    # The runner's image has skopeo, Helm, jq and gh.
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write # Creates the release.
      packages: write # Pushes the image and the chart.
      id-token: write # Signs without a key.
      attestations: write # Stores the provenance.
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      # Any job of this run could replace an artifact under its name, but not under its ID.
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          artifact-ids: ${{ needs.build.outputs.artifact }}
          path: target/dist
      - uses: sigstore/cosign-installer@6f9f17788090df1f26f669e9d70d6ae9567deba6 # v4.1.2
      - name: Log in to the registry
        run: echo "$TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
        env:
          TOKEN: ${{ github.token }}
      - name: Push and sign
        id: push
        run: |
          repository=ghcr.io/${GITHUB_REPOSITORY,,}
          echo "repository=$repository" >>"$GITHUB_OUTPUT"
          packaging/publish.sh "$repository" >>"$GITHUB_OUTPUT"
      - name: Attest the provenance of the files
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-checksums: target/dist/SHA256SUMS
      - name: Attest the provenance of the image
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.push.outputs.repository }}/etcd
          subject-digest: ${{ steps.push.outputs.image }}
      - name: Attest the provenance of the chart
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.push.outputs.repository }}/charts/oxetcd
          subject-digest: ${{ steps.push.outputs.chart }}
      - name: Create the release
        run: |
          gh release create "$GITHUB_REF_NAME" target/dist/* --verify-tag --title "oxetcd ${GITHUB_REF_NAME#v}" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
        env:
          GH_TOKEN: ${{ github.token }}
