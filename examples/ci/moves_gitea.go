//go:build linux

package main

import (
	"errors"
	"fmt"
	"strings"
)

const originalJob = `on: push
env:
  GREETING: hello, "world"
  DEPLOY_TOKEN: ${{ secrets.DEPLOY_TOKEN }}
jobs:
  %s:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
`

const movedStep = `      - uses: ./.github/actions/weir
        with:
          capability: ${{ secrets.WEIR_CAPABILITY }}
          env: GREETING
          secrets: DEPLOY_TOKEN
          steps: |
`

// sharedCacheJob has two entries that differ in a way that make cannot see. The second entry must fail.
const sharedCacheJob = `on: push
jobs:
  matrix-with-cache:
    runs-on: ubuntu-latest
    strategy:
      max-parallel: 1
      fail-fast: false
      matrix:
        variant: [good one, broken]
    env:
      VARIANT: ${{ matrix.variant }}
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/weir
        with:
          capability: ${{ secrets.WEIR_CAPABILITY }}
          flags: --cache build --concurrency variants=1
          cache-key: ${{ hashFiles('Makefile') }}
          env: VARIANT
          steps: |
            - run: mkdir -p build; test -e build/app || echo "$VARIANT" >build/app
            - run: grep good build/app
`

func indent(text string, spaces int) string {
	var indented strings.Builder
	for line := range strings.Lines(text) {
		indented.WriteString(strings.Repeat(" ", spaces) + line)
	}
	return indented.String()
}

// checkMovedWorkflows runs each example of moving steps to weir as two workflows of a private
// repository: the original, and the version that uses weir. Both must end as the example expects.
func checkMovedWorkflows(g *gitea) error {
	moves, err := readMoves()
	if err != nil {
		return err
	}
	files := map[string]string{"Makefile": projectMakefile, actionPath: g.action, ".github/workflows/matrix.yml": sharedCacheJob}
	want := map[string]string{"matrix-with-cache (good one)": "success", "matrix-with-cache (broken)": "failure"}
	for _, m := range moves {
		forms := map[string]string{m.Name + "-original": indent(m.Steps, 6), m.Name + "-moved": movedStep + indent(m.Steps, 12)}
		for name, steps := range forms {
			files[".github/workflows/"+name+".yml"] = fmt.Sprintf(originalJob, name) + steps
			want[name] = "success"
			if m.FailedStep != 0 {
				want[name] = "failure"
			}
		}
	}
	const repository = giteaUser + "/moved-workflows"
	if err := g.callAPI("POST", "/user/repos", map[string]any{"name": "moved-workflows", "private": true}, nil); err != nil {
		return err
	}
	if err := g.pushFiles(repository, "main", files); err != nil {
		return err
	}
	jobs, err := g.waitForEndedJobs(repository, len(want))
	if err != nil {
		return err
	}
	var errs []error
	for name, conclusion := range want {
		job := jobs[name]
		if job.Conclusion != conclusion {
			var log string
			err := g.callAPI("GET", fmt.Sprintf("/repos/%s/actions/jobs/%d/logs", repository, job.ID), nil, &log)
			errs = append(errs, err, fmt.Errorf("%s ended with %s, want %s, in\n%s", name, job.Conclusion, conclusion, log))
		}
	}
	return errors.Join(errs...)
}

// giteaJob is a job of a run, as Gitea's API lists it.
type giteaJob struct {
	ID               int
	Name, Conclusion string
}

// waitForJob waits until the repository's job with that name has ended.
func (g *gitea) waitForJob(repository, name string) (job giteaJob, err error) {
	err = waitFor("the job "+name+" to end", func() error {
		var list struct{ Jobs []giteaJob }
		err := g.callAPI("GET", "/repos/"+repository+"/actions/jobs?limit=1000", nil, &list)
		for _, job = range list.Jobs {
			if job.Name == name && job.Conclusion != "" {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("the jobs are %v", list.Jobs))
	})
	return job, err
}

// waitForEndedJobs waits until that many jobs have ended, and returns them by name. Each ended job renews the time limit.
func (g *gitea) waitForEndedJobs(repository string, count int) (map[string]giteaJob, error) {
	ended := map[string]giteaJob{}
	for len(ended) < count {
		before := len(ended)
		err := waitFor("another job to end", func() error {
			var list struct{ Jobs []giteaJob }
			err := g.callAPI("GET", "/repos/"+repository+"/actions/jobs?limit=1000", nil, &list)
			for _, job := range list.Jobs {
				if job.Conclusion != "" {
					ended[job.Name] = job
				}
			}
			if len(ended) == before {
				return errors.Join(err, fmt.Errorf("the jobs are %v", list.Jobs))
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return ended, nil
}
