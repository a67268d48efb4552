package gitsource

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// largeFiles is a Git LFS server beside a git server.
type largeFiles struct {
	server *server
	files  map[string]string // by hash
	asked  atomic.Int64
	away   atomic.Int64 // so many requests fail first
}

func (s *server) largeFiles() *largeFiles {
	l := &largeFiles{server: s, files: map[string]string{}}
	handler := http.HandlerFunc(l.serve)
	s.before.Store(&handler)
	return l
}

func (l *largeFiles) serve(w http.ResponseWriter, r *http.Request) {
	if hash, ok := strings.CutPrefix(r.URL.Path, "/large/"); ok {
		_, _ = io.WriteString(w, l.files[hash])
		return
	}
	if !strings.HasSuffix(r.URL.Path, "/info/lfs/objects/batch") {
		if strings.HasSuffix(r.URL.Path, "/info/refs") && l.asked.Load() > 0 && l.away.Add(-1) >= 0 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		l.server.answer(w, r)
		return
	}
	l.asked.Add(1)
	if l.away.Add(-1) >= 0 {
		w.WriteHeader(http.StatusServiceUnavailable)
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

// pointer is what a repository has in the place of a file.
func (l *largeFiles) pointer(content string, kept bool) string {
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
	if _, err := exec.LookPath("git-lfs"); err != nil {
		t.Skip(err)
	}
}

// A checkout has the files themselves, in submodules too, and they are fetched once.
func TestFilesOfGitLFS(t *testing.T) {
	needLFS(t)
	s := newServer(t)
	l := s.largeFiles()
	inner, outer := s.repo(t, "inner"), s.repo(t, "outer")
	commit := inner.pushed(".gitattributes", tracked, "lib.bin", l.pointer("a library", true))
	write(t, outer.work+"/.gitmodules", "[submodule \"lib\"]\n\tpath = lib\n\turl = ../inner.git\n")
	outer.git("update-index", "--add", "--cacheinfo", "160000,"+commit+",lib")
	outer.pushed("dir/.gitattributes", tracked, "dir/a b.bin", l.pointer("an image", true), "plain", "x")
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
			if changed := in(t, dir, args...); changed != "" {
				t.Errorf("git status says %q", changed)
			}
		}
		if n := l.asked.Load(); n != 2 {
			t.Errorf("%d requests for the files of two repositories", n)
		}
	}
}

// A pointer that stays one is told in the log.
func TestPointersThatStay(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	l := s.largeFiles()
	r := s.repo(t, "project")
	pointer := l.pointer("lost", false)
	commit := r.pushed(".gitattributes", tracked, "lost.bin", pointer, "here.bin", l.pointer("here", true))
	if b.lfs {
		dir, log := b.mustCheckout(t, r.url, commit)
		wantFile(t, dir, "lost.bin", pointer)
		wantFile(t, dir, "here.bin", "here")
		if !strings.Contains(log, "1 Git LFS files could not be fetched") {
			t.Errorf("log %q", log)
		}
	}
	if b.lfs {
		elsewhere := r.pushed(".lfsconfig", "[lfs]\n\turl = https://someone@lfs.example.org/project\n", "more.bin", l.pointer("more", true))
		if _, log := b.mustCheckout(t, r.url, elsewhere); !strings.Contains(log, "the checkout has pointer files instead: lfs.url in .lfsconfig: ") {
			t.Errorf("an address that no job may use: log %q", log)
		}
	}
	b.lfs = false
	dir, log := b.mustCheckout(t, r.url, commit)
	wantFile(t, dir, "lost.bin", pointer)
	if !strings.Contains(log, "git-lfs is not installed on this worker") {
		t.Errorf("without git-lfs: log %q", log)
	}
}

// A server that is away while files are fetched is waited for.
func TestWaitsForGitLFS(t *testing.T) {
	needLFS(t)
	s, b := newServer(t), newFixture(t)
	b.outage.Limit = time.Minute
	l := s.largeFiles()
	r := s.repo(t, "project")
	commit := r.pushed(".gitattributes", tracked, "a.bin", l.pointer("a file", true))
	l.away.Store(2) // the files, and the question whether it is there
	dir, log := b.mustCheckout(t, r.url, commit)
	wantFile(t, dir, "a.bin", "a file")
	if !strings.Contains(log, "is unavailable") {
		t.Errorf("log %q", log)
	}
}
