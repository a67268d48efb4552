//go:build linux

package chaostest

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// One server in the test's process is all that a soak's steps see of the outside: an archive of packages, a library's
// repository, and the ledger. No fault cuts a worker off from it, since weir cannot help a step whose own download fails.
const (
	outsideAddress = "192.0.2.1:5000"
	outsideURL     = "http://" + outsideAddress
)

const (
	baseImage      = registryName + "/base" // each compiler has a tag
	toolsImage     = registryName + "/tools"
	pushRepository = registryName + "/team/app"

	smallRepository, largeRepository = "packages", "index"
	libraryVersions                  = 8
)

// repositoryFiles is how many files a repository has, besides those that pushChange writes.
var repositoryFiles = map[string]int{smallRepository: 1, largeRepository: 5000}

func (s *soak) startOutside() {
	s.Must(os.Mkdir(s.Path("git"), 0o755))
	s.makeRepositories()
	mux := http.NewServeMux()
	mux.Handle("/library/", weirtest.GitHandler(s.t, s.Path("git")))
	mux.HandleFunc("/token", s.serveToken)
	mux.HandleFunc("/identity", s.serveIdentityToken)
	mux.HandleFunc("/archive/{build}", s.ledger.serveArchive)
	mux.HandleFunc("/locks/{build}", s.ledger.serveLock)
	mux.HandleFunc("/runs/{build}", s.ledger.serveRun)
	mux.HandleFunc("/overlaps/{build}", func(_ http.ResponseWriter, r *http.Request) {
		s.fail("%s overlaps another deployment", r.PathValue("build"))
	})
	listener, err := net.Listen("tcp", outsideAddress)
	s.Must(err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: mux}}
	server.Start()
	s.t.Cleanup(server.Close)
	s.startForge()
	s.startRegistry()
	s.pushImages()
}

func (s *soak) pushImages() {
	s.busybox = enginetest.Busybox(s.t)
	for i := range compilers {
		enginetest.PushIndex(s.t, baseImage+":"+compilerName(i), enginetest.BusyboxFor(s.t, "linux/amd64"), enginetest.BusyboxFor(s.t, "linux/386"))
	}
	gcc := testenv.Need(s.t, "/usr/bin/gcc", "gcc")
	compiler, err := commandOutput(gcc, "-print-prog-name=cc1")
	s.Must(err)
	programs := []string{gcc, compiler, testenv.Need(s.t, "/usr/bin/ccache", "ccache"), "/usr/bin/git", "/usr/lib/git-core/git-remote-http"}
	enginetest.PushBusyboxWith(s.t, toolsImage, enginetest.HostPrograms(s.t, programs...))
}

func (s *soak) makeRepositories() {
	s.firstChanges = map[string]*pb.GitContext{}
	for name, files := range repositoryFiles {
		repository := s.initRepository(name)
		for i := range files {
			dir := filepath.Join(repository, "packages", fmt.Sprint("p", i/10))
			s.Must(errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(fmt.Sprint(dir, "/v", i), []byte(strings.Repeat(fmt.Sprintln(i), 100)), 0o644)))
		}
		s.commitFile(repository, "main", "empty")
		s.firstChanges[name] = s.pushChange(name, 0)
	}
	library := s.initRepository("library")
	for i := range libraryVersions {
		s.commitFile(library, "library.c", fmt.Sprintf("const char *version = \"library-%d-\" PUSH;\n", i))
		weirtest.RunGit(s.t, library, "tag", fmt.Sprint("v", i))
	}
}

func (s *soak) initRepository(name string) (dir string) {
	weirtest.RunGit(s.t, s.Path("git"), "init", "--quiet", "--initial-branch", "main", name)
	return s.Path("git", name)
}

func (s *soak) commitFile(repository, name, text string) (commit string) {
	s.Must(os.WriteFile(filepath.Join(repository, name), []byte(text), 0o644))
	weirtest.RunGit(s.t, repository, "add", ".")
	weirtest.RunGit(s.t, repository, "commit", "--quiet", "--message", text)
	return weirtest.RunGit(s.t, repository, "rev-parse", "HEAD")
}

// pushChange makes a pull request and moves main on. Only their merge has the files "change" and "main" with this number.
func (s *soak) pushChange(name string, number int) *pb.GitContext {
	repository := s.Path("git", name)
	weirtest.RunGit(s.t, repository, "checkout", "--quiet", "--detach")
	change := s.commitFile(repository, "change", fmt.Sprint(number))
	weirtest.RunGit(s.t, repository, "update-ref", fmt.Sprintf("refs/pull/%d/head", number), change)
	weirtest.RunGit(s.t, repository, "checkout", "--quiet", "main")
	main := s.commitFile(repository, "main", fmt.Sprint(number))
	return &pb.GitContext{Url: s.forgeURL(name), Commits: []string{main, change}}
}
