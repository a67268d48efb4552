//go:build linux

package sandbox_test

import (
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/container/runc"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

var groupFile = fetchtest.File("etc/group", "root:x:0:\npostgres:x:998:\nkeys:x:101:ada,postgres\nothers:x:102:postgresql\n", 0o644)

func TestUser(t *testing.T) {
	enginetest.NeedUserNamespaces(t)
	b := newFixture(t, container.Limits{})
	b.publishService("users", v1.Config{}, groupFile)
	for _, isolated := range []bool{false, true} {
		b.reopenEngine(linux.Config{Protections: runc.Protections{UserNamespace: isolated}})
		for user, want := range map[string]string{
			"postgres":      "999 998 101 /var/lib/postgresql s3",
			"postgres:keys": "999 101 /var/lib/postgresql s3",
			"1234:5":        "1234 5 /home/1234 s3",
		} {
			task := b.task(shell(`touch here ~/there && ! touch /etc/passwd 2>/dev/null && echo $(id -u) $(id -G) $HOME $(cat /run/secrets/s) >/dev/stdout`))
			task.Spec.GetSandbox().Image, task.Spec.GetSandbox().User = "users", user
			task.Secrets = map[string][]byte{"s": []byte("s3")}
			if log := b.mustSucceed(b.executor, task); !strings.HasSuffix(log, "\n"+want+"\n") {
				t.Errorf("as %s, isolated=%v, the log is\n%s", user, isolated, log)
			}
		}
	}
	b.publishService("homeless", v1.Config{}, fetchtest.File("etc/passwd", "root:x:0:0::/:/bin/sh\n", 0o644))
	task := b.task(shell("echo $HOME"))
	task.Spec.GetSandbox().Image, task.Spec.GetSandbox().User = "homeless", "root"
	if log := b.mustSucceed(b.executor, task); !strings.HasSuffix(log, "\n/root\n") {
		t.Errorf("as root, the log is\n%s", log)
	}
	job := shell("true")
	job.User = "ada"
	if o, _ := b.run(job); !strings.HasPrefix(o.Message, "--user ada: the image's") {
		t.Errorf("as an unknown user: %v", o)
	}
}

func TestUserOwnsItsFilesAndCaches(t *testing.T) {
	b, cluster := newFixture(t, container.Limits{}), new(files.Cluster)
	w := cluster.NewWorker(t, b.executor, t.TempDir())
	job := func(user string) *pb.JobSpec {
		command := shell(`set -e; echo more >>src/a; mkdir ~/.cache/other
			for d in /bin ~/.cache/go deps; do echo x >>$d/runs; wc -l <$d/runs; done | xargs >out`)
		command.User = user
		return &pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: command}, Artifacts: []string{"out"}, Caches: []string{"/bin", "~/.cache/go", "deps"},
			Upload: cluster.Upload(t, map[string]string{"src/a": "uploaded"})}
	}
	w.Run(job("")).Want(files.Succeeded, "out=1 1 1")
	w.Run(job("1000")).Want(files.Succeeded, "out=1 1 1")
	w.Run(job("1000")).Want(files.Succeeded, "out=2 2 2")
	w.Run(job("")).Want(files.Succeeded, "out=2 2 2")
	cluster.NewWorker(t, b.executor, t.TempDir()).Run(job("1000")).Want(files.Succeeded, "out=3 3 3", "restored")
}
