# .gitlab-ci.yml: three steps that share one directory on a worker. Any image with git, curl and tar works.
build:
  image: buildpack-deps:scm
  interruptible: true
  dependencies: [] # the artifacts of earlier stages would be untracked files, which weir refuses
  script:
    - tools=$CI_PROJECT_DIR.weir # outside the checkout, which weir uploads
    - curl -fsSL --create-dirs -o "$tools/weir.tar.gz" "$WEIR_URL/weir_${WEIR_VERSION}_linux_amd64.tar.gz"
    - echo "$WEIR_SHA256  $tools/weir.tar.gz" | sha256sum -c
    - tar -xzf "$tools/weir.tar.gz" -C "$tools" --strip-components 1
    - chmod 600 "$WEIR_CAPABILITY" # runners make files of type File readable for all users
    - PATH=$tools:$PATH
    # The first step chooses the caches. With its own key, an entry of a matrix never tests what another has compiled.
    - weir exec --cache-key "$CI_JOB_NAME" -- make deps
    - weir exec -- make all
    - exec weir exec -- make test
  artifacts:
    when: always
    paths: [reports]
