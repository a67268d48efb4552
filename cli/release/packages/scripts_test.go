//go:build linux

package packages

import (
	"os/exec"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// runOnEmptyMachine runs a script in a mount namespace where the package's directories are empty.
func runOnEmptyMachine(t *testing.T, script string) {
	testenv.NeedRoot(t)
	const empty = `for d in /etc /var/lib /var/log /run; do mount -t tmpfs tmpfs $d; done` + "\n"
	run(t, exec.CommandContext(t.Context(), "unshare", "--mount", "--propagation", "private", "sh", "-euxc", empty+script))
}

func TestPurgeSparesMounts(t *testing.T) {
	runOnEmptyMachine(t, `
cd /var/lib
mkdir -p weir weir-worker "weir-work/a b/cache" weir-work/build same1 same2 linked /etc/weir/tls
mount -t tmpfs disk weir
mount --bind same1 weir-worker
mount --bind same2 "weir-work/a b/cache"
ln -s /var/lib/linked /var/log/weir
touch weir/data same1/data same2/data linked/data weir-work/.hidden "weir-work/a b/own"
sh "$OLDPWD/files/postrm.sh" purge
ls weir/data same1/data same2/data linked/data
[ "$(ls -A weir-work)" = "a b" ]
[ "$(ls -A "weir-work/a b")" = cache ]
[ -z "$(ls -A /etc)$(ls -A /var/log)" ]`)
}

func TestInstallKeepsModesOfDirectories(t *testing.T) {
	runOnEmptyMachine(t, `
printf '%s:x:%s:%s::/:/bin/false\n' weir 900 900 weir-build 901 901 weir-web 902 902 >/etc/passwd
printf '%s:x:%s:\n' weir 900 weir-build 901 weir-web 902 >/etc/group
mkdir -m 750 /etc/weir /var/log/weir /etc/weir/tls /var/lib/weir
touch /etc/weir/node.yaml /etc/weir/worker.yaml /etc/weir/web.yaml
VERSION=1.2.3 sh files/postinst.sh configure
[ "$(stat -c %a /etc/weir /var/log/weir | uniq)" = 750 ]`)
}
