package grpcconn

import (
	"bytes"
	"crypto/tls"
	"io"
	"math/rand/v2"
	"net"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

type countingConn struct {
	net.Conn
	writes int
}

func (c *countingConn) Write(p []byte) (int, error) {
	c.writes++
	return c.Conn.Write(p)
}

func TestEachWriteArrivesAtOnceInFewCalls(t *testing.T) {
	web := httptest.NewTLSServer(nil) // only for its certificate
	web.Close()
	near, far := net.Pipe()
	var server sync.WaitGroup
	defer server.Wait()
	defer near.Close()
	server.Go(func() {
		echo := tls.Server(far, &tls.Config{Certificates: web.TLS.Certificates, SessionTicketsDisabled: true})
		for message := make([]byte, 1<<20); ; {
			var size [3]byte
			if _, err := io.ReadFull(echo, size[:]); err != nil {
				return
			}
			n, _ := io.ReadFull(echo, message[:int(size[0])<<16|int(size[1])<<8|int(size[2])])
			_, _ = echo.Write(message[:n]) // the client notices what is missing
		}
	})
	counted := &countingConn{Conn: near}
	below := CoalesceBelow(counted)
	secure := tls.Client(below, &tls.Config{InsecureSkipVerify: true})
	testenv.Must(t, secure.Handshake())
	conn := below.Above(secure)

	const record = 16 << 10
	random := rand.NewChaCha8([32]byte{})
	for _, size := range []int{4, 2000, 200_000, record - 1, record, record + 1, 2 * record, 2*record + 1, 100_000, 5} {
		message := make([]byte, size)
		_, _ = random.Read(message) // never fails
		message[0], message[1], message[2] = byte((size-3)>>16), byte((size-3)>>8), byte(size-3)
		before := counted.writes
		_, err := conn.Write(message)
		testenv.Must(t, err)
		if calls := counted.writes - before; calls > 2 { // a last record of a few bytes goes alone
			t.Errorf("%d bytes took %d calls", size, calls)
		}
		echoed := make([]byte, size-3)
		_, err = io.ReadFull(conn, echoed) // hangs if any byte is still held back
		testenv.Must(t, err)
		if !bytes.Equal(echoed, message[3:]) {
			t.Errorf("%d bytes have arrived changed", size)
		}
	}
}
