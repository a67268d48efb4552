//go:build linux

package git

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// lfsServer is a Git LFS server beside a git server.
type lfsServer struct {
	server *server
	files  map[string]string // the files' contents, by hash
	asked  atomic.Int64
	status atomic.Int64 // if not 0, the answer to all requests for files
}

func (s *server) startLFS() *lfsServer {
	l := &lfsServer{server: s, files: map[string]string{}}
	handler := http.HandlerFunc(l.serve)
	s.before.Store(&handler)
	return l
}

func (l *lfsServer) serve(w http.ResponseWriter, r *http.Request) {
	if hash, ok := strings.CutPrefix(r.URL.Path, "/large/"); ok {
		_, _ = io.WriteString(w, l.files[hash])
		return
	}
	if !strings.HasSuffix(r.URL.Path, "/info/lfs/objects/batch") {
		l.server.answer(w, r)
		return
	}
	l.asked.Add(1)
	if status := l.status.Load(); status != 0 {
		w.Header().Set("Content-Type", "application/vnd.git-lfs+json")
		w.WriteHeader(int(status))
		_, _ = io.WriteString(w, `{"message":"not now"}`)
		return
	}
	var asked struct {
		Objects []map[string]any `json:"objects"`
	}
	if err := json.NewDecoder(r.Body).Decode(&asked); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	for _, o := range asked.Objects {
		hash := fmt.Sprint(o["oid"])
		if _, has := l.files[hash]; has {
			o["actions"] = map[string]any{"download": map[string]any{"href": l.server.URL + "/large/" + hash}}
		} else {
			o["error"] = map[string]any{"code": 404, "message": "no such file"}
		}
	}
	w.Header().Set("Content-Type", "application/vnd.git-lfs+json")
	_ = json.NewEncoder(w).Encode(map[string]any{"transfer": "basic", "objects": asked.Objects})
}

// pointer returns the LFS pointer that a repository has in place of content. If kept is set, the
// server stores the content.
func (l *lfsServer) pointer(content string, kept bool) string {
	sum := sha256.Sum256([]byte(content))
	hash := hex.EncodeToString(sum[:])
	if kept {
		l.files[hash] = content
	}
	return fmt.Sprintf("version https://git-lfs.github.com/spec/v1\noid sha256:%s\nsize %d\n", hash, len(content))
}

const tracked = "*.bin filter=lfs diff=lfs merge=lfs -text\n"

func needLFS(t *testing.T) {
	t.Helper()
	testenv.Need(t, "git-lfs", "git-lfs")
}

// A checkout has the files themselves, in submodules too, and they are fetched once.
func TestLFSFilesAreCheckedOut(t *testing.T) {
	needLFS(t)
	s := newServer(t)
	l := s.startLFS()
	inner, outer := s.repo(t, "inner"), s.repo(t, "outer")
	commit := inner.commitAndPush(".gitattributes", tracked, "lib.bin", l.pointer("a library", true))
	write(t, outer.work+"/.gitmodules", "[submodule \"lib\"]\n\tpath = lib\n\turl = ../inner.git\n")
	outer.git("update-index", "--add", "--cacheinfo", "160000,"+commit+",lib")
	outer.commitAndPush("dir/.gitattributes", tracked, "dir/a b.bin", l.pointer("an image", true), "plain", "x")
	outer.git("update-index", "--add", "--cacheinfo", "160000,"+commit+",lib")
	outer.git("commit", "--quiet", "--message", "with a submodule")
	outer.push("refs/heads/main")
	head := outer.head()
	for _, bare := range []bool{false, true} {
		b := newFixture(t)
		b.bare = bare
		l.asked.Store(0)
		for range 2 {
			dir, log := b.mustCheckout(t, outer.url, head)
			wantFile(t, dir, "dir/a b.bin", "an image")
			wantFile(t, dir, "lib/lib.bin", "a library")
			wantFile(t, dir, "plain", "x")
			if strings.Contains(log, "Warning") {
				t.Errorf("log %q", log)
			}
			args := []string{"status", "--porcelain"}
			for _, setting := range lfsFilters {
				args = append([]string{"-c", setting}, args...)
			}
			if changed := gitOutput(t, dir, args...); changed != "" {
				t.Errorf("git status says %q", changed)
			}
		}
		if n := l.asked.Load(); n != 2 {
			t.Errorf("%d requests for the files of two repositories", n)
		}
	}
}

// No build runs on a pointer in place of its file.
func TestMissingLFSFilesFailTheCheckout(t *testing.T) {
	needLFS(t)
	s, b := newServer(t), newFixture(t)
	l := s.startLFS()
	r, outer := s.repo(t, "project"), s.repo(t, "outer")
	pointer := l.pointer("lost", false)
	lost := r.commitAndPush(".gitattributes", tracked, "lost.bin", pointer, ".lfsconfig", "[lfs]\n\tskipdownloaderrors = true\n")
	addSubmodule(outer, "lib", r.url, lost)
	elsewhere := r.commitAndPush(".lfsconfig", "[lfs]\n\turl = file:///srv/lfs\n")
	for _, c := range []struct {
		url, commit string
		status      int64
		why         string
	}{
		{r.url, lost, 0, "no such file"},
		{r.url, lost, http.StatusUnauthorized, "--git-credentials"},
		{r.url, lost, http.StatusForbidden, "not now"},
		{outer.url, outer.commitAndPush(), 0, "no such file"},
		{r.url, elsewhere, 0, "the server in .lfsconfig"},
	} {
		l.status.Store(c.status)
		_, log, err := b.checkout(t.Context(), c.url, c.commit)
		wantFailure(t, err, "lost.bin is in Git LFS and could not be fetched")
		if !strings.Contains(log, c.why) {
			t.Errorf("log %q does not say %q", log, c.why)
		}
	}
	err := b.Prepare(t.Context(), Request{URL: r.url, Commits: []string{lost}, NeedsAll: true}, t.TempDir(), io.Discard)
	wantFailure(t, err, "not all Git LFS files")

	// OCluster's jobs keep the pointer, and do not wait for a server that is away.
	b.lfsRule = TriesLFSFiles
	b.outage.Limit = time.Hour
	for _, status := range []int64{0, http.StatusForbidden, http.StatusServiceUnavailable} {
		l.status.Store(status)
		dir, _ := b.mustCheckout(t, r.url, lost)
		wantFile(t, dir, "lost.bin", pointer)
	}
	l.status.Store(0)
	dir, _ := b.mustCheckout(t, r.url, r.commitAndPush(".lfsconfig", "", "kept.bin", l.pointer("kept", true)))
	wantFile(t, dir, "kept.bin", "kept")
	wantFile(t, dir, "lost.bin", pointer)
}

// A worker without git-lfs refuses just those commits whose checkout git-lfs would change.
func TestWorkerWithoutLFSPassesOnPointers(t *testing.T) {
	needLFS(t)
	s, with, without := newServer(t), newFixture(t), newFixture(t)
	without.lfs = false
	l := s.startLFS()
	r := s.repo(t, "project")
	const name = "data/sub/a b\u00e4.bin"
	pointer := l.pointer("a file", true)
	r.commitAndPush("data/.gitattributes", tracked, name, pointer, "example.txt", pointer, "data/plain.bin", "never converted")
	refusals := 0
	settings := []string{
		"", "fetchexclude = data", "fetchexclude = sub", "fetchexclude = /sub", "fetchexclude = x, *.bin",
		"fetchexclude = data/sub/", "fetchexclude = data/**", "fetchexclude = *",
		"fetchinclude = other", "fetchinclude = other,data/sub", "fetchinclude = data\nfetchexclude = a*",
	}
	settings = settings[:testenv.Shrink(t, len(settings), 2)]
	for _, setting := range settings {
		commit := r.commitAndPush(".lfsconfig", "[lfs]\n"+setting+"\n")
		dir, _ := with.mustCheckout(t, r.url, commit)
		content, err := os.ReadFile(filepath.Join(dir, name))
		testenv.Must(t, err)
		isNeeded := string(content) != pointer

		watch := new(outage.Watch)
		_, _, err = without.checkout(outage.WithWatch(t.Context(), watch), r.url, commit)
		if (err != nil) != isNeeded || watch.LacksAccess() != isNeeded {
			t.Errorf("%q: git-lfs replaces the pointer: %v; without it: %v, and the job may move: %v", setting, isNeeded, err, watch.LacksAccess())
		} else if isNeeded {
			refusals++
			wantFailure(t, err, "this worker has no git-lfs")
		}
	}
	if refusals == 0 || refusals == len(settings) {
		t.Errorf("%d of %d commits were refused", refusals, len(settings))
	}

	// A cached step must not stand in for the checkout, also if the pointer is in a submodule.
	commit := r.commitAndPush(".lfsconfig", "")
	outer := s.repo(t, "outer")
	write(t, outer.work+"/.gitmodules", "[submodule \"lib\"]\n\tpath = lib\n\turl = ../project.git\n")
	outer.git("update-index", "--add", "--cacheinfo", "160000,"+commit+",lib")
	outer.git("add", ".gitmodules")
	outer.git("commit", "--quiet", "--message", "with a submodule")
	outer.push("refs/heads/main")
	for _, request := range []Request{{URL: r.url, Commits: []string{commit}}, {URL: outer.url, Commits: []string{outer.head()}}} {
		if found, _ := without.Fingerprint(t.Context(), request, []Selection{{Path: "."}}, io.Discard); len(found.Selections) > 0 {
			t.Errorf("%s has a fingerprint", request.URL)
		}
	}
	_, _, err := without.checkout(t.Context(), outer.url, outer.head())
	wantFailure(t, err, "this worker has no git-lfs")
	without.lfsRule = TriesLFSFiles
	dir, log := without.mustCheckout(t, outer.url, outer.head())
	wantFile(t, dir, "lib/"+name, pointer)
	if !strings.Contains(log, "git-lfs is not installed on this worker") {
		t.Errorf("log %q", log)
	}
}

func TestPointersAreFoundByTheirContent(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	b.lfs = false
	r := s.repo(t, "project")
	pointer := s.startLFS().pointer("a file", true)
	for _, attribute := range []string{"binary", "-diff"} {
		_, _, err := b.checkout(t.Context(), r.url, r.commitAndPush(".gitattributes", "*.bin filter=lfs "+attribute+"\n", "\u00e4.bin", pointer))
		wantFailure(t, err, "this worker has no git-lfs")
	}
	archive := "\x00header\n" + pointer
	dir, _ := b.mustCheckout(t, r.url, r.commitAndPush("\u00e4.bin", archive))
	wantFile(t, dir, "\u00e4.bin", archive)
}

// As in a clone, pointers stay if they are excluded or have no LFS attribute. A file that is
// damaged in the cache is fetched again.
func TestLFSFilesAreThoseOfAClone(t *testing.T) {
	needLFS(t)
	s, b := newServer(t), newFixture(t)
	l := s.startLFS()
	r := s.repo(t, "project")
	excluded, example := l.pointer("huge", true), l.pointer("an example", false)
	commit := r.commitAndPush(".gitattributes", tracked, ".lfsconfig", "[lfs]\n\tfetchexclude = .data\n", ".data/huge.bin", excluded,
		"example.txt", example, "a.bin", l.pointer("a file", true), "plain.bin", "never converted", "empty.bin", "")
	for range 2 {
		dir, _ := b.mustCheckout(t, r.url, commit)
		for name, want := range map[string]string{
			".data/huge.bin": excluded,
			"example.txt":    example,
			"a.bin":          "a file",
			"plain.bin":      "never converted",
			"empty.bin":      "",
		} {
			wantFile(t, dir, name, want)
		}
		write(t, lfsFile(b.cloneDir(t), fmt.Sprintf("%x", sha256.Sum256([]byte("a file")))), "broken")
	}
}

// The worker waits for an LFS server that is unavailable, even if the git server answers.
func TestLFSOutageIsRetried(t *testing.T) {
	needLFS(t)
	s, b := newServer(t), newFixture(t)
	l := s.startLFS()
	r := s.repo(t, "project")
	commit := r.commitAndPush(".gitattributes", tracked, "a.bin", l.pointer("a file", true))
	closed := r.commitAndPush(".lfsconfig", "[lfs]\n\turl = http://"+listen(t, func(conn *net.TCPConn) { conn.Close() })+"/lfs\n")
	l.status.Store(http.StatusServiceUnavailable)
	for _, commit := range []string{commit, closed} {
		_, log, err := b.checkout(t.Context(), r.url, commit)
		if away, ok := errors.AsType[*outage.Error](err); !ok || !strings.Contains(away.Service, "Git LFS") {
			t.Errorf("%v; log %q", err, log)
		}
	}
	l.status.Store(0)
	dir, _ := b.mustCheckout(t, r.url, commit)
	wantFile(t, dir, "a.bin", "a file")
}

func TestLFSStallIsAnOutage(t *testing.T) {
	needLFS(t)
	t.Parallel()
	s, b := newServer(t), newFixture(t)
	l := s.startLFS()
	r := s.repo(t, "project")
	commit := r.commitAndPush(".gitattributes", tracked, "a.bin", l.pointer("a file", true))
	l.status.Store(http.StatusForbidden)
	_, _, err := b.checkout(t.Context(), r.url, commit) // after this checkout, the clone lacks only the LFS file
	wantFailure(t, err, "could not be fetched")
	l.status.Store(0)
	silent := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/large/") {
			<-r.Context().Done()
			return
		}
		l.serve(w, r)
	})
	s.before.Store(&silent)
	b.stallTimeout = 600 * time.Millisecond
	_, log, err := b.checkout(t.Context(), r.url, commit)
	if away, ok := errors.AsType[*outage.Error](err); !ok || !strings.Contains(away.Service, "Git LFS") ||
		!strings.Contains(err.Error(), "it sent nothing for") {
		t.Errorf("%v; log %q", err, log)
	}
}
