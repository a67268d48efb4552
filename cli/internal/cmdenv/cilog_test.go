package cmdenv

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// shownBy returns the output that a CI system receives for a failing build.
func shownBy(t *testing.T, variable string) string {
	t.Helper()
	for _, s := range CISystems {
		t.Setenv(s.Variable, "")
	}
	t.Setenv(variable, "true")
	var out, errOut bytes.Buffer
	e := &Env{Stdout: &out, Stderr: &errOut, Now: func() time.Time { return time.Unix(7, 0) }}
	testenv.Must(t, e.UseCI("auto", false))
	e.CI.BeginJob(3, nil, "")
	e.PrintStatus("job 3 waits")
	for _, text := range []string{"one\n::error::100% mine\n", "no end"} {
		e.CI.RecordLog(&pb.LogData{Data: []byte(text)})
		if _, err := e.Stdout.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	e.CI.Cause = "job 3 failed"
	e.CI.FinishJob(WithExitCode(ExitBuildFailed, errors.New("x")))
	if errOut.Len() > 0 {
		t.Errorf("a second stream has %q", errOut.String())
	}
	return out.String()
}

// GitHub must not run workflow commands that a build prints. weir writes stop-commands before the
// build's first line, and repeats the word that resumes commands only after the build's last line.
func TestGitHubRunsNoCommandOfABuild(t *testing.T) {
	var obeyed []string
	stopped := ""
	for line := range strings.Lines(shownBy(t, "GITHUB_ACTIONS")) {
		line = strings.TrimSuffix(line, "\n")
		word, stops := strings.CutPrefix(line, "::stop-commands::")
		switch {
		case stopped != "" && line == "::"+stopped+"::":
			stopped = ""
		case stopped != "":
		case stops && len(word) >= 26:
			stopped = word
		default:
			obeyed = append(obeyed, line)
		}
	}
	want := []string{"::group::weir job 3", "::endgroup::", "::error title=weir job 3::job 3 failed%0Aone%0A::error::100%25 mine%0Ano end"}
	if stopped != "" || strings.Join(obeyed, "\n") != strings.Join(want, "\n") {
		t.Errorf("GitHub obeys\n%s\nwant\n%s", strings.Join(obeyed, "\n"), strings.Join(want, "\n"))
	}
}

func TestGitLabFoldsSections(t *testing.T) {
	shown := shownBy(t, "GITLAB_CI")
	if strings.Count(shown, "\x1b[0Ksection_start:7:weir_") != 2 || strings.Count(shown, "\x1b[0Ksection_end:7:weir_") != 2 ||
		!strings.Contains(shown, "[collapsed=true]\r\x1b[0Kweir job 3\n") || !strings.Contains(shown, "\r\x1b[0Kweir job 3: log\none\n") {
		t.Errorf("GitLab gets %q", shown)
	}
}

func TestBuildkiteGetsAnAnnotation(t *testing.T) {
	dir := t.TempDir()
	agent := "#!/bin/sh\necho \"$@\" >" + dir + "/said\ncat >>" + dir + "/said\n"
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "buildkite-agent"), []byte(agent), 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	shown := shownBy(t, "BUILDKITE")
	if want := "--- weir job 3\nweir: job 3 waits\n+++ weir job 3: log\none\n::error::100% mine\nno end"; shown != want {
		t.Errorf("the log is %q, want %q", shown, want)
	}
	said, err := os.ReadFile(filepath.Join(dir, "said"))
	want := "annotate --style error --context weir-job-3\nweir job 3\n\n    job 3 failed\n    one\n    ::error::100% mine\n    no end\n"
	if err != nil || string(said) != want {
		t.Errorf("the agent got %q, %v, want %q", said, err, want)
	}
}

func TestCILogIsPlainWithoutACISystem(t *testing.T) {
	for _, s := range CISystems {
		t.Setenv(s.Variable, "")
	}
	e := &Env{}
	if err := e.UseCI("auto", false); err != nil || e.CI != nil {
		t.Errorf("%v, %v", e.CI, err)
	}
	e.CI.BeginJob(1, nil, "") // does nothing, since e.CI is nil
	e.CI.RecordLog(&pb.LogData{Data: []byte("x")})
	e.CI.FinishJob(nil)
	if err := e.UseCI("travis", false); err == nil {
		t.Error("an unknown system is accepted")
	}
}

func TestGitHubAnnotationHasTheLastAttemptsFirstError(t *testing.T) {
	var out bytes.Buffer
	c := &ciLog{system: CISystems["github"], to: &out, Cause: "failed"}
	c.BeginJob(3, &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Dir: "pkg"}}}, "")
	c.RecordLog(&pb.LogData{Attempt: 1, Data: []byte("--- FAIL: TestEarlier (0.00s)\nFAIL\n")})
	c.RecordLog(&pb.LogData{
		Attempt: 2,
		Data:    []byte("10%\r100%\n./a,b.c:4:2: \x1b[1;31merror\x1b[0m: no\r\nmake: *** Error 1\n" + strings.Repeat("later\n", 50)),
	})
	c.FinishJob(WithExitCode(ExitBuildFailed, errors.New("x")))
	if want := "\n::error title=weir job 3,file=pkg/a%2Cb.c,line=4::failed%0A./a,b.c:4:2: error: no\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("have %q, want %q at the end", out.String(), want)
	}
}
