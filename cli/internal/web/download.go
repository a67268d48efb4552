package web

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/proto/bundle"
)

// maxDownloadsPerViewer equals the number of connections that a browser opens to one site.
const maxDownloadsPerViewer = 6

// downloadPolicy is the Content-Security-Policy for artifacts. It keeps a file from running scripts
// or loading anything, even if a browser displays the file instead of saving it.
const downloadPolicy = "default-src 'none'; frame-ancestors 'none'; sandbox"

// serveArtifact sends one artifact. The file's name is in the query, because proxies may rewrite a
// path.
func (s *Server) serveArtifact(w http.ResponseWriter, r *http.Request, v *viewer) error {
	return s.withArtifacts(r, v, func(job uint64, reader *bundle.Reader) error {
		name := r.FormValue("name")
		content, entry, err := reader.OpenFile(r.Context(), name)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, bundle.ErrNotFile) {
			return fmt.Errorf("%w: the artifacts of job %d have no file %.200q", errNoPage, job, name)
		}
		if err != nil {
			return err
		}
		defer content.Close()
		return sendAttachment(w, r, path.Base(name), entry.Size, func(out io.Writer) error {
			_, err := io.CopyN(out, content, entry.Size)
			return err
		})
	})
}

// serveArtifactArchive sends all artifacts as a tar archive. They are inside a directory job-ID, so
// that unpacking them overwrites none of the user's files, such as .git.
func (s *Server) serveArtifactArchive(w http.ResponseWriter, r *http.Request, v *viewer) error {
	return s.withArtifacts(r, v, func(job uint64, reader *bundle.Reader) error {
		dir := fmt.Sprint("job-", job)
		size, err := reader.TarBytes(r.Context(), dir)
		if err != nil {
			return err
		}
		return sendAttachment(w, r, dir+".tar", size, func(out io.Writer) error { return reader.WriteTar(r.Context(), out, dir) })
	})
}

// withArtifacts calls send with the artifacts of the request's job, within the limits on downloads.
func (s *Server) withArtifacts(r *http.Request, v *viewer, send func(job uint64, reader *bundle.Reader) error) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	if err := checkArtifactsPublic(r.Context(), v, id); err != nil {
		return err
	}
	leave, err := s.downloads.acquireStream(streamQuota{v.streams.key, maxDownloadsPerViewer})
	if err != nil {
		return errArtifactsBusy
	}
	defer leave()
	reader, _, release, err := openArtifacts(r.Context(), v.client, id, s.downloadBudget)
	if err != nil {
		return err
	}
	defer release()
	return send(id, reader)
}

// sendAttachment sends the output of write, which has size bytes, as a download. An error before
// the first byte is sent is returned. A later error aborts the connection. The browser detects that
// by the Content-Length, even through a proxy that speaks HTTP/1.0.
func sendAttachment(w http.ResponseWriter, r *http.Request, name string, size int64, write func(io.Writer) error) error {
	a := &attachment{response: w, name: name, size: size}
	if r.Method == http.MethodHead || size == 0 {
		a.writeHeader()
		return nil
	}
	out := bufio.NewWriterSize(a, 64<<10)
	err := write(out)
	if err == nil {
		err = out.Flush()
	}
	if err != nil && a.begun {
		panic(http.ErrAbortHandler)
	}
	return err
}

// attachment is a response that browsers save instead of displaying it. Its header is sent with its
// first bytes.
type attachment struct {
	response http.ResponseWriter
	name     string
	size     int64
	begun    bool
}

func (a *attachment) writeHeader() {
	name := strings.Map(func(r rune) rune {
		if isUnprintable(r) || strings.ContainsRune(`"\%:`, r) {
			return '_'
		}
		return r
	}, a.name)
	h := a.response.Header()
	h.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Length", strconv.FormatInt(a.size, 10))
	h.Set("Content-Security-Policy", downloadPolicy)
	h.Set("X-Accel-Buffering", "no") // otherwise a proxy would buffer gigabytes on its disk
	a.response.WriteHeader(http.StatusOK)
	a.begun = true
}

func (a *attachment) Write(data []byte) (int, error) {
	if err := http.NewResponseController(a.response).SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return 0, err
	}
	if !a.begun {
		a.writeHeader()
	}
	return a.response.Write(data)
}
