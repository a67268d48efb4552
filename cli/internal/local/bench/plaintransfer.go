//go:build linux

package bench

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/proto/mtls"
)

// timePlainTransfer measures the baseline for file transfers. For the upload, tar and zstd send a
// directory over TLS to one receiver per node, and each receiver hashes and syncs its copy. For the
// download, one copy is sent back, hashed and unpacked.
func (c *filesCluster) timePlainTransfer(ctx context.Context, source string, flush func()) (up, down time.Duration, err error) {
	dir := filepath.Join(c.Dir, "plain")
	if err := os.Mkdir(dir, 0o755); err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	copyPath := func(i int) string { return filepath.Join(dir, fmt.Sprint("copy", i)) }
	flush()
	up, err = c.timeTLSStream(ctx, len(c.Nodes), func(to io.Writer) error {
		return runTar(ctx, nil, to, "-c", "-C", source, "data")
	}, func(i int, from io.Reader) error {
		f, err := os.Create(copyPath(i))
		if err != nil {
			return err
		}
		_, err = io.Copy(f, from)
		return errors.Join(err, f.Sync(), f.Close())
	})
	if err != nil {
		return 0, 0, err
	}
	flush()
	down, err = c.timeTLSStream(ctx, 1, func(to io.Writer) error {
		f, err := os.Open(copyPath(0))
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = io.Copy(to, f)
		return err
	}, func(_ int, from io.Reader) error { return runTar(ctx, from, nil, "-x", "-C", dir) })
	return up, down, err
}

// runTar runs tar on a stream that zstd compresses with all cores.
func runTar(ctx context.Context, in io.Reader, out io.Writer, args ...string) error {
	cmd := exec.CommandContext(ctx, "tar", append([]string{"--use-compress-program", "zstd -T0", "-f", "-"}, args...)...)
	var stderr strings.Builder
	cmd.Stdin = in
	cmd.Stdout = out
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("tar: %w: %s", err, &stderr)
	}
	return nil
}

// timeTLSStream times sending the output of send to several receivers. Each receiver has its own
// TLS connection and hashes the data with SHA-256.
func (c *filesCluster) timeTLSStream(
	ctx context.Context, receivers int, send func(io.Writer) error, receive func(int, io.Reader) error,
) (time.Duration, error) {
	config, err := c.loopbackTLSConfig()
	if err != nil {
		return 0, err
	}
	var senders []*tls.Conn
	var writers []io.Writer
	var readers []io.Reader
	group, ctx := errgroup.WithContext(ctx)
	for range receivers {
		near, far, err := connectOnLoopback()
		if err != nil {
			return 0, err
		}
		defer near.Close()
		defer far.Close()
		// an error anywhere closes every connection
		defer context.AfterFunc(ctx, func() { _, _ = near.Close(), far.Close() })()
		conn := tls.Client(near, config)
		senders = append(senders, conn)
		writers = append(writers, conn)
		readers = append(readers, io.TeeReader(tls.Server(far, config), sha256.New()))
	}
	began := time.Now()
	for i, from := range readers {
		group.Go(func() error { return receive(i, from) })
	}
	group.Go(func() error {
		if err := send(io.MultiWriter(writers...)); err != nil {
			return err
		}
		var err error
		for _, conn := range senders {
			err = errors.Join(err, conn.CloseWrite())
		}
		return err
	})
	err = group.Wait()
	return time.Since(began), err
}

// loopbackTLSConfig returns a TLS configuration that works for both the client and the server.
func (c *filesCluster) loopbackTLSConfig() (*tls.Config, error) {
	pair, err := c.CA.Issue(mtls.Request{Role: mtls.RoleNode, Name: "plain", Hosts: []string{"127.0.0.1"}, Valid: time.Hour})
	if err != nil {
		return nil, err
	}
	certificate, err := pair.TLS()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.CA.CertPEM())
	return &tls.Config{
		Certificates: []tls.Certificate{certificate},
		RootCAs:      roots,
		ServerName:   "127.0.0.1",
		MinVersion:   tls.VersionTLS13,
	}, err
}

func connectOnLoopback() (near, far net.Conn, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	defer l.Close()
	if near, err = net.Dial("tcp", l.Addr().String()); err != nil {
		return nil, nil, err
	}
	if far, err = l.Accept(); err != nil {
		return nil, nil, errors.Join(err, near.Close())
	}
	return near, far, nil
}
