# Jobs that set up something on the runner. WEIR stands for the action, with one step that runs make.
- name: only-the-checkout
  variables: [CI=true, MODE=x]
  workflow: |
    env: {CI: true}
    jobs:
      other:
        env: {MODE: x}
        defaults: {run: {shell: sh}}
      "build":
        defaults:
          run: {} # shell: sh
        steps:
          # the action needs it
          - name: Check out
            uses: "actions/checkout@v4"
          - WEIR
          - run: make
            env: {MODE: x}
- name: variables
  variables: [CC=gcc, my-level=1, TOKEN=swordfish, KEY=k, 'STEP_FLAGS=--name "$CC" --service-env db:TOKEN=a']
  refusal: [variable CC in, variable my-level in, variable TOKEN in, variable KEY in]
  remedy: [STEP_ENV=my-level, STEP_SECRETS=TOKEN, 'STEP_FLAGS=--env "CC=$CC" --git-credentials-env=KEY']
  workflow: |
    jobs:
      build:
        env:
          my-level: 1
    # a comment at the margin
          TOKEN: ${{ secrets.TOKEN }}
        steps:
          - WEIR
            env:
              KEY: k
    env: {"CC": gcc}
- name: earlier-steps
  refusal: [list node in, "list an id for 'run: touch generated'", "list an id for 'uses: actions/checkout@v4'"]
  workflow: |
    jobs:
      build:
        steps:
          - uses: actions/checkout@v4
          - uses: actions/setup-node@v4
            id: node
          - run: touch generated
          - uses: actions/checkout@v4
            with: {repository: team/fixtures, path: fixtures}
          - WEIR
- name: settings-of-the-job
  variables: [STRICT=1]
  refusal: [add --dir, add the input shell, list container in, list services in, variable STRICT in]
  remedy: [STEP_FLAGS=--dir web, STEP_SHELL=bash, STEP_RUNNER_ONLY=container services STRICT]
  workflow: |
    defaults: {run: {shell: bash}}
    jobs:
      build:
        defaults:
          run:

            working-directory: web
        container:
          image: node:24
          env: {STRICT: 1}
        services: {db: {image: postgres}}
        steps:
          - WEIR
- name: workflow-of-another-repository
  refusal: [cannot read this job]
  remedy: [STEP_RUNNER_ONLY=unread-workflow]
  steps: '- run: make test'
  workflow: |
    jobs:
      call:
        uses: team/shared/.github/workflows/ci.yml@main
      build:
        steps:
          - WEIR
- name: same-job-in-another-workflow
  refusal: [cannot read this job]
  remedy: ['GITHUB_WORKFLOW=Nightly: all']
  workflow: |
    name: 'Nightly: all' # for the badge
    jobs:
      build:
        steps:
          - WEIR
- name: called-workflow
  workflow: |
    name: shared
    on: workflow_call
    jobs:
      build:
        steps:
          - WEIR
- name: computed-variables
  refusal: [cannot read this job]
  workflow: |
    jobs:
      build:
        env: ${{ matrix.env }}
        steps:
          - WEIR
- name: fixed-expressions
  steps: '- run: make gcc 1.2 x true'
  refusal: [list version in]
  remedy: [STEP_RUNNER_ONLY=version]
  workflow: |
    jobs:
      build:
        steps:
          - id: version
            run: echo v=1.2 >>"$GITHUB_OUTPUT"
          - WEIR ${{ env.CC }} ${{ steps.version.outputs.v }} ${{ matrix.env }} ${{ github.job != 'hashFiles' }}
- name: file-that-a-step-makes
  steps: '- run: make false'
  refusal: [fills in hashFiles before]
  workflow: |
    jobs:
      build:
        steps:
          - WEIR ${{ hashFiles('made') != '' }}
- name: output-of-a-moved-step
  refusal: [fills in steps.moved.outputs.target before]
  workflow: |
    jobs:
      build:
        steps:
          - WEIR ${{ steps.moved.outputs.target }}
- name: variable-that-a-script-sets
  steps: '- run: make --version; sh -c ''printf "%s=yes\n" SLOW >>"$GITHUB_ENV"'''
  refusal: [already filled in env.SLOW]
  workflow: |
    jobs:
      build:
        steps:
          - WEIR --version; sh -c 'printf "%s=yes\n" SLOW >>"$GITHUB_ENV"' ${{ env.SLOW }}
- name: secret-in-steps
  steps: '- run: make swordfish'
  variables: [TOKEN=swordfish, STEP_SECRETS=TOKEN]
  refusal: [everyone could read env.TOKEN]
  workflow: |
    jobs:
      build:
        steps:
          - WEIR ${{ env.TOKEN }}
- name: secret-in-the-input-env
  variables: [CC=gcc, URL=db://ada:swordfish@db, HAS_KEY=true, STEP_ENV=CC HAS_KEY URL]
  refusal: [everyone could read the secret in URL]
  remedy: [STEP_ENV=CC HAS_KEY, STEP_SECRETS=URL]
  workflow: |
    env: {CC: gcc, URL: 'db://ada:${{ secrets.PASSWORD }}@db'}
    jobs:
      build:
        env:
          HAS_KEY: ${{ secrets.KEY != '' }}
        steps:
          - WEIR
- name: secret-of-the-runner-in-steps
  steps: '- run: make swordfish'
  variables: [TOKEN=swordfish, STEP_RUNNER_ONLY=TOKEN]
  refusal: [everyone could read env.TOKEN]
  workflow: |
    env:
      TOKEN: ${{ secrets.TOKEN }}
    jobs:
      build:
        steps:
          - WEIR ${{ env.TOKEN }}
- name: secret-in-flags
  refusal: [everyone could read the secret in flags]
  workflow: |
    jobs:
      build:
        steps:
          - WEIR
              flags: --env "TOKEN=${{ secrets.TOKEN }}"
- name: condition-on-earlier-steps
  steps: '- run: make true'
  refusal: [fills in always() before]
  workflow: |
    jobs:
      build:
        steps:
          - WEIR ${{ always() }}
- name: commas
  variables: ['STEP_RUNNER_ONLY=A, B']
  refusal: ['with spaces, not commas']
- name: value-to-mask-in-steps
  steps: '- run: make "::add-mask::/swordfish"'
  refusal: [everyone could read the value to mask]
  workflow: |
    jobs:
      build:
        steps:
          - WEIR "::add-mask::${{ inputs.token }}"
