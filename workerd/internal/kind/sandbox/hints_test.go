//go:build linux

package sandbox_test

import (
	"io"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/container/runc"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

func TestHintsFitTheFailure(t *testing.T) {
	enginetest.NeedUserNamespaces(t)
	b := newFixture(t, container.Limits{})
	if _, output := b.run(shell("echo chown: Invalid argument; false")); strings.Contains(output, "[") {
		t.Errorf("without isolation, the log is\n%s", output)
	}
	b.publishService("tools", v1.Config{}, enginetest.HostPrograms(t, testenv.Need(t, "setarch", "util-linux"))...)
	b.reopenEngine(linux.Config{Protections: runc.Protections{UserNamespace: true, Seccomp: true, ForbidNesting: true}})
	for script, want := range map[string]string{
		"ls /nosuch":                "",
		"chown 95607 /tmp; true":    "",
		"chown 95607 /tmp":          "ids above 65535",
		"mknod /tmp/null c 1 3":     "cannot make device files",
		"setarch linux64 -R true":   "--isolate-except seccomp",
		"unshare -U true":           "--nested-namespaces",
		"wget http://weir.invalid/": "--network private",
	} {
		job := shell(script)
		job.Image = "tools"
		_, output := b.run(job)
		if hints := strings.Count("\n"+output, "\n["); hints != min(len(want), 1) || !strings.Contains(output, want) {
			t.Errorf("%s: the log is\n%s\nwant a hint with %q", script, output, want)
		}
	}

	var notices []string
	task := b.task(shell("chown 95607 /tmp"))
	task.Console = &executor.Console{Stdout: io.Discard, Stderr: io.Discard, Notice: func(line string) { notices = append(notices, line) }}
	if _, err := b.executor.Run(t.Context(), task, io.Discard); err != nil || len(notices) != 1 || !strings.Contains(notices[0], "ids above 65535") {
		t.Errorf("with a console: %q, %v", notices, err)
	}
}
