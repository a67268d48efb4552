//go:build linux

package chaostest

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/weirbuild/weir/cli/internal/weirtest"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/enginetest"
)

// One server in the test's process is all that a soak's builds see of the outside: a registry, a git
// server, an archive of packages, and the ledger. No fault cuts a worker off from it.
const (
	outsideAddress = "192.0.2.1:5000"
	outsideURL     = "http://" + outsideAddress
	pushRepository = outsideAddress + "/team/app"
)

func (s *soak) startOutside() {
	s.Must(os.Mkdir(s.Path("git"), 0o755))
	weirtest.RunGit(s.t, s.Path("git"), "init", "--quiet", "--initial-branch", "main", "packages")
	s.commitFile(s.Path("git", "packages"), "main", "empty")

	mux := http.NewServeMux()
	mux.Handle("/v2/", registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	mux.Handle("/packages/", weirtest.GitHandler(s.t, s.Path("git")))
	mux.HandleFunc("/archive/{build}", s.ledger.serveArchive)
	mux.HandleFunc("/runs/{build}", s.ledger.serveRun)
	mux.HandleFunc("/overlaps/{build}", func(_ http.ResponseWriter, r *http.Request) {
		s.fail("%s overlaps another deployment", r.PathValue("build"))
	})
	listener, err := net.Listen("tcp", outsideAddress)
	s.Must(err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: mux}}
	server.Start()
	s.t.Cleanup(server.Close)
	enginetest.PushIndex(s.t, outsideAddress+"/library/base", enginetest.BusyboxFor(s.t, "linux/amd64"), enginetest.BusyboxFor(s.t, "linux/386"))
}

func (s *soak) commitFile(repository, name, text string) (commit string) {
	s.Must(os.WriteFile(filepath.Join(repository, name), []byte(text), 0o644))
	weirtest.RunGit(s.t, repository, "add", ".")
	weirtest.RunGit(s.t, repository, "commit", "--quiet", "--message", text)
	return weirtest.RunGit(s.t, repository, "rev-parse", "HEAD")
}

// pushChange makes a pull request and moves main on. Only their merge has the files "change" and "main" with this number.
func (s *soak) pushChange(number int) *pb.GitContext {
	repository := s.Path("git", "packages")
	weirtest.RunGit(s.t, repository, "checkout", "--quiet", "--detach")
	change := s.commitFile(repository, "change", fmt.Sprint(number))
	weirtest.RunGit(s.t, repository, "update-ref", fmt.Sprintf("refs/pull/%d/head", number), change)
	weirtest.RunGit(s.t, repository, "checkout", "--quiet", "main")
	main := s.commitFile(repository, "main", fmt.Sprint(number))
	return &pb.GitContext{Url: outsideURL + "/packages", Commits: []string{main, change}}
}
