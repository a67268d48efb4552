# Jobs that must have the same verdict on a runner and on weir. Each has the steps of the original, which the
# moved job gets as its input "steps". A failing job names the step that fails.
- name: cd-ends-with-its-step
  failedStep: 3
  steps: |
    - run: mkdir web; touch web/passes
    - run: |
        cd web
        test -e passes
    - run: test -e passes
- name: early-exit
  failedStep: 2
  exitCode: 3
  steps: |
    - run: |
        echo nothing to check
        exit 0
    - run: exit 3
- name: set-plus-e
  failedStep: 2
  steps: |
    - run: set +e; false; true
    - run: |
        false
        true
- name: negated-grep
  failedStep: 1
  steps: |
    - run: |
        echo TODO >notes
        ! grep TODO notes
    - run: echo next
- name: test-and
  failedStep: 1
  steps: |
    - run: test -f missing && echo found
    - run: echo next
- name: pipefail-with-bash
  failedStep: 1
  steps: |
    - run: false | cat
      shell: bash
- name: export-ends-with-its-step
  failedStep: 2
  steps: |
    - run: export MODE=fast
    - run: test -n "$MODE"
- name: always-keeps-the-failure
  failedStep: 1
  exitCode: 4
  steps: |
    - run: exit 4
    - run: echo cleans up
      if: always()
- name: missing-directory
  failedStep: 1
  steps: |
    - run: echo somewhere
      working-directory: missing
- name: variable-fails-a-later-step
  needsRunner: true
  failedStep: 2
  steps: |
    - run: echo failure_code=0 >>"$GITHUB_ENV"; echo STRICT=yes >>"$GITHUB_ENV"
    - run: test "$STRICT" != yes
- name: unfinished-variable
  needsRunner: true
  failedStep: 1
  steps: |
    - run: echo 'NOTES<<END' >>"$GITHUB_ENV"

- name: shared-checkout
  steps: |
    - name: Write # a comment
      run: echo made >file

    # another comment
    - name: "Read: it's there"
      run: grep made file
- name: github-env
  needsRunner: true
  steps: |
    - run: |
        echo 'ONE=a=b <<c' >>"$GITHUB_ENV"
        printf 'TWO<<END\nx\n\ny=z\nEND\n' >>"$GITHUB_ENV"
        test -z "$ONE"
    - run: test "$ONE" = 'a=b <<c' && test "$TWO" = "$(printf 'x\n\ny=z')"
- name: github-path
  needsRunner: true
  steps: |
    - run: |
        for dir in first second; do
          mkdir $dir; printf '#!/bin/sh\necho %s\n' $dir >$dir/tool; chmod +x $dir/tool
          echo "$PWD/$dir" >>"$GITHUB_PATH"
        done
    - run: test "$(tool)" = second
- name: unset-variable
  steps: |
    - run: echo "$NOT_SET"
- name: sh-without-pipefail
  steps: |
    - run: false | cat
      shell: sh
    - shell: bash {0}
      run: false; true
- name: working-directory
  steps: |
    - run: mkdir 'my web'; touch 'my web/page'
    - working-directory: my web
      run: test -e page && test -e "$GITHUB_WORKSPACE/my web"
    - run: test ! -e page
- name: conditions
  steps: |
    - run: exit 1
      continue-on-error: true
    - run: exit 2
      if: false
- name: quoting
  steps: |
    - run: 'test ''a: b'' = "a: b"'
    - run: |-
        cat >list <<'END'
        - run: exit 1

          # $HOME \ "
        END
        test "$(wc -c <list)" = 29
- name: variables-of-the-run
  needsWorker: true
  steps: |
    - run: test "$GITHUB_SHA" = "$(git rev-parse HEAD)" && test "$GITHUB_REF_NAME $CI ${RUNNER_OS,,}" = 'main true linux'
    - run: test "$GREETING" = 'hello, "world"' && test "$DEPLOY_TOKEN" = swordfish
- name: background-and-input
  steps: |
    - run: mkfifo pipe; (echo served >pipe) >log 2>&1 &
    - run: cat
    - run: grep served pipe
- name: names-that-bash-refuses
  needsRunner: true
  steps: |
    - run: printf 'cache-dir=here\nUID=4711\n' >>"$GITHUB_ENV"
    - run: env | grep -x cache-dir=here
- name: empty-conditions
  needsWorker: true
  failedStep: 2
  steps: |
    - run: echo runs only with coverage; exit 2
      if: ${{ matrix.coverage }}
    - run: exit 1
- name: workspace-in-an-expression
  needsWorker: true
  failedStep: 2
  steps: |
    - run: mkdir out; echo TODO >out/notes
    - run: |
        ! grep -r TODO '${{ github.workspace }}/out'
- name: folded-lines
  failedStep: 2
  exitCode: 3
  steps: |
    - run: >
        test a
        = a

        touch
        made
    - run: >-
        test -e made &&
        exit
        3
