package transport

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"testing/synctest"

	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/raftnode/internal/identity"
)

func TestPreVoteReachesARestartedMember(t *testing.T) {
	listen := func(address string) *raft.NetworkTransport {
		transport, err := raft.NewTCPTransport(address, nil, MaxPool, time.Minute, io.Discard)
		testenv.Must(t, err)
		t.Cleanup(func() { transport.Close() })
		return transport
	}
	address, err := freeport.Find("127.0.0.1")
	testenv.Must(t, err)
	wire := &Wire{NetworkTransport: listen("127.0.0.1:0"), ShouldSkipElection: func() bool { return false }}
	for start := range 2 {
		member := listen(address)
		result := make(chan error, 1)
		go func() {
			result <- wire.RequestPreVote("member", member.LocalAddr(), &raft.RequestPreVoteRequest{}, &raft.RequestPreVoteResponse{})
		}()
		select {
		case call := <-member.Consumer():
			call.Respond(&raft.RequestPreVoteResponse{}, nil)
		case err := <-result:
			t.Fatalf("after %d restarts, the request did not arrive: %v", start, err)
		}
		testenv.Must(t, testenv.Receive(t, result))
		testenv.Must(t, member.Close())
	}
}

func TestTimeoutRetiresTheIdleConnectionsOfItsMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Stream
		dial := func(member identity.NodeID) net.Conn {
			near, far := net.Pipe()
			t.Cleanup(func() { _ = near.Close() })
			go func() { _, _ = io.Copy(io.Discard, far) }()
			return s.newPooledConn(near, member)
		}
		call := []byte("call")
		used, idle, other := dial("a"), dial("a"), dial("b")
		testenv.Must(t, used.SetDeadline(time.Now().Add(time.Second)))
		_, err := used.Write(call)
		testenv.Must(t, err)
		if _, err := used.Read(call); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("the call ends with %v", err)
		}
		for conn, want := range map[net.Conn]error{idle: errStaleConn, other: nil, dial("a"): nil} {
			if _, err := conn.Write(call); err != want {
				t.Errorf("the next call gets %v, want %v", err, want)
			}
		}
	})
}
