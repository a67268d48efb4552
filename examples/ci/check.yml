# .github/actions/weir-check/action.yml: fails unless all jobs that this job needs have really succeeded.
#
# When Gitea's runner is stopped, it reports its unfinished jobs as successful. So each needed job ends with
# the step "proof" of github.yml, which a stopped runner does not reach, and has this output:
#   unproven: ${{ !steps.proof.outputs.succeeded || '' }}
# The entries of a matrix share their outputs, and a text wins over an empty value. The output is therefore
# empty only if the build of every entry has succeeded.
name: weir-check
description: Checks that all needed jobs have succeeded, and can set a pull request's required check.
inputs:
  needs:
    description: The value of toJSON(needs).
    required: true
  status:
    description: The name of the status to set on the pull request's last commit. If it is empty, no status is set.
  pending:
    description: If all needed jobs were skipped, leave the status pending with this text, and do not fail.
  token:
    description: A token that may set the status.
    default: ${{ github.token }}
runs:
  using: composite
  steps:
    - name: Check the needed jobs
      shell: bash
      env:
        NEEDS: ${{ inputs.needs }}
        STATUS: ${{ inputs.status }}
        PENDING: ${{ inputs.pending }}
        TOKEN: ${{ inputs.token }}
        COMMIT: ${{ github.event.pull_request.head.sha || github.sha }}
      run: |
        # toJSON writes one key on each line, and indents each level by two spaces.
        count() { grep -c "$1" <<<"$NEEDS" || true; }
        jobs=$(count '^    "result": ')
        state=failure
        if [ "$jobs" = 0 ]; then
          text='No job was checked: give this job needs, and pass toJSON(needs) as the input needs'
        elif [ -n "$PENDING" ] && [ "$(count '^    "result": "skipped"')" = "$jobs" ]; then
          state=pending text=$PENDING
        elif [ "$(count '^    "result": "success"')" != "$jobs" ]; then
          text='The build did not succeed'
        elif [ "$(count '^      "unproven": "[^"]')" != 0 ]; then
          text='A build did not run to its end: run all jobs again'
        elif [ "${GITEA_ACTIONS:-}" = true ] && [ "$(count '^      "unproven": ""')" != "$jobs" ]; then # GitHub drops empty outputs
          text='A needed job lacks the output unproven: add it as in github.yml'
        elif [ -n "$STATUS" ] && [ "${GITEA_ACTIONS:-}/${GITHUB_EVENT_NAME:-}" = true/pull_request ] &&
          [ "$(git -c safe.directory="$PWD" rev-parse HEAD)" != "$COMMIT" ]; then
          text='An older commit was checked out: give each checkout the ref of github.yml'
        else
          state=success text='The build succeeded'
        fi
        echo "$text"
        quote() { printf '"%s"' "$(sed 's/["\]/\\&/g' <<<"$1")"; }
        if [ -n "$STATUS" ]; then
          curl -fsS -H @- -H 'Content-Type: application/json' "$GITHUB_API_URL/repos/$GITHUB_REPOSITORY/statuses/$COMMIT" \
            -d "{\"context\": $(quote "$STATUS"), \"state\": \"$state\", \"description\": $(quote "$text")}" \
            <<<"Authorization: token $TOKEN" >/dev/null
        fi
        [ "$state" != failure ]
