package capfile

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// A capability is made once per cluster, or once per client: its secret must
// survive whatever happens between the cluster's answer and the file.
func TestMintResumesAfterInterruption(t *testing.T) {
	file := filepath.Join(t.TempDir(), "admin.cap")
	e := &cmdenv.Env{Stdout: io.Discard, Stderr: io.Discard}
	var asked [][]byte
	answer := func(err error, do func()) func([]byte) (*pb.NewCapability, error) {
		return func(hash []byte) (*pb.NewCapability, error) {
			asked = append(asked, hash)
			do()
			return &pb.NewCapability{
				Addresses: []string{"n1:7000"}, CaPins: []string{mtls.Pin{1}.String()},
				Capability: &pb.Capability{Id: "cap-1", Kind: pb.CapabilityKind_CAPABILITY_ADMIN},
			}, err
		}
	}
	nothing := func() {}
	unknown := statusError(t, codes.Unavailable, reason.UnknownOutcome)
	if err := Mint(e, file, answer(unknown, nothing)); err == nil || !strings.Contains(err.Error(), file+".pending") {
		t.Fatalf("an unknown outcome: %v", err)
	}
	inTheWay := func() {
		testenv.Must(t, os.MkdirAll(filepath.Join(file, "x"), 0o700))
	}
	if err := Mint(e, file, answer(nil, inTheWay)); err == nil || !strings.Contains(err.Error(), "made capability cap-1") {
		t.Fatalf("a file that cannot be written: %v", err)
	}
	testenv.Must(t, os.RemoveAll(file))
	testenv.Must(t, Mint(e, file, answer(nil, nothing)))
	c, err := capability.Load(file)
	testenv.Must(t, err)
	for i, hash := range asked {
		if !bytes.Equal(hash, client.TokenHash(c.Token())) {
			t.Errorf("try %d asked for another secret than the one in the file", i+1)
		}
	}
	if err := Mint(e, file, answer(nil, nothing)); cmdenv.ExitCode(err) != cmdenv.ExitUsage || len(asked) != 3 {
		t.Errorf("over a file that is there: %v, %d calls", err, len(asked))
	}
	expectFiles(t, filepath.Dir(file), "admin.cap")
}

func TestMintForgetsARefusedSecret(t *testing.T) {
	file := filepath.Join(t.TempDir(), "admin.cap")
	e := &cmdenv.Env{Stdout: io.Discard, Stderr: io.Discard}
	refused := statusError(t, codes.FailedPrecondition, reason.Refused)
	err := Mint(e, file, func([]byte) (*pb.NewCapability, error) { return nil, refused })
	if cmdenv.ExitCode(err) != cmdenv.ExitRefused {
		t.Errorf("a refusal: %v", err)
	}
	expectFiles(t, filepath.Dir(file))
}

// An earlier try with an unknown outcome may have created the capability. A refusal of the next try
// does not rule that out, because the next try may ask for something else.
func TestMintKeepsSecretIfOutcomeIsUnknown(t *testing.T) {
	file := filepath.Join(t.TempDir(), "worker.cap")
	e := &cmdenv.Env{Stdout: io.Discard, Stderr: io.Discard}
	for _, why := range []error{statusError(t, codes.Unavailable, reason.UnknownOutcome), statusError(t, codes.AlreadyExists, reason.Conflict)} {
		_, forget, err := PendingKey(file)
		testenv.Must(t, err)
		err = Mint(e, file, func([]byte) (*pb.NewCapability, error) { return nil, why })
		if err == nil || !strings.Contains(err.Error(), file+".pending") {
			t.Errorf("it says %v", err)
		}
		if err := forget(err); err != nil {
			t.Error(err)
		}
		expectFiles(t, filepath.Dir(file), "worker.cap.pending", "worker.cap.pending-key")
	}
}

func expectFiles(t *testing.T, dir string, want ...string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	testenv.Must(t, err)
	var names []string
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	if strings.Join(names, " ") != strings.Join(want, " ") {
		t.Errorf("the directory holds %v, want %v", names, want)
	}
}

// statusError builds a gRPC error in the form that a node returns.
func statusError(t *testing.T, code codes.Code, why string) error {
	t.Helper()
	s, err := status.New(code, "said so").WithDetails(&errdetails.ErrorInfo{Reason: why, Domain: reason.Domain})
	testenv.Must(t, err)
	return s.Err()
}
