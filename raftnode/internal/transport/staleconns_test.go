package transport

import (
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/internal/freeport"
	"github.com/weirbuild/weir/internal/testenv"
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
