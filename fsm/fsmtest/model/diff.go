package model

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
)

// Diff compares every view of a state with the model, and returns the first difference.
func (m *Model) Diff(s *fsm.State) error {
	jobs := m.jobsWhere(func(*fsm.Job) bool { return true })
	for _, view := range []struct{ what, got, want string }{
		{"jobs", showLines(slices.Collect(s.AllJobs()), fsmtest.RenderJob), showLines(jobs, fsmtest.RenderJob)},
		{"waits for artifacts", showLines(slices.Collect(s.AllJobs()), showArtifactWait), showLines(jobs, showArtifactWait)},
		{"pools", showLines(slices.Collect(s.Pools()), showPool), m.showPools()},
		{"workers", showLines(slices.Collect(s.Workers("")), showWorker), m.showWorkers()},
		{"shares", showLines(slices.Collect(s.Shares("")), showShare), m.showShares()},
		{"clients", showLines(slices.Collect(s.Clients()), showClient), m.showClients()},
		{"capabilities", showLines(slices.Collect(s.Capabilities()), showCapability), showLines(m.caps, showCapability)},
		{"first uses", fmt.Sprint(s.UsesSince()), fmt.Sprint(m.usesSince)},
		{"audiences", s.Audience(), m.audience},
		{"issuers", showLines(s.Issuers(), showIssuer), showLines(valuesByKey(m.issuers), showIssuer)},
		{"logins", showLines(s.Logins(), showLogin), showLines(valuesByKey(m.logins), showLogin)},
		{"costs", showLines(slices.Collect(s.Costs("")), showCost), m.showCosts()},
		{"web pages", s.WebURL(), m.webURL},
		{"budget for files", fmt.Sprint(s.FilesBudget()), fmt.Sprint(m.budget)},
		{"autopilot", fmt.Sprint(s.Autopilot()), fmt.Sprint(m.autopilot)},
		{"last backups", fmt.Sprint(s.LastBackup()), fmt.Sprint(m.backup)},
		{"staged snapshots", fmt.Sprint(s.Staged(1), s.Staged(2)), fmt.Sprint(m.staged.upload == 1, m.staged.upload == 2)},
		{"due", fmt.Sprint(s.Due()), fmt.Sprint(m.nextDueTime())},
	} {
		if view.got != view.want {
			return fmt.Errorf("%s are\n%s\nand should be\n%s", view.what, view.got, view.want)
		}
	}
	for name := range m.pools {
		if err := errors.Join(m.diffPool(s, name), m.diffConcurrency(s, name)); err != nil {
			return fmt.Errorf("pool %s: %w", name, err)
		}
	}
	return m.diffPages(s)
}

// diffPool compares the queue, the running jobs, the hints and the retention.
func (m *Model) diffPool(s *fsm.State, name string) error {
	queue := m.queueOf(name)
	if got := slices.Collect(s.Queue(name)); showIDs(got) != showIDs(queue) {
		return fmt.Errorf("queue is %s and should be %s", showIDs(got), showIDs(queue))
	}
	for i, j := range queue {
		real, err := s.Job(j.ID)
		if err != nil || s.Ahead(real) != i {
			return fmt.Errorf("%d jobs are ahead of job %d and should be %d (%v)", s.Ahead(real), j.ID, i, err)
		}
	}
	held := m.jobsWhere(func(j *fsm.Job) bool { return j.Pool == name && j.State == running })
	slices.SortFunc(held, func(a, b *fsm.Job) int {
		return cmp.Or(cmp.Compare(a.Worker(), b.Worker()), cmp.Compare(a.Lease, b.Lease))
	})
	if got := slices.Collect(s.Leases(name)); showIDs(got) != showIDs(held) {
		return fmt.Errorf("running are %s and should be %s", showIDs(got), showIDs(held))
	}
	for _, limit := range []int{3, 1000} {
		if got, want := s.Trimmable(m.now, name, limit), m.trimmableJobs(m.now, name, limit); !slices.Equal(got, want) {
			return fmt.Errorf("trimmable are %d and should be %d", got, want)
		}
	}
	return m.diffHints(s, name)
}

func (m *Model) queueOf(name string) []*fsm.Job {
	queue := m.jobsWhere(func(j *fsm.Job) bool { return j.Pool == name && j.State == queued })
	slices.SortStableFunc(queue, func(a, b *fsm.Job) int {
		if a.Urgent != b.Urgent {
			return map[bool]int{true: -1, false: 1}[a.Urgent]
		}
		return cmp.Compare(a.FairStart, b.FairStart)
	})
	return queue
}

func (m *Model) diffHints(s *fsm.State, name string) error {
	for n := range 5 {
		hint := fmt.Sprintf("hint%d", n)
		var want []string
		for pair, used := range m.hints {
			if pair[0] == name && pair[1] == hint {
				want = append(want, fmt.Sprintf("%020d %s %d", 1<<60-used.at, pair[2], used.lease))
			}
		}
		slices.Sort(want)
		var got []string
		for h := range s.HintWorkers(name, hint) {
			got = append(got, fmt.Sprintf("%020d %s %d", 1<<60-h.Used, h.Worker, h.Lease))
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("workers of %s are %v and should be %v", hint, got, want)
		}
	}
	return nil
}

// diffPages reads several filtered job listings page by page, and compares them with the model.
func (m *Model) diffPages(s *fsm.State) error {
	for _, f := range []fsm.Filter{
		{Limit: 7}, {Client: "client1", Limit: 3}, {Pool: "pool2", Limit: 5},
		{Hint: "hint2", Limit: 2}, {Since: m.now - 30_000, Limit: 3}, {Also: func(j *fsm.Job) bool { return j.Urgent }, Limit: 2},
		{Pool: "pool1", Client: "client2"}, {States: stateList(finished, running), Limit: 4},
	} {
		want := m.jobsWhere(func(j *fsm.Job) bool {
			return (f.Pool == "" || f.Pool == j.Pool) &&
				(f.Client == "" || f.Client == j.Client) &&
				(f.Hint == "" || f.Hint == j.Hint) &&
				j.Submitted >= f.Since &&
				(f.Also == nil || f.Also(j)) &&
				(f.States == nil || slices.Contains(f.States, j.State))
		})
		slices.Reverse(want)
		var got []*fsm.Job
		for page, next := s.Jobs(f); ; page, next = s.Jobs(f) {
			got = append(got, page...)
			f.Before = next
			if next == 0 {
				break
			}
		}
		if showIDs(got) != showIDs(want) {
			return fmt.Errorf("jobs of %+v are %s and should be %s", f, showIDs(got), showIDs(want))
		}
	}
	return nil
}

func (m *Model) nextDueTime() (earliest int64) {
	for _, j := range m.jobsWhere(func(j *fsm.Job) bool { return j.State == backoff && !isAwaiting(j) }) {
		if earliest == 0 || j.NotBefore < earliest {
			earliest = j.NotBefore
		}
	}
	if waits := m.withWaitLimit(); len(waits) > 0 && (earliest == 0 || waitDeadline(waits[0]) < earliest) {
		earliest = waitDeadline(waits[0])
	}
	return earliest
}

func (m *Model) workersByName() []*fsm.Worker {
	return slices.SortedFunc(maps.Values(m.workers), func(a, b *fsm.Worker) int {
		return cmp.Or(cmp.Compare(a.Pool, b.Pool), cmp.Compare(a.Name, b.Name))
	})
}

func showLines[T any](items []T, show func(T) string) string {
	var b strings.Builder
	for _, item := range items {
		b.WriteString(show(item) + "\n")
	}
	return b.String()
}

func showIDs(jobs []*fsm.Job) string {
	return showLines(jobs, func(j *fsm.Job) string { return j.ID.String() })
}
