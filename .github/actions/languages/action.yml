name: languages
description: Installs what scripts/deps.sh expects in the container rust:1.100-bookworm, and restores Go's caches

inputs:
  cache:
    description: The name of the job's cache. Jobs compile different packages, and cannot add to a saved cache.
    required: true

runs:
  using: composite
  steps:
    - run: git config --system --add safe.directory '*' # the checkout belongs to the runner's user
      shell: bash
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        cache: false # it restores only an exact key, and each new pin changes a go.sum
    - id: go
      shell: bash
      run: |
        echo "build=$(go env GOCACHE)" >>"$GITHUB_OUTPUT"
        echo "modules=$(go env GOMODCACHE)" >>"$GITHUB_OUTPUT"
        echo "version=$(go env GOVERSION)" >>"$GITHUB_OUTPUT"
    - uses: actions/cache@v5
      with:
        path: |
          ${{ steps.go.outputs.build }}
          ${{ steps.go.outputs.modules }}
        key: ${{ inputs.cache }}-${{ steps.go.outputs.version }}-${{ hashFiles('**/go.sum') }}
        restore-keys: ${{ inputs.cache }}-${{ steps.go.outputs.version }}-
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    - name: Install Python, Java and Maven, because Debian's are too old
      shell: bash
      run: |
        micromamba create -q -y -p /opt/languages -c conda-forge python=3.15 openjdk=25 maven
        for program in python3 java javac jar mvn; do ln -s "/opt/languages/bin/$program" /usr/local/bin; done
        echo JAVA_HOME=/opt/languages/lib/jvm >>"$GITHUB_ENV"
    - run: rustup component add clippy rustfmt
      shell: bash
