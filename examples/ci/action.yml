# .github/actions/setup-weir/action.yml: installs weir on a Linux runner of GitHub or Gitea.
name: setup-weir
description: Installs weir outside the checkout, and checks its checksum.
inputs:
  # Fill in these three defaults.
  version:
    description: The weir release to use, for example 1.2.0.
    default: 'WEIR_VERSION'
  url:
    description: The URL of the directory with the release's archives.
    default: 'WEIR_URL'
  sha256:
    description: The checksum of weir_VERSION_linux_amd64.tar.gz.
    default: 'WEIR_SHA256'
runs:
  using: composite
  steps:
    - name: Install weir
      shell: bash
      env:
        VERSION: ${{ inputs.version }}
        URL: ${{ inputs.url }}
        SHA256: ${{ inputs.sha256 }}
      run: |
        archive=$RUNNER_TEMP/weir_${VERSION}_linux_amd64.tar.gz
        curl -fsSL -o "$archive" "$URL/${archive##*/}"
        echo "$SHA256  $archive" | sha256sum -c
        tar -xzf "$archive" -C "$RUNNER_TEMP"
        echo "${archive%.tar.gz}" >>"$GITHUB_PATH"
