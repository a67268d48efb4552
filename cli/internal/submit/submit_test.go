package submit

import (
	"context"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// cancelAnswerer is a node that answers every Cancel with err.
type cancelAnswerer struct {
	pb.UnimplementedJobServiceServer
	err error
}

func (a cancelAnswerer) Cancel(context.Context, *pb.CancelRequest) (*pb.Job, error) {
	return &pb.Job{}, a.err
}

func connectTo(t *testing.T, node pb.JobServiceServer) *client.Client {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	server := grpc.NewServer()
	pb.RegisterJobServiceServer(server, node)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // it fails only if the test has stopped it already
	t.Cleanup(serving.Wait)
	t.Cleanup(server.Stop)
	cl, err := client.NewWithCredentials([]string{listener.Addr().String()}, insecure.NewCredentials(), client.Options{})
	testenv.Must(t, err)
	t.Cleanup(func() { _ = cl.Close() })
	return cl
}

func TestInterruptedSubmitSaysCancelledOnlyIfItIs(t *testing.T) {
	for _, c := range []struct {
		answer   error
		wantCode int
		wantText string
	}{
		{nil, cmdenv.ExitCancelled, "job 7 was submitted and then cancelled"},
		{status.Error(codes.FailedPrecondition, "it has ended"), cmdenv.ExitInterrupted, "the request to cancel it failed: it has ended"},
	} {
		_, err := cancelSubmitted(connectTo(t, cancelAnswerer{err: c.answer}), &pb.SubmitReply{Job: 7})
		if code := cmdenv.ExitCode(err); code != c.wantCode || !strings.Contains(cmdenv.ErrorMessage(err), c.wantText) {
			t.Errorf("Cancel answers %v: exit code %d and %q, want %d and %q", c.answer, code, err, c.wantCode, c.wantText)
		}
	}
}

func TestSecretEnvOfAContainerMustBeUTF8(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("variables are UTF-16 here")
	}
	var o Options
	o.secrets.Variables = []string{"PASSWORD"}
	container := &pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: &pb.SandboxJob{Command: &pb.CommandJob{}}}}
	t.Setenv("PASSWORD", "hunter2-\u00e4")
	testenv.Must(t, o.addSecretEnv(container))
	t.Setenv("PASSWORD", "hunter2-\xe4")
	testenv.Must(t, o.addSecretEnv(&pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{}}}))
	err := o.addSecretEnv(container)
	if cmdenv.ExitCode(err) != cmdenv.ExitUsage || !strings.Contains(err.Error(), "use --secret,") || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("want a usage error that names --secret, but not the value; got %v", err)
	}
}
