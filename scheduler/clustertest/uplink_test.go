//go:build linux

package clustertest

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/testenv"
)

const (
	// bulkBytes is how much a connection has sent when it counts as an upload. No session of these tests gets there.
	bulkBytes = 200 << 10
	// uplinkTick is how often a limited uplink lets bytes through.
	uplinkTick = 20 * time.Millisecond
	unlimited  = -1
)

// uplink is one worker's connection to the cluster, as its HTTP proxy.
type uplink struct {
	listener net.Listener

	mu       sync.Mutex
	open     map[net.Conn]bool // true: the connection is frozen
	isCut    bool
	bulkRate int // bytes a second for each upload
}

func startUplink(t *testing.T) *uplink {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	u := &uplink{listener: listener, open: map[net.Conn]bool{}, bulkRate: unlimited}
	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			serving.Go(func() { u.serveTunnel(ctx, conn) })
		}
	})
	t.Cleanup(func() {
		cancel()
		listener.Close()
		u.setCut(true)
		serving.Wait()
	})
	return u
}

// setCut with true ends all connections, and refuses new ones.
func (u *uplink) setCut(isCut bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.isCut = isCut
	if isCut {
		for conn := range u.open {
			conn.Close()
		}
		clear(u.open)
	}
}

func (u *uplink) limitUploads(bytesPerSecond int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.bulkRate = bytesPerSecond
}

// freezeConnections lets the open connections send nothing more. New ones work.
func (u *uplink) freezeConnections() {
	u.mu.Lock()
	defer u.mu.Unlock()
	for conn := range u.open {
		u.open[conn] = true
	}
}

func (u *uplink) serveTunnel(ctx context.Context, worker net.Conn) {
	defer worker.Close()
	u.mu.Lock()
	isCut := u.isCut
	if !isCut {
		u.open[worker] = false
	}
	u.mu.Unlock()
	if isCut {
		return
	}
	request, err := http.ReadRequest(bufio.NewReader(worker))
	if err != nil {
		return
	}
	node, err := net.Dial("tcp", request.Host)
	if err != nil {
		return
	}
	var down sync.WaitGroup
	defer down.Wait()
	defer node.Close()
	_, _ = io.WriteString(worker, "HTTP/1.1 200 OK\r\n\r\n")
	down.Go(func() {
		_, _ = io.Copy(worker, node)
		worker.Close()
	})
	buffer := make([]byte, 32<<10)
	for sent := 0; ; {
		n, err := worker.Read(buffer)
		sent += n
		if err != nil || !u.awaitRoom(ctx, worker, n, sent > bulkBytes) {
			return
		}
		if _, err := node.Write(buffer[:n]); err != nil {
			return
		}
	}
}

// awaitRoom waits until a connection may pass on some bytes, and reports whether it is still open.
func (u *uplink) awaitRoom(ctx context.Context, conn net.Conn, bytes int, isBulk bool) bool {
	for {
		u.mu.Lock()
		isFrozen, isOpen := u.open[conn]
		rate := u.bulkRate
		u.mu.Unlock()
		switch {
		case !isOpen:
			return false
		case !isFrozen && (!isBulk || rate == unlimited):
			return true
		case !isFrozen && rate > 0:
			return retry.Sleep(ctx, time.Duration(bytes)*time.Second/time.Duration(rate)) == nil
		case retry.Sleep(ctx, uplinkTick) != nil:
			return false
		}
	}
}
