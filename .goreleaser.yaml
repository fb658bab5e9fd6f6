# The binaries, archives, SBOMs and Linux packages. "make package" runs goreleaser with this file,
# and adds the other packages. docs/contributing/releasing.md describes a release.
version: 2
project_name: postrider

before:
  hooks: [scripts/package-files.sh] # writes bin/package

builds:
  - dir: cmd/postrider
    env: [CGO_ENABLED=0]
    targets: [linux_amd64] # scripts/package.sh puts its platforms here
    flags: [-trimpath]
    tags: [grpcnotrace] # gRPC's debug pages use templates, which keep the linker from dropping unused methods
    ldflags: ['-s -w -X main.release=v{{ .Version }}{{ if ne .FullCommit "none" }} -X main.commit={{ .FullCommit }}{{ end }}']
    mod_timestamp: "{{ .CommitTimestamp }}"

snapshot:
  version_template: '{{ envOrDefault "VERSION" "0.0.0-devel" }}'

archives:
  - formats: [tar.gz]
    format_overrides:
      - {goos: windows, formats: [zip]}
    files:
      - LICENSE
      - NOTICE
      - README.md
      - CHANGELOG.md
      - deploy/systemd/*
      - deploy/prometheus/alerts.yaml
      - deploy/grafana/*
      # In deploy/, so that unpacking cannot overwrite a postrider.yaml in use.
      - {src: deploy/package/postrider.yaml, dst: deploy, strip_parent: true}
      - {src: bin/package/completions/*, dst: completions, strip_parent: true}
      - {src: bin/package/man1/*, dst: man/man1, strip_parent: true}

nfpms:
  - formats: [deb, rpm]
    description: Relay for a transactional outbox
    homepage: https://github.com/postrider/postrider
    maintainer: The Postrider authors <release@postrider.invalid>
    license: Apache-2.0
    section: net
    bindir: /usr/bin
    umask: 0o022
    recommends: [ca-certificates, tzdata]
    scripts:
      postinstall: deploy/package/postinstall.sh
      preremove: deploy/package/preremove.sh
    overrides: # useradd for the script above, /bin/kill for the unit's reload
      deb: {dependencies: [passwd, procps]}
      rpm: {dependencies: [shadow-utils, util-linux]}
    contents:
      - {dst: /etc/postrider, type: dir}
      - {src: deploy/package/postrider.yaml, dst: /etc/postrider/postrider.yaml, type: config|noreplace, file_info: {mode: 0o644}}
      - {src: bin/package/*.service, dst: /usr/lib/systemd/system/}
      - {src: bin/package/man1/*, dst: /usr/share/man/man1/}
      - {src: bin/package/completions/postrider.bash, dst: /usr/share/bash-completion/completions/postrider}
      - {src: bin/package/completions/postrider.fish, dst: /usr/share/fish/vendor_completions.d/postrider.fish}
      - {src: bin/package/completions/postrider.zsh, dst: /usr/share/zsh/vendor-completions/_postrider, packager: deb}
      - {src: bin/package/completions/postrider.zsh, dst: /usr/share/zsh/site-functions/_postrider, packager: rpm}
      - {src: LICENSE, dst: /usr/share/doc/postrider/copyright, packager: deb, file_info: {mode: 0o644}}
      - {src: LICENSE, dst: /usr/share/licenses/postrider/LICENSE, packager: rpm, type: license, file_info: {mode: 0o644}}
      - {src: NOTICE, dst: /usr/share/doc/postrider/NOTICE, file_info: {mode: 0o644}}

sboms:
  - artifacts: archive # by syft
    env: [SYFT_CHECK_FOR_APP_UPDATE=false]

checksum:
  disable: true # scripts/package.sh lists all packages

changelog:
  disable: true # the release notes are in CHANGELOG.md

release:
  disable: true # the workflow "release" publishes
