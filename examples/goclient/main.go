// Command goclient submits a build from Go, prints its log and reports the result. It keeps
// following the build when nodes fail.
//
//	WEIR_CAPABILITY=submit.cap goclient [-upload DIR] [-artifact PATTERN] POOL COMMAND [ARG...]
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"time"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

var (
	upload   = flag.String("upload", "", "`directory` to run the command in")
	artifact = flag.String("artifact", "", "`pattern` of files to download into the current directory")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if flag.NArg() < 2 {
		fmt.Fprintln(os.Stderr, "usage: goclient [-upload DIR] [-artifact PATTERN] POOL COMMAND [ARG...]")
		os.Exit(2)
	}
	if err := run(ctx, flag.Arg(0), flag.Args()[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "goclient:", client.Message(err))
		os.Exit(1)
	}
}

func run(ctx context.Context, pool string, argv []string) error {
	c, err := capability.From(os.Getenv("WEIR_CAPABILITY"))
	if err != nil {
		return err
	}
	weir, err := client.New(c, client.Options{
		RetryFor: time.Minute, // wait while the cluster has no leader
		Notice:   func(line string) { fmt.Fprintln(os.Stderr, "goclient:", line) },
	})
	if err != nil {
		return err
	}
	defer weir.Close()
	req := &pb.SubmitRequest{
		Pool: pool,
		Spec: &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: argv}}},
	}
	if *artifact != "" {
		req.Spec.Artifacts = []string{*artifact}
	}
	if *upload != "" {
		if err := weir.UploadDir(ctx, req, *upload, client.UploadOptions{}); err != nil {
			return err
		}
	}
	reply, err := weir.Submit(ctx, req)
	if err != nil {
		return err
	}
	job, err := weir.Follow(ctx, &pb.WatchRequest{Id: reply.Job}, printer{})
	if err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "goclient: job %d: %s\n", job.Id, job.Outcome.Kind)
	if job.Artifacts != nil {
		got, err := weir.DownloadArtifacts(ctx, job.Id, ".")
		if err != nil {
			return err
		}
		fmt.Fprintf(os.Stderr, "goclient: files downloaded: %d, skipped: %d\n", got.Files, len(got.Skipped))
	}
	if job.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		return fmt.Errorf("the build failed: %s", job.Outcome.Message)
	}
	return nil
}

// printer implements client.Follower. It receives each change of the job and each part of its
// log exactly once.
type printer struct{}

func (printer) Event(e *pb.JobEvent) error {
	fmt.Fprintf(os.Stderr, "goclient: %s %s\n", e.Job.State, e.Why)
	return nil
}

func (printer) Log(d *pb.LogData) error {
	_, err := os.Stdout.Write(d.Data)
	return err
}
