# .gitlab-ci.yml: builds each commit with weir, without a stored secret. It needs the rules from docs/logins.md.
# Logins from GitLab are a preview.
build:
  image: buildpack-deps:scm
  interruptible: true
  dependencies: [] # the artifacts of earlier stages would be untracked files, which weir refuses
  timeout: 1h # the identity token lasts as long
  id_tokens:
    WEIR_ID_TOKEN: {aud: 'weir:ID'} # aud in the public line, with : for %3A
  script:
    - tools=$CI_PROJECT_DIR.weir # outside the checkout, which weir uploads
    - curl -fsSL --create-dirs -o "$tools/weir.tar.gz" "$WEIR_URL/weir_${WEIR_VERSION}_linux_amd64.tar.gz"
    - echo "$WEIR_SHA256  $tools/weir.tar.gz" | sha256sum -c
    - tar -xzf "$tools/weir.tar.gz" -C "$tools" --strip-components 1
    # The output of `weir cap public`. It is set here, because a project's variables override those under "variables".
    - export WEIR_CAPABILITY='weir://login@n1.example.org:7000/?end=&ca=sha256:PIN&aud=weir%3AID&end='
    - exec "$tools/weir" run --cancel-on-disconnect --cache-key "$CI_JOB_NAME" -- make test
