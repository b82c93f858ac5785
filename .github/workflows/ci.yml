name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
      - run: make check

  full:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    # The steps install Debian's Wine, QEMU and Chromium, as root.
    container:
      image: golang:1.26-bookworm
      options: --init --shm-size 6g --ulimit nofile=65536:65536
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the step "api" reads the releases from the history
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - name: Install Java, Maven and Python
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends openjdk-17-jdk-headless maven python3-pip
          git config --global --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v2 # the step "remote" installs SeaweedFS with it
      - run: .ci/run

  dist:
    if: github.ref_type == 'tag' || github.event_name == 'workflow_dispatch'
    needs: [check, full]
    runs-on: ubuntu-latest
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
      - run: make dist
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: |
            dist/*.tar.gz
            dist/*.zip
            dist/wheels
            dist/npm
            dist/maven
            dist/checksums.txt

  bench:
    if: github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
      - run: make bench
