//go:build linux

package custom

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/kind/command"
	"github.com/weirbuild/weir/workerd/supervise"
)

func TestMain(m *testing.M) {
	supervise.Main()
	os.Exit(m.Run())
}

// newRunner returns an executor that runs programs like a worker: as another user if the test runs as root.
func newRunner(t *testing.T) (run *command.Executor, dir string) {
	t.Helper()
	testenv.Slow(t, "makes namespaces or mounts")
	dir, err := os.MkdirTemp("", "weir-custom-")
	testenv.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	testenv.Must(t, os.Chmod(dir, 0o755))
	r, err := supervise.New(t.Context())
	testenv.Must(t, err)
	t.Cleanup(r.Close)
	var user *supervise.User
	if os.Geteuid() == 0 {
		user = &supervise.User{Name: "nobody", UID: 65534, GID: 65534}
	}
	run, err = command.New(command.Config{Settings: jobdir.Settings{WorkDir: filepath.Join(dir, "work"), JobUser: user}, Runner: r, Grace: time.Second})
	testenv.Must(t, err)
	return run, dir
}

func TestKind(t *testing.T) {
	run, dir := newRunner(t)
	for name, c := range map[string]struct {
		script, payload string
		log, output     string
		code            int32
	}{
		"payload":     {"cat; pwd | grep -c /checkout$; echo $# $WEIR_KIND $WEIR_POOL", "a\x00b\n", "a\x00b\n1\n0 deploy p\n", "", 0},
		"not read":    {"echo x", strings.Repeat("x", 200_000), "x\n", "", 0},
		"output":      {"echo first >&3; echo log; echo err >&2; echo last >&3", "", "log\nerr\n", "last", 0},
		"by name":     {"cat /dev/stdin >/dev/stdout; echo err >/dev/stderr; echo last >/dev/fd/3", "in\n", "in\nerr\n", "last", 0},
		"no newline":  {"printf 'a\\nb' >&3", "", "", "b", 0},
		"empty lines": {"printf 'a\\n\\n \\n' >&3", "", "", "a", 0},
		"failure":     {"echo why >&3; exit 7", "", "", "why", 7},
		"longest":     {"head -c 1048576 /dev/zero | tr '\\0' x >&3; echo >&3", "", "", strings.Repeat("x", 1<<20), 0},
		"much output": {"i=0; while [ $i -lt 20000 ]; do echo line $i; i=$((i+1)); done >&3", "", "", "line 19999", 0},
		"background":  {"(sleep 1000 &); echo done >&3", "", "", "done", 0},
	} {
		t.Run(name, func(t *testing.T) {
			program := filepath.Join(dir, strings.ReplaceAll(name, " ", "-"))
			testenv.Must(t, os.WriteFile(program, []byte("#!/bin/sh\n"+c.script+"\n"), 0o755))
			kind, err := ParseKind("deploy=" + program)
			testenv.Must(t, err)
			var out bytes.Buffer
			o, err := New(kind, run).Run(t.Context(), task("deploy", c.payload), &out)
			testenv.Must(t, err)
			if o.ExitCode != c.code || o.Output != c.output || out.String() != c.log || (o.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED) != (c.code == 0) {
				t.Errorf("%v\n%s", o, out.String())
			}
		})
	}
	for script, says := range map[string]string{"exit 0": "longer than the limit of 1048576 bytes", "exit 3": "longer than the limit of 1048576 bytes"} {
		program := filepath.Join(dir, strings.ReplaceAll(script, " ", "-"))
		testenv.Must(t, os.WriteFile(program, []byte("#!/bin/sh\nhead -c 1048577 /dev/zero | tr '\\0' x >&3\n"+script+"\n"), 0o755))
		e := executor.Standard(New(Kind{Name: "deploy", Program: program}, run), "w1")
		o, err := e.Run(t.Context(), task("deploy", ""), &bytes.Buffer{})
		if err != nil || o.Kind != pb.OutcomeKind_OUTCOME_FAILED || o.Output != "" || !strings.Contains(o.Message, says) {
			t.Errorf("an output of 1048577 bytes, then %s: %.200v, %v", script, o, err)
		}
	}
	if _, err := New(Kind{Name: "other", Program: "/bin/true"}, run).Run(t.Context(), task("deploy", ""), &bytes.Buffer{}); err == nil {
		t.Error("it runs a job of another kind")
	}
}

func task(kind, payload string) executor.Task {
	return executor.Task{Lease: 1, Job: "7", Attempt: 1, Pool: "p",
		Spec: &pb.JobSpec{Kind: &pb.JobSpec_Custom{Custom: &pb.CustomJob{Kind: kind, Payload: []byte(payload)}}}}
}

func TestParseKind(t *testing.T) {
	plain := filepath.Join(t.TempDir(), "plain")
	testenv.Must(t, os.WriteFile(plain, nil, 0o644))
	for text, says := range map[string]string{
		"deploy=/bin/sh": "", "deploy": "write KIND=", "=/bin/sh": "write KIND=", "deploy=sh": "write KIND=",
		"de ploy=/bin/sh": "use a name of 1 to 63", "-=/bin/sh": "use a name of 1 to 63",
		"deploy=/nosuch": "no such file", "deploy=/etc": "is not executable", "deploy=" + plain: "chmod +x",
	} {
		kind, err := ParseKind(text)
		if err == nil {
			err = kind.Check()
		}
		if (says == "" && err != nil) || (says != "" && (err == nil || !strings.Contains(err.Error(), says))) {
			t.Errorf("%s: %v, want %q", text, err, says)
		}
	}
}
