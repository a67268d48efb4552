package web

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	artifactsPerPage = 200
	artifactsShown   = 5 // how many artifacts the job's page lists
	// maxPreviewEntries is the largest number of artifacts for which a job's page loads their
	// index.
	maxPreviewEntries = 10_000
	previewTimeout    = 2 * time.Second

	// Lists and downloads have separate memory budgets, so that slow downloads cannot block pages.
	listMemory     = 128 << 20
	downloadMemory = 512 << 20
	memoryTimeout  = 5 * time.Second
)

var errArtifactsBusy = errors.New("too many artifacts are being read at once: try again later, or use weir job download")

var errArtifactsNotPublic = errors.New("the artifacts of this job are not public: sign in, or use weir job download")

// artifactList is one page of the list of a job's artifacts.
type artifactList struct {
	Job   uint64
	Bytes int64 // total size of all artifacts
	Total int   // rows of all pages
	Rows  []artifactRow

	First, Last    int // numbers of this page's first and last row, from 1
	Previous, Next int // page numbers; 0 if there is no such page
}

// artifactRow is a file, a link or an empty directory.
type artifactRow struct {
	Name  string // safe to show
	Query string // the query string of the file's download URL
	Size  int64
	Note  string // describes an entry that is not a regular file
}

// openArtifacts opens a job's artifacts with the viewer's capability, and waits until the memory
// budget has room for reading them. A reader that needs more than the whole budget takes all of it.
// The caller must call release.
func openArtifacts(
	ctx context.Context,
	cl *client.Client,
	job uint64,
	budget *memoryBudget,
) (_ *bundle.Reader, _ *pb.Manifest, release func(), err error) {
	finding, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	reader, record, err := cl.OpenBundle(finding, &pb.FindBundleRequest{By: &pb.FindBundleRequest_ArtifactsOf{ArtifactsOf: job}})
	if err != nil {
		return nil, nil, nil, err
	}
	release, err = budget.reserveMemory(ctx, estimateReaderMemory(record.Manifest))
	return reader, record.Manifest, release, err
}

// checkArtifactsPublic refuses an anonymous visitor the artifacts of a job whose test reports have a secret.
func checkArtifactsPublic(ctx context.Context, v *viewer, job uint64) error {
	if !v.isAnonymous {
		return nil
	}
	hasSecret, err := cachedQuery(ctx, v.connection, fmt.Sprint("secret in reports ", job), func(ctx context.Context, cl *client.Client) (bool, error) {
		record, err := cl.Files().FindBundle(ctx, &pb.FindBundleRequest{By: &pb.FindBundleRequest_ArtifactsOf{ArtifactsOf: job}})
		return record.GetManifest().GetSecretInReports(), err
	})
	if err == nil && hasSecret {
		return errArtifactsNotPublic
	}
	return err
}

// estimateReaderMemory estimates the bytes that a bundle reader needs for its index and for the
// pieces that it holds at one time.
func estimateReaderMemory(m *pb.Manifest) int64 {
	const fixed, perEntry, maxForPieces = 1 << 20, 160, 48 << 20
	var pieces, index int64
	for i, p := range m.Pieces {
		pieces += p.PlainBytes + p.StoredBytes
		if i >= len(m.Pieces)-int(m.IndexPieces) {
			index += p.PlainBytes
		}
	}
	return fixed + m.Files*perEntry + index + min(pieces, maxForPieces)
}

// memoryBudget limits the memory of the readers of artifacts.
type memoryBudget struct {
	bytes int64
	free  *semaphore.Weighted
}

func newMemoryBudget(bytes int64) *memoryBudget {
	return &memoryBudget{bytes, semaphore.NewWeighted(bytes)}
}

func (b *memoryBudget) reserveMemory(ctx context.Context, bytes int64) (release func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, memoryTimeout)
	defer cancel()
	bytes = min(bytes, b.bytes)
	if b.free.Acquire(ctx, bytes) != nil {
		return nil, errArtifactsBusy
	}
	return func() { b.free.Release(bytes) }, nil
}

// listArtifacts returns one page of a job's artifacts. The result holds only that page's rows in
// memory.
func (s *Server) listArtifacts(ctx context.Context, cl *client.Client, job uint64, page, perPage int) (*artifactList, error) {
	reader, manifest, release, err := openArtifacts(ctx, cl, job, s.listBudget)
	if err != nil {
		return nil, err
	}
	defer release()
	entries, err := reader.Entries(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the artifacts of job %d: %w", job, err)
	}
	list := &artifactList{Job: job, Bytes: manifest.Bytes, Previous: page - 1}
	for i, e := range entries {
		if e.Type == bundle.Dir && i+1 < len(entries) && strings.HasPrefix(entries[i+1].Name, e.Name+"/") {
			continue // a non-empty directory shows in its files' paths
		}
		if list.Total/perPage == page-1 {
			list.Rows = append(list.Rows, newArtifactRow(e))
		}
		list.Total++
	}
	if len(list.Rows) == 0 && page > 1 {
		return nil, fmt.Errorf("%w: the artifacts of job %d end before page %d", errNoPage, job, page)
	}
	list.First = (page-1)*perPage + 1
	list.Last = list.First + len(list.Rows) - 1
	if list.Last < list.Total {
		list.Next = page + 1
	}
	return list, nil
}

func newArtifactRow(e bundle.Entry) artifactRow {
	switch name := quoteIfUnprintable(e.Name); e.Type {
	case bundle.Dir:
		return artifactRow{Name: name + "/", Note: "empty directory"}
	case bundle.Symlink:
		return artifactRow{Name: name, Note: "link to " + quoteIfUnprintable(e.Link)}
	default:
		return artifactRow{Name: name, Size: e.Size, Query: "?name=" + url.QueryEscape(e.Name)}
	}
}

func quoteIfUnprintable(name string) string {
	if strings.HasPrefix(name, `"`) || strings.ContainsFunc(name, isUnprintable) {
		return strconv.Quote(name)
	}
	return name
}

// isUnprintable reports whether r is not printable, or is the replacement character for invalid
// UTF-8.
func isUnprintable(r rune) bool { return r == '\ufffd' || !strconv.IsPrint(r) }

// previewArtifacts returns the first artifacts of a job. It returns nil if there are too many, or
// if reading them is slow or fails. The job's page is useful without them, and it links to the full
// list, which shows the error.
func (s *Server) previewArtifacts(ctx context.Context, v *viewer, j *pb.Job) (_ *artifactList, areWithheld bool) {
	if j.GetArtifacts().GetBundle() == "" {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	if err := checkArtifactsPublic(ctx, v, j.Id); err != nil || j.Artifacts.Files > maxPreviewEntries {
		return nil, errors.Is(err, errArtifactsNotPublic)
	}
	list, _ := cachedQuery(ctx, v.connection, fmt.Sprint("artifacts ", j.Id), func(ctx context.Context, cl *client.Client) (*artifactList, error) {
		return s.listArtifacts(ctx, cl, j.Id, 1, artifactsShown)
	})
	return list, false
}

func (s *Server) artifactsPage(r *http.Request, v *viewer) (*page, error) {
	id, err := jobID(r)
	if err != nil {
		return nil, err
	}
	number := 1
	if text := r.FormValue("page"); text != "" {
		if number, err = strconv.Atoi(text); err != nil || number < 1 {
			return nil, fmt.Errorf("%w: %q is not the number of a page", errBadRequest, text)
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), 3*callTimeout)
	defer cancel()
	if err := checkArtifactsPublic(ctx, v, id); err != nil {
		return nil, err
	}
	list, err := s.listArtifacts(ctx, v.client, id, number, artifactsPerPage)
	if err != nil {
		return nil, err
	}
	return &page{
		view:    "artifacts",
		Title:   fmt.Sprintf("Artifacts of job %d", id),
		Command: fmt.Sprintf("weir job artifacts %d", id),
		Data:    list,
	}, nil
}
