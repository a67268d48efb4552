//go:build linux

package job_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

// watchedLog calls a function when a text first appears in the log.
type watchedLog struct {
	strings.Builder
	text string
	then func()
}

func (l *watchedLog) Write(p []byte) (int, error) {
	n, err := l.Builder.Write(p)
	if then := l.then; then != nil && strings.Contains(l.String(), l.text) {
		l.then = nil
		then()
	}
	return n, err
}

// WriteString keeps io.WriteString from bypassing Write.
func (l *watchedLog) WriteString(s string) (int, error) { return l.Write([]byte(s)) }

var lastLease atomic.Uint64

// newCopyTask returns a job that copies commits onto a base of its own, and prints their files.
func (p *project) newCopyTask(commits ...string) executor.Task {
	lease := 1000 + lastLease.Add(1)
	text := fmt.Sprintf(`((from busybox) (shell /bin/sh -c) (copy (src .) (dst /%d/)) (run (shell "cd /%[1]d; echo has $(cat *).; echo 0 >a")))`, lease)
	return executor.Task{Lease: lease, Spec: &pb.JobSpec{Git: &pb.GitContext{Url: p.server + "/app/.git", Commits: commits},
		Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: text}}}}
}

// wantLog runs a job, and checks that its log has some texts.
func (p *project) wantLog(task executor.Task, log *watchedLog, texts ...string) *pb.Outcome {
	p.t.Helper()
	o, err := p.executor.Run(p.t.Context(), task, log)
	for _, text := range texts {
		if !strings.Contains(log.String(), text) {
			p.t.Errorf("the log lacks %q; %v, %v\n%s", text, o, err, log)
		}
	}
	return o
}

// keepCheckouts lets checkouts outlive their jobs, from its return until stop is called.
func (p *project) keepCheckouts(commit string) (stop func()) {
	ctx, cancel := context.WithCancel(p.t.Context())
	var keeping sync.WaitGroup
	keeping.Go(func() { p.executor.KeepCheckouts(ctx) })
	p.wantLog(p.newCopyTask(commit), &watchedLog{}, makesCheckout) // takes much longer than the goroutine's start
	return func() {
		cancel()
		keeping.Wait()
	}
}

func (p *project) listWorkDir() []string {
	paths, err := filepath.Glob(filepath.Join(p.root, "work", "*"))
	testenv.Must(p.t, err)
	return paths
}

const makesCheckout, sharesCheckout = "Checking out ", "Sharing another job's checkout"

func TestJobsShareACheckout(t *testing.T) {
	p := newProject(t)
	base := p.commit("app", "echo 1 >a; echo 1 >b")
	ours := p.commit("app", "echo 2 >a")
	theirs := p.commit("app", "git checkout -q "+base+"; echo 3 >b")
	stop := p.keepCheckouts(base)

	var jobs sync.WaitGroup
	logs := make([]watchedLog, 4)
	for i := range logs {
		jobs.Go(func() { p.wantLog(p.newCopyTask(ours, theirs), &logs[i], "has 2 3.") })
	}
	jobs.Wait()
	checkouts := 0
	for i := range logs {
		checkouts += strings.Count(logs[i].String(), makesCheckout)
	}
	if checkouts != 1 {
		t.Errorf("four jobs have made %d checkouts", checkouts)
	}
	p.wantLog(p.newCopyTask(ours, theirs), &watchedLog{}, sharesCheckout, "has 2 3.")

	withoutSubmodules := p.newCopyTask(ours, theirs)
	withoutSubmodules.Spec.Git.NoSubmodules = true
	p.wantLog(withoutSubmodules, &watchedLog{}, makesCheckout)
	withOwnClone := p.newCopyTask(ours, theirs)
	withOwnClone.GitCredentials = []byte("user:password")
	p.wantLog(withOwnClone, &watchedLog{}, makesCheckout)

	if !p.executor.SpareCheckouts().Prune(func() bool { return len(p.listWorkDir()) == 1 }) || len(p.listWorkDir()) != 1 {
		t.Errorf("after pruning all but one, the checkouts are %q", p.listWorkDir())
	}
	if !p.executor.SpareCheckouts().EarnsNoRepeat {
		t.Error("giving up a checkout would repeat a build that fits no disk")
	}
	testenv.Must(t, os.RemoveAll(filepath.Join(p.root, "work")))
	withOwnClone.Spec = p.newCopyTask(ours, theirs).Spec
	p.wantLog(withOwnClone, &watchedLog{}, makesCheckout, "has 2 3.")
	stop()
	if left := p.listWorkDir(); len(left) > 0 {
		t.Errorf("the worker leaves %q", left)
	}
}

// runBehind starts a job of the same commits once the first is checking out, and holds the first until the second waits.
func (p *project) runBehind(ctx context.Context, whenWaiting func(), want string, commits ...string) (first, second *pb.Outcome) {
	var follower sync.WaitGroup
	isWaiting := make(chan struct{})
	first, err := p.executor.Run(ctx, p.newCopyTask(commits...), &watchedLog{text: makesCheckout, then: func() {
		follower.Go(func() {
			second = p.wantLog(p.newCopyTask(commits...), &watchedLog{text: sharesCheckout, then: func() { close(isWaiting) }}, makesCheckout, want)
		})
		<-isWaiting
		whenWaiting()
	}})
	follower.Wait()
	testenv.Must(p.t, err)
	return first, second
}

func TestCancelledJobFailsNoneThatWaitsForItsCheckout(t *testing.T) {
	p := newProject(t)
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	first, second := p.runBehind(ctx, func() { cancel(executor.ErrCancelled) }, "has 1.", p.commit("app", "echo 1 >a"))
	if first.GetKind() != pb.OutcomeKind_OUTCOME_CANCELLED || second.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		t.Errorf("the outcomes are %v and %v", first, second)
	}
}

func TestEachJobReportsAConflictItself(t *testing.T) {
	p := newProject(t)
	base := p.commit("app", "echo 1 >a")
	ours, theirs := p.commit("app", "echo 2 >a"), p.commit("app", "git checkout -q "+base+"; echo 3 >a")
	first, second := p.runBehind(t.Context(), func() {}, "CONFLICT", ours, theirs)
	if !strings.Contains(first.GetMessage(), "conflict in a") || first.GetMessage() != second.GetMessage() {
		t.Errorf("the outcomes are %v and %v", first, second)
	}
}

func TestCheckoutIsGivenUpAfterTheLastCopy(t *testing.T) {
	p := newProject(t)
	p.wantLog(p.newCopyTask(p.commit("app", "echo 1 >a")), &watchedLog{text: "(run ", then: func() {
		if left, _ := filepath.Glob(filepath.Join(p.root, "work", "*", "checkout")); len(left) > 0 {
			t.Errorf("the job keeps %q", left)
		}
	}}, "(run ")
}
