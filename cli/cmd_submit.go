package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/cistep"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/cli/internal/jobview"
	"github.com/weirbuild/weir/cli/internal/sealing"
	"github.com/weirbuild/weir/cli/internal/treesync"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/gitaddress"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/kinds"
)

type submitOptions struct {
	pool        string
	hint        string
	urgent      bool
	repo        string
	commits     []string
	noHistory   bool
	slots       uint32
	labels      []string
	concurrency string
	priority    uint32
	retryExits  []int
	timeout     time.Duration
	wait        time.Duration
	logLimit    int64
	detach      bool
	disconnect  bool
	allowShell  bool
	keepFailed  time.Duration
	retryFor    time.Duration
	requestKey  string
	ciStep      string
	onBehalf    string
	ci          string
	about       aboutOptions
	secrets     sealing.Secrets
	gitLogin    gitCredentialOptions
	files       treesync.FileOptions
	kindOptions *kinds.Options
	usedSecrets []string // ids of the secrets that the build uses; nil: any
}

func newSubmit(e *cmdenv.Env) *cobra.Command {
	var o submitOptions
	c := &cobra.Command{
		Use:   "submit [flags] [-- COMMAND [ARG...]]",
		Short: "Submit a build and follow it until it finishes",
		Long: "Submit a build and follow it until it finishes. The build is a command after --, or what --obuilder, " +
			"--dockerfile or --kind names. A command runs on the worker, or in a container with --image. It starts in " +
			"the checkout of --repo or in a copy of --upload, with a minimal environment (see docs/jobs.md and docs/files.md).\n\n" +
			"The build's log goes to standard output, messages from weir go to standard error. Ctrl-C and SIGTERM cancel " +
			"the build; losing the connection does not.\n\n" + cmdenv.ExitHelp,
		Example: "  weir submit --pool linux -- make test\n\n" +
			"  export REPO=https://example.org/app.git\n" +
			"  weir submit --pool linux --repo $REPO --commit $SHA -- make\n" +
			"  weir submit --pool linux --upload . --cache '~/.cache' \\\n" +
			"    --artifact bin/app --download out -- make\n" +
			"  weir submit --pool linux --repo $REPO --commit $SHA --image golang:1.26 \\\n" +
			"    -- go vet ./...\n" +
			"  weir submit --pool linux --repo $REPO --commit $SHA --obuilder app.spec\n" +
			"  weir submit --pool linux --repo $REPO --commit $SHA --dockerfile Dockerfile \\\n" +
			"    --push registry.example.org/app:$SHA",
		RunE: func(c *cobra.Command, args []string) error { return runSubmit(c, e, o, args) },
	}
	f := c.Flags()
	f.StringVar(&o.repo, "repo", "", "`URL` of the git repository to check out (http, https, git, ssh or USER@HOST:PATH)")
	f.StringArrayVar(&o.commits, "commit", nil, "full `hash` of the commit to check out; repeat it to merge more commits into the first")
	f.BoolVar(&o.noHistory, "no-history", false, "fetch only the commit, not its history: faster, but git describe, log and merge-base do not work")
	f.StringVar(&o.files.Upload, "upload", "", "instead of --repo: send this `directory` as the checkout, without .git and what git ignores")
	o.gitLogin.addFlags(f)
	o.addToCommand(c, e, "Source", "repo commit no-history git-credentials git-credentials-env upload")
	return c
}

// addToCommand adds what weir submit and weir run share. sections group the flags that the command has already.
func (o *submitOptions) addToCommand(c *cobra.Command, e *cmdenv.Env, sections ...string) {
	e.AddClientFlags(c)
	e.AddOutputFlag(c, &pb.SubmitReply{})
	o.addFlags(c)
	common, ofKinds := o.kindOptions.Sections()
	setFlagSections(c, slices.Concat(sections, []string{
		"What to build", common,
		"Files", "include include-git artifact require-artifacts download input cache cache-key keep-failed",
	}, ofKinds, []string{
		"What people see", "name ref link",
		"Where and when", "pool label slots cache-hint urgent priority concurrency",
		"Limits and retries", "timeout wait-limit log-limit cpu memory pids retry-exit-codes",
		"Secrets", "secret pool-key allow-shell",
		"Following the build", "detach cancel-on-disconnect request-key ci-step ci output",
		"The cluster", "connect http-proxy client retry-for",
	})...)
	_ = c.Flags().SetAnnotation("memory", cmdline.CheckedByCluster, []string{"yes"})
	_ = c.RegisterFlagCompletionFunc("pool", completePools(e))
	_ = c.RegisterFlagCompletionFunc("ci", cobra.FixedCompletions(cmdenv.CINames, cobra.ShellCompDirectiveNoFileComp))
	c.Flags().SetInterspersed(false)
}

func (o *submitOptions) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&o.pool, "pool", "", "`pool` whose workers may run the build (default: $"+poolEnv+")")
	addFileFlags(&o.files, f)
	o.about.addFlags(f, "from --ci")
	o.kindOptions = kinds.AddFlags(f)
	addSecretFlags(&o.secrets, f)
	f.BoolVar(&o.allowShell, "allow-shell", false, "allow input, a terminal and weir shell in the running job; this trusts the nodes with its secrets")
	f.DurationVar(&o.keepFailed, "keep-failed", 0, "if the build fails, keep its directory on the worker for this `time`, for weir shell; at most 24h")
	f.Uint32Var(&o.slots, "slots", 1, "`number` of slots the build takes on its worker")
	f.StringArrayVar(&o.labels, "label", nil, "label that the worker must have, as `NAME=VALUE`; may be repeated")
	f.StringVar(&o.hint, "cache-hint", "", "prefer workers that have run builds with this `hint` (default with --cache: the repository)")
	f.BoolVar(&o.urgent, "urgent", false, "run before all builds that are not urgent")
	f.StringVar(&o.concurrency, "concurrency", "", "as `KEY=N`: run at most N builds with this key at a time in the pool")
	f.Uint32Var(&o.priority, "priority", 0, "order among this client's waiting builds: higher `number`s go first (0 to 100)")
	f.IntSliceVar(&o.retryExits, "retry-exit-codes", nil, "retry the build if it ends with one of these `codes`, as often as the pool allows")
	f.DurationVar(&o.timeout, "timeout", 0, "longest `time` an attempt may run (default: the pool's limit)")
	f.DurationVar(&o.wait, "wait-limit", 0, "longest `time` the build may wait for a worker (default: the pool's limit)")
	f.Var((*bytesize.Size)(&o.logLimit), "log-limit", "log `size` to keep, e.g. 1GiB (default: the pool's limit)")
	f.BoolVar(&o.detach, "detach", false, "print the job's id and exit without waiting for the build")
	f.BoolVar(&o.disconnect, "cancel-on-disconnect", false, "cancel the build if this command dies or loses its connection")
	f.DurationVar(&o.retryFor, "retry-for", cmdenv.DefaultRetryFor, "longest `time` to wait for a cluster that does not answer")
	f.StringVar(&o.requestKey, "request-key", "", "`key` of this build: submitting the same key again follows the same job, for an hour and while the job is unfinished")
	f.StringVar(&o.ciStep, "ci-step", "", "`id` that all tries of a CI step share: a retry follows the step's build, but builds again if that has failed or was cancelled")
	f.StringVar(&o.ci, "ci", "none", "format the log for a CI `system`, and take --name, --ref and --link from it: auto, github, gitlab, buildkite or none (see examples/ci)")
	f.StringVar(&o.onBehalf, "client", "", "submit as this `client` (needs an admin or operator capability)")
}

func (o *submitOptions) buildRequest(e *cmdenv.Env, argv []string) (*pb.SubmitRequest, error) {
	spec := &pb.JobSpec{
		CacheHint: o.hint, Urgent: o.urgent, Slots: o.slots, Priority: o.priority,
		TimeLimitMs: o.timeout.Milliseconds(), WaitLimitMs: o.wait.Milliseconds(), LogLimitBytes: o.logLimit,
		CancelOnDisconnect: o.disconnect, AllowShell: o.allowShell, KeepFailedMs: o.keepFailed.Milliseconds(),
	}
	job := &kinds.Submission{Spec: spec, Stdin: e.Stdin}
	o.files.IncludeGit = o.files.Upload != "" && o.kindOptions.UseIncludeGit()
	if err := o.kindOptions.Describe(job, argv); err != nil {
		var unread *kinds.ReadError
		if errors.As(err, &unread) {
			return nil, err
		}
		return nil, cmdenv.UsageError("%w", err)
	}
	o.usedSecrets = job.Secrets
	if err := o.addConcurrencyAndRetries(spec); err != nil {
		return nil, err
	}
	for _, text := range o.labels {
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			return nil, cmdenv.UsageError("--label %q: want NAME=VALUE", text)
		}
		spec.Labels = append(spec.Labels, &pb.Label{Name: name, Value: value})
	}
	slices.SortFunc(spec.Labels, func(a, b *pb.Label) int { return strings.Compare(a.Name, b.Name) })
	switch {
	case o.detach && o.disconnect:
		return nil, cmdenv.UsageError("--cancel-on-disconnect has no effect with --detach: nobody stays connected")
	case o.timeout != 0 && o.timeout < time.Second:
		return nil, cmdenv.UsageError("--timeout %v: want at least 1s", o.timeout)
	case o.keepFailed != 0 && o.keepFailed < time.Second:
		return nil, cmdenv.UsageError("--keep-failed %v: want at least 1s", o.keepFailed)
	case o.wait < 0 || (o.wait > 0 && o.wait < time.Second):
		return nil, cmdenv.UsageError("--wait-limit %v: want at least 1s", o.wait)
	case o.repo != "" && len(o.commits) == 0:
		return nil, cmdenv.UsageError("--repo needs --commit: name the exact commit to build")
	case o.repo == "" && len(o.commits) > 0:
		return nil, cmdenv.UsageError("--commit needs --repo")
	case o.repo == "" && o.noHistory:
		return nil, cmdenv.UsageError("--no-history needs --repo")
	case o.repo != "":
		spec.Git = &pb.GitContext{Url: gitaddress.WithoutWebUser(o.repo), Commits: o.commits, NoHistory: o.noHistory}
		if spec.Git.Url != o.repo { // the user may be a token
			e.PrintStatus("warning: the user in --repo is left out: give credentials with --git-credentials, or leave them to the worker")
		}
	}
	if err := o.files.AddToSpec(e, spec); err != nil {
		return nil, err
	}
	about, err := o.about.explicitAbout()
	if err != nil {
		return nil, err
	}
	if spec.Git != nil {
		if spec.Git.Commits, err = gitaddress.ParseCommits(o.commits); err != nil {
			return nil, cmdenv.RefusedError("%w", err) // as the cluster would; scripts know that exit code
		}
	}
	req := &pb.SubmitRequest{Pool: o.pool, Spec: spec, About: about, Key: client.NewRequestKey(e.Now()), Client: o.onBehalf}
	req.Key.Id = cmp.Or(o.requestKey, req.Key.Id)
	return req, cmdenv.CheckText(req)
}

// completeRequest uploads the job's source. That changes the spec, so it comes before the key of a
// CI step and the sealing of secrets, which both depend on the spec.
func (o *submitOptions) completeRequest(ctx context.Context, e *cmdenv.Env, cl *client.Client, req *pb.SubmitRequest) (err error) {
	treesync.WarnOfFailedInputs(ctx, e, cl, req.Spec.Inputs)
	if err := o.files.UploadSource(ctx, e, cl, req, o.requestKey != "" || o.ciStep != ""); err != nil {
		return err
	}
	if err := o.about.addAutomatic(ctx, cl, req); err != nil {
		return err
	}
	req.Key.CreatedMs = e.Now().UnixMilli() // an upload can take longer than a key lasts
	if o.ciStep != "" {
		req.Key.Id, err = cistep.StepKey(o.ciStep, req, o.secrets.SortedIDs())
	}
	return err
}

// poolEnv names the variable that holds the pool when --pool is not given.
const poolEnv = "WEIR_POOL"

func choosePool(flag string) (string, error) {
	if pool := cmp.Or(flag, os.Getenv(poolEnv)); pool != "" {
		return pool, nil
	}
	return "", cmdenv.UsageError("no pool: give --pool or set %s (`weir pool list` shows the pools)", poolEnv)
}

// addConcurrencyAndRetries adds the concurrency limit and the exit codes to retry.
func (o *submitOptions) addConcurrencyAndRetries(spec *pb.JobSpec) error {
	if o.concurrency != "" {
		cut := strings.LastIndexByte(o.concurrency, '=')
		most, err := strconv.ParseUint(o.concurrency[cut+1:], 10, 32)
		if cut < 1 || err != nil || most == 0 {
			return cmdenv.UsageError("--concurrency %q: want KEY=N, for example deploy=1", o.concurrency)
		}
		spec.Concurrency = &pb.Concurrency{Key: o.concurrency[:cut], Most: uint32(most)}
	}
	for _, code := range o.retryExits {
		if code < 1 || code > 255 {
			return cmdenv.UsageError("--retry-exit-codes %d: want exit codes from 1 to 255", code)
		}
		spec.RetryExitCodes = append(spec.RetryExitCodes, int32(code))
	}
	slices.Sort(spec.RetryExitCodes)
	spec.RetryExitCodes = slices.Compact(spec.RetryExitCodes)
	return nil
}

// switchValues are values that users mistakenly put after a boolean flag, as in docker's --pull always.
var switchValues = []string{"always", "missing", "never", "true", "false", "no", "on", "off"}

func runSubmit(c *cobra.Command, e *cmdenv.Env, o submitOptions, argv []string) (err error) {
	if _, err := e.OutputPrinter(); err != nil {
		return err
	}
	if e.Output != "text" && !o.detach {
		return cmdenv.UsageError("-o %s: want --detach; without it, the output is the build's log", e.Output)
	}
	if dash := slices.Index(argv, "--"); c.ArgsLenAtDash() < 0 && dash > 0 && slices.Contains(switchValues, argv[0]) {
		return cmdenv.UsageError("%q comes before --, and would become the command: a switch such as --pull takes no value, or one after =", argv[0])
	}
	if slices.Index(argv, "--") > 0 && c.ArgsLenAtDash() < 0 && c.Flags().Changed("artifact") && isLocalFile(argv[0]) {
		return cmdenv.UsageError("%q comes before --, and would become the command: put the patterns of --artifact in quotes, so that your shell leaves them alone", argv[0])
	}
	if c.Flags().Changed("ci-step") && (o.ciStep == "" || o.requestKey != "") {
		return cmdenv.UsageError("--ci-step needs an id that is not empty, and cannot be combined with --request-key")
	}
	if err := o.files.CheckFlags(c.Flags(), o.detach); err != nil {
		return err
	}
	if o.pool, err = choosePool(o.pool); err != nil {
		return err
	}
	req, err := o.buildRequest(e, argv)
	if err != nil {
		return err
	}
	o.about.findAutomatic(c.Context(), c.Flags(), o.ci, o.files.Tree)
	if err := o.files.ChooseDestination(o.detach); err != nil {
		return err
	}
	if err := e.UseCI(o.ci, o.detach); err != nil {
		return err
	}
	secrets, err := o.secrets.Read(e)
	if err == nil {
		err = sealing.CheckUsed(o.usedSecrets, secrets)
	}
	if err == nil {
		err = o.gitLogin.addToJob(e, c.Flags(), req.Spec, secrets)
	}
	if err != nil {
		return err
	}
	cl, err := e.NewClient(client.Options{RetryFor: o.retryFor, Notice: e.PrintNotice})
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := o.completeRequest(c.Context(), e, cl, req); err != nil {
		return err
	}
	return o.submitAndFollow(c.Context(), e, cl, req, secrets)
}

// isLocalFile reports whether a word may be what a shell has made of a pattern. With ./ before it, it is
// more likely a program.
func isLocalFile(word string) bool {
	_, err := os.Lstat(word)
	return err == nil && !filepath.IsAbs(word) && !strings.HasPrefix(word, "./")
}

func (o *submitOptions) submitAndFollow(ctx context.Context, e *cmdenv.Env, cl *client.Client, req *pb.SubmitRequest, secrets map[string][]byte) error {
	interrupts := cmdenv.NotifyInterrupts()
	defer interrupts.Stop()

	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	if err := o.secrets.Seal(ctx, e, cl, req, secrets); err != nil {
		return err
	}
	reply, err := o.submitOrInterrupt(ctx, e, cl, req, interrupts, giveUp)
	if err != nil {
		return err
	}
	if reply.Repeat && (o.ciStep != "" || o.requestKey != "") {
		cistep.NoteOldResult(ctx, e, cl, reply.Job)
	}
	e.SetJobOutput(reply.Job)
	if o.detach {
		return printSubmitted(e, reply)
	}
	e.CI.BeginJob(reply.Job, req.Spec, o.files.Upload)
	printJobID(e, reply)
	if page := jobview.PageURL(ctx, cl, reply.Job); page != "" {
		e.PrintStatus("its page: %s", page)
	}
	job, err := jobview.Follow(ctx, e, cl, reply.Job, o.disconnect, interrupts)
	jobview.AdviseShell(e, req.Spec, job)
	o.files.ExplainFailedStart(ctx, e, job)
	err = o.files.DownloadResult(ctx, e, cl, job, err)
	e.CI.FinishJob(err)
	return err
}

// submitOrInterrupt submits the job, or gives up at a signal.
func (o *submitOptions) submitOrInterrupt(ctx context.Context, e *cmdenv.Env, cl *client.Client, req *pb.SubmitRequest, interrupts *cmdenv.Interrupts, giveUp context.CancelCauseFunc) (*pb.SubmitReply, error) {
	var reply *pb.SubmitReply
	var err error
	answered := make(chan struct{})
	go func() { // ends with the call, which giveUp ends
		defer close(answered)
		if o.ciStep != "" {
			reply, err = cistep.Submit(ctx, e, cl, req, len(o.secrets.SortedIDs()) > 0)
		} else {
			reply, err = cl.Submit(ctx, req)
		}
	}()
	if !interrupts.AwaitNext(answered) {
		return reply, err
	}
	giveUp(cmdenv.ErrInterrupted)
	<-answered
	if err != nil {
		// The cluster may have the job already. Submitting the same key again finds or
		// creates it, so that it can be cancelled.
		cl = cl.RetryFor(client.DefaultRetryFor)
		reply, err = cl.Submit(context.WithoutCancel(ctx), req)
	}
	if err != nil {
		return nil, cmdenv.WithExitCode(cmdenv.ExitInterrupted, fmt.Errorf("interrupted before the cluster acknowledged the job, and the cluster does not answer now; "+
			"check with `weir jobs` whether it has the job: %w", err))

	}
	return cancelSubmitted(cl, reply)
}

func cancelSubmitted(cl *client.Client, r *pb.SubmitReply) (*pb.SubmitReply, error) {
	_, err := cl.RetryFor(client.DefaultRetryFor).Jobs().Cancel(context.Background(), &pb.CancelRequest{Id: r.Job, Reason: "interrupted"})
	return nil, cmdenv.WithExitCode(cmdenv.ExitCancelled, errors.Join(fmt.Errorf("job %d was submitted and then cancelled", r.Job), err))
}

func printSubmitted(e *cmdenv.Env, r *pb.SubmitReply) error {
	out, err := e.OutputPrinter()
	if err != nil {
		return err
	}
	return out.Print(r, func(t *ui.Table) { t.Line("%d", r.Job) })
}

func printJobID(e *cmdenv.Env, r *pb.SubmitReply) {
	switch {
	case r.Repeat:
		e.PrintStatus("job %d (already submitted with this request key)", r.Job)
	default:
		e.PrintStatus("job %d", r.Job)
	}
}

func addFileFlags(o *treesync.FileOptions, f *pflag.FlagSet) {
	f.StringArrayVar(&o.Includes, "include", nil, "also upload the files that match this `pattern`, although git ignores them, such as .env; may be repeated")
	f.StringArrayVar(&o.Artifacts, "artifact", nil, "keep the files that match this `pattern`, such as bin/app or '**/*.xml', also if the build fails; may be repeated")
	f.BoolVar(&o.RequireArtifacts, "require-artifacts", false, "fail the job if a pattern of --artifact matches nothing")
	f.StringVar(&o.Download.Dir, "download", "", "download the artifacts into this `directory` when the build has finished")
	f.StringArrayVar(&o.Inputs, "input", nil, "unpack the artifacts of this finished `job` before the build starts; may be repeated")
	f.StringArrayVar(&o.Caches, "cache", nil, "keep the directory at this `path` for later builds, such as '~/.cache' or node_modules; may be repeated")
	f.StringVar(&o.CacheKey, "cache-key", "", "share caches only with builds that have this `text` as their key, such as an entry of a CI matrix")
}

func addSecretFlags(o *sealing.Secrets, f *pflag.FlagSet) {
	f.StringArrayVar(&o.Files, "secret", nil, "secret for the build, as `ID:FILE` (ID:- reads standard input); it is encrypted here, and only the pool's workers can open it; may be repeated")
	f.StringVar(&o.Key, "pool-key", "", "with --secret: `id` of the pool's key to encrypt to (default: the one in the capability)")
}
