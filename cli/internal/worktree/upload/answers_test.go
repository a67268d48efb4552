//go:build linux && !quick

package upload

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"text/tabwriter"

	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/sendrule"
	"github.com/weirbuild/weir/scheduler/clustertest"
)

var updatesAnswers = flag.Bool("update", false, "rewrite "+answersFile)

const (
	answersFile   = "testdata/answers.txt"
	answersLegend = `# What happens to a file, for each combination of its facts. "-" leaves it out silently, and "held" with a warning.
# "secret", "cap", "private" and "ci" are doubts. An upload and UploadDir then refuse, and a shell skips the file.
#
# git:      "nested" is tracked by a repository that the outer one does not track.
# content:  "secret" is the file of a --secret, "own-cap" that of the capability in use, and "swap" vim's swap file.
# written:  how weir has put the content there. A change that may be a key counts as a download.
# callers:  an upload, a shell to which the file is new, a shell whose job has it, and the Go client's UploadDir.
#           The first four columns are at a desk, and the others in CI.

`
)

// fileCase is a row of answersFile.
type fileCase struct{ git, content, mode, written, include string }

// name ends like a swap file's, so that only the content tells them apart.
func (c fileCase) name() string {
	return fmt.Sprintf("%s/%s/%s-%s-%s.swp", c.git, c.include, c.content, c.mode, c.written)
}

func listFileCases() (cases []fileCase) {
	for _, include := range []string{"no", "yes"} {
		for _, git := range []string{"untracked", "nested", "tracked", "ignored", "held"} {
			for _, content := range []string{"plain", "secret", "cap", "own-cap", "swap"} {
				for _, mode := range []string{"644", "600"} {
					for _, written := range []string{"no", "download", "change"} {
						cases = append(cases, fileCase{git, content, mode, written, include})
					}
				}
			}
		}
	}
	return cases
}

// makeTreeOfCases makes a repository with a file for each case, and returns the options to upload it.
func makeTreeOfCases(t *testing.T, capability string, isInCI bool) Options {
	o := Options{Dir: t.TempDir(), Include: []string{"*/yes"}, IsInCI: isInCI}
	texts := map[string]string{"cap": capability, "own-cap": capability, "swap": "b0VIM 9.1"}
	modes := map[string]fs.FileMode{"644": 0o644, "600": 0o600}
	originOf := map[string]sendrule.Origin{"download": sendrule.Written, "change": sendrule.WrittenAsSource}
	origins := map[string]sendrule.Origin{}
	for _, c := range listFileCases() {
		file := filepath.Join(o.Dir, c.name())
		uploadtest.WriteFiles(t, o.Dir, cmp.Or(texts[c.content], "text"), c.name())
		testenv.Must(t, os.Chmod(file, modes[c.mode]))
		if origin, isWritten := originOf[c.written]; isWritten {
			origins[c.name()] = origin
		}
		if c.content == "secret" || c.content == "own-cap" {
			o.SecretFiles = append(o.SecretFiles, file)
		}
	}
	runScript(t, o.Dir, `git init -q; echo /ignored >.gitignore; git add .gitignore tracked; git init -q nested; git -C nested add .`)
	testenv.Must(t, tree.ChangeStillIgnored(t.Context(), o.Dir, tree.NameSet{tree.HeldInAdvance("held"): true}))
	testenv.Must(t, sendrule.RecordWritten(t.Context(), o.Dir, origins, isInCI))
	return o
}

// answers has a word for each file, except those that are left out silently.
type answers map[string]string

func (a answers) addSkipped(skipped []bundle.Skipped) {
	words := map[string]string{
		sendrule.SecretDoubt: "secret", sendrule.CapabilityDoubt: "cap", sendrule.PrivateDoubt: "private",
		sendrule.CIDoubt: "ci", sendrule.HeldReason: "held",
	}
	for _, s := range skipped {
		a[s.Name] = "unknown"
		for reason, word := range words {
			if strings.Contains(s.Reason, reason) {
				a[s.Name] = word
			}
		}
	}
}

// askRefusingCaller repeats a refused upload without the doubtful files, to learn the other answers.
func askRefusingCaller(t *testing.T, dir string, send func(selected func(*bundle.Selection) error) error) answers {
	a := answers{}
	selected := func(s *bundle.Selection) error {
		for _, e := range s.Entries {
			a[e.Name] = "send"
		}
		a.addSkipped(s.Skipped)
		return nil
	}
	err := send(selected)
	if refusal, ok := errors.AsType[*bundle.DoubtfulError](err); ok {
		a.addSkipped(refusal.Selection.Doubtful)
		for _, f := range refusal.Selection.Doubtful {
			testenv.Must(t, os.Remove(filepath.Join(dir, f.Name)))
		}
		err = send(selected)
	}
	testenv.Must(t, err)
	return a
}

// askShell lists the tree for a job that has the given files.
func askShell(t *testing.T, o Options, atJob []tree.File) answers {
	listing, err := (&View{Options: &o, Files: atJob}).ListAll(t.Context())
	testenv.Must(t, err)
	a := answers{}
	for _, f := range listing.Files {
		a[f.Name] = "send"
	}
	a.addSkipped(listing.Skipped)
	return a
}

func TestAnswersOfAllCallers(t *testing.T) {
	needUsualUmask(t)
	store := uploadtest.NewStore(t)
	cluster := clustertest.Start(t, clustertest.Options{Nodes: 1})
	cluster.NewPool("linux", &pb.PoolConfig{})
	capability := cluster.NewClient("ci", "linux")
	weir := cluster.Client(capability)

	var columns []answers
	for _, ci := range []string{"", "true"} {
		t.Setenv("CI", ci)
		o := makeTreeOfCases(t, capability.Reveal(), ci != "")
		whole, err := Send(t.Context(), store, Options{Dir: o.Dir, Include: []string{"."}})
		testenv.Must(t, err)
		ofNewFile := askShell(t, o, nil)
		ofSentFile := askShell(t, o, whole.Files())
		ofUpload := askRefusingCaller(t, o.Dir, func(selected func(*bundle.Selection) error) error {
			o.Selected = selected
			_, err := Send(t.Context(), store, o)
			return err
		})
		o = makeTreeOfCases(t, capability.Reveal(), ci != "")
		ofUploadDir := askRefusingCaller(t, o.Dir, func(selected func(*bundle.Selection) error) error {
			request := &pb.SubmitRequest{Pool: "linux", Spec: &pb.JobSpec{}}
			return weir.UploadDir(t.Context(), request, o.Dir, client.UploadOptions{Include: o.Include, Selected: selected})
		})
		columns = append(columns, ofUpload, ofNewFile, ofSentFile, ofUploadDir)
	}
	compareAnswers(t, formatAnswers(columns))
}

func formatAnswers(columns []answers) string {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprint(table, "included\tgit\tcontent\tmode\twritten", strings.Repeat("\t| upload\tnew\tsent\tGo", 2), "\n")
	for _, c := range listFileCases() {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s", c.include, c.git, c.content, c.mode, c.written)
		for i, a := range columns {
			word := cmp.Or(a[c.name()], "-")
			if i%(len(columns)/2) == 0 {
				word = "| " + word
			}
			fmt.Fprint(table, "\t", word)
		}
		fmt.Fprintln(table)
	}
	table.Flush()
	return answersLegend + text.String()
}

func compareAnswers(t *testing.T, got string) {
	if *updatesAnswers {
		testenv.Must(t, os.WriteFile(answersFile, []byte(got), 0o644))
	}
	want, err := os.ReadFile(answersFile)
	testenv.Must(t, err)
	if got == string(want) {
		return
	}
	for line := range strings.Lines(got) {
		if !strings.Contains(string(want), line) {
			t.Log(strings.TrimSpace(line))
		}
	}
	t.Errorf("the rows above are not in %s; if that is intended, run the test with -update", answersFile)
}
