//go:build linux

package docker

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// record is one of BuildKit's records.
func record(t testing.TB, vertices, logs []map[string]any) string {
	t.Helper()
	text, err := json.Marshal(map[string]any{"vertexes": vertices, "logs": logs})
	testenv.Must(t, err)
	return string(text) + "\n"
}

func vertex(id string, more map[string]any) map[string]any {
	v := map[string]any{"digest": id, "name": "[1/2] RUN " + id, "started": time.Unix(1, 0)}
	maps.Copy(v, more)
	return v
}

func logEntry(id, text string) map[string]any {
	return map[string]any{"vertex": id, "data": []byte(text)}
}

// BuildKit 0.13 spreads each record over lines. The output of steps is in them as base64, which no mask would find.
func TestOutputParserReadsIndentedRecords(t *testing.T) {
	var input bytes.Buffer
	for _, line := range []string{
		record(t, []map[string]any{vertex("a", nil)}, nil),
		record(t, nil, []map[string]any{logEntry("a", "the token is hunter2-hunter2\n")}),
	} {
		testenv.Must(t, json.Indent(&input, []byte(line), "", "  "))
	}
	input.WriteString("error: failed to solve: broke\n")
	var out bytes.Buffer
	n := &outputParser{out: &out, request: Request{MaskedValues: [][]byte{[]byte("hunter2-hunter2")}}}
	_, err := n.Write(input.Bytes())
	testenv.Must(t, err)
	if want := "[1/2] RUN a\nthe token is ***\nerror: failed to solve: broke\n"; out.String() != want {
		t.Errorf("the log is\n%s\nwant\n%s", out.String(), want)
	}
}

// With parallel steps, every switch between steps shows in the log, and no line mixes the text of two
// steps. The records arrive in pieces of any size.
func TestOutputParserTellsStepsApart(t *testing.T) {
	type m = map[string]any
	input := record(t, []m{vertex("a", nil), vertex("b", nil)}, nil) +
		record(t, nil, []m{logEntry("a", "one "), logEntry("a", "line\n"), logEntry("b", "half"), logEntry("a", "two\n"), logEntry("b", "done\n")}) +
		record(t, []m{vertex("a", m{"completed": time.Unix(2, 0), "error": "context canceled"}),
			vertex("b", m{"completed": time.Unix(2, 0), "error": "broke"})}, nil) +
		"Dockerfile:2\nerror: failed to solve: broke\nand more\n"
	want := "[1/2] RUN a\n[1/2] RUN b\n[1/2] RUN a\none line\n[1/2] RUN b\nhalf\n[1/2] RUN a\n" +
		"two\n[1/2] RUN b\ndone\nDockerfile:2\nerror: failed to solve: broke\nand more\n"
	for _, size := range []int{1, 7, 4096} {
		var out bytes.Buffer
		n := &outputParser{out: &out}
		for rest := []byte(input); len(rest) > 0; {
			k := min(size, len(rest))
			if _, err := n.Write(rest[:k]); err != nil {
				t.Fatal(err)
			}
			rest = rest[k:]
		}
		if out.String() != want {
			t.Errorf("in pieces of %d:\n%s\nwant\n%s", size, out.String(), want)
		}
		err := n.buildError()
		if failure, ok := errors.AsType[*jobfault.Failure](err); !ok || failure.Text != "broke" {
			t.Errorf("%v", err)
		}
	}
}

// A retried build that fails in the same way logs that once. Lines repeated within one try are kept.
func TestOutputParserDoesNotRepeatEarlierTries(t *testing.T) {
	var out bytes.Buffer
	r := Request{Logged: map[string]bool{}}
	for _, says := range []string{"---\n1 | FROM x\n---\nerror: failed to solve: away\n", "---\n1 | FROM x\n---\nerror: failed to solve: gone\n"} {
		n := &outputParser{out: &out, request: r}
		if _, err := n.Write([]byte(says)); err != nil {
			t.Fatal(err)
		}
		n.recordLoggedSteps()
	}
	if want := "---\n1 | FROM x\n---\nerror: failed to solve: away\nerror: failed to solve: gone\n"; out.String() != want {
		t.Errorf("%s\nwant\n%s", out.String(), want)
	}
}

// A value is masked even if another step's output splits it, and a step's log is kept even if its
// completion and its last lines arrive in one record.
func TestOutputParserMasksAndKeepsEachStep(t *testing.T) {
	type m = map[string]any
	kept, err := openStepLogs(t.TempDir(), 10_000)
	testenv.Must(t, err)
	ended := m{"completed": time.Unix(2, 0)}
	input := record(t, []m{vertex("a", ended), vertex("a", nil), vertex("b", nil)}, []m{logEntry("a", "it is hun")}) +
		record(t, nil, []m{logEntry("b", "hello\n")}) +
		record(t, []m{vertex("a", ended), vertex("b", ended)}, []m{logEntry("a", "ter2\n"), logEntry("b", "hunt")})
	var out bytes.Buffer
	n := &outputParser{out: &out, stepLogs: kept, request: Request{MaskedValues: [][]byte{[]byte("hunter2")}}}
	if _, err := n.Write([]byte(input)); err != nil {
		t.Fatal(err)
	}
	want := "[1/2] RUN a\n[1/2] RUN b\n[1/2] RUN a\nit is \n[1/2] RUN b\nhello\n[1/2] RUN a\n***\n[1/2] RUN b\n***"
	if out.String() != want {
		t.Errorf("%s\nwant\n%s", out.String(), want)
	}
	out.Reset()
	n = &outputParser{out: &out, stepLogs: kept}
	cached := m{"completed": time.Unix(2, 0), "cached": true}
	if _, err := n.Write([]byte(record(t, []m{vertex("a", cached), vertex("b", cached), vertex("c", cached)}, nil))); err != nil {
		t.Fatal(err)
	}
	const again = "\n---> cached; its log:\n"
	if want := "[1/2] RUN a" + again + "it is ***\n[1/2] RUN b" + again + "hello\n***\n[1/2] RUN c\n---> cached\n"; out.String() != want {
		t.Errorf("%s\nwant\n%s", out.String(), want)
	}
	for step, want := range map[string]string{"a": "it is ***\n", "b": "hello\n***"} {
		if log, _ := kept.loadLog(step, ""); string(log) != want {
			t.Errorf("of step %s %q is kept, want %q", step, log, want)
		}
	}
}

// An error would stop the build, and the cluster would run it again.
func TestBuildGoesOnIfAStepLogCannotBeSaved(t *testing.T) {
	t.Parallel()
	type m = map[string]any
	var out bytes.Buffer
	n := &outputParser{out: &out, stepLogs: &stepLogs{dir: filepath.Join(t.TempDir(), "missing")}}
	input := record(t, []m{vertex("a", nil)}, []m{logEntry("a", "built\n")}) + record(t, []m{vertex("a", m{"completed": time.Unix(2, 0)})}, nil)
	if _, err := n.Write([]byte(input)); err != nil || !strings.Contains(out.String(), "built\n") {
		t.Errorf("%v; the log is %q", err, &out)
	}
}

// The least recently used logs are removed first, and the limit holds across a restart.
func TestStepLogsArePruned(t *testing.T) {
	dir := t.TempDir()
	foreign := filepath.Join(dir, "notes")
	testenv.Must(t, os.WriteFile(foreign, make([]byte, 40_000), 0o600))
	l, err := openStepLogs(dir, 30_000)
	testenv.Must(t, err)
	log := []byte(strings.Repeat("x", 2000))
	for i := range 4 {
		key := fmt.Sprint(i)
		testenv.Must(t, l.saveLog(key, "s", log))
		old := time.Now().Add(time.Duration(i-100) * time.Hour)
		testenv.Must(t, os.Chtimes(l.logPath(key), old, old))
	}
	if got, same := l.loadLog("0", "s"); !bytes.Equal(got, log) || !same {
		t.Errorf("%d bytes, %v", len(got), same)
	}
	if _, same := l.loadLog("0", "other"); same {
		t.Error("other sources are said to be the same")
	}
	testenv.Must(t, l.saveLog("4", "s", log))
	if l, err = openStepLogs(dir, 30_000); err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]bool{"0": true, "1": false, "3": true, "4": true} {
		if got, _ := l.loadLog(key, "s"); (got != nil) != want {
			t.Errorf("log %s: kept is %v", key, got != nil)
		}
	}
	if _, err := os.Stat(foreign); err != nil {
		t.Errorf("a file that is no log: %v", err)
	}
}

func TestShortStepLogsCannotFillTheDisk(t *testing.T) {
	const blocks = 20
	dir := t.TempDir()
	logs, err := openStepLogs(dir, blocks*4096)
	testenv.Must(t, err)
	for i := range 3 * blocks {
		testenv.Must(t, logs.saveLog(fmt.Sprint(i), "sources", []byte("ok\n")))
	}
	files, err := os.ReadDir(dir)
	testenv.Must(t, err)
	if len(files) > blocks || len(files) < blocks/2 {
		t.Errorf("%d logs are kept in the room of %d blocks", len(files), blocks)
	}
}

func TestAllowedRepositories(t *testing.T) {
	for reference, want := range map[string]string{"r:5000/a/b:1": "r:5000/a/b", "r:5000/a": "r:5000/a", "a:1": "a", "a": "a"} {
		if got := trimTag(reference); got != want {
			t.Errorf("%s is of %s, want %s", reference, got, want)
		}
	}
	allowed, err := parseAllowedRepositories([]string{"docker.io/me", "r.example.org/team/", "localhost:5000"})
	testenv.Must(t, err)
	e := &Executor{allowed: allowed}
	for reference, want := range map[string]bool{
		"me/app:1": true, "docker.io/me/app:1": true, "index.docker.io/me/app": true, "you/app:1": false, "me:1": false,
		"r.example.org/team:1": true, "r.example.org/team/a/b:1": true, "r.example.org/team2:1": false, "r.example.org/other:1": false,
		"localhost:5000/any:1": true, "localhost:50000/any:1": false, "r.example.org:443/team:1": false, "": true,
		"r.example.org/team/../other:1": false, "r.example.org/team@sha256:00": false,
	} {
		if got := e.checkPushAllowed(reference) == nil; got != want {
			t.Errorf("%s: allowed is %v", reference, got)
		}
	}
	for _, bad := range []string{"", "A/b", "x y"} {
		if _, err := parseAllowedRepositories([]string{bad}); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

func TestOutputParserLogsWarnings(t *testing.T) {
	var out bytes.Buffer
	text, _ := json.Marshal(map[string]any{"warnings": []map[string]any{{"short": []byte("InvalidBaseImagePlatform: x (line 1)")}}})
	if _, err := (&outputParser{out: &out}).Write(append(text, '\n')); err != nil || out.String() != "WARN: InvalidBaseImagePlatform: x (line 1)\n" {
		t.Errorf("log %q, %v", &out, err)
	}
}
