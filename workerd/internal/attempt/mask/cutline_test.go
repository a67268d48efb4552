package mask_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
)

type goEvent struct {
	Time    string `json:",omitempty"`
	Action  string
	Package string `json:",omitempty"`
	Test    string `json:",omitempty"`
	Output  string `json:",omitempty"`
}

func (e goEvent) String() string {
	line, _ := json.Marshal(e) // it cannot fail for strings
	return string(line) + "\n"
}

// formatOutputs returns an event of one test for each output.
func formatOutputs(outputs ...string) (log string) {
	for _, output := range outputs {
		log += goEvent{"2027-01-03T09:00:00Z", "output", "app", "TestX", output}.String()
	}
	return log
}

func TestMaskAcrossGoEvents(t *testing.T) {
	const secret = `hunter2\n"Zq`
	first, second := formatOutputs("it is hunt"), formatOutputs(`er2\n"Zq.`+"\n")
	masked := formatOutputs("it is ***.\n")
	replace := strings.NewReplacer
	noTime, crlf := replace(`"Time":"2027-01-03T09:00:00Z",`, ""), replace("\n", "\r\n")
	typed := replace(`"}`, `","OutputType":"error"}`)
	for name, c := range map[string]struct{ text, want string }{ // want is empty if the text stays
		"one cut":              {first + second, masked},
		"without times":        {noTime.Replace(first + second), noTime.Replace(masked)},
		"on a terminal":        {crlf.Replace(first + second), crlf.Replace(masked)},
		"with types":           {typed.Replace(first + second), typed.Replace(masked)},
		"many cuts":            {formatOutputs("it is h", "unter2", `\n`, `"`, "Zq", ".\n"), formatOutputs("it is ***", ".\n")},
		"after a false start":  {formatOutputs("hun", "hun", `ter2\n"Zq`+"\n"), formatOutputs("hun", "***\n")},
		"within a colour code": {formatOutputs("it is hunt\x1b[3", `1mer2\n"Zq.`+"\n"), masked},
		"cut off by the end":   {first, formatOutputs("it is ***")},
		"no value":             {text: formatOutputs("it is hunt", "ed\n")},
		"two lines":            {text: formatOutputs("it is hunt\n") + second},
		"another package":      {text: first + replace("app", "lib").Replace(second)},
		"another test":         {text: first + replace("TestX", "TestY").Replace(second)},
		"another action":       {text: first + replace(`"output"`, `"other"`).Replace(second)},
		"an event between":     {text: first + goEvent{Action: "run", Package: "lib"}.String() + second},
		"a line between":       {text: first + "\n" + second},
		"text after the event": {text: replace("}", "} warning").Replace(first) + second},
		"text before it":       {text: first + "warning " + second},
		"a very long line":     {text: replace("it is", strings.Repeat("x", 17<<10)).Replace(first) + second},
	} {
		t.Run(name, func(t *testing.T) {
			values, want := [][]byte{[]byte(secret)}, c.want
			if want == "" {
				want = c.text
			}
			for cut := max(0, len(c.text)-700); cut <= len(c.text); cut++ {
				if got := write(t, values, c.text[:cut], c.text[cut:]); got != want {
					t.Fatalf("cut after %d:\n%swant\n%s", cut, got, want)
				}
			}
			if got := write(t, values, strings.Split(c.text, "")...); got != want {
				t.Errorf("byte by byte:\n%swant\n%s", got, want)
			}
		})
	}
}

// joinOutputs parses a log. It joins the adjacent events of each cut line, and drops the times.
func joinOutputs(t *testing.T, log string) (events []goEvent) {
	t.Helper()
	isCut := false
	for line := range strings.Lines(log) {
		var e goEvent
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatalf("%v: %s", err, line)
		}
		e.Time = ""
		last := len(events) - 1
		if isCut && e.Action == "output" && e.Package == events[last].Package && e.Test == events[last].Test {
			events[last].Output += e.Output
		} else {
			events = append(events, e)
		}
		isCut = e.Action == "output" && !strings.HasSuffix(e.Output, "\n")
	}
	return events
}

// However lines are cut into events and events into writes, each line is masked as if it were whole.
func TestRandomGoEvents(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	random := func(limit int) (text string) {
		for range 1 + r.IntN(limit) {
			text += string("xyz"[r.IntN(3)])
		}
		return text
	}
	for range 3000 {
		values := [][]byte{[]byte(random(4)), []byte(random(9))}
		var log string
		for range 1 + r.IntN(10) {
			e := goEvent{Action: "output", Package: []string{"a", "a", "a", "b"}[r.IntN(4)], Output: random(6)}
			e.Output += []string{"", "", "", "\n", `\`, `"`}[r.IntN(6)]
			log += e.String()
		}
		log += goEvent{Action: "pass"}.String()
		var pieces []string
		for rest := log; rest != ""; {
			n := 1 + r.IntN(min(len(rest), 150))
			pieces, rest = append(pieces, rest[:n]), rest[n:]
		}
		want := joinOutputs(t, log)
		for i, e := range want {
			want[i].Output = strings.TrimSuffix(naiveMask(e.Output+".", values), ".")
		}
		if got := joinOutputs(t, write(t, values, pieces...)); !slices.Equal(got, want) {
			t.Fatalf("values %q, pieces %q:\n%v\nwant\n%v", values, pieces, got, want)
		}
	}
}

func TestEndlessGoEventsAreNotHeldBack(t *testing.T) {
	var out bytes.Buffer
	w := mask.New(&out, []byte("secret"))
	log := formatOutputs("sec") + strings.Repeat(formatOutputs("\x1b[K"), 1000)
	_, _ = w.Write([]byte(log))
	if out.String() != log {
		t.Errorf("%d of %d bytes were passed on", out.Len(), len(log))
	}
}

// A cut event is held back whether or not it ends like the beginning of a foreign value.
func TestForeignValuesAcrossGoEvents(t *testing.T) {
	for first, want := range map[string]string{"hunt": formatOutputs("***\n"), "wrong": formatOutputs("wrong", "er2\n")} {
		var out bytes.Buffer
		w := mask.New(&out)
		w.SetForeign([]byte("hunter2"))
		_, _ = w.Write([]byte(formatOutputs(first)))
		if out.Len() > 0 {
			t.Errorf("a cut event was passed on: %s", &out)
		}
		_, _ = w.Write([]byte(formatOutputs("er2\n")))
		if out.String() != want {
			t.Errorf("the log is\n%swant\n%s", &out, want)
		}
	}
}

const talkativeTest = `package p

import (
	"os"
	"strings"
	"testing"
)

func TestLogin(t *testing.T) {
	for indent := 980; indent < 1030; indent += 3 {
		t.Log(strings.Repeat(".", indent), os.Getenv("SHORT"))
	}
	t.Error("401 for", os.Getenv("LONG"), "at last")
}
`

func TestMaskOutputOfGoTest(t *testing.T) {
	testenv.Slow(t, "it compiles tests")
	dir := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module example.org/app\ngo 1.24\n"), 0o600))
	for _, name := range []string{"a", "b", "c"} {
		testenv.Must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name, "p_test.go"), []byte(talkativeTest), 0o600))
	}
	short, long := `hunter2<&"é>Zq81`, "eyJ"
	for i := range 1000 {
		long += fmt.Sprintf("%04x_", i)
	}
	cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-json", "-p=3", "./...")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "SHORT="+short, "LONG="+long)
	log, err := cmd.Output()
	if !bytes.Contains(log, []byte("401 for")) {
		t.Fatalf("go test: %v\n%s", err, log)
	}
	// A cut that another package's event has interrupted is not joined, in either log.
	want, secrets := joinOutputs(t, string(log)), strings.NewReplacer(short, mask.Mark, long, mask.Mark)
	for i, e := range want {
		want[i].Output = secrets.Replace(e.Output)
	}
	got := mask.String(string(log), []byte(short), []byte(long))
	if !slices.Equal(joinOutputs(t, got), want) {
		t.Errorf("the log is\n%s", got)
	}
}

func BenchmarkMaskGoTestLog(b *testing.B) {
	words := strings.Repeat("the quick brown fox jumps over the lazy dog ", 24)
	run := goEvent{Time: "2027-01-03T09:00:00Z", Action: "run", Package: "app", Test: "TestX"}.String()
	for _, c := range []struct{ name, lines string }{
		{"short lines", run + formatOutputs("=== RUN   TestX\n", "--- PASS: TestX (0.00s)\n") + run},
		{"cut lines", formatOutputs(words[:1024], words[1:1025], words[2:1026], words[3:1027], "\n")},
		{"without -json", "=== RUN   TestX\n--- PASS: TestX (0.00s)\n"},
	} {
		b.Run(c.name, func(b *testing.B) {
			log := []byte(strings.Repeat(c.lines, 32<<10/len(c.lines)))
			w := mask.New(discard{}, []byte("hunter2"), []byte("eyJhbGciOiJIUzI1NiJ9"))
			b.SetBytes(int64(len(log)))
			for b.Loop() {
				_, _ = w.Write(log)
			}
		})
	}
}
