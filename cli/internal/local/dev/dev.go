//go:build linux

package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/web"
	"github.com/weirbuild/weir/internal/network/noproxy"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/logins"
)

// Options tune the demo.
type Options struct {
	Dir    string // if "", Run creates a temporary directory and removes it
	Binary string
	Serve  bool // do not kill the leader; run until ctx ends
	// Containers implies Serve, and lets the workers build Dockerfiles, specs and containers, as far as this machine can.
	Containers bool
	Out        io.Writer // the build's log
	Err        io.Writer // the demo's messages
}

const poolName = "dev"

// demo is one run of the demo.
type demo struct {
	Options
	cluster   *local.Cluster
	workerCap string
	submitCap capability.Capability
	repoURL   string
	commit    string
	started   time.Time
	support   containerSupport
}

// Run runs the demo. It fails if the build restarts, its log is incomplete or an artifact is lost.
func Run(ctx context.Context, o Options) (err error) {
	if _, err := exec.LookPath("git"); err != nil {
		return fmt.Errorf("the demo builds from a repository: install git (%w)", err)
	}
	d := &demo{Options: o, started: time.Now()}
	if o.Containers {
		if d.support, err = findContainerSupport(ctx, o); err != nil {
			return err
		}
	}
	if d.Dir == "" {
		var remove func() error
		if d.Dir, remove, err = local.MakeDir("weir-dev-"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, remove()) }()
	} else if err := makePublicDir(d.Dir); errors.Is(err, os.ErrExist) {
		return fmt.Errorf("make the demo's directory: %w; remove it, or give another --dir", err)
	} else if err != nil {
		return fmt.Errorf("make the demo's directory: %w", err)
	}
	if d.commit, err = makeSampleRepository(ctx, d.Dir, o.Containers); err != nil {
		return err
	}
	url, stopGit, err := serveGit(ctx, d.Dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stopGit()) }()
	d.repoURL = url + "/" + sampleRepository
	if err := d.startCluster(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.cluster.Close()) }()
	if o.Serve || o.Containers {
		return d.serve(ctx)
	}
	return d.whileProgressing(ctx, d.runFailover)
}

// whileProgressing runs a part of the demo for as long as the nodes make progress.
func (d *demo) whileProgressing(ctx context.Context, part func(context.Context) error) error {
	ctx, stop := d.cluster.WhileProgressing(ctx)
	defer stop()
	err := part(ctx)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx) // report the cause, not the resulting error of a call
	}
	return err
}

func (d *demo) printStep(format string, args ...any) {
	step := fmt.Sprintf("%6.2fs  %s", time.Since(d.started).Seconds(), fmt.Sprintf(format, args...))
	fmt.Fprintln(d.Err, ui.WrapMessage(step, screenColumns))
}

// startCluster brings up three nodes, a pool, two workers and a client.
func (d *demo) startCluster(ctx context.Context) (err error) {
	d.printStep("starting three nodes, each with its own data and certificate")
	config := local.Config{
		Dir: d.Dir, Binary: d.Binary, HasPrivateMounts: d.support.hasSpecs,
		// A company's proxy cannot reach the sample's repository, but the workers need it for registries.
		WorkerEnv: noproxy.AddHosts(os.Getenv, gitHost),
	}
	if d.cluster, err = local.Start(ctx, config); err != nil {
		return err
	}
	if err := d.whileProgressing(ctx, d.setUp); err != nil {
		return errors.Join(err, d.cluster.Close())
	}
	return nil
}

func (d *demo) setUp(ctx context.Context) error {
	cl, err := d.cluster.Client(d.cluster.Admin, client.Options{RetryFor: local.Patience})
	if err != nil {
		return err
	}
	defer cl.Close()
	if d.workerCap, err = createPool(ctx, cl, d.Dir); err != nil {
		return err
	}
	if d.submitCap, err = addClient(ctx, cl); err != nil {
		return err
	}
	flags := []string{"--pool", poolName, "--slots", "2", "--allow-command", "--pass-env", "PATH",
		// The only client is the user, who expects the machine's own logins and /tmp.
		"--git-credentials-for", logins.All, "--registry-logins-for", logins.All, "--isolate=false"}
	if os.Geteuid() == 0 {
		if _, err := user.Lookup("nobody"); err != nil {
			return fmt.Errorf("weir dev runs as root, so builds need another user: %w", err)
		}
		flags = append(flags, "--job-user", "nobody")
	}
	flags = append(flags, d.support.listWorkerFlags()...)
	var workers []*local.Process
	for _, name := range []string{"w1", "w2"} {
		p, err := d.cluster.StartWorker(name, d.workerCap, flags...)
		if err != nil {
			return err
		}
		workers = append(workers, p)
	}
	d.printStep("started two workers in pool %q", poolName)
	for _, line := range d.support.lines {
		d.printStep("%s", line)
	}
	return waitWorkers(ctx, cl, workers)
}

// serve runs until the context ends, so that users can try other commands. It writes the file
// "env" once everything is ready.
func (d *demo) serve(ctx context.Context) error {
	pages, err := web.New(web.Options{Capability: d.cluster.Admin, ReusableLink: true})
	if err != nil {
		return err
	}
	defer pages.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return fmt.Errorf("serve the web pages: %w", err)
	}
	defer l.Close()
	if err := d.announcePages(ctx, "http://"+l.Addr().String()); err != nil {
		return err
	}
	file, err := d.writeEnvironment()
	if err != nil {
		return err
	}
	d.printStep("ready; run this in another terminal:")
	fmt.Fprintf(d.Err, "\n  . %s\n  weir submit --repo $WEIR_REPO --commit $WEIR_COMMIT -- ls\n"+
		"  weir submit --artifact now.txt --download out -- sh -c 'date >now.txt'\n"+
		"  weir run -- ls    # in a git repository: its working tree is uploaded\n"+
		"  weir status --connect $WEIR_ADMIN\n%s\nThe web pages show the jobs and their logs:\n\n  %s\n\nCtrl-C stops everything.\n",
		file, d.support.formatCommands(filepath.Join(d.Dir, sampleTree)), pages.StartURL(l.Addr().String()))
	return pages.Serve(ctx, l, "", "")
}

// writeEnvironment writes the client's capability, and the file of variables for another terminal.
func (d *demo) writeEnvironment() (file string, err error) {
	submit := filepath.Join(d.Dir, "submit.cap")
	if err := d.submitCap.Save(submit); err != nil {
		return "", err
	}
	lines := fmt.Sprintf("export WEIR_ADMIN=%s\nexport WEIR_CAPABILITY=%s\nexport WEIR_POOL=%s\nexport WEIR_REPO=%s\nexport WEIR_COMMIT=%s\n",
		filepath.Join(d.Dir, "admin.cap"), submit, poolName, d.repoURL, d.commit)
	if d.Containers { // This program may not be installed yet.
		lines += "export PATH=\"$PATH\":" + shellquote.Word(filepath.Dir(d.Binary)) + "\n"
	}
	file = filepath.Join(d.Dir, "env")
	if err := osfile.ReplaceFile(file, []byte(lines)); err != nil {
		return "", fmt.Errorf("write the environment: %w", err)
	}
	if d.Containers {
		err = giveToSudoUser(d.Dir, "admin.cap", "submit.cap", "env", sampleTree)
	}
	return file, err
}

// announcePages makes weir submit print a link to each job's page.
func (d *demo) announcePages(ctx context.Context, url string) error {
	cl, err := d.cluster.Client(d.cluster.Admin, client.Options{RetryFor: local.Patience})
	if err != nil {
		return err
	}
	defer cl.Close()
	if _, err := cl.Admin().ChangeSettings(ctx, &pb.ChangeSettingsRequest{WebUrl: &url}); err != nil {
		return fmt.Errorf("set the address of the web pages: %w", err)
	}
	return nil
}

// makePublicDir makes a directory that other users can enter, because builds may run as another user.
func makePublicDir(dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}
