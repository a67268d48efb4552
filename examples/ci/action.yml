# .github/actions/weir/action.yml: the step that all workflows for GitHub and Gitea share.
name: weir
description: Runs commands on a weir cluster, in a checkout of the run's commit.
inputs:
  # Fill in these four defaults.
  pool:
    description: The pool to build in.
    default: 'WEIR_POOL'
  version:
    description: The weir release to use, for example 1.2.0.
    default: 'WEIR_VERSION'
  url:
    description: The URL of the directory with the release's archives. Leave it empty if the runner has weir.
    default: 'WEIR_URL'
  sha256:
    description: The checksum of weir_VERSION_linux_amd64.tar.gz.
    default: 'WEIR_SHA256'

  capability:
    description: The text of a client's capability.
    required: true
  steps:
    description: A list of steps, written as in a job. They run on one worker, each in a shell of its own.
  shell:
    description: The shell of the steps that name none, as in the workflow's defaults.
  run:
    description: In place of steps, one script for bash. It gets neither the run's variables nor its token.
  env:
    description: Names of the workflow's variables that the build gets. Everyone who sees weir's job can read them.
  runner-only:
    description: What the job sets up and the build does not need, such as names of variables and ids of earlier steps.
  flags:
    description: Flags of weir submit, quoted as in bash. They replace the defaults below.
  secrets:
    description: Names of the step's variables that the build gets as files in $WEIR_SECRETS. Steps also get them as variables.
  cache-key:
    description: The key that actions/cache had. A new key starts with empty caches.
  worker-login:
    description: If true, the workers fetch a private repository with their own login, and not with the run's token.
  deploy:
    description: If true, running the step again always runs the commands again, and a lost runner does not stop them.
  matrix:
    description: The entry of a matrix, for the job's name and caches. Gitea's runner knows it only here.
    default: ${{ toJSON(matrix) }}
outputs:
  job:
    description: The id of weir's job.
    value: ${{ steps.submit.outputs.job }}
  succeeded:
    description: It is true if the build has run to its end and succeeded, and otherwise empty.
    value: ${{ steps.proof.outputs.succeeded }}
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
        [ -n "$URL" ] || exit 0
        archive=$RUNNER_TEMP/weir_${VERSION}_linux_amd64.tar.gz
        [ -e "$archive" ] || curl -fsSL -o "$archive" "$URL/${archive##*/}"
        echo "$SHA256  $archive" | sha256sum -c
        tar -xzf "$archive" -C "$RUNNER_TEMP"
        echo "${archive%.tar.gz}" >>"$GITHUB_PATH"
    - name: Write the script that runs the steps
      shell: bash
      env:
        STEP_STEPS: ${{ inputs.steps }}
        STEP_SHELL: ${{ inputs.shell }}
        STEP_SECRETS: ${{ inputs.secrets }}
      run: |
        [ -n "$STEP_STEPS" ] || exit 0
        script=$RUNNER_TEMP/weir-steps.sh

        # This part runs on the worker. The variables of the steps stay in a list, so that they cannot change the script's own.
        cat >"$script" <<'END'
        set -eu
        trap 'exit 143' TERM # lets a cancelled step clean up before the job ends
        weir_variables=()
        for weir_name in $(compgen -e); do
          weir_variables+=("$weir_name=${!weir_name//@WEIR_CHECKOUT@/"$WEIR_CHECKOUT"}")
        done
        files=$(mktemp -d)
        mkdir "$files/temp"
        weir_variables+=("GITHUB_WORKSPACE=$WEIR_CHECKOUT" "RUNNER_TEMP=$files/temp" "RUNNER_OS=$(uname -s)")
        path=$PATH added_path='' number=0 failure='' failure_code=0 filled_in=" $* "

        # A runner checks out the branch, and a script may skip its work on any other.
        if [[ ${GITHUB_REF:-} == refs/heads/* && $(git rev-parse HEAD 2>/dev/null) == "${GITHUB_SHA:-none}" ]]; then
          git update-ref "$GITHUB_REF" HEAD && git symbolic-ref HEAD "$GITHUB_REF"
        fi

        add_masks() { # takes a value from each line; the index puts long values first, because they may contain short ones
          while IFS=$' \t\r' read -r mask || [ -n "$mask" ]; do masks[2**50 - ${#mask} * 2**20 + ${#masks[@]}]=$mask; done
        }
        mask_secrets() { # weir would not recognize a secret in which a mask has hidden a part
          for file in ${WEIR_SECRETS:+"$WEIR_SECRETS"/*}; do [ ! -r "$file" ] || add_masks <"$file"; done
        }
        mask_output() { # hides each value that a line has named with add-mask, as a runner does
          trap '' TERM INT
          local LC_ALL=C masks=() mask line
          while IFS= read -r line && [[ $line != *"$files/end" ]]; do
            if [[ $line == *::add-mask::* ]]; then
              [ "${#masks[@]}" != 0 ] || mask_secrets
              mask=${line#*::add-mask::} line=${line%%::add-mask::*}'::add-mask::***'
              mask=${mask//%0[AD]/$'\n'}
              add_masks <<<"${mask//%25/%}"
            fi
            for mask in ${masks[@]+"${masks[@]}"}; do line=${line//"$mask"/***}; done
            printf '%s\n' "$line"
          done
        }
        mkfifo "$files/log"
        mask_output <"$files/log" &
        exec >"$files/log" 2>&1
        trap 'printf "\n%s\n" "$files/end"; wait' EXIT # a step's background process may keep the pipe open
        add_secret() {
          IFS= read -rd '' value <"$WEIR_SECRETS/$1" || true
          weir_variables+=("$1=$value")
        }
        read_github_env() {
          while IFS= read -r line || [ -n "$line" ]; do
            if [[ $line =~ ^([^=]+)'<<'(.+)$ ]]; then
              name=${BASH_REMATCH[1]} delimiter=${BASH_REMATCH[2]} value=''
              while IFS= read -r line || [ -n "$line" ]; do
                [ "$line" != "$delimiter" ] || break
                value+=$line$'\n'
              done
              [ "$line" = "$delimiter" ] || { echo "GITHUB_ENV lacks the line $delimiter that ends $name"; return 1; }
              line=$name=${value%$'\n'}
            fi
            name=${line%%=*}
            [[ -z $name || ${filled_in,,} != *" ${name,,} "* ]] ||
              { echo "error: this step sets $name, but the runner has already filled in env.$name: write \$$name instead"; exit 1; }
            case $line in
            '') ;;
            PATH=*) path=${line#PATH=} ;;
            [!=]*=*) weir_variables+=("$line") ;;
            *) echo "GITHUB_ENV has a line that is neither NAME=VALUE nor NAME<<DELIMITER"; return 1 ;;
            esac
          done <"$1"
        }
        read_github_path() {
          while IFS= read -r line || [ -n "$line" ]; do
            [ -z "$line" ] || added_path=$line:$added_path
          done <"$1"
        }
        start_shell() { # SHELL DIRECTORY
          read -ra weir_command <<<"$1"
          weir_command=("${weir_command[@]/'{0}'/$step/script}")
          weir_variables+=("PATH=$added_path$path" "GITHUB_ENV=$step/env" "GITHUB_PATH=$step/path")
          weir_variables+=("GITHUB_OUTPUT=$step/output" "GITHUB_STEP_SUMMARY=$step/output")
          # The builtin export keeps secrets out of the arguments of a process, but refuses names such as UID and cache-dir.
          weir_env=(env --)
          for weir_variable in "${weir_variables[@]}"; do
            if (export -- "$weir_variable") 2>/dev/null; then export -- "$weir_variable"; else weir_env+=("$weir_variable"); fi
          done
          [ -z "$2" ] || { cd "$WEIR_CHECKOUT" && cd -- "$2"; } || exit
          exec "${weir_env[@]}" "${weir_command[@]}" </dev/null
        }
        run_step() { # NAME IF CONTINUE-ON-ERROR SHELL DIRECTORY SCRIPT
          number=$((number + 1))
          title="Step $number ($1)"
          if [ "$2" = false ] || { [ -n "$failure" ] && [ "$2" != 'always()' ]; }; then
            echo "==> $title is skipped"
            return
          fi
          echo "==> $title"
          step=$files/$number code=0
          mkdir "$step"
          touch "$step/env" "$step/path" "$step/output"
          printf '%s\n' "${6//@WEIR_CHECKOUT@/"$WEIR_CHECKOUT"}" >"$step/script"
          (start_shell "$4" "${5//@WEIR_CHECKOUT@/"$WEIR_CHECKOUT"}") || code=$?
          read_github_env "$step/env" || code=1
          read_github_path "$step/path"
          [ ! -s "$step/output" ] || echo "warning: the outputs and the summary of this step do not reach the runner"
          if [ "$code" != 0 ] && [ "$3" = true ]; then
            echo "$title ended with exit code $code, which continue-on-error allows"
          elif [ "$code" != 0 ] && [ -z "$failure" ]; then
            failure="error: $title failed with exit code $code" failure_code=$code
          fi
        }
        finish() {
          [ -z "$failure" ] || echo "$failure"
          exit "$failure_code"
        }
        END

        # The rest reads the list. It knows only the usual forms of YAML, and refuses all others.
        refuse() {
          echo "nothing was built: line $line_number of the input steps: $1" >&2
          exit 1
        }
        add_call() { echo "$(printf '%q ' "$@")" >>"$script"; }
        add_step() {
          local run=${step[run]:-} shell=${step[shell]:-$STEP_SHELL}
          [[ $run == *[![:space:]]* ]] || refuse "the step that ends here has no commands: give it run"
          case $shell in
          '') if [ "${GITEA_ACTIONS:-}" = true ]; then shell='bash -e -o pipefail {0}'; else shell='bash -e {0}'; fi ;;
          bash) shell='bash -e -o pipefail {0}' ;;
          sh) shell='sh -e {0}' ;;
          python) shell='python {0}' ;;
          *[\"\']*) refuse "the shell of the step that ends here must have no quotes" ;;
          *'{0}'*) ;;
          *) refuse "the shell of the step that ends here must be bash, sh, python, or a command with {0}" ;;
          esac
          add_call run_step "${step[name]:-${run%%$'\n'*}}" "${step[if]:-true}" "${step[continue-on-error]:-false}" \
            "$shell" "${step[working-directory]:-}" "$run"
          step=()
        }
        set_key() { # KEY VALUE
          local value=$2 single="^'(([^']|'')*)'( +#.*)?$" double='^"([^"\]*)"( +#.*)?$'
          [ -z "${step[$1]+set}" ] || refuse "the step has $1 twice"
          if [[ $1 == run && $value =~ ^([|>])[-+]?( +#.*)?$ ]]; then
            value='' in_block=true block_indent='' block_style=${BASH_REMATCH[1]}
          elif [[ $value =~ $single ]]; then
            value=${BASH_REMATCH[1]//\'\'/\'}
          elif [[ $value =~ $double ]]; then
            value=${BASH_REMATCH[1]}
          elif [[ $value == [\"\'\|\>\&\*\!\{\[\#]* ]]; then
            refuse "cannot read the value of $1: write it as plain text, or write run: | and the commands below it"
          elif [ "$1" != run ]; then # in run, the shell skips a comment
            value=${value%% #*}
            value=${value%"${value##*[! ]}"}
          fi
          case $1:$value in
          name:* | run:* | shell:* | working-directory:* | continue-on-error:true | continue-on-error:false) ;;
          if:true | if:false | 'if:always()') ;;
          if: | continue-on-error:) value=false ;; # from an expression, such as a key that this entry of a matrix lacks
          if:* | continue-on-error:*) refuse "$1 must be true or false: write the condition as !!(CONDITION) in double braces" ;;
          env:*) refuse "move env to the action's step and name its variables in the input env or secrets, or export them in run" ;;
          id:*) refuse "a step on weir has no id and no outputs: write NAME=VALUE to GITHUB_ENV, and read it as a variable" ;;
          *) refuse "a step on weir cannot have $1: see Moving a workflow in weir's manual" ;;
          esac
          step[$1]=$value
        }
        add_folded_line() { # TEXT
          [[ $1 != [[:space:]]* ]] || refuse "indent all lines below run: > alike, or write run: |"
          [[ -z $1 || -z ${step[run]} || ${step[run]} == *$'\n' ]] || step[run]+=' '
          step[run]+=${1:-$'\n'}
        }
        add_line() { if [ "$block_style" = '>' ]; then add_folded_line "$1"; else step[run]+=$1$'\n'; fi; }

        for name in $STEP_SECRETS; do
          add_call add_secret "$name"
        done
        # The runner has filled in github.workspace with its own directory. The worker puts its checkout there.
        STEP_STEPS=${STEP_STEPS//"$GITHUB_WORKSPACE"/@WEIR_CHECKOUT@}
        declare -A step=()
        line_number=0 key_indent='' in_block=false
        while IFS= read -r line; do
          line_number=$((line_number + 1))
          indent=${line%%[! ]*}
          if $in_block && [ "$line" = "$indent" ]; then
            [ -z "$block_indent" ] || add_line "${line:${#block_indent}}"
            continue
          elif $in_block && [[ $indent == "${block_indent:-$key_indent }"* ]]; then
            block_indent=${block_indent:-$indent}
            add_line "${line#"$block_indent"}"
            continue
          fi
          in_block=false
          [[ ! $line =~ ^\ *(#|$) ]] || continue
          [[ $line =~ ^(\ *(-\ +)?)([a-z-]+):(\ +(.*[^ ]))?\ *$ ]] ||
            refuse "expected KEY: VALUE, also after a dash; several lines need run: |, or a variable if an expression has them"
          prefix=${BASH_REMATCH[1]} key=${BASH_REMATCH[3]} value=${BASH_REMATCH[5]}
          if [[ $prefix == *-* && ${key_indent:-${prefix/-/ }} == "${prefix/-/ }" ]]; then
            [ -z "$key_indent" ] || add_step
            key_indent=${prefix/-/ }
          elif [[ -z $key_indent || $prefix != "$key_indent" ]]; then
            refuse "start each step with a dash, and indent all keys alike"
          fi
          set_key "$key" "$value"
        done <<<"${STEP_STEPS%$'\n'}"
        add_step
        add_call finish
    - name: Build on weir
      id: submit
      shell: bash
      env:
        WEIR_CAPABILITY: ${{ inputs.capability }}
        STEP_POOL: ${{ inputs.pool }}
        STEP_RUN: ${{ inputs.run }}
        STEP_STEPS: ${{ inputs.steps }}
        STEP_SHELL: ${{ inputs.shell }}
        STEP_ENV: ${{ inputs.env }}
        STEP_RUNNER_ONLY: ${{ inputs.runner-only }}
        STEP_CACHE_KEY: ${{ inputs.cache-key }}
        STEP_WORKER_LOGIN: ${{ inputs.worker-login }}
        STEP_PRIVATE: ${{ github.event.repository.private || github.event.repository.internal }}
        STEP_TOKEN: ${{ github.token }}
        STEP_FLAGS: ${{ inputs.flags }}
        STEP_SECRETS: ${{ inputs.secrets }}
        STEP_DEPLOY: ${{ inputs.deploy }}
        STEP_MATRIX: ${{ inputs.matrix }}
        STEP_BASE: ${{ github.event.pull_request.base.sha }}
        STEP_HEAD: ${{ github.event.pull_request.head.sha }}
      run: |
        set -u
        : "${STEP_STEPS:-${STEP_RUN:?nothing was built: the step needs its commands as the input steps}}"
        : "${WEIR_CAPABILITY:?nothing was built: the input capability is empty, as in every pull request from a fork}"
        refuse() {
          echo "nothing was built: $*" >&2
          exit 1
        }

        [[ ${STEP_ENV:-}${STEP_RUNNER_ONLY:-}$STEP_SECRETS != *,* ]] ||
          refuse "separate the names in the inputs env, secrets and runner-only with spaces, not commas"

        # The workflow's variables are read first, because this script's own may have the same names.
        weir_environment=$'\n'$(env)
        weir_variables=() weir_secret_flags=() weir_env_text='' weir_secrets_text=''
        # GITHUB_RUN_ATTEMPT is left out: with a new value, a retry would not find its build.
        for weir_name in CI GITHUB_{SHA,REF,REF_NAME,REF_TYPE,HEAD_REF,BASE_REF,SERVER_URL,REPOSITORY,REPOSITORY_OWNER} \
          GITHUB_{ACTIONS,EVENT_NAME,WORKFLOW,JOB,RUN_ID,RUN_NUMBER}; do
          [ -z "$STEP_STEPS" ] || [ -z "${!weir_name+set}" ] || weir_variables+=("$weir_name=${!weir_name}")
        done
        for weir_name in ${STEP_ENV:-}; do
          weir_value=$(printenv "$weir_name" && echo .) || refuse "the input env names $weir_name, but the step has no such variable"
          weir_value=${weir_value%$'\n.'}
          [ -z "$STEP_STEPS" ] || weir_value=${weir_value//"${GITHUB_WORKSPACE:-}"/@WEIR_CHECKOUT@}
          weir_variables+=("$weir_name=$weir_value")
          weir_env_text+="$weir_name=$weir_value"$'\n'
        done
        for weir_name in $STEP_SECRETS; do
          : "${!weir_name:?nothing was built: the secret $weir_name is empty}"
          exec {weir_pipe}< <(printf %s "${!weir_name}")
          weir_secret_flags+=(--secret "$weir_name:/dev/fd/$weir_pipe")
          weir_secrets_text+="$weir_name=${!weir_name}"$'\n'
        done
        flags=()
        eval "flags=($STEP_FLAGS
        )"
        has_flag() { # FLAG [START-OF-ITS-VALUE]; a form feed separates the words
          [[ $(printf '\f%s' "${flags[@]}" '') == *$'\f'"$1"[$'\f'=]"${2:-}"* ]]
        }
        add_default() { has_flag "$1" || flags+=("$@"); }
        checksum() { printf '%s\n' "$@" | sha256sum | cut -c 1-16; }
        repository=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git
        # The event does not always tell: Gitea's scheduled runs have none, and a server or an owner can hide public repositories.
        is_private() {
          [ "$STEP_PRIVATE" = true ] ||
            [ "$(curl -qs -m 30 -o /dev/null -w '%{http_code}' "$repository/info/refs?service=git-upload-pack")" = 401 ]
        }
        needs_token() {
          [ "$STEP_WORKER_LOGIN" != true ] && [ "$GITHUB_EVENT_NAME" != pull_request_target ] &&
            ! has_flag --repo && ! has_flag --git-credentials && ! has_flag --git-credentials-env && is_private
        }
        checkout_dir=$PWD
        run_git() { git -C "$checkout_dir" -c safe.directory="$checkout_dir" "$@"; }
        has_only_empty_submodules() {
          [ -e "$checkout_dir/.gitmodules" ] || return 1
          while IFS= read -rd '' setting; do
            [ ! -e "$checkout_dir/${setting#*$'\n'}/.git" ] || return 1
          done < <(run_git config -z -f .gitmodules --get-regexp '^submodule\..*\.path$' 2>/dev/null)
        }
        is_listed() { [[ " ${2//[[:space:]]/ } " == *" $1 "* ]]; } # WORDS LIST

        # The build gets nothing from the runner. So these functions read the job in its workflow file, and object
        # to whatever it sets up, unless the step passes that on or lists it in runner-only.
        objections='' is_read='' expression='[$][{][{]([^}]|[}][^}])*[}][}]'
        secret_names=$STEP_SECRETS secret_expression='[{][{][^}]*secrets[.][[:alnum:]_]+ *[},)|]' # but no comparison
        object() { is_listed "$1" "$STEP_RUNNER_ONLY" || objections+=$'\n'"  $2, or list $1 in runner-only"; } # NAME ADVICE
        print_value() { # KEY YAML
          awk -v key="^[^a-zA-Z0-9_]*$1[\"']? *:( +&[^ ]+)?( +|$)" '
            { sub(/\r$/, ""); indent = match($0, /[^ ]/) }
            !indent || /^ *#/ { if (found && indent > top) print; next }
            !top { top = indent }
            indent > top || /^ *-( |$)/ { if (found) print; next }
            { found = sub(key, ""); if (found && /^[^#]/) print }' <<<"$2"
        }
        print_word() { print_value "$@" | tr -d "\"'" | awk 'NR == 1 { print $1 }'; }
        split_list() { # ends each item with a form feed
          awk '/^ *-/ && !top { top = index($0, "-") }
            top && match($0, /[^ ]/) == top && sub(/-/, " ") && count++ { printf "\f" }
            { print } END { printf "\f" }'
        }
        check_settings() { # YAML of a workflow, a job, a container or a step
          local variables defaults unreadable='^[[:space:]]*[*$[]|<<:|run: +[*]' # an alias or an expression
          variables=$(print_value env "$1") defaults=$(print_value defaults "$1" | sed -E 's/(^| )#.*//')
          [[ ! $variables =~ $unreadable && ! $defaults =~ $unreadable && -z $(print_value '<<' "$1") ]] || is_read=false
          [[ $variables != '{'* ]] || variables=$(sed -E 's/^ +//; s/, */\n/g' <<<"$variables") # one variable on each line
          for name in $(tr -d "\"'" <<<"$variables" | grep -oE '[[:alnum:]_.-]+ *:' | tr -d :); do
            if [[ $(print_value "$name" "$variables") =~ $secret_expression && -n $(printenv "$name") ]]; then
              ! has_flag --env "$name=" || refuse "everyone could read the secret in $name: name it only in the input secrets"
              secret_names+=" $name"
            fi
            [[ $weir_environment != *$'\n'"$name="* ]] || is_listed "$name" "WEIR_CAPABILITY $STEP_SECRETS" ||
              has_flag --env "$name=" || has_flag --git-credentials-env "$name"$'\f' ||
              object "$name" "name the variable $name in the input env or secrets"
          done
          [[ $defaults != *working-directory* ]] || has_flag --dir || object working-directory "add --dir to flags, as in the defaults"
          [[ $defaults != *shell[\"\':]* || -n $STEP_SHELL ]] || object shell "add the input shell, as in the defaults"
          [ -z "$(print_value container "$1")" ] || object container "replace the job's container with --image in flags"
          [ -z "$(print_value services "$1")" ] || object services "replace the job's services with --service in flags"
        }
        check_expressions() { # the input steps, as it is written
          [[ ! $1 =~ ::add-mask::[\"\'\ ]*$expression ]] || refuse "everyone could read the value to mask: pass it in the input secrets"
          for name in $(tr '\n' ' ' <<<"$1" | grep -oE "$expression" | sed "s/'[^']*'//g" | grep -oE '[[:alnum:]_.-]+'); do
            IFS=. read -r context key _ <<<"$name"
            context=${context,,}
            if [[ $context == env && -n $key ]]; then
              command+=("$key") # the build fails if one of its steps sets this variable
              ! is_listed "$key" "$secret_names" || [[ $STEP_STEPS != *"$(printenv "$key")"* ]] || context=secrets
            elif is_listed "$context" 'always cancelled failure'; then
              refuse "the runner fills in $name() before the first step has run: write if: always(), without braces"
            elif is_listed "$context" 'env job steps hashfiles' && ! is_listed "$context.$key" "${earlier_ids[*]/#/steps.}"; then
              refuse "the runner fills in $name before the first step has run: use a command or a variable in the step's script"
            fi
            [ "$context" != secrets ] || refuse "everyone could read $name in steps: pass it in the input secrets"
          done
        }
        check_job() { # WORKFLOW
          local job step written pattern id first_line earlier_ids=() has_checkout=false
          job=$(print_value "$GITHUB_JOB" "$(print_value jobs "$1")")
          while IFS= read -rd $'\f' step; do
            written=$(print_value steps "$(print_value with "$step")" | sed '1s/^[|>].*//')
            pattern=$(tr -d '*\n' <<<"$written" | sed -E "s/$expression/*/g" | tr -cd 'a-zA-Z0-9*')
            if [[ -n $pattern && $(tr -cd a-zA-Z0-9 <<<"$STEP_STEPS") == $pattern ]]; then # this step, or one like it
              is_read=${is_read:-true}
              for part in "$1" "$job" "$(print_value container "$job")" "$step"; do check_settings "$part"; done
              for id in "${earlier_ids[@]}"; do object "$id" "move the earlier step into steps, or its tools into --image"; done
              check_expressions "$written"
              [[ ! $(print_value flags "$(print_value with "$step")") =~ $secret_expression ]] ||
                refuse "everyone could read the secret in flags: pass it in the input secrets, or use a variable in runner-only"
            fi
            if ! $has_checkout && [[ $(print_word uses "$step") == */checkout@* ]]; then
              has_checkout=true
            else
              id=$(print_word id "$step") first_line=$(sed -n 's/^ *\([^ #]\)/\1/p' <<<"$step" | sed -n 1p)
              earlier_ids+=("${id:-"an id for '${first_line:0:50}'"}")
            fi
          done < <(print_value steps "$job" | split_list)
        }
        print_letters() { sed 's/ #.*//' <<<"$1" | tr -cd a-zA-Z0-9; }
        may_be_running() { # WORKFLOW; on GitHub, a called workflow runs under the name of its caller
          local name
          name=$(print_letters "$(print_value name "$1")")
          [[ -z $name || $name == "$(print_letters "$GITHUB_WORKFLOW")" || $1 == *workflow_call* ]]
        }
        check_workflows() {
          for file in "$checkout_dir"/.[!.]*/workflows/*.y*ml; do
            if [ -f "$file" ] && may_be_running "$(cat "$file")"; then check_job "$(cat "$file")"; fi
          done
          [[ $is_read == true && $checkout == "$GITHUB_SHA" ]] ||
            object unread-workflow "cannot read this job: check out its workflow at the run's commit, in plain YAML"
          [ -z "$objections" ] || refuse "the build could lack what the job $GITHUB_JOB sets up on the runner:$objections
        The build gets nothing that runner-only lists: no variable, file or tool."
        }

        for variable in "${weir_variables[@]}"; do
          has_flag --env "${variable%%=*}=" || flags+=(--env "$variable")
        done
        step_id=$GITHUB_RUN_ID/$GITHUB_JOB
        cache_parts=("$GITHUB_WORKFLOW" "$STEP_MATRIX" "${STEP_CACHE_KEY:-}")
        if [ -n "$STEP_STEPS" ]; then
          [ -z "$STEP_RUN" ] || refuse "give either the input steps or the input run"
          command=(bash -c "$(cat "$RUNNER_TEMP/weir-steps.sh")" steps)
          for secret in "$STEP_TOKEN" "$WEIR_CAPABILITY"; do
            [[ -z $secret || "$STEP_STEPS ${flags[*]}" != *"$secret"* ]] ||
              refuse "everyone could read the run's token or the capability in steps, env or flags: pass it in the input secrets"
          done
          if needs_token; then
            flags+=(--git-credentials-env STEP_TOKEN)
            weir_secrets_text+=$STEP_TOKEN # a retry must not follow a waiting build, whose token has ended
            ! has_flag --detach || echo "::warning::The run's token ends with this job, so a detached build may fail to fetch."
          fi
          if [[ ! -e .git && ${GITHUB_ACTION_PATH:-} == "$PWD"/*/.github/* ]]; then # actions/checkout has a path
            checkout_dir=${GITHUB_ACTION_PATH%/.github/*}
          fi
          if ! has_flag --repo && has_only_empty_submodules; then
            add_default --no-submodules
          fi
          # All calls of a reusable workflow have the same job and matrix, and differ only in what they pass to this step.
          cache_parts+=("${STEP_STEPS//"${GITHUB_WORKSPACE:-}"/@WEIR_CHECKOUT@}" "$STEP_FLAGS" "$weir_env_text")
          if [ -n "$weir_secrets_text" ]; then # the capability keeps the checksum from revealing a secret
            step_id+=/$(checksum "$WEIR_CAPABILITY" "$weir_secrets_text")
          fi
        else
          command=(bash -euo pipefail -c "$STEP_RUN")
        fi

        checkout=$GITHUB_SHA
        [ ! -e "$checkout_dir/.git" ] || checkout=$(run_git rev-parse HEAD) || checkout='no commit'
        if has_flag --commit; then
          : # the workflow has chosen
        elif [ "$GITHUB_EVENT_NAME" = pull_request_target ]; then # GITHUB_SHA does not contain the pull request
          has_flag --pool || refuse "a pull request may have a stranger's code: add --pool to flags, with a pool for forks"
          flags+=(--commit "$STEP_BASE" --commit "$STEP_HEAD")
        else
          [ "$checkout" = "$GITHUB_SHA" ] ||
            refuse "the runner has checked out $checkout, but the run is for $GITHUB_SHA: add --commit to flags, with the one to build"
          if [ "${GITEA_ACTIONS:-}" = true ] && [ "$GITHUB_EVENT_NAME" = pull_request ]; then
            flags+=(--commit "$STEP_HEAD") # it gets the check, and Gitea's GITHUB_SHA may be an older commit
          else
            flags+=(--commit "$GITHUB_SHA")
          fi
        fi
        [ -z "$STEP_STEPS" ] || check_workflows
        add_default --pool "$STEP_POOL"
        add_default --ci auto
        add_default --repo "$repository"
        add_default --cache-hint "$GITHUB_REPOSITORY"
        if [ -n "${STEP_CACHE_KEY:-}" ] && { has_flag --cache-key || ! has_flag --cache; }; then
          refuse "the input cache-key needs --cache in flags, and no --cache-key there"
        fi
        if has_flag --cache; then # an entry of a matrix must never test what another entry has compiled
          add_default --cache-key "$GITHUB_JOB $(checksum "${cache_parts[@]}")"
        fi
        read -ra entry <<<"$(tr -d '{}"\n' <<<"$STEP_MATRIX")"
        if [ "${entry[*]:-null}" != null ]; then # gives each entry of a matrix a build of its own
          name="$GITHUB_WORKFLOW / $GITHUB_JOB (${entry[*]})"
          add_default --name "${name:0:150}"
        fi
        [ "$GITHUB_EVENT_NAME" = schedule ] || add_default --priority 10
        if [ "$STEP_DEPLOY" != true ]; then
          add_default --ci-step "$step_id"
          add_default --cancel-on-disconnect
        else
          echo "If this step is killed, as Gitea's Cancel does, the deployment still runs: weir job cancel stops it."
        fi
        flags+=("${weir_secret_flags[@]}")
        # Such a line may have been a step of its own, whose failure ended the job.
        if sed '$d' <<<"${STEP_RUN%$'\n'}" | grep -vE '^\s*([#([]|(if|elif|while|until|test) )' | grep '&&' >/dev/null; then
          echo '::warning::The build goes on if a command before && fails. To end it there, put that line in parentheses.'
        fi
        ! has_flag --detach || echo detached=true >>"$GITHUB_OUTPUT"
        # With exec, a cancellation reaches weir.
        exec weir submit "${flags[@]}" -- "${command[@]}"
    # A runner that is stopped does not get here, although Gitea's then reports the job as a success.
    - name: Record that the build has succeeded
      id: proof
      shell: bash
      env:
        STEP_DETACHED: ${{ steps.submit.outputs.detached }}
      run: |
        [ -n "$STEP_DETACHED" ] || echo succeeded=true >>"$GITHUB_OUTPUT"
