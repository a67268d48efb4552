package sim

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// Script runs the lines of a script.
type Script struct {
	// Print gets each decision as text.
	Print func(at time.Duration, line string)
	// Show prints the pool.
	Show func(now time.Time, pool *pb.PoolView) error

	cluster    *Cluster
	ids        map[string]fsm.JobID
	names      map[fsm.JobID]string
	config     *pb.PoolConfig
	submitting string // the job that is being submitted
}

// NewScript returns a script that has run nothing yet.
func NewScript() (*Script, error) {
	s := &Script{ids: map[string]fsm.JobID{}, names: map[fsm.JobID]string{}, config: unlimitedQueueConfig()}
	var err error
	s.cluster, err = New(s.config, Observer{Started: s.printStart, Ended: s.printFinish})
	return s, err
}

// unlimitedQueueConfig returns a new pool's configuration with the largest possible queue.
func unlimitedQueueConfig() *pb.PoolConfig {
	config := &pb.PoolConfig{MaxQueued: fsm.MaxQueued, MaxQueuedPerClient: fsm.MaxQueued}
	Default.applyTo(config)
	return config
}

// Run runs all lines. Errors name the line.
func (s *Script) Run(r io.Reader) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 1<<20)
	lines.Split(splitLine)
	no := 0
	for lines.Scan() {
		no++
		if err := s.Line(lines.Text()); err != nil {
			return fmt.Errorf("line %d: %w", no, err)
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("line %d: %w", no+1, err)
	}
	return nil
}

// splitLine is a bufio.SplitFunc for lines that end with LF, CR LF or a bare CR.
func splitLine(data []byte, atEOF bool) (advance int, line []byte, err error) {
	end := bytes.IndexAny(data, "\r\n")
	hasNextByte := end >= 0 && end+1 < len(data)
	isBareCR := hasNextByte && data[end] == '\r' && data[end+1] != '\n'
	if isBareCR {
		return end + 1, data[:end], nil
	}
	return bufio.ScanLines(data, atEOF)
}

// Line runs one line.
func (s *Script) Line(line string) error {
	line, _, _ = strings.Cut(line, "#")
	words := strings.Fields(line)
	if len(words) == 0 {
		return nil
	}
	verb, ok := verbs[words[0]]
	if !ok {
		return fmt.Errorf("unknown word %q; use one of %s", words[0], verbNames)
	}
	a := &arguments{words: words[1:]}
	if err := verb(s, a); err != nil {
		return fmt.Errorf("%s: %w", strings.Join(words, " "), err)
	}
	return nil
}

const verbNames = "costs, policy, limits, worker, leave, pause, unpause, forget, rate, submit, finish, cancel, advance, failover, show"

var verbs = map[string]func(*Script, *arguments) error{
	"costs":    (*Script).runCosts,
	"policy":   (*Script).runPolicy,
	"limits":   (*Script).runLimits,
	"worker":   (*Script).runWorker,
	"leave":    onWorker((*Cluster).Leave),
	"pause":    onWorker(func(c *Cluster, name string) error { return c.SetPaused(name, true) }),
	"unpause":  onWorker(func(c *Cluster, name string) error { return c.SetPaused(name, false) }),
	"forget":   onWorker((*Cluster).Forget),
	"rate":     (*Script).runRate,
	"submit":   (*Script).runSubmit,
	"finish":   (*Script).runFinish,
	"cancel":   (*Script).runCancel,
	"advance":  (*Script).runAdvance,
	"failover": (*Script).runFailover,
	"show":     (*Script).runShow,
}

func onWorker(do func(*Cluster, string) error) func(*Script, *arguments) error {
	return func(s *Script, a *arguments) error {
		name := a.takeSubject("a worker's name")
		if err := a.checkConsumed(); err != nil {
			return err
		}
		return do(s.cluster, name)
	}
}

func (s *Script) runCosts(a *arguments) error {
	cached := a.takeDuration("cached")
	uncached := a.takeDuration("uncached")
	if err := a.checkConsumed(); err != nil {
		return err
	}
	if cached <= 0 || uncached <= 0 {
		return fmt.Errorf("give both: costs cached=2s uncached=10s")
	}
	s.config.CachedCostMs = cached.Milliseconds()
	s.config.UncachedCostMs = uncached.Milliseconds()
	Fixed.applyTo(s.config)
	return s.cluster.Configure(s.config)
}

func (s *Script) runPolicy(a *arguments) error {
	p := policyOf(s.config)
	p.takeSettings(a)
	if err := a.checkConsumed(); err != nil {
		return err
	}
	p.applyTo(s.config)
	return s.cluster.Configure(s.config)
}

// runLimits changes the pool's limits on running jobs, and its wide-after time. Those that are not
// given return to their defaults.
func (s *Script) runLimits(a *arguments) error {
	s.config.MaxRunning = int64(a.takeCount("running"))
	s.config.MaxRunningPerClient = int64(a.takeCount("per-client"))
	s.config.WideAfterMs = a.takeDuration("wide-after").Milliseconds()
	if err := a.checkConsumed(); err != nil {
		return err
	}
	return s.cluster.Configure(s.config)
}

func (s *Script) runWorker(a *arguments) error {
	name := a.takeSubject("a worker's name")
	slots := a.takePositive("slots")
	labels := a.takeLabels("labels")
	extraSlots := a.takeCount("extra-slots")
	resources := &pb.WorkerResources{MemoryBytes: a.takeSize("memory"), StepLimits: &pb.Limits{MemoryBytes: a.takeSize("step-memory")}}
	if err := a.checkConsumed(); err != nil {
		return err
	}
	if resources.MemoryBytes == 0 && resources.StepLimits.MemoryBytes > 0 {
		return fmt.Errorf("step-memory needs the worker's memory too: add memory=SIZE")
	}
	return s.cluster.connectWorker(&pb.RegisterWorker{Name: name, Slots: slots, ExtraSlots: extraSlots, Labels: labels, Resources: resources})
}

func (s *Script) runRate(a *arguments) error {
	client := a.takeSubject("a client's name")
	rate := a.takeRate()
	if err := a.checkConsumed(); err != nil {
		return err
	}
	return s.cluster.SetRate(client, rate)
}

func (s *Script) runSubmit(a *arguments) error {
	name := a.takeSubject("a job's name")
	job := Submission{
		Client: a.takeText("client"), Hint: a.takeText("hint"), Urgent: a.takeFlag("urgent"), Slots: a.takePositive("slots"),
		Labels: a.takeLabels("labels"), Takes: a.takeBuildTime("takes"), Memory: a.takeSize("memory"),
		Concurrency: a.takeConcurrency("concurrency"), Priority: a.takeCount("priority"), Interactive: a.takeFlag("interactive"),
	}
	if err := a.checkConsumed(); err != nil {
		return err
	}
	if _, used := s.ids[name]; used {
		return fmt.Errorf("job %s already exists", name)
	}
	if job.Client == "" {
		return fmt.Errorf("the job needs a client: add client=NAME")
	}
	s.submitting = name
	id, err := s.cluster.Submit(job)
	if err != nil {
		return err
	}
	s.ids[name] = id
	s.names[id] = name
	return nil
}

// takeJob returns the job that a line names.
func (s *Script) takeJob(a *arguments) (fsm.JobID, error) {
	name := a.takeSubject("a job's name")
	if a.err != nil {
		return 0, a.err
	}
	id, ok := s.ids[name]
	if !ok {
		return 0, fmt.Errorf("there is no job %s", name)
	}
	return id, nil
}

func (s *Script) runFinish(a *arguments) error {
	id, err := s.takeJob(a)
	if err != nil {
		return err
	}
	kind := pb.OutcomeKind_OUTCOME_SUCCEEDED
	if a.takeFlag("failed") {
		kind = pb.OutcomeKind_OUTCOME_FAILED
	}
	if err := a.checkConsumed(); err != nil {
		return err
	}
	return s.cluster.Finish(id, kind)
}

func (s *Script) runCancel(a *arguments) error {
	id, err := s.takeJob(a)
	if err != nil {
		return err
	}
	if err := a.checkConsumed(); err != nil {
		return err
	}
	return s.cluster.Cancel(id)
}

func (s *Script) runAdvance(a *arguments) error {
	by := a.takeSubject("a time, such as 30s")
	if err := a.checkConsumed(); err != nil {
		return err
	}
	d, err := parseDuration(by)
	if err != nil {
		return err
	}
	return s.cluster.Advance(d)
}

func (s *Script) runFailover(a *arguments) error {
	if err := a.checkConsumed(); err != nil {
		return err
	}
	return s.cluster.Failover()
}

func (s *Script) runShow(a *arguments) error {
	if err := a.checkConsumed(); err != nil {
		return err
	}
	return s.Show(time.UnixMilli(s.cluster.now), s.cluster.Show())
}

func (s *Script) printStart(j *fsm.Job, a *fsm.Attempt) {
	s.Print(s.cluster.Now(), "start "+s.nameOf(j.ID)+" "+a.Worker)
}

func (s *Script) printFinish(j *fsm.Job) {
	s.Print(s.cluster.Now(), "end "+s.nameOf(j.ID)+" "+fsm.OutcomeName(j.Outcome.GetKind()))
}

// Name returns the script's name for a job.
func (s *Script) Name(job uint64) string { return s.nameOf(fsm.JobID(job)) }

// nameOf returns the script's name for a job. A job that starts during its own submit is not in
// s.names yet, so it gets the name from the current submit line.
func (s *Script) nameOf(id fsm.JobID) string {
	if name, ok := s.names[id]; ok {
		return name
	}
	return s.submitting
}
