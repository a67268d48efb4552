package cli

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	debugTimeout      = 20 * time.Second // for all requests to all nodes together
	maxDebugFileBytes = 8 << 20
	maxDebugChanges   = 200 // audit entries
)

func newDebug(e *cmdenv.Env) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use: "debug", Short: "Collect logs, metrics and state of all nodes in one archive",
		Long: "Collect what a support request needs in one archive: for each node, its recent log, metrics, goroutines and " +
			"configuration; for the cluster, its status, pools, workers and latest changes. This takes 20 seconds at most, and works when some " +
			"nodes are down: summary.txt in the archive says what is missing.\n\n" +
			"The archive contains names of pools, clients, workers and hosts, but no jobs, build logs, capabilities, keys or secrets. " +
			"This needs an admin or operator capability.",
		Example: "  weir debug\n  weir debug --file - | ssh support.example.org 'cat >weir-debug.tar.gz'",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return writeDebugArchive(c.Context(), e, file) },
	}
	e.AddClientFlags(c)
	c.Flags().StringVar(&file, "file", "", "write the archive to this `file`; -: standard output (default: weir-debug-TIME.tar.gz)")
	return c
}

func writeDebugArchive(ctx context.Context, e *cmdenv.Env, file string) error {
	name := "weir-debug-" + e.Now().UTC().Format("20060102-150405")
	file = cmp.Or(file, name+".tar.gz")
	a := &debugArchive{name: name, now: e.Now()}
	err := e.WithClient(func(cl *client.Client) error {
		ctx, cancel := context.WithTimeout(ctx, debugTimeout)
		defer cancel()
		return a.collectAll(ctx, e, cl)
	})
	if err != nil {
		return err
	}
	var packed bytes.Buffer
	if err := a.writeTarball(&packed); err != nil {
		return fmt.Errorf("make the archive: %w", err)
	}
	if file == "-" {
		_, err := e.Stdout.Write(packed.Bytes())
		return err
	}
	if err := os.WriteFile(file, packed.Bytes(), 0o600); err != nil {
		return fmt.Errorf("write the archive: %w", err)
	}
	e.PrintStatus("wrote %s, %s", file, ui.Size(int64(packed.Len())))
	for _, m := range a.missing {
		e.PrintStatus("not in it: %s", m)
	}
	return nil
}

// debugArchive collects the files for a support request. It is safe for concurrent use.
type debugArchive struct {
	name string
	now  time.Time

	mu      sync.Mutex
	files   map[string]*bytes.Buffer
	missing []string
}

// appendFile appends data to a file of the archive. Data beyond maxDebugFileBytes is dropped.
func (a *debugArchive) appendFile(file string, data []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.files == nil {
		a.files = map[string]*bytes.Buffer{}
	}
	b := a.files[file]
	if b == nil {
		b = new(bytes.Buffer)
		a.files[file] = b
	}
	b.Write(data[:min(len(data), maxDebugFileBytes-b.Len())])
}

// recordMissing records an item that could not be collected, and why.
func (a *debugArchive) recordMissing(what string, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.missing = append(a.missing, fmt.Sprintf("%s: %s", what, ui.DescribeCallError(err)))
}

func (a *debugArchive) collectAll(ctx context.Context, e *cmdenv.Env, cl *client.Client) error {
	all, err := health.StatusOfNodes(ctx, e, cl)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(all.Nodes, func(n *pb.StatusOfNode) bool { return n.Status != nil }) {
		return &client.UnavailableError{Cause: errors.New("no node answers"), Nodes: cl.Survey(ctx)}
	}
	// Ignore the error: the remarks in the status already say why there is no leader.
	leadersView, _ := health.AddStopChecks(ctx, cl, all, false)
	a.addMessage("status", all, func(t *ui.Table) { health.PrintNodes(t, all, leadersView, math.MaxInt) })
	var asking sync.WaitGroup
	for _, n := range all.Nodes {
		if n.Status == nil {
			a.recordMissing("node "+health.NodeName(n), errors.New(n.Error))
			continue
		}
		asking.Go(func() {
			if err := a.collectNode(ctx, e, n); err != nil {
				a.recordMissing("some files of node "+health.NodeName(n), err)
			}
		})
	}
	ready := slices.ContainsFunc(all.Nodes, func(n *pb.StatusOfNode) bool { return n.Status.GetReady() })
	asking.Go(func() { a.collectCluster(ctx, cl, !ready) })
	asking.Wait()
	return nil
}

// collectNode adds the files of one node.
func (a *debugArchive) collectNode(ctx context.Context, e *cmdenv.Env, n *pb.StatusOfNode) error {
	return e.WithClientAt([]string{n.Address}, func(cl *client.Client) error {
		s, err := cl.Members().Diagnose(ctx, &pb.DiagnoseRequest{})
		for err == nil {
			var d *pb.DiagnosticData
			if d, err = s.Recv(); err == nil {
				a.appendFile("nodes/"+sanitizeFileName(health.NodeName(n))+"/"+sanitizeFileName(d.File), d.Data)
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	})
}

// sanitizeFileName keeps an untrusted name from escaping its directory.
func sanitizeFileName(name string) string {
	name = strings.Map(func(r rune) rune {
		if r == '/' || r == '\\' {
			return '_'
		}
		return r
	}, ui.Clean(name))
	return strings.TrimLeft(name, ".")
}

// collectCluster adds the replicated state: pools, workers, clients and recent changes.
func (a *debugArchive) collectCluster(ctx context.Context, cl *client.Client, stale bool) {
	admin := cl.Admin()
	for _, q := range []struct {
		name string
		ask  func() (proto.Message, error)
	}{
		{"pools", func() (proto.Message, error) { return admin.ListPools(ctx, &pb.ListPoolsRequest{Stale: stale}) }},
		{"workers", func() (proto.Message, error) { return admin.ListWorkers(ctx, &pb.ListWorkersRequest{Stale: stale}) }},
		{"clients", func() (proto.Message, error) { return admin.ListClients(ctx, &pb.ListClientsRequest{Stale: stale}) }},
		{"changes", func() (proto.Message, error) {
			return admin.ListChanges(ctx, &pb.ListChangesRequest{Stale: stale, Last: true, Limit: maxDebugChanges})
		}},
	} {
		m, err := q.ask()
		if err != nil {
			a.recordMissing(q.name, err)
			continue
		}
		a.addMessage(q.name, m, nil)
	}
}

// addMessage adds a reply as JSON, and also as text unless text is nil.
func (a *debugArchive) addMessage(name string, m proto.Message, text func(*ui.Table)) {
	var b bytes.Buffer
	if err := (ui.Document{W: &b}).Print(m, nil); err != nil {
		a.recordMissing(name, err)
	}
	a.appendFile(name+".json", b.Bytes())
	if text == nil {
		return
	}
	b.Reset()
	// Writing to a buffer cannot fail.
	if err := (ui.Text{W: &b, Now: a.now, Whole: true}).Print(m, text); err == nil {
		a.appendFile(name+".txt", b.Bytes())
	}
}

// writeTarball writes all files to w as a gzipped tar archive, with secrets redacted.
func (a *debugArchive) writeTarball(w io.Writer) error {
	summary := fmt.Sprintf("Made by weir %s at %s.\n", ui.FormatVersion(Version, buildRevision()), a.now.UTC().Format(time.RFC3339))
	slices.Sort(a.missing)
	for _, m := range a.missing {
		summary += "Missing: " + m + "\n"
	}
	a.appendFile("summary.txt", []byte(summary))
	z := gzip.NewWriter(w)
	t := tar.NewWriter(z)
	var names []string
	for name := range a.files {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		data := redactSecrets(a.files[name].Bytes())
		h := &tar.Header{Name: a.name + "/" + name, Mode: 0o600, Size: int64(len(data)), ModTime: a.now}
		if err := t.WriteHeader(h); err != nil {
			return err
		}
		if _, err := t.Write(data); err != nil {
			return err
		}
	}
	return errors.Join(t.Close(), z.Close())
}

// secretForms match weir's own secrets and passwords in URLs. Nodes never write secrets into their
// diagnostics, but a user may have put one into a reason or a name.
var secretForms = []struct {
	form *lazyregexp.Regexp
	with string
}{
	{lazyregexp.New(`wt1_[A-Za-z0-9_-]+`), "wt1_HIDDEN"},
	{lazyregexp.New(`(?i)AGE-SECRET-KEY-1[A-Z0-9]+`), "AGE-SECRET-KEY-HIDDEN"},
	{lazyregexp.New(`(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(-----END [A-Z ]*PRIVATE KEY-----|$)`), "PRIVATE KEY HIDDEN"},
	{lazyregexp.New(`(://[^/\s:@"']*):[^/\s@"']+@`), "$1:HIDDEN@"},
}

// redactSecrets removes secrets from a file for a support request.
func redactSecrets(text []byte) []byte {
	for _, s := range secretForms {
		text = s.form.ReplaceAll(text, []byte(s.with))
	}
	return text
}
