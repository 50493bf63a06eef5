# The repository's settings for Pages must name GitHub Actions as the source.
name: Manual

on:
  push:
    branches: [main]
  workflow_dispatch:

permissions: {}

concurrency:
  group: manual

jobs:
  # This job runs the code of dependencies, so it cannot publish.
  build:
    name: Build
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: read
      pages: read # Finds the address of the site.
    # This is the container of ci.yml.
    container:
      image: rust:1.95.0-bookworm@sha256:6258907abe69656e41cd992e0b705cdcfabcbbe3db374f92ed2d47121282d4a1
      options: --privileged --init --cgroupns=host --shm-size=4g --sysctl net.ipv6.conf.all.disable_ipv6=0
      volumes: ["/lib/modules:/lib/modules:ro", /tmp, /var/tmp]
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26.15.1
      - id: pages
        uses: actions/configure-pages@45bfe0192ca1faeb007ade9deae92b16b8254a0d # v6.0.0
      - name: Check and build the site
        run: |
          tools=$(.ci/tools)
          tests/manual/run.sh "$tools"
          PATH="$tools:$PATH" packaging/manual/manual.py site target/site
        env:
          OXETCD_MANUAL_URL: ${{ steps.pages.outputs.base_url }}
      - uses: actions/upload-pages-artifact@fc324d3547104276b827a68afc52ff2a11cc49c9 # v5.0.0
        with:
          path: target/site

  publish:
    name: Publish
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write # Replaces the site.
      id-token: write # Proves that the site comes from this workflow.
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@cd2ce8fcbc39b97be8ca5fce6e763baed58fa128 # v5.0.0
