# Ordinary things that build scripts do. Each line of output is NAME=RESULT, and RESULT is "fails"
# if the probe did. Under Docker, all succeed. compare_test.go runs this file with busybox.
scratch=$(mktemp -d)
export scratch checkout="$PWD" main=$$
probe() {
	mkdir "$scratch/$1"
	result=$(cd "$scratch/$1" && busybox timeout 60 busybox sh -ec "$2" 2>"$scratch/$1.err") || result=fails
	echo "probe $1=$(echo $result)"
}

# Output. These write to the job's own descriptors, not to those of a probe.
for file in /dev/stdout /dev/stderr /dev/fd/1 /dev/fd/2; do
	echo "probe open-${file##*/}=opens" >$file || echo "probe open-${file##*/}=fails"
done
probe stdin-is-empty 'wc -c </dev/stdin'
probe no-terminal '! tty -s'
probe no-other-files 'ls /proc/self/fd'
probe process-substitution 'cat <(echo a)'
probe broken-pipe '(yes || echo $? >code) | head -n 1; cat code'

# Processes and signals
probe not-process-1 '[ $main != 1 ]'
probe reap-orphans 'sh -c "sleep 0.1 & echo \$! >pid"; while [ -e /proc/$(cat pid) ]; do sleep 0.05; done'
probe signal-self 'sh -c "kill -TERM \$\$; echo survived" || echo $?'
probe trap-signal 'trap "echo trapped" USR1; kill -USR1 $$'
probe no-signal-blocked 'grep SigBlk /proc/self/status'
probe kill-group 'setsid sh -c "sleep 100 & kill 0" || echo $?'
probe timeout 'timeout 1 sleep 100 || echo $?'
probe wait-for-job '(exit 7) & wait $! || echo $?'
probe many-processes 'for i in $(seq 200); do true & done; wait'
probe find-process 'ps -o pid | grep -qw $main'
probe lower-priority 'renice -n 5 -p $$'
probe count-processors '[ $(nproc) -ge 1 ] && grep -q MemTotal /proc/meminfo'
probe stack-size 'ulimit -s'
probe raise-open-files 'ulimit -n 4096'
probe open-files 'ulimit -n'
probe core-dumps 'ulimit -c unlimited'

# Files
probe umask 'umask; touch a; stat -c %a a'
probe run-script 'printf "#!/bin/sh\necho ran\n" >a; chmod +x a; ./a'
probe links 'echo a >a; ln a b; ln -s b c; cat c; stat -c %h a'
probe named-pipe 'mkfifo p; echo a >p & cat p'
probe rename-directory 'mkdir -p a/b; mv a c; ls c'
probe keep-times 'touch -d "2001-02-03 04:05:06" a; cp -p a b; date -r b +%F'
probe archive 'echo a >a; tar czf t.tgz a; rm a; tar xzf t.tgz; cat a'
probe odd-names 'touch "å b" A a; ls | wc -l'
probe sparse-file 'truncate -s 5G a; stat -c %s a; rm a'
probe sync 'dd if=/dev/zero of=a bs=1k count=1 conv=fsync'
probe devices 'head -c 4 /dev/zero /dev/urandom /dev/random >/dev/null; ! echo a >/dev/full'
probe pseudo-terminal 'exec 3<>/dev/ptmx'
probe shared-memory 'f=$(mktemp /dev/shm/probe.XXXXXX); rm $f; stat -c %a /dev/shm'
probe shm-size 'df -k /dev/shm | awk "NR == 2 { print \$2 }"'
probe tmp 'stat -c %a /tmp /'
probe mount-table 'grep -q " /proc " /etc/mtab'
probe cannot-mount '! mount -t tmpfs none .'

# The checkout
probe checkout-modes 'cd $checkout; stat -c %a README run.sh'
probe checkout-is-writable 'cd $checkout; mkdir out; cp run.sh out; out/run.sh; rm -r out'
probe git-is-clean 'cd $checkout; git diff-index --exit-code HEAD --'
probe git-describe 'cd $checkout; git describe --tags --dirty'

# Users and rights
probe user 'id -u'
probe change-owner 'touch a; chown 1000:1000 a; stat -c %u a'
probe high-owner 'touch a; chown 100000 a'
probe make-device 'mknod null c 1 3'
probe install 'f=$(mktemp /usr/bin/probe.XXXXXX); rm $f'
probe rename-image-directory 'mv /opt/weir-probe/old /opt/weir-probe/new'
probe change-user '[ $(id -u) = 0 ]; su ada -c "id -u"'
probe capabilities 'grep -e CapInh -e CapEff /proc/self/status'
probe image-file-capability '[ $(id -u) = 0 ]; su ada -c "/opt/weir-probe/grep CapEff /proc/self/status"'
probe set-file-capability 'cd $checkout; cp $(which busybox) grep; trap "rm grep" EXIT; setcap cap_net_raw+ep grep
	su ada -c "./grep CapEff /proc/self/status"'
probe gain-privileges 'grep NoNewPrivs /proc/self/status'

# The network
probe localhost 'grep -qw localhost /etc/hosts'
probe hostname-file '[ $(cat /etc/hostname) = $(hostname) ]'
probe add-host '[ $(id -u) = 0 ]; echo "127.0.0.9 db.test" >>/etc/hosts; ping -c 1 db.test >/dev/null'
probe interfaces 'ls /sys/class/net'
probe serve-port-80 '[ $(id -u) = 0 ]; echo served >a; httpd -p 127.0.0.1:80; wget -qO- http://localhost/a'
probe user-binds-port-81 '[ $(id -u) = 0 ]; su ada -c "httpd -p 127.0.0.1:81 -h /etc"; wget -qO- http://localhost:81/group'

# The environment
probe home '[ -d "$HOME" ] && touch "$HOME/.probe"'
probe image-variable 'echo $ORIGIN'
probe ci-variables 'echo "$CI,$LANG"'
probe hostname-variable 'tr "\0" "\n" </proc/$main/environ | grep -c ^HOSTNAME='
