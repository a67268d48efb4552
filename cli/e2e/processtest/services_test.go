//go:build linux

package processtest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// A job with a service waits for a worker that can make private networks, and keeps its service when it is
// shown or run again. The jobs dial only their own loopback interface.
func TestServicesAndPrivateNetworks(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	slirp := testenv.Need(t, "slirp4netns", "slirp4netns")
	w := start(t, local.Config{Nodes: 1})
	workerCap, ci := w.createPool("images", nil), w.createClient("ci")
	flags := []string{"--allow-sandbox", "--isolate", "--registry-mirror", "docker.io=http://" + enginetest.ServeBusybox(t)}
	withoutSlirp := []string{"unshare", "--mount", "sh", "-c", `mount --bind /dev/null "$0" && exec "$@"`, slirp}
	w.startWorker(withoutSlirp, "images", "lacking", workerCap, 1, flags...)

	args := strings.Fields("submit --pool images --image busybox --service db=busybox --service-env db:WORD=hello --service-port db:80")
	args = append(args, "--service-arg", "db:sh", "--service-arg", "db:-c", "--service-arg", "db:nc -ll -p 80 -e echo $WORD",
		"--", "sh", "-c", "nc db 80 -e sh -c 'cat >said'; cat said")
	build := w.startWeir(ci, args...)
	job := build.job()
	w.waitForExplanation(job, "need slirp4netns")
	w.worker("images", "able", workerCap, 1, append(flags, "--host-network", "private")...)
	const served = "[service db answers on port 80]\nhello\nJob succeeded\n"
	w.checkOutputHas(build.wait(), served)

	id := fmt.Sprint(job)
	w.checkOutputHas(w.weir(ci, "job", "show", id), "db=busybox, ports 80, variables WORD\n")
	w.checkOutputHas(w.weir(ci, "job", "show", id, "--output", "json"), `"services"`)
	w.ok(ci, "job", "rerun", id)
	w.checkOutputHas(w.weir(ci, "logs", "--follow", fmt.Sprint(job+1)), served)
	w.checkOutputHas(w.startWeir(ci, "submit", "--pool", "images", "--network", "private", "--", "cat", "/etc/resolv.conf").wait(), "nameserver 169.254.77.1\n")
}
