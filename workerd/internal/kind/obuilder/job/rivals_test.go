//go:build linux

package job_test

import (
	"context"
	"fmt"
	"regexp"
	"sync"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

// newStepsTask returns a job that runs steps with a commit of a repository on the project's server.
func (p *project) newStepsTask(repository, commit, steps string) executor.Task {
	return executor.Task{Lease: 1000 + lastLease.Add(1), Spec: &pb.JobSpec{
		Git:  &pb.GitContext{Url: p.server + "/" + repository, Commits: []string{commit}},
		Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: "((from busybox) (shell /bin/sh -c) " + steps + ")"}},
	}}
}

func TestCopyIsNewerThanTheStepsOfRivals(t *testing.T) {
	p := newProject(t)
	other := p.commit("app", "echo 1 >a")
	own := p.commit("app", "seq 500 | xargs touch")
	unrelated := p.commit("lib", "echo 1 >a")
	p.runShell(".", "git clone -q --bare app fork/App.git")
	defer p.keepCheckouts(other)()

	// copyAgain copies the commit to a new place, and returns the time of its files.
	copyAgain := func() string {
		t.Helper()
		log := &watchedLog{}
		steps := fmt.Sprintf(`(copy (src .) (dst /%d/)) (run (shell "stat -c dated=%%Y /%[1]d/a"))`, lastLease.Add(1))
		p.wantLog(p.newStepsTask("app/.git", own, steps), log, "dated=1")
		return regexp.MustCompile(`dated=\d+`).FindString(log.String())
	}
	newStep := func(script string) string { return fmt.Sprintf(`(run (shell "%s # %d"))`, script, lastLease.Add(1)) }
	withoutRepository := p.newStepsTask("", "", newStep("true"))
	withoutRepository.Spec.Git = nil
	last := copyAgain()
	for _, c := range []struct {
		name    string
		task    executor.Task
		isRival bool
	}{
		{"the same commit", p.newStepsTask("app/.git", own, newStep("true")), false},
		{"another repository", p.newStepsTask("lib/.git", unrelated, newStep("true")), false},
		{"another commit without a step", p.newStepsTask("app/.git", other, ""), false},
		{"another commit", p.newStepsTask("app/.git", other, newStep("true")), true},
		{"a fork", p.newStepsTask("fork/App.git", other, newStep("true")), true},
		{"no repository", withoutRepository, true},
	} {
		if o := p.wantLog(c.task, &watchedLog{}); o.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
			t.Fatalf("%s: %v", c.name, o)
		}
		next := copyAgain()
		if (next != last) != c.isRival {
			t.Errorf("after a job with %s, the copy is %s; before, it was %s", c.name, next, last)
		}
		last = next
	}

	stopRival := p.startUntil(p.newStepsTask("app/.git", other, newStep("echo is $((1+1)); sleep 1000")), "is 2")
	defer stopRival()
	if next := copyAgain(); next == last {
		t.Errorf("while a rival's step runs, the copy is still %s", last)
	}
}

// startUntil starts a job, and returns once its log has a text. stop cancels the job.
func (p *project) startUntil(task executor.Task, text string) (stop func()) {
	ctx, cancel := context.WithCancelCause(p.t.Context())
	hasText := make(chan struct{})
	var job sync.WaitGroup
	job.Go(func() { _, _ = p.executor.Run(ctx, task, &watchedLog{text: text, then: func() { close(hasText) }}) })
	testenv.Receive(p.t, hasText)
	return func() {
		cancel(executor.ErrCancelled)
		job.Wait()
	}
}
