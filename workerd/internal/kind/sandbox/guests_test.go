//go:build linux

package sandbox_test

import (
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	world "github.com/weirbuild/weir/workerd/internal/container/privatenet/privatenettest"
	"github.com/weirbuild/weir/workerd/internal/container/runc"
	"github.com/weirbuild/weir/workerd/internal/kind/consoletest"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// A guest in an isolated container is in the job's private network. The test also gives the job's
// user a group whose id is too high for the user namespace.
func TestGuestOfAnIsolatedContainerHasItsPrivateNetwork(t *testing.T) {
	world.Run(t, func(t *testing.T, _ *world.World) {
		enginetest.NeedUserNamespaces(t)
		b := newFixture(t, container.Limits{})
		b.reopenEngine(linux.Config{Protections: runc.Protections{UserNamespace: true, Seccomp: true}})
		b.publishService("users", v1.Config{}, fetchtest.File("etc/group", "keys:x:101:postgres\nldap:x:100200:postgres\n", 0o644))
		task := b.taskWith("wget -qO- http://web/page; cat", scriptService("web", "echo served >/tmp/page; exec httpd -f -h /tmp -p 80", 80))
		task.Spec.GetSandbox().Image, task.Spec.GetSandbox().User = "users", "postgres"
		job := consoletest.NewUser(t, false).Start(b.executor, task)
		job.Await("served\n")
		guest := consoletest.NewUser(t, false).Join(job, "sh", "-c", "id -G; wget -qO- http://web/page")
		guest.WantExit(0)
		if guest.Stdout.String() != "998 101\nserved\n" {
			t.Errorf("output %q", &guest.Stdout)
		}
		job.CloseInput()
		job.WantExit(0)
	})
}
