//go:build linux

package chaostest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv/issuertest"
)

// These CI jobs consist of steps of weir exec. They have no stored capability, and log in as on GitHub.

const (
	// soakWorkspaceTimeout lets the workspaces turn over in each third of a soak.
	soakWorkspaceTimeout = 10 * time.Minute
	// weirHasFailed is the exit code of weir exec if it could not run the command, or has lost it.
	weirHasFailed = 255
	// expiredWorkspaces is the name of a count in the ledger.
	expiredWorkspaces = "workspaces that expired, and were removed"
)

// writeWorkspaceOverlay returns a file for go build -overlay that makes the workspaces of CI jobs expire early.
// A worker has their times in its memory, so they cannot be aged on disk, as uploads are.
func writeWorkspaceOverlay(dir string) (string, error) {
	const setting = "StepWorkspaceTimeout = "
	return writeOverlay(dir, "proto/jobkind/step.go", setting+"time.Hour", fmt.Sprintf("%stime.Duration(%d)", setting, soakWorkspaceTimeout))
}

// watchWorkspaces checks that the workers remove the workspaces of CI jobs once they have expired.
func (s *soak) watchWorkspaces(ctx context.Context) {
	const maxDelay = 5 * time.Minute // A worker looks once a minute, and may be dead for a while.
	var earlier map[string]time.Time
	repeatEvery(ctx, sampleInterval, func(int) {
		expiries := s.readWorkspaceExpiries()
		for record, expires := range expiries {
			if time.Since(expires) > maxDelay {
				s.fail("%s %s is still there, but has expired at %v", formatNow(), filepath.Dir(record), expires)
			}
		}
		for record, expires := range earlier {
			if _, isKept := expiries[record]; !isKept && time.Now().After(expires) {
				s.ledger.addCount(expiredWorkspaces, 1)
			}
		}
		earlier = expiries
	})
}

// readWorkspaceExpiries returns when each idle workspace expires, by the path of its record.
func (s *soak) readWorkspaceExpiries() map[string]time.Time {
	expiries := map[string]time.Time{}
	for _, worker := range specWorkers {
		records, err := filepath.Glob(filepath.Join(s.disks[worker].dir, "state-work", "weir-files", "cache-*", "copy.json"))
		s.Must(err)
		for _, path := range records {
			var record struct{ Expires time.Time }
			text, err := os.ReadFile(path)
			if errors.Is(err, fs.ErrNotExist) { // The worker has removed it, or a job uses it.
				continue
			}
			s.Must(errors.Join(err, json.Unmarshal(text, &record)))
			if !record.Expires.IsZero() {
				expiries[path] = record.Expires
			}
		}
	}
	return expiries
}

// trustIssuer adds the rule by which the CI jobs log in.
func (s *soak) trustIssuer() {
	s.Must(os.WriteFile(s.Path("issuer-keys.json"), s.issuer.Keys(), 0o644))
	s.RunAsAdmin("client", "add", "app", "--no-cap")
	s.RunAsAdmin("cap", "create", "submit", "--client", "app", "--pool", "p",
		"--issuer", s.issuer.URL, "--owner", "4711", "--issuer-keys", s.Path("issuer-keys.json"))
	s.publicLine = strings.TrimSpace(s.RunAsAdmin("cap", "public"))
}

func (s *soak) serveIdentityToken(w http.ResponseWriter, r *http.Request) {
	s.ledger.addCount("identity tokens", 1)
	fmt.Fprintf(w, `{"value": %q}`, s.issuer.Sign(r.FormValue("audience"), issuertest.GitHub("main")))
}

// runWorkspaceJob runs a CI job on a fresh runner. Only the loss of its own worker excuses a step that fails.
func (s *soak) runWorkspaceJob(b *soakBuild, round int) {
	j := s.prepareRunner(b, round)
	s.Must(os.WriteFile(filepath.Join(j.checkout, ".gitignore"), []byte("build\n"), 0o644))
	j.commit = s.commitFile(j.checkout, "notes", "first")
	j.env = append(j.env, "GITHUB_SHA="+j.commit, "WEIR_CAPABILITY="+s.publicLine,
		"ACTIONS_ID_TOKEN_REQUEST_URL="+outsideURL+"/identity?api-version=2", "ACTIONS_ID_TOKEN_REQUEST_TOKEN=soak")

	worker := specWorkers[round%len(specWorkers)]
	wipes, repairs := s.ledger.readCount(wipesOf(worker)), s.repairs.Load()
	err := j.runStepsInWorkspace(b, worker)
	hasMetFault := s.isInjecting.Load() || s.repairs.Load() != repairs
	switch {
	case err == nil:
		s.ledger.finished.Add(1)
		s.ledger.addCount(b.kind+": had the right result", 1)
	case hasMetFault && s.ledger.isLost(worker), s.ledger.readCount(wipesOf(worker)) > wipes:
		s.ledger.recordExcuse(b, worker, err.Error())
	default:
		s.fail("%s %s on %s: %v", formatNow(), b.name, worker, err)
	}
}

// runStepsInWorkspace builds into an ignored directory and changes a source. A second step needs both. It returns
// an error if weir could not run a step. A wrong result fails the soak at once.
func (j *ciJob) runStepsInWorkspace(b *soakBuild, worker string) error {
	first := j.runExecStep(worker, "mkdir -p build && cp source build/program && echo changed >notes")
	if first.Code == weirHasFailed {
		return fmt.Errorf("the first step has failed: %s", first.Err)
	} else if first.Code != 0 {
		j.fail("%s the first step of %s has ended with %+v", formatNow(), b.name, first)
	}
	if notes, err := os.ReadFile(filepath.Join(j.checkout, "notes")); string(notes) != "changed\n" {
		j.fail("%s %s has not brought its changed source back: %q, %v", formatNow(), b.name, notes, err)
	}

	second := j.runExecStep(worker, b.finishScript("$(cat build/program notes)", b.name+"changed"))
	if second.Code == weirHasFailed {
		return fmt.Errorf("the second step has failed: %s", second.Err)
	}
	wantCode := 0
	if b.isBroken {
		wantCode = brokenExitCode
	}
	if second.Code != wantCode || second.Out != b.wantResult || b.runs.Load() != 1 {
		j.fail("%s %s has run %d times, and has ended with %+v; want %d and %q", formatNow(), b.name, b.runs.Load(), second, wantCode, b.wantResult)
	}
	out, err := os.ReadFile(filepath.Join(j.checkout, "out"))
	j.checkStoredResult(b, string(out), err)
	return nil
}

func (j *ciJob) runExecStep(worker, script string) weirtest.Result {
	ctx, cancel := context.WithTimeout(j.t.Context(), soakBuildTimeout)
	defer cancel()
	step := exec.CommandContext(ctx, j.Binary, "exec", "--pool", "p", "--label", "host="+worker, "--cache", "build", "--cache-branch", "main",
		"--", "sh", "-c", script)
	step.Dir = j.checkout
	step.Env = j.env
	return weirtest.Run(j.t, step)
}
