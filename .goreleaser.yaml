# "make dist" builds these archives. It needs no git tag and publishes nothing.
version: 2
project_name: seglog

snapshot:
  version_template: "{{ .Env.VERSION }}"

builds:
  - main: ./cmd/logtool
    binary: logtool
    env: [CGO_ENABLED=0]
    goos: [linux, darwin, windows]
    goarch: [amd64, arm64]
    flags: [-trimpath]
    ldflags: [-s -w]
    mod_timestamp: "{{ .CommitTimestamp }}"

archives:
  - name_template: "{{ .ProjectName }}_{{ .Version }}_{{ .Os }}_{{ .Arch }}"
    formats: [tar.gz]
    format_overrides:
      - goos: windows
        formats: [zip]
    files:
      - LICENSE
      - README.md
      - CHANGELOG.md
      - src: docs/reference/man/*.1
        dst: man
        strip_parent: true

checksum:
  name_template: checksums.txt
