//go:build linux

package citest

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// pullRequest is the first pull request of a repository whose main branch requires the check "weir".
type pullRequest struct {
	workflow
	owner, author *gitea
	labels        map[string]int
	jobsPerPush   int
	jobs          int // number of CI jobs that the repository has had so far
}

// pullState is what to expect of a pull request once its runs have ended.
type pullState struct {
	check    string // the state of "weir"; empty if it is not set
	combined string // the combined state of all its statuses
	builds   int    // number of builds that have run so far
}

// protectRepository makes a repository with github.yml, and perhaps github-forks.yml.
func protectRepository(g *gitea, name string, buildsForks bool) (*pullRequest, error) {
	// Without runs for pushes, every build is one of the pull request.
	w := workflow{repository: name, file: "github.yml", edits: []string{"[push, pull_request]", "[pull_request]"}}
	p := &pullRequest{workflow: w, owner: g, author: g, labels: map[string]int{}, jobsPerPush: 2}
	if buildsForks {
		p.edits = append(p.edits, "# if: ", "if: ")
		p.jobsPerPush = 4
	}
	if err := p.pushRepository(g); err != nil {
		return nil, err
	}
	var errs []error
	if buildsForks {
		text, err := readEdited("github-forks.yml", nil)
		errs = append(errs, err, g.pushFiles(giteaUser+"/"+name, "main", map[string]string{".github/workflows/build-fork.yml": text}))
	}
	for _, label := range []string{"build", "docs"} {
		var created struct{ ID int }
		errs = append(errs, g.callAPI("POST", p.apiPath("/labels"), map[string]string{"name": label, "color": "#00aa00"}, &created))
		p.labels[label] = created.ID
	}
	rule := map[string]any{"rule_name": "main", "enable_status_check": true, "status_check_contexts": []string{"weir"}}
	errs = append(errs, g.callAPI("POST", p.apiPath("/branch_protections"), rule, nil))
	return p, errors.Join(errs...)
}

func (p *pullRequest) apiPath(rest string) string {
	return "/repos/" + giteaUser + "/" + p.repository + rest
}

func (p *pullRequest) forkRepository() error {
	p.author = p.owner.asUser(strangerUser)
	return p.author.callAPI("POST", p.apiPath("/forks"), struct{}{}, nil)
}

// pushChange adds a commit to the pull request's branch.
func (p *pullRequest) pushChange(files map[string]string) error {
	p.jobs += p.jobsPerPush
	return p.author.pushFiles(p.author.user+"/"+p.repository, "change", files)
}

func (p *pullRequest) openWith(files map[string]string, labels ...int) error {
	if err := p.pushChange(files); err != nil {
		return err
	}
	p.jobs += 2 * len(labels)
	request := map[string]any{"title": "A change", "base": "main", "head": p.author.user + ":change", "labels": labels}
	return waitFor("Gitea to know the branch", func() error { return p.author.callAPI("POST", p.apiPath("/pulls"), request, nil) })
}

// changeLabels adds labels with the method POST, and replaces them with PUT.
func (p *pullRequest) changeLabels(method string, names ...string) error {
	p.jobs += 2
	return p.owner.callAPI(method, p.apiPath("/issues/1/labels"), map[string]any{"labels": names}, nil)
}

func (p *pullRequest) removeLabel(name string) error {
	p.jobs += 2
	return p.owner.callAPI("DELETE", p.apiPath(fmt.Sprint("/issues/1/labels/", p.labels[name])), nil, nil)
}

// approveRuns lets the first runs of a stranger start. Gitea ignores the approval of other runs.
func (p *pullRequest) approveRuns() error {
	return waitFor("the runs to appear", func() error {
		conclusions, _, err := p.readRun(p.owner)
		if len(conclusions) < p.jobs {
			return errors.Join(err, fmt.Errorf("the jobs are %q", conclusions))
		}
		for run := 1; run <= p.jobs/2; run++ {
			page := fmt.Sprintf("/%s/%s/actions/runs/%d/approve", giteaUser, p.repository, run)
			err = errors.Join(err, p.owner.submitForm(page, map[string][]string{}))
		}
		return err
	})
}

// testsRan matches the output of make test after the line's time, and not the copy in a failure's excerpt.
var testsRan = regexp.MustCompile(`(?m)^\S+ tests default in job`)

// checkState waits for the runs, and checks their result. Unless the check is green, the merge must be refused.
func (p *pullRequest) checkState(want pullState) error {
	if err := p.waitForJobs(p.owner, p.jobs); err != nil {
		return err
	}
	var pull struct{ Head struct{ SHA string } }
	if err := p.owner.callAPI("GET", p.apiPath("/pulls/1"), nil, &pull); err != nil {
		return err
	}
	type status struct{ Context, Status string }
	var head struct {
		State    string
		Statuses []status
	}
	_, logs, err := p.readRun(p.owner)
	if err := errors.Join(err, p.owner.callAPI("GET", p.apiPath("/commits/"+pull.Head.SHA+"/status"), nil, &head)); err != nil {
		return err
	}
	got := pullState{combined: head.State, builds: len(testsRan.FindAllString(logs, -1))}
	if i := slices.IndexFunc(head.Statuses, func(s status) bool { return s.Context == "weir" }); i >= 0 {
		got.check = head.Statuses[i].Status
	}
	if got != want {
		return fmt.Errorf("the pull request has %+v, want %+v, with %v and\n%s", got, want, head.Statuses, logs)
	}
	if want.check == "success" {
		return nil
	}
	return waitFor("the merge to be refused", func() error {
		err := p.requestMerge()
		if err != nil && strings.Contains(err.Error(), "status checks") {
			return nil
		}
		return fmt.Errorf("its answer is: %w", err)
	})
}

func (p *pullRequest) requestMerge() error {
	return p.owner.callAPI("POST", p.apiPath("/pulls/1/merge"), map[string]string{"Do": "merge"}, nil)
}

// pullEvent is something that happens to a pull request, and the state that it must lead to.
type pullEvent struct {
	name  string
	cause func() error
	want  pullState
}

func (p *pullRequest) checkEvents(events []pullEvent) error {
	for _, event := range events {
		err := event.cause()
		if err == nil {
			err = p.checkState(event.want)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", event.name, err)
		}
	}
	return nil
}

var (
	breakTests = map[string]string{"broken": ""}
	mendTests  = map[string]string{"Makefile": strings.Replace(projectMakefile, "! -e broken", "-e broken", 1)}
)

func checkOwnPullRequest(g *gitea) error {
	p, err := protectRepository(g, "own-pull-request", true)
	if err != nil {
		return err
	}
	err = p.checkEvents([]pullEvent{
		{"a test fails", func() error { return p.openWith(breakTests) }, pullState{"failure", "failure", 1}},
		{"the label for forks", func() error { return p.changeLabels("POST", "build") }, pullState{"failure", "failure", 1}},
		{"the test is mended", func() error { return p.pushChange(mendTests) }, pullState{"success", "success", 2}},
	})
	if err != nil {
		return err
	}
	return waitFor("the merge", p.requestMerge)
}

// reopenWith pushes a commit while the pull request is closed. Gitea then gives the next run the old
// commit as GITHUB_SHA, as it may after two quick pushes.
func (p *pullRequest) reopenWith(files map[string]string) error {
	setState := func(state string) error {
		return p.owner.callAPI("PATCH", p.apiPath("/pulls/1"), map[string]string{"state": state}, nil)
	}
	if err := errors.Join(setState("closed"), p.pushChange(files)); err != nil {
		return err
	}
	var branch struct{ Commit struct{ ID string } }
	err := waitFor("Gitea to handle the push", func() error {
		var feed string
		err := errors.Join(
			p.owner.callAPI("GET", p.apiPath("/branches/change"), nil, &branch),
			p.owner.callAPI("GET", p.apiPath("/activities/feeds"), nil, &feed))
		if err == nil && !strings.Contains(feed, branch.Commit.ID) {
			return fmt.Errorf("the repository's activity lacks commit %s", branch.Commit.ID)
		}
		return err
	})
	return errors.Join(err, setState("open"))
}

func checkReopenedPullRequest(g *gitea) error {
	p, err := protectRepository(g, "reopened-pull-request", false)
	if err != nil {
		return err
	}
	return p.checkEvents([]pullEvent{
		{"the tests pass", func() error { return p.openWith(map[string]string{"harmless": ""}) }, pullState{"success", "success", 1}},
		{"it is reopened with a failing test", func() error { return p.reopenWith(breakTests) }, pullState{"failure", "failure", 2}},
	})
}

func checkForkWithoutWorkflow(g *gitea) error {
	p, err := protectRepository(g, "fork-without-workflow", false)
	if err != nil {
		return err
	}
	openFromFork := func() error { return errors.Join(p.forkRepository(), p.openWith(breakTests), p.approveRuns()) }
	return p.checkEvents([]pullEvent{{"it is opened", openFromFork, pullState{"", "failure", 0}}})
}

func checkForkWithLabel(g *gitea) error {
	p, err := protectRepository(g, "fork-with-label", true)
	if err != nil {
		return err
	}
	// If the runner took the action from the fork, it could not install weir, and no test would run.
	change := map[string]string{"broken": "", actionPath: strings.Replace(g.action, "curl ", "false ", 1)}
	openFromFork := func() error {
		return errors.Join(p.forkRepository(), p.openWith(change, p.labels["build"]), p.approveRuns())
	}
	addOtherLabel := func() error { return p.changeLabels("POST", "docs") }
	renewLabel := func() error { return errors.Join(p.removeLabel("build"), p.changeLabels("POST", "build")) }
	err = p.checkEvents([]pullEvent{
		{"its author gives it the label", openFromFork, pullState{"pending", "pending", 0}},
		{"another label before the build", addOtherLabel, pullState{"pending", "pending", 0}},
		{"a test fails", renewLabel, pullState{"failure", "failure", 1}},
		{"another label after the failure", func() error { return p.removeLabel("docs") }, pullState{"failure", "failure", 1}},
		{"a push under the old label", func() error { return p.pushChange(mendTests) }, pullState{"pending", "pending", 1}},
		{"a new list with the old label", func() error { return p.changeLabels("PUT", "build") }, pullState{"pending", "pending", 1}},
		{"the tests pass", renewLabel, pullState{"success", "success", 2}},
		{"another label after the success", addOtherLabel, pullState{"success", "success", 2}},
	})
	if err != nil {
		return err
	}
	return waitFor("the merge", p.requestMerge)
}
